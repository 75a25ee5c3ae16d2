//! The carrier of all messages and fields from level 4 on.
//!
//! - A **message** is a frame whose kind is the extension's number, and whose body is its protobuf
//!   encoding. It may have data as its payload.
//! - A **field** is a protobuf field in the payload of a released message, with the extension's
//!   number as its tag. A monitor that forwards a daemon's message passes the payload on unread.
//!
//! Release 0.3.0 refuses such a message by its number, but would skip such a field, or mistake it for
//! a payload of its own. So the sender has to name the level that the receiver knows. For a daemon,
//! that is the cluster's level. For a client, it is the `level` of a packet that the client has sent.

use crate::receive::Receiver;
use crate::{Error, Extension, Form, Kind};
use bytes::{Buf as _, Bytes};
use nacre_types::{Epoch, Feature, Level};
use nacre_wire::{Data, Message, Packet, envelope};
use prost::DecodeError;
use prost::encoding::{self, DecodeContext, WireType};

/// A feature of the last level whose release lacks the carrier.
const LAST_WITHOUT_CARRIER: Feature = Feature::RestoredStores;
/// Lower tags in a payload belong to the encodings of release 0.3.0.
const FIRST_TAG: u32 = 1000;

/// A packet with the extension as its message, for a receiver that knows the level `known`.
pub fn packet(epoch: Epoch, message: impl Into<Extension>, known: Level) -> Result<Packet, Error> {
    let message: Extension = message.into();
    let kind = message.kind();
    require_level(kind, known)?;

    let wrapped = message.encode().and_then(|body| envelope::wrap(kind.number(), body.into()));
    Ok(Packet::new(epoch, wrapped.ok_or(Error::Misplaced { kind, place: "a frame of its own" })?))
}

/// Adds a field to a packet, for a receiver that knows the level `known`.
pub fn attach(packet: Packet, field: impl Into<Extension>, known: Level) -> Result<Packet, Error> {
    let field: Extension = field.into();
    let kind = field.kind();
    require_level(kind, known)?;

    let body = field.encode().filter(|_| is_field_of(kind, &packet.message));
    let body = body.ok_or(Error::Misplaced { kind, place: packet.message.name() })?;
    let mut payload = packet.data.bytes.to_vec();
    encoding::bytes::encode(kind.number().into(), &body, &mut payload);
    Ok(packet.with(Data::plain(payload.into())))
}

fn require_level(kind: Kind, known: Level) -> Result<(), Error> {
    let first_with_carrier = Level::new(u64::from(LAST_WITHOUT_CARRIER.level().get()) + 1);
    let required = kind.feature().level().max(first_with_carrier);
    if known < required { Err(Error::PeerTooOld { kind, required, known }) } else { Ok(()) }
}

fn is_field_of(kind: Kind, message: &Message) -> bool {
    kind.form() == Form::Field && kind.hosts().contains(&message.name())
}

/// Whether the message's payload is free for fields.
pub(crate) fn takes_fields(message: &Message) -> bool {
    match message {
        // Their payload is an object's data.
        Message::OsdOp(_) | Message::OsdOpReply(_) | Message::RepOp(_) | Message::Push(_) => false,
        // Its payload belongs to the forwarded message, and is checked against that one's sender.
        Message::MonForward(_) => false,
        // A field could cause a refusal, and two peers that refuse refusals would never stop.
        Message::Refused(_) => false,
        _ => true,
    }
}

pub(crate) fn read_message(number: u16, body: &Bytes, into: &mut Receiver) -> Result<(), Error> {
    let number = number.into();
    let kind = Kind::from_number(number).ok_or(Error::Unknown { number })?;
    into.decode(kind, body.clone())
}

/// Reads the fields of a payload. Returns whether it also has bytes in an encoding of release 0.3.0.
pub(crate) fn read_fields(
    message: &Message,
    mut payload: Bytes,
    into: &mut Receiver,
) -> Result<bool, Error> {
    let damaged =
        |error: DecodeError| Error::Damaged { message: message.name(), reason: error.to_string() };
    let mut has_legacy_bytes = false;
    while payload.has_remaining() {
        let (tag, wire_type): (u32, WireType) =
            encoding::decode_key(&mut payload).map_err(damaged)?;
        if tag < FIRST_TAG {
            encoding::skip_field(wire_type, tag, &mut payload, DecodeContext::default())
                .map_err(damaged)?;
            has_legacy_bytes = true;
            continue;
        }

        // A sender attaches only what the receiver's level has. So an unknown field is an error, and
        // skipping it could change what the message means.
        let kind = Kind::from_number(tag).ok_or(Error::Unknown { number: tag })?;
        if !is_field_of(kind, message) {
            return Err(Error::Misplaced { kind, place: message.name() });
        }
        let mut body = Bytes::new();
        encoding::bytes::merge(wire_type, &mut body, &mut payload, DecodeContext::default())
            .map_err(damaged)?;
        into.decode(kind, body)?;
    }
    Ok(has_legacy_bytes)
}
