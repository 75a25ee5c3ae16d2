//! How a [`Packet`](crate::Packet) holds a message that was added after release 0.3.0.
//!
//! On the wire, such a message is an ordinary frame with a kind of its own, which an earlier release
//! refuses by number. In memory, the released [`Message`] cannot gain a variant. So the kind and the
//! undecoded body lie in a `MonForward` without an entity, which no frame may decode to.
//! `nacre-extension` has the table of these kinds, checks their senders and decodes them.

use crate::messages::MonForward;
use crate::{Lane, Message};
use bytes::Bytes;

/// Each lane has so many kinds, in the order of [`Lane::ALL`]. The first lane's begin at this number.
const KINDS_PER_LANE: u16 = 1000;

/// The lane of an extension's message, or `None` if the kind is not one of theirs.
pub fn lane_of(kind: u16) -> Option<Lane> {
    Lane::ALL.get(usize::from(kind / KINDS_PER_LANE).checked_sub(1)?).copied()
}

/// A message of that kind, or `None` if the kind is not one of the extensions'.
pub fn wrap(kind: u16, body: Bytes) -> Option<Message> {
    lane_of(kind)?;
    Some(MonForward { kind: kind.into(), body, ..MonForward::default() }.into())
}

/// The kind and the body, if the message is an extension.
#[inline]
pub fn open(message: &Message) -> Option<(u16, &Bytes)> {
    let Message::MonForward(envelope) = message else { return None };
    let kind = u16::try_from(envelope.kind).ok()?;
    (envelope.entity.is_empty() && lane_of(kind).is_some()).then_some((kind, &envelope.body))
}
