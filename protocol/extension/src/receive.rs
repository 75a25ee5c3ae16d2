//! The one place that decodes a packet's extensions, and checks their senders against the table.

use crate::{Body, Error, Extension, Form, Kind, carrier, legacy};
use bytes::Bytes;
use nacre_types::EntityKind;
use nacre_wire::{Data, Message, envelope};

/// The extensions of one packet, at most one of each kind. Their sender may send them.
#[derive(Clone, PartialEq, Debug, Default)]
pub struct Extensions(Vec<Extension>);

impl Extensions {
    pub fn get<T: Body>(&self) -> Option<&T> {
        self.0.iter().find_map(T::of)
    }

    /// The extension that is the packet's message. If there is one, `Packet::message` is only its
    /// wrapping, and the receiver must not act on that.
    #[inline]
    pub fn take_message(&mut self) -> Option<Extension> {
        self.0.pop_if(|last| last.kind().form() == Form::Message)
    }

    pub fn iter(&self) -> impl Iterator<Item = &Extension> {
        self.0.iter()
    }
}

/// [`Message::may_come`] for a caller that goes on to [`receive`], which judges the messages that
/// are newer than the released table.
#[inline]
pub fn may_come(message: &Message, from: EntityKind, to: EntityKind) -> bool {
    message.may_come(from, to) || envelope::open(message).is_some()
}

/// The extensions of a message and its payload. After an error, the receiver must not act on any
/// part of the packet, and replies with [`Error::refusal`].
#[inline]
pub fn receive(
    message: &Message,
    payload: &Data,
    from: EntityKind,
    to: EntityKind,
) -> Result<Extensions, Error> {
    if legacy::is_plain_io(message) {
        return Ok(Extensions::default());
    }
    decode(message, payload, Receiver { from, to, found: Vec::new() })
}

fn decode(message: &Message, payload: &Data, mut into: Receiver) -> Result<Extensions, Error> {
    if let Some((number, body)) = envelope::open(message) {
        carrier::read_message(number, body, &mut into)?;
    } else {
        let has_legacy_payload = carrier::takes_fields(message)
            && carrier::read_fields(message, verified(message, payload)?, &mut into)?;
        legacy::read_message(message, payload, has_legacy_payload, &mut into)?;
    }

    let is_message = |extension: &Extension| extension.kind().form() == Form::Message;
    if let Some(extension) = into.found.iter().find(|it| is_message(it))
        && into.found.len() > 1
    {
        return Err(Error::Misplaced { kind: extension.kind(), place: "a packet with fields" });
    }
    Ok(Extensions(into.found))
}

/// The payload's bytes. A frame's own checksum does not cover them.
pub(crate) fn verified(message: &Message, payload: &Data) -> Result<Bytes, Error> {
    match payload.verify(0) {
        Ok(()) => Ok(payload.bytes.clone()),
        Err(error) => Err(Error::Damaged { message: message.name(), reason: error.to_string() }),
    }
}

/// Collects what the carrier and the legacy encodings find. Nothing gets in past the table.
pub(crate) struct Receiver {
    pub from: EntityKind,
    pub to: EntityKind,
    found: Vec<Extension>,
}

impl Receiver {
    /// Adds an extension. `read` runs only for a permitted sender, because a decoded value can take
    /// many times the memory of its bytes.
    pub fn add(
        &mut self,
        kind: Kind,
        read: impl FnOnce() -> Result<Extension, String>,
    ) -> Result<(), Error> {
        let Receiver { from, to, .. } = *self;
        if !kind.senders(to).contains(&from) {
            return Err(Error::WrongSender { kind, from, to });
        }
        if self.has(kind) {
            return Err(Error::Malformed { kind, reason: "the packet has it twice".into() });
        }

        let extension = read().map_err(|reason| Error::Malformed { kind, reason })?;
        assert_eq!(extension.kind(), kind, "the sender was checked for this kind");
        if matches!(&extension, Extension::ShardMessage(message) if message.body.is_none()) {
            return Err(Error::Malformed { kind, reason: "it has no known request".into() });
        }
        self.found.push(extension);
        Ok(())
    }

    /// Adds an extension from its protobuf body.
    pub fn decode(&mut self, kind: Kind, body: Bytes) -> Result<(), Error> {
        self.add(kind, || {
            let decoded = kind.decode(body).ok_or("it has no body of its own")?;
            decoded.map_err(|error| error.to_string())
        })
    }

    pub fn has(&self, kind: Kind) -> bool {
        self.found.iter().any(|extension| extension.kind() == kind)
    }
}
