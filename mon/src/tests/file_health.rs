//! Health checks that come from metadata servers.

use super::harness::World;
use super::servers::{Server, run, world};
use nacre_admin::fs_clients::{LOSS_PREFIX, LOSSES_CLEARED};
use nacre_types::Epoch;
use nacre_wire::messages::{ClusterLog, LogLine};
use nacre_wire::{ErrorCode, Packet};
use serde_json::json;
use std::time::Duration;

const SECOND: Duration = Duration::from_secs(1);

/// The details of a health check; `None` if it is not raised.
fn check(world: &mut World, code: &str) -> Option<String> {
    let health = world.ok(json!({"prefix": "health", "detail": true}));
    health["checks"].get(code).map(|check| check["detail"].to_string())
}

#[test]
fn a_second_file_system_takes_the_only_standby() {
    let mut world = world(1, 1);
    let (mut a, mut b) =
        (Server::start(&mut world, "a", 1, 0), Server::start(&mut world, "b", 2, 0));
    for (name, warns) in [("x", false), ("y", true)] {
        world.ok(json!({"prefix": "fs create", "name": name}));
        run(&mut world, &mut [&mut a, &mut b], SECOND);
        assert_eq!(check(&mut world, "MDS_INSUFFICIENT_STANDBY").is_some(), warns);
    }
    world.ok(json!({"prefix": "config set", "who": "mon", "name": "mon_mds_standby_wanted", "value": "0"}));
    assert_eq!(check(&mut world, "MDS_INSUFFICIENT_STANDBY"), None);
}

#[test]
fn problems_are_shown_while_their_server_repeats_them() {
    let mut world = world(1, 2);
    let mut a = Server::start(&mut world, "a", 1, 0);
    run(&mut world, &mut [&mut a], SECOND);
    let report = |instance: u64| {
        json!({
            "prefix": "mds report", "instance": instance,
            "failed": ["one, two"], "unfenced": ["one, two"], "unreleased": ["one, two"],
        })
    };
    for (who, instance) in [("client.admin", 1), ("mds.b", 1), ("mds.a", 2)] {
        let code = world.command_as(who, 0, report(instance), b"").code;
        assert_eq!(code, ErrorCode::NotPermitted as i32, "{who}");
    }
    assert_eq!(world.command_as("mds.a", 0, report(1), b"").code, 0);
    let codes = ["FS_FAILED", "MDS_EVICTION_BLOCKED", "MDS_CLIENT_LATE_RELEASE"];
    for code in codes {
        assert!(check(&mut world, code).unwrap().contains("mds.a: one, two"), "{code}");
    }
    run(&mut world, &mut [&mut a], 20 * SECOND);
    assert_eq!(codes.map(|code| check(&mut world, code)), [None, None, None]);
}

#[test]
fn a_loss_outlasts_the_leader_until_it_is_cleared() {
    let mut world = world(3, 3);
    let log = |world: &mut World, who: &str, at_ms: u64, file: &str| {
        let leader = world.elect();
        let session = world.connect(who, leader);
        let line = LogLine { at_ms, text: format!("{LOSS_PREFIX}{file}"), ..LogLine::default() };
        world.send(session, Packet::new(Epoch::ZERO, ClusterLog { lines: vec![line] }));
        world.run(SECOND);
    };
    let expired_ms = world.wall_ms() - 3 * 24 * 3_600_000;
    log(&mut world, "mds.a", expired_ms, "/expired");
    log(&mut world, "osd.0", u64::MAX, "/forged");
    assert_eq!(check(&mut world, "FS_DATA_LOST"), None);
    log(&mut world, "mds.a", u64::MAX, "/first");
    let leader = world.elect();
    world.crash(leader);
    world.elect();
    world.start(leader);
    world.run(5 * SECOND);
    assert!(check(&mut world, "FS_DATA_LOST").unwrap().contains("/first"));
    world.ok(json!({"prefix": "log", "text": LOSSES_CLEARED}));
    assert_eq!(check(&mut world, "FS_DATA_LOST"), None);
    log(&mut world, "mds.b", u64::MAX, "/second");
    let shown = check(&mut world, "FS_DATA_LOST").unwrap();
    assert!(shown.contains("/second") && !shown.contains("/first"), "{shown}");
}
