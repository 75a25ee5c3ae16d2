//! Every row of the table: its golden bytes, its wrong senders, and damaged or arbitrary bytes.

mod carried;
mod samples;

use crate::*;
use nacre_types::{EntityKind, Epoch, Rng};
use nacre_wire::messages::{HostState, Maps, OsdBoot, OsdStats, Pong, RepOp};
use nacre_wire::{Data, ErrorCode, Frame, Message, Packet, envelope};
use samples::{Sample, samples};

const ENTITIES: [EntityKind; 4] =
    [EntityKind::Mon, EntityKind::Osd, EntityKind::Mds, EntityKind::Client];

fn hex(bytes: &[u8]) -> String {
    if bytes.is_empty() {
        return "-".into();
    }
    bytes.iter().map(|byte| format!("{byte:02x}")).collect()
}

/// The frame's kind, body and payload.
fn line(packet: &Packet) -> String {
    let frame = packet.to_frame();
    format!("{} {} {}", frame.header.kind, hex(&frame.body), hex(&frame.payload))
}

/// Receives a packet after a trip through its frame.
fn deliver(packet: &Packet, from: EntityKind, to: EntityKind) -> Result<Extensions, Error> {
    let packet = Packet::from_frame(packet.to_frame()).unwrap();
    receive(&packet.message, &packet.data, from, to)
}

fn pairs() -> impl Iterator<Item = (EntityKind, EntityKind)> {
    ENTITIES.into_iter().flat_map(|from| ENTITIES.map(|to| (from, to)))
}

#[test]
fn each_row_has_a_sample_and_a_number_that_fits_its_form() {
    let mut sampled = Vec::from_iter(samples().iter().map(|sample| sample.value.kind()));
    sampled.dedup();
    assert_eq!(sampled, Kind::ALL);

    for &kind in Kind::ALL {
        let numbers = match kind.form() {
            Form::Message => 1000..5000,
            Form::Field => 5000..6000,
            Form::Embedded => 6000..6008,
        };
        assert!(numbers.contains(&kind.number()), "{kind:?}");
        assert_eq!(kind.hosts().is_empty(), kind.form() == Form::Message, "{kind:?}");
        for host in kind.hosts() {
            let (number, _) = Message::KINDS.iter().find(|(_, name)| name == host).unwrap();
            let has_room = carrier::takes_fields(&Message::decode(*number, &[]).unwrap());
            assert!(has_room || kind.form() == Form::Embedded, "{kind:?} in {host}");
        }
    }
}

/// Each line has the frame's kind, body and payload. Those of level 3 are from the encoders of 0.3.0.
#[test]
fn each_extension_has_its_golden_bytes() {
    let lines =
        samples().into_iter().map(|it| format!("{:?} {}", it.value.kind(), line(&it.packet)));
    let golden = include_str!("tests/golden.txt").lines();
    assert_eq!(Vec::from_iter(lines), Vec::from_iter(golden));
}

/// Each sample states its senders, so that a slip in the table shows here.
#[test]
fn each_extension_arrives_from_its_senders_and_from_no_other() {
    for Sample { value, packet, permitted } in samples() {
        let kind = value.kind();
        for (from, to) in pairs() {
            let case = format!("{kind:?} from {from:?} to {to:?}");
            match deliver(&packet, from, to) {
                Ok(found) if permitted.contains(&(from, to)) => {
                    assert!(found.iter().any(|it| *it == value), "{case}: {found:?}");
                }
                Err(error) if permitted.contains(&(from, to)) => panic!("{case}: {error}"),
                Err(error @ Error::WrongSender { .. }) => {
                    let code = match from {
                        EntityKind::Mon => ErrorCode::NotSupported,
                        _ => ErrorCode::NotPermitted,
                    };
                    assert_eq!(error.refusal(&packet.message).code(), code);
                }
                // Two encodings do not say what they are. From or to others, they are something else.
                other => {
                    let is_ambiguous = matches!((kind, from), (Kind::Notice, EntityKind::Osd))
                        || (kind == Kind::Rejoin && to != EntityKind::Osd);
                    let has_arrived = other.is_ok_and(|all| all.iter().any(|it| it.kind() == kind));
                    assert!(is_ambiguous && !has_arrived, "{case}");
                }
            }
        }
    }
}

#[test]
fn an_osd_cannot_report_as_a_monitor_of_its_host() {
    let mut host = HostState::default();
    Seal { failure: String::new() }.embed(&mut host);
    let stats = Packet::new(Epoch(1), OsdStats { host: Some(host), ..OsdStats::default() });

    let error = deliver(&stats, EntityKind::Osd, EntityKind::Mon).unwrap_err();
    assert_eq!(error.to_string(), "an OSD may not send the extension Seal to a monitor");
}

#[test]
fn ordinary_messages_have_no_extensions() {
    for &(kind, name) in Message::KINDS {
        let message = match Message::decode(kind, &[]).unwrap() {
            Message::RepOp(_) => RepOp { interval: 1, ..RepOp::default() }.into(),
            message => message,
        };
        // An object's data is never read as fields.
        let payload = match message {
            Message::OsdOp(_) | Message::OsdOpReply(_) | Message::RepOp(_) | Message::Push(_) => {
                Data::checksummed(100, vec![0xff; 5000].into())
            }
            _ => Data::default(),
        };
        for (from, to) in pairs() {
            assert_eq!(receive(&message, &payload, from, to), Ok(Extensions::default()), "{name}");
        }
    }
}

#[test]
fn damage_is_an_error_that_does_not_blame_the_sender() {
    let notice = nacre_history::Notice { is_halted: true, ..Default::default() };
    let mut flipped = attach(Packet::new(Epoch(1), Maps::default()), &notice);
    flipped.data.crcs[0] ^= 1;
    let error = deliver(&flipped, EntityKind::Mon, EntityKind::Osd).unwrap_err();
    assert!(matches!(error, Error::Damaged { message: "Maps", .. }), "{error}");
    assert_eq!(error.refusal(&flipped.message).code(), ErrorCode::InvalidArgument);

    let no_request = Message::from(RepOp::default());
    let no_booking = Message::from(Pong { from: u32::MAX, ..Pong::default() });
    for message in [no_request, no_booking] {
        let result = receive(&message, &Data::default(), EntityKind::Osd, EntityKind::Osd);
        assert!(matches!(result, Err(Error::Malformed { .. })), "{result:?}");
    }
}

#[test]
fn unknown_words_among_the_links_are_skipped() {
    let boot = |text: &str| OsdBoot {
        metadata: [("links".into(), text.into())].into(),
        ..OsdBoot::default()
    };
    let known = [(1, LinkState::Cut), (20, LinkState::Holding)];
    assert_eq!(BadLinks::read(&boot("x1 é h20  z4 x x-1")), Some(BadLinks(known.into())));
    assert_eq!(BadLinks::read(&boot("")), Some(BadLinks([].into())));
    assert_eq!(BadLinks::read(&OsdBoot::default()), None);
}

/// Overwrites, inserts or cuts at a few places, or replaces everything.
fn mutate(bytes: &[u8], rng: &mut Rng) -> bytes::Bytes {
    let mut bytes = bytes.to_vec();
    for _ in 0..rng.below(4) {
        let at = rng.below(bytes.len() as u64 + 1) as usize;
        match rng.below(8) {
            0 => bytes.truncate(at),
            1 => bytes = Vec::from_iter((0..rng.below(40)).map(|_| rng.next_u64() as u8)),
            2 | 3 => bytes.insert(at, rng.next_u64() as u8),
            _ => bytes.iter_mut().skip(at).take(1).for_each(|byte| *byte = rng.next_u64() as u8),
        }
    }
    bytes.into()
}

#[test]
fn arbitrary_bytes_are_refused_or_come_from_a_permitted_sender() {
    let mut rng = Rng::new(1);
    let mut packets = Vec::from_iter(samples().into_iter().map(|sample| sample.packet));
    packets.extend(samples().iter().filter_map(carried::in_carrier));

    let (mut accepted, mut refused) = (0, 0);
    for frame in packets.iter().map(Packet::to_frame).cycle().take(10_000) {
        let Data { bytes: payload, crcs } = Data::plain(mutate(&frame.payload, &mut rng));
        let frame = Frame { body: mutate(&frame.body, &mut rng), payload, crcs, ..frame };
        let Ok(packet) = Packet::from_frame(frame) else { continue };
        for (from, to) in pairs().filter(|_| rng.chance(1, 4)) {
            let Ok(mut found) = receive(&packet.message, &packet.data, from, to) else {
                refused += 1;
                continue;
            };
            accepted += found.iter().count();
            assert!(found.iter().all(|it| it.kind().senders(to).contains(&from)));
            // A receiver would otherwise act on the wrapping.
            assert!(envelope::open(&packet.message).is_none() || found.take_message().is_some());
        }
    }
    assert!(accepted > 500 && refused > 500, "{accepted} accepted, {refused} refused");
}
