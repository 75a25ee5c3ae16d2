//! A quorum that has lost committed changes, because a monitor's store was restored, below level 3.

use super::harness::World;
use super::risks::{check, report};
use nacre_wire::messages::{OsdStats, PgStat};
use serde_json::json;
use std::time::Duration;

const CODE: &str = "MON_ROLLED_BACK";
const SETTLE: Duration = Duration::from_secs(3);

/// Monitor c is cut off, and alone knows the last pools. Also returns the lost osdmap epoch.
fn rolled_back() -> (World, u64) {
    let mut world = World::at_level(3, 17, nacre_types::Level::new(2));
    world.elect();
    world.add_osd("h1");
    world.run(SETTLE);
    let old = world.records(0);
    world.crash(1);
    world.run(SETTLE);
    for name in ["v", "w", "x", "y", "z"] {
        world.ok(json!({"prefix": "osd pool create", "pool": name}));
    }
    world.run(SETTLE);
    let epoch = world.mon(2).osdmap().epoch().0;
    world.isolate(2);
    world.crash(0);
    world.put_back(0, old);
    world.is_forked = true;
    world.start(0);
    world.start(1);
    world.run(2 * SETTLE);
    assert!(world.mon(0).osdmap().pool_by_name("v").is_none());
    (world, epoch)
}

fn report_epoch(world: &mut World, reported_epoch: u64) {
    let pgs = vec![PgStat { reported_epoch, ..PgStat::default() }];
    report(world, OsdStats { pgs, ..OsdStats::default() });
}

#[test]
fn an_osd_with_a_lost_map_raises_an_error_and_no_pool_id_is_reused() {
    let (mut world, lost) = rolled_back();
    let current = world.mon(0).osdmap().epoch().0;
    report_epoch(&mut world, current);
    assert_eq!(check(&mut world, CODE), "");
    report_epoch(&mut world, lost);
    assert!(check(&mut world, CODE).contains("osd.0"));
    let reply = world.command(json!({"prefix": "osd pool create", "pool": "new"}));
    assert!(reply.message.contains(CODE), "{}", reply.message);
}

#[test]
fn a_monitor_with_lost_entries_raises_an_error() {
    let (mut world, _) = rolled_back();
    world.heal();
    world.run(SETTLE);
    assert!(check(&mut world, CODE).contains("mon.c"));
}

#[test]
fn a_map_that_the_leader_is_still_writing_is_not_lost() {
    let mut world = World::at_level(3, 17, nacre_types::Level::new(2));
    let leader = world.elect();
    world.add_osd("h1");
    world.hang_disk(leader, Duration::from_secs(1));
    let session = world.connect("client.admin", leader);
    let request = world.request(session);
    world.ask(session, request, &json!({"prefix": "osd pool create", "pool": "p"}), b"");
    world.run(Duration::from_millis(500));
    let published = world.mon((leader + 1) % 3).osdmap().epoch();
    assert!(published > world.mon(leader).osdmap().epoch());
    report_epoch(&mut world, published.0);
    world.run(SETTLE);
    assert_eq!(check(&mut world, CODE), "");
}
