//! Health checks and free space that come from the placement and from what OSDs report.

use super::harness::World;
use nacre_types::{Epoch, PgId, PoolId};
use nacre_wire::Packet;
use nacre_wire::messages::{HostState, OsdStats, PgStat};
use serde_json::json;
use std::time::Duration;

const GIB: u64 = 1 << 30;

pub(super) fn world(hosts: &[&str]) -> World {
    let mut world = World::new(1, 1);
    world.elect();
    for host in hosts {
        world.add_osd(host);
    }
    world.ok(json!({"prefix": "osd pool create", "pool": "p", "pg_num": 16}));
    world
}

pub(super) fn report(world: &mut World, stats: OsdStats) {
    let session = world.connect(&format!("osd.{}", stats.osd), 0);
    world.send(session, Packet::new(Epoch(0), OsdStats { instance: 1, ..stats }));
    world.run(Duration::from_millis(200));
}

/// The details of a health check; empty if it is not raised.
pub(super) fn check(world: &mut World, code: &str) -> String {
    let health = world.ok(json!({"prefix": "health", "detail": true}));
    health["checks"].get(code).map(|check| check["detail"].to_string()).unwrap_or_default()
}

#[test]
fn a_new_leader_is_not_healthy_before_the_pgs_have_reported() {
    let mut world = world(&["h1", "h2", "h3"]);
    assert_eq!(check(&mut world, "PG_AVAILABILITY"), "");
    world.crash(0);
    world.start(0);
    world.elect();
    assert!(check(&mut world, "PG_AVAILABILITY").contains("is unknown"));
}

#[test]
fn a_pool_has_the_room_of_the_osd_that_fills_first() {
    let mut world = world(&["h1", "h2", "h3"]);
    for (osd, total_bytes) in [(0, 1000), (1, 1000), (2, 8000)] {
        report(&mut world, OsdStats { osd, total_bytes, used_bytes: 50, ..OsdStats::default() });
    }
    assert_eq!(world.ok(json!({"prefix": "df"}))["pools"][0]["stats"]["max_avail"], 900);
}

#[test]
fn replicas_on_one_host_are_reported_once_there_are_enough_hosts() {
    let mut world = world(&["h1", "h1", "h1"]);
    world.ok(json!({"prefix": "osd crush rule create-replicated", "name": "disks", "root": "default", "type": "osd"}));
    world.ok(json!({"prefix": "osd pool set", "pool": "p", "var": "rule", "val": "disks"}));
    assert_eq!(check(&mut world, "POOL_SHARED_HOST"), "");
    world.add_osd("h2");
    world.add_osd("h3");
    assert!(check(&mut world, "POOL_SHARED_HOST").contains("of pool 'p'"));
    world.ok(
        json!({"prefix": "osd pool set", "pool": "p", "var": "rule", "val": "replicated_rule"}),
    );
    assert_eq!(check(&mut world, "POOL_SHARED_HOST"), "");
}

#[test]
fn an_osd_on_a_host_that_is_named_like_the_root_is_reported() {
    assert!(check(&mut world(&["h1", "default"]), "OSD_UNPLACED").contains("osd.1 on default"));
}

#[test]
fn low_space_and_certificates_that_end_are_reported_with_their_daemon() {
    let mut world = world(&["h1"]);
    let day = |days: u64| world.wall_ms() + days * 86_400_000;
    for (total, free, certificate_end_ms, warns) in [
        (100, 4, day(89), true),
        (100, 6, day(91), false),
        (10, 1, day(0), true),
        (10, 4, 0, false),
    ] {
        let (dir_total_bytes, dir_free_bytes) = (total * GIB, free * GIB);
        let host = HostState {
            dir: "/d".into(),
            dir_total_bytes,
            dir_free_bytes,
            certificate_end_ms,
            ..HostState::default()
        };
        world.mon_mut(0).set_host_state(host.clone());
        report(&mut world, OsdStats { host: Some(host), ..OsdStats::default() });
        world.run(Duration::from_secs(2));
        for (code, daemon) in [
            ("MON_DISK_LOW", "mon.a"),
            ("OSD_INDEX_DISK_LOW", "osd.0 on h1"),
            ("CERT_EXPIRES", "mon.a"),
            ("CERT_EXPIRES", "osd.0"),
        ] {
            assert_eq!(
                check(&mut world, code).contains(daemon),
                warns,
                "{code}, {free} of {total}"
            );
        }
    }
}

#[test]
fn a_pg_without_a_deep_scrub_for_sixteen_days_is_reported() {
    let mut world = world(&["h1"]);
    let pg = PgId::new(PoolId(1), 0).as_u64();
    let scrubbed = |world: &mut World, last_deep_scrub_ms| {
        let pgs = vec![PgStat { pg, last_deep_scrub_ms, ..PgStat::default() }];
        report(world, OsdStats { pgs, ..OsdStats::default() });
        check(world, "PG_NOT_DEEP_SCRUBBED")
    };
    assert_eq!(scrubbed(&mut world, 0), "");
    world.wall_ahead_ms = 17 * 86_400_000;
    assert!(scrubbed(&mut world, 0).contains("pg 1.0"));
    let now = world.wall_ms();
    assert_eq!(scrubbed(&mut world, now), "");
}

#[test]
fn status_says_what_the_next_failure_would_cost() {
    let mut world = World::new(3, 1);
    let leader = world.elect();
    for host in ["h1", "h2", "h3"] {
        world.add_osd(host);
    }
    world.ok(json!({"prefix": "osd pool create", "pool": "p", "pg_num": 16}));
    let margin = |world: &mut World| world.command_at(leader, json!({"prefix": "status"})).json;
    assert!(margin(&mut world).contains("any one more host may fail"));
    world.ok(json!({"prefix": "osd down", "ids": ["osd.0"]}));
    world.crash((leader + 1) % 3);
    world.run(Duration::from_secs(5));
    let said = margin(&mut world);
    assert!(said.contains("would stop 16 PGs") && said.contains("end the quorum"), "{said}");
}

#[test]
fn an_upmap_against_the_rule_or_the_size_is_reported() {
    let mut world = world(&["h1", "h2", "h3", "h4", "h4"]);
    let upmap = |ids: [u32; 3]| json!({"prefix": "osd pg-upmap", "pgid": "1.0", "ids": ids});
    let size = |val: u32| json!({"prefix": "osd pool set", "pool": "p", "var": "size", "val": val});
    for (command, is_reported) in [
        (upmap([0, 3, 4]), true),
        (upmap([0, 1, 4]), false),
        (size(4), true),
        (size(2), true),
        (json!({"prefix": "osd rm-pg-upmap", "pgid": "1.0"}), false),
    ] {
        world.ok(command.clone());
        let found = check(&mut world, "PG_UPMAP_BREAKS_RULE");
        assert_eq!(found.contains("pg 1.0 is on"), is_reported, "{command}: {found}");
    }
}
