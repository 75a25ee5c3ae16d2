//! The carrier. Receivers accept the messages and fields of release 0.3.0 in it too.

use super::samples::{Sample, samples};
use super::{deliver, line, pairs};
use crate::*;
use nacre_history::Report;
use nacre_types::EntityKind::{Mon, Osd};
use nacre_types::{Epoch, Level};
use nacre_wire::messages::{OsdStats, Ping, Refused};
use nacre_wire::{Data, ErrorCode, Lane, Packet, envelope};

fn level_4() -> Level {
    Level::new(4)
}

/// `None` for an embedded value.
pub fn in_carrier(sample: &Sample) -> Option<Packet> {
    let value = sample.value.clone();
    let newest = value.kind().feature().level().max(level_4());
    match value.kind().form() {
        Form::Message => carrier::packet(Epoch(1), value, newest).ok(),
        Form::Field => {
            carrier::attach(sample.packet.clone().with(Data::default()), value, newest).ok()
        }
        Form::Embedded => None,
    }
}

fn reach() -> Reach {
    Reach { clients: 1, detours: vec![2, 3] }
}

fn stats() -> Packet {
    Packet::new(Epoch(1), OsdStats::default())
}

#[test]
fn the_carrier_has_its_golden_bytes() {
    let exchange = Exchange { account: 1, number: 2, amount: 3, booked: -4 };
    let message = carrier::packet(Epoch(1), exchange, level_4()).unwrap();
    assert_eq!(line(&message), "1000 090100000000000000100218032007 -");
    assert_eq!(message.lane(), Lane::Control);

    let field = carrier::attach(stats(), reach(), level_4()).unwrap();
    assert_eq!(line(&field), "25 - eab80208a00601aa06020203");
}

#[test]
fn only_permitted_senders_get_through_the_carrier() {
    for sample in samples().iter().filter(|it| it.value.kind().form() != Form::Embedded) {
        let kind = sample.value.kind();
        let packet = in_carrier(sample).unwrap();
        // An extension keeps the lane of the message that it used to travel in.
        assert_eq!(packet.lane(), sample.packet.lane(), "{kind:?}");
        for (from, to) in pairs() {
            let expected = match sample.permitted.contains(&(from, to)) {
                true => Ok(vec![sample.value.clone()]),
                false => Err(Error::WrongSender { kind, from, to }),
            };
            assert_eq!(deliver(&packet, from, to).map(|it| it.iter().cloned().collect()), expected);
        }
    }
}

#[test]
fn a_field_shares_its_payload_with_those_of_release_0_3_0() {
    let report = Report { osdmap_epoch: 7, ..Report::default() };
    let both = carrier::attach(attach(stats(), &report), reach(), level_4()).unwrap();
    let found = deliver(&both, Osd, Mon).unwrap();
    assert_eq!((found.get(), found.get()), (Some(&report), Some(&reach())));

    let twice = carrier::attach(both, reach(), level_4()).unwrap();
    assert!(matches!(deliver(&twice, Osd, Mon), Err(Error::Malformed { kind: Kind::Reach, .. })));
}

#[test]
fn nothing_is_sent_to_a_peer_that_lacks_the_carrier() {
    let error = carrier::attach(stats(), reach(), Level::new(3)).unwrap_err();
    assert!(error.to_string().contains("needs level 4, and the receiver knows level 3"), "{error}");
    let result = carrier::packet(Epoch(1), Exchange::default(), Level::new(3));
    assert!(matches!(result, Err(Error::PeerTooOld { .. })));
}

#[test]
fn an_unknown_extension_is_refused_by_number() {
    let message = Packet::new(Epoch(1), envelope::wrap(4999, "body".into()).unwrap());
    let mut payload = Vec::new();
    prost::encoding::bytes::encode(5999, &b"body".to_vec(), &mut payload);
    let payload = Data::plain(payload.into());

    for (packet, number) in [(message, 4999), (stats().with(payload.clone()), 5999)] {
        let refusal = deliver(&packet, Osd, Mon).unwrap_err().refusal(&packet.message);
        assert_eq!(refusal.code(), ErrorCode::NotSupported);
        assert_eq!(refusal.kind, u32::from(packet.message.kind()));
        let text = format!("extension {number} is unknown to this version; upgrade the receiver");
        assert!(refusal.message.starts_with(&text), "{}", refusal.message);
    }

    let refusal = Packet::new(Epoch(1), Refused::default()).with(payload);
    assert!(deliver(&refusal, Osd, Mon).is_ok(), "a refusal is never refused");
}

#[test]
fn an_extension_is_refused_outside_its_place() {
    let ping = Packet::new(Epoch(1), Ping::default());
    let misplaced = Error::Misplaced { kind: Kind::Reach, place: "Ping" };
    assert_eq!(carrier::attach(ping.clone(), reach(), level_4()), Err(misplaced.clone()));

    let payload = carrier::attach(stats(), reach(), level_4()).unwrap().data;
    assert_eq!(deliver(&ping.with(payload), Osd, Mon), Err(misplaced));
    assert!(matches!(carrier::packet(Epoch(1), reach(), level_4()), Err(Error::Misplaced { .. })));
}
