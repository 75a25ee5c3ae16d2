//! What a monitor does with extensions: in the carrier, forwarded, from wrong senders, and unknown.

use super::harness::World;
use nacre_erasure::messages::{Layout, Layouts, ShardReport};
use nacre_extension::{Embedded as _, RelayedReport, Seal, attach, carrier, receive};
use nacre_history::{Mark, Notice, Offer, Report};
use nacre_types::{EntityKind, Epoch, Level, fnv1a64};
use nacre_wire::messages::{Command, HostState, MonForward, OsdStats, Subscribe};
use nacre_wire::{ErrorCode, Message, Packet, envelope};
use serde_json::json;
use std::time::Duration;

/// Three monitors and osd.0, with the leader's index.
fn world() -> (World, usize) {
    let mut world = World::new(3, 4);
    let leader = world.elect();
    world.add_osd("h1");
    world.ok(json!({"prefix": "auth get-or-create", "entity": "mds.m", "caps": {}, "csr": "CSR"}));
    (world, leader)
}

fn refusal(
    world: &mut World,
    at: usize,
    from: &str,
    packet: Packet,
) -> Option<(ErrorCode, String)> {
    let session = world.connect(from, at);
    world.tell_unchecked(session, packet);
    world.inbox(session).into_iter().find_map(|packet| match packet.message {
        Message::Refused(refused) => Some((refused.code(), refused.message)),
        _ => None,
    })
}

fn stats(host: Option<HostState>) -> Packet {
    Packet::new(Epoch::ZERO, OsdStats { instance: 1, host, ..OsdStats::default() })
}

fn report(world: &World, number: u64) -> Report {
    let uuid = &world.mon(0).osdmap().osd(nacre_types::OsdId(0)).unwrap().uuid;
    let mark = Mark { store: fnv1a64(uuid.as_bytes()), number, is_restored: false };
    Report { mark: Some(mark), ..Report::default() }
}

/// The mark of osd.0 that the monitors have recorded.
fn recorded_mark(world: &mut World, leader: usize) -> Option<u64> {
    world.run(Duration::from_secs(3));
    let session = world.connect("osd.0", leader);
    world.send(session, Packet::new(Epoch::ZERO, Subscribe::default()));
    world.run(Duration::from_secs(1));
    let Packet { message, data, .. } = world.inbox(session).pop().unwrap();
    let extensions = receive(&message, &data, EntityKind::Mon, EntityKind::Osd).unwrap();
    extensions.get::<Notice>().unwrap().mark.map(|mark| mark.number)
}

fn sealed() -> Option<HostState> {
    let mut host = HostState::default();
    Seal { failure: String::new() }.embed(&mut host);
    Some(host)
}

#[test]
fn wrong_senders_and_unknown_extensions_are_refused() {
    let (mut world, leader) = world();
    let mut offer = Command::default();
    Offer::default().embed(&mut offer);
    let relayed = carrier::packet(Epoch::ZERO, RelayedReport::default(), Level::new(4)).unwrap();

    for (from, packet) in [
        ("client.admin", Packet::new(Epoch::ZERO, offer.clone())),
        ("mds.m", Packet::new(Epoch::ZERO, offer)),
        ("osd.0", relayed),
        ("osd.0", stats(sealed())),
    ] {
        let (code, text) = refusal(&mut world, leader, from, packet).expect(from);
        assert!(
            code == ErrorCode::NotPermitted && text.contains("may not send the extension"),
            "{text}"
        );
    }

    for from in ["client.admin", "mds.m", "osd.0", "mon.b"] {
        let unknown = Packet::new(Epoch::ZERO, envelope::wrap(1999, "?".into()).unwrap());
        let (code, text) = refusal(&mut world, leader, from, unknown).expect(from);
        assert!(
            code == ErrorCode::NotSupported && text.contains("extension 1999 is unknown"),
            "{text}"
        );
    }
}

#[test]
fn a_forwarded_field_reaches_the_leader_and_is_judged_by_its_first_sender() {
    let (mut world, leader) = world();
    let follower = (leader + 1) % 3;
    let packet = carrier::attach(stats(None), report(&world, 5), Level::new(4)).unwrap();
    let session = world.connect("osd.0", follower);
    world.send(session, packet);
    assert_eq!(recorded_mark(&mut world, leader), Some(5));

    // A monitor of release 0.3.0 forwards anything. It may send a seal itself, but the OSD may not.
    let name = format!("mon.{}", super::harness::letter(follower));
    for (host, number, expected) in [(sealed(), 6, 5), (None, 7, 7)] {
        let Packet { message, data, .. } = attach(stats(host), &report(&world, number));
        let forward = MonForward {
            entity: "osd.0".into(),
            first_issue: world
                .mon(leader)
                .authmap()
                .first_issues
                .get(&"osd.0".parse().unwrap())
                .copied()
                .unwrap_or(0),
            kind: message.kind().into(),
            body: message.encode().into(),
            id: 0,
        };
        let session = world.connect(&name, leader);
        world.send(session, Packet::new(Epoch::ZERO, forward).with(data));
        assert_eq!(recorded_mark(&mut world, leader), Some(expected));
    }
}

#[test]
fn the_statistics_of_an_osd_that_leads_many_coded_pgs_are_taken() {
    let (mut world, leader) = world();
    let layouts = vec![Layout { k: 4, intact: (0..6).collect(), lacking: Vec::new() }];
    let pgs = (0..250).map(|seed| (2 << 32 | seed, Layouts { layouts: layouts.clone() }));
    let packet =
        attach(attach(stats(None), &report(&world, 5)), &ShardReport { pgs: pgs.collect() });

    assert_eq!(refusal(&mut world, leader, "osd.0", packet), None);
    assert_eq!(recorded_mark(&mut world, leader), Some(5));
}
