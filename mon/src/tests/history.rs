//! Monitors whose stores have gone back in time, from level 3. The simulator covers the OSDs' side.

use super::harness::World;
use super::risks::{check, report};
use crate::Survivor;
use nacre_extension::{attach, receive};
use nacre_history::{Anchor, Mark, Notice, Report};
use nacre_types::{EntityKind, EntityName, Epoch, OsdId, PgId, PoolId, fnv1a64};
use nacre_wire::messages::{OsdStats, PgStat, Subscribe};
use nacre_wire::{Data, ErrorCode, Message, Packet};
use prost::Message as _;
use serde_json::json;
use std::time::Duration;

const CODE: &str = "MON_ROLLED_BACK";
const SETTLE: Duration = Duration::from_secs(5);

fn subscription(report: &Report) -> Packet {
    attach(Packet::new(Epoch::ZERO, Subscribe::default()), report)
}

/// Subscribes with a report, and returns one with the monitor's anchor.
fn show(world: &mut World, report: &Report) -> Report {
    let leader = world.elect();
    let session = world.connect("client.admin", leader);
    world.send(session, subscription(report));
    world.run(SETTLE);
    let Packet { message, data, .. } = world.inbox(session).pop().unwrap();
    let extensions = receive(&message, &data, EntityKind::Mon, EntityKind::Client).unwrap();
    Report { anchor: extensions.get::<Notice>().unwrap().anchor.clone(), ..Report::default() }
}

fn create_pool(world: &mut World, name: &str) {
    world.ok(json!({"prefix": "osd pool create", "pool": name}));
    world.run(SETTLE);
}

#[test]
fn a_restarted_quorum_changes_nothing_before_it_has_heard_an_osd() {
    for is_overridden in [false, true] {
        let mut world = World::new(1, 1);
        world.add_osd("h1");
        world.crash(0);
        world.start(0);
        world.run(Duration::from_secs(1_000));
        assert!(world.mon(0).osdmap().is_up(OsdId(0)));
        let reply = world.command(json!({"prefix": "osd pool create", "pool": "p"}));
        assert!(reply.message.contains("MON_AWAITS_OSDS"), "{}", reply.message);
        assert_ne!(check(&mut world, "MON_AWAITS_OSDS"), "");
        if is_overridden {
            world.command(json!({"prefix": "history keep", "side": "current", "yes": true}));
        } else {
            report(&mut world, OsdStats::default());
        }
        world.run(SETTLE);
        create_pool(&mut world, "p");
    }
}

#[test]
fn a_client_can_neither_claim_nor_choose_a_history() {
    let mut world = World::new(1, 1);
    let caps = json!({"mon": "allow rw"});
    world.ok(json!({"prefix": "auth get-or-create", "entity": "client.web", "caps": caps}));
    let real = show(&mut world, &Report::default()).anchor.unwrap();
    let anchor = Some(Anchor { position: real.position + 9, ..real });
    show(&mut world, &Report { anchor, osdmap_epoch: 99, ..Report::default() });
    assert_eq!(check(&mut world, CODE), "");
    let keep = json!({"prefix": "history keep", "side": "current", "yes": true});
    assert!(world.command_as("client.web", 0, keep, b"").message.contains("allow *"));
    let wrong = world.command(json!({"prefix": "history keep", "side": "both"}));
    assert!(wrong.message.contains("'current' or 'other'"), "{}", wrong.message);

    let session = world.connect("client.web", 0);
    world.send(session, subscription(&Report::default()).with(Data::plain(vec![0; 5000].into())));
    world.run(SETTLE);
    let reply = world.inbox(session).pop().unwrap().message;
    assert!(matches!(reply, Message::Refused(it) if it.code == ErrorCode::TooLarge as i32));
}

#[test]
fn a_halt_ends_only_if_the_returning_monitor_has_what_the_witness_saw() {
    for is_complete in [true, false] {
        let mut world = World::new(3, 17);
        create_pool(&mut world, "first");
        let old = [world.records(0), world.records(1)];
        create_pool(&mut world, "second");
        world.crash(2);
        world.run(SETTLE);
        if !is_complete {
            create_pool(&mut world, "third");
        }
        let seen = show(&mut world, &Report::default());
        world.is_forked = true;
        for (at, records) in old.into_iter().enumerate() {
            world.crash(at);
            world.put_back(at, records);
        }
        (0..2).for_each(|at| world.start(at));
        show(&mut world, &seen);
        assert!(check(&mut world, CODE).contains("client.admin"));
        world.start(2);
        world.run(4 * SETTLE);
        assert!((0..3).all(|at| world.mon(at).osdmap().pool_by_name("second").is_some()));
        assert_eq!(check(&mut world, CODE).is_empty(), is_complete);
    }
}

#[test]
fn a_forced_quorum_learns_from_the_osds_what_it_has_missed() {
    let mut world = World::new(5, 3);
    create_pool(&mut world, "p");
    let (member, removed) = (world.records(0), world.records(4));
    world.crash(4);
    world.run(SETTLE);
    world.ok(json!({"prefix": "mon rm", "name": "e"}));
    let osd = world.add_osd("h1");
    let seen = Report { first_issue: 777, ..show(&mut world, &Report::default()) };
    let payload = subscription(&seen).data;
    assert!(!Survivor::open(removed).unwrap().learn_from(osd, &payload));

    let mut survivor = Survivor::open(member).unwrap();
    let osdmap = Some(world.mon(0).osdmap().encode());
    survivor.catch_up(&nacre_wire::messages::Maps { osdmap, ..Default::default() }).unwrap();
    assert!(survivor.learn_from(osd, &payload));
    let far = Anchor { position: 1 << 30, choices: 2, ..Anchor::default() };
    survivor.pass(&far);
    let writes = survivor.into_writes(&[], world.wall_ms()).unwrap();
    let mut world = World::new(1, 2);
    world.crash(0);
    world.put_back(0, crate::records::stored(&writes));
    world.start(0);
    assert!(show(&mut world, &seen).anchor.unwrap().rank() > far.rank());
    assert_eq!(check(&mut world, CODE), "");
    assert_eq!(world.mon(0).authmap().first_issues[&EntityName::Osd(osd)], 777);
}

#[test]
fn a_restored_osd_is_an_error_only_while_pgs_are_down() {
    let mut world = World::new(1, 1);
    let osd = world.add_osd("h1");
    world.ok(json!({"prefix": "osd pool create", "pool": "p", "pg_num": 1}));
    let store = fnv1a64(world.mon(0).osdmap().osd(osd).unwrap().uuid.as_bytes());
    let (session, pg) = (world.connect("osd.0", 0), PgId::new(PoolId(1), 0).as_u64());
    for (state, is_restored, is_error) in
        [("down", true, true), ("active", false, false), ("down", false, false)]
    {
        let reported_epoch = world.mon(0).osdmap().epoch().0;
        let pgs = vec![PgStat {
            pg,
            state: state.into(),
            acting: vec![0],
            reported_epoch,
            ..PgStat::default()
        }];
        let stats = Packet::new(Epoch::ZERO, OsdStats { instance: 1, pgs, ..OsdStats::default() });
        let mark = Some(Mark { store, number: 5, is_restored });
        world.send(session, attach(stats, &Report { mark, ..Report::default() }));
        world.run(SETTLE);
        assert_eq!(check(&mut world, "OSD_ROLLED_BACK").contains("osd.0"), is_error);
    }
}

/// Monitors store reports, and OSDs the anchor in them.
#[test]
fn golden_report() {
    let anchor = Anchor {
        position: 1,
        hash: 2,
        era: 3,
        choices: 4,
        at_ms: 5,
        osdmap_hash: 6,
        auth_epoch: 7,
        monitors: vec![8],
        signature: 9,
    };
    let mark = Some(Mark { store: 1, number: 2, is_restored: true });
    let report = Report {
        anchor: Some(anchor),
        osdmap_epoch: 2,
        osdmap_hash: 3,
        mark,
        first_issue: 5,
        your_mark: None,
    };
    assert_eq!(
        format!("{:x}", bytes::Bytes::from(report.encode_to_vec())),
        "0a2f0801110200000000000000190300000000000000200428053106000000000000003807420108\
         4909000000000000001002190300000000000000220d090100000000000000100218012805"
    );
}

/// Three monitors, of which the first is stopped and has the store from when it was alone.
fn grown_and_restored() -> World {
    let mut world = World::new(1, 5);
    world.add_osd("h1");
    let alone = world.records(0);
    for (name, address) in [("b", "10.0.0.2:6789"), ("c", "10.0.0.3:6789")] {
        world.ok(json!({"prefix": "mon add", "name": name, "address": address}));
        let monmap = world.mon(0).monmap().clone();
        let at = world.join(&monmap);
        world.start(at);
        world.run(SETTLE);
    }
    create_pool(&mut world, "later");
    world.is_forked = true;
    world.crash(0);
    world.run(SETTLE);
    world.put_back(0, alone);
    world
}

#[test]
fn nothing_is_chosen_while_two_quorums_run() {
    let mut world = grown_and_restored();
    (1..3).for_each(|at| world.crash(at));
    world.start(0);
    world.run(SETTLE);
    report(&mut world, OsdStats::default());
    world.run(SETTLE);
    create_pool(&mut world, "fork");
    (1..3).for_each(|at| world.start(at));
    world.run(Duration::from_secs(30));
    let keep = json!({"prefix": "history keep", "side": "current", "yes": true});
    for at in 0..3 {
        let refusal = world.command_at(at, keep.clone()).message;
        assert!(refusal.contains("each may have a quorum"), "{at}: {refusal}");
    }
    world.crash(0);
    world.run(Duration::from_secs(30));
    world.command_at(1, keep);
    world.run(SETTLE);
    world.start(0);
    world.run(Duration::from_secs(30));
    assert!(world.mon(0).osdmap().pool_by_name("later").is_some());
}

#[test]
fn a_monitor_from_before_the_others_were_added_is_rebuilt() {
    let mut world = grown_and_restored();
    world.start(0);
    world.settle();
    assert!(world.mon(0).osdmap().pool_by_name("later").is_some());
    assert_eq!(check(&mut world, CODE), "");
}

#[test]
fn restored_monitors_learn_that_they_were_removed() {
    let mut world = World::new(3, 9);
    create_pool(&mut world, "p");
    let old = [world.records(0), world.records(1)];
    for name in ["a", "b"] {
        assert_eq!(world.command_at(2, json!({"prefix": "mon rm", "name": name})).code, 0);
        world.run(SETTLE);
    }
    world.is_forked = true;
    for (at, records) in old.into_iter().enumerate() {
        world.crash(at);
        world.put_back(at, records);
    }
    (0..2).for_each(|at| world.start(at));
    world.run(SETTLE);
    assert_eq!([0, 1, 2].map(|at| world.mon(at).is_removed()), [true, true, false]);
}

#[test]
fn an_intact_monitor_halts_the_restored_ones_that_removed_it() {
    let mut world = World::new(3, 9);
    create_pool(&mut world, "first");
    let old = [world.records(0), world.records(1)];
    create_pool(&mut world, "second");
    world.is_forked = true;
    (0..3).for_each(|at| world.crash(at));
    for (at, records) in old.into_iter().enumerate() {
        world.put_back(at, records);
        world.start(at);
    }
    world.run(SETTLE);
    world.ok(json!({"prefix": "mon rm", "name": "c"}));
    world.run(SETTLE);
    world.start(2);
    world.run(SETTLE);
    assert!(!world.mon(2).is_removed());
    assert!(check(&mut world, CODE).contains("other history: mon.c"));
}
