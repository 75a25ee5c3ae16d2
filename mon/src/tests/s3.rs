//! The commands of S3 gateways, and the health checks that their reports raise.

use super::harness::World;
use super::risks::{check, world};
use crate::census::RECONNECT_TIME;
use nacre_types::{Epoch, Level};
use nacre_wire::messages::Subscribe;
use nacre_wire::{ErrorCode, Packet};
use serde_json::{Value, json};
use std::time::Duration;

const GATEWAY: &str = "client.s3";

fn add_entity(world: &mut World, entity: &str, mon: &str, osd: &str) {
    world.ok(
        json!({"prefix": "auth get-or-create", "entity": entity, "caps": {"mon": mon, "osd": osd}}),
    );
}

/// Pool `p` is labelled for S3 and has a gateway. Pool `q` has neither.
fn with_gateway() -> World {
    let mut world = world(&["h1", "h2", "h3"]);
    world.ok(json!({"prefix": "osd pool create", "pool": "q", "pg_num": 8}));
    world.ok(json!({"prefix": "osd pool application enable", "pool": "p", "app": "rgw"}));
    add_entity(&mut world, GATEWAY, "allow r", "allow rwx pool=p");
    world
}

fn code(world: &mut World, entity: &str, command: &Value) -> i32 {
    world.command_as(entity, 0, command.clone(), b"").code
}

fn certify(pool: &str, names: &[&str]) -> Value {
    json!({"prefix": "s3 certify", "pool": pool, "names": names, "csr": "CSR"})
}

fn require_level() -> Value {
    json!({"prefix": "s3 require-level", "pool": "p"})
}

fn root_key(pool: &str) -> Value {
    json!({"prefix": "s3 root-key", "pool": pool})
}

#[test]
fn only_administrators_and_clients_with_rwx_on_the_whole_pool_may_ask() {
    let mut world = with_gateway();
    let others = [
        ("client.reader", "allow rx pool=p"),
        ("client.writer", "allow rw pool=p"),
        ("client.tenant", "allow rwx pool=p namespace=own"),
        ("client.neighbour", "allow rwx pool=q"),
        ("mds.a", "allow *"),
    ];
    for (entity, caps) in others {
        add_entity(&mut world, entity, "allow r", caps);
    }
    world.run(RECONNECT_TIME);
    let report = json!({"prefix": "s3 report", "pool": "p"});
    for command in [root_key("p"), report, require_level(), certify("p", &["s3.example"])] {
        for entity in others.map(|(entity, _)| entity).into_iter().chain(["osd.0"]) {
            let refused = ErrorCode::NotPermitted as i32;
            assert_eq!(code(&mut world, entity, &command), refused, "{entity}: {command}");
        }
        for entity in [GATEWAY, "client.admin"] {
            assert_eq!(code(&mut world, entity, &command), 0, "{entity}: {command}");
        }
    }
    add_entity(&mut world, "mds.b", "allow *", "allow *");
    assert_eq!(code(&mut world, "mds.b", &root_key("p")), ErrorCode::NotPermitted as i32);
}

#[test]
fn a_root_key_is_one_pools_and_outlasts_restarts_and_renaming() {
    let mut world = with_gateway();
    let key = world.ok(root_key("p"));
    assert_ne!(key, world.ok(root_key("q")));
    world.ok(json!({"prefix": "osd pool rename", "pool": "p", "to": "r"}));
    world.crash(0);
    world.start(0);
    assert_eq!(key, world.ok(root_key("r")));
    assert_eq!(world.command(root_key("p")).code, ErrorCode::NotFound as i32);
}

#[test]
fn a_certificate_needs_a_labelled_pool_and_names() {
    let mut world = with_gateway();
    assert_eq!(world.ok(certify("p", &["s3.example", "::1"]))["cert"], "CERT FOR s3.example ::1");
    for (command, why) in [
        (certify("q", &["s3.example"]), "not labelled"),
        (certify("none", &["s3.example"]), "no pool"),
        (certify("p", &[]), "1 to 100 names"),
        (certify("p", &["s3.example"; 101]), "1 to 100 names"),
    ] {
        let reply = world.command(command);
        assert!(reply.code != 0 && reply.message.contains(why), "{why}: {}", reply.message);
    }
}

#[test]
fn the_client_level_rises_only_after_the_upgrade_and_without_older_gateways() {
    let mut old = World::at_level(1, 1, Level::FIRST);
    old.ok(json!({"prefix": "osd pool create", "pool": "p", "pg_num": 8}));
    assert!(old.command(require_level()).message.contains("nacre upgrade finish"));

    let mut world = with_gateway();
    let level = |world: &World| world.mon(0).osdmap().pool_by_name("p").unwrap().1.client_level();
    assert_eq!(world.command(require_level()).code, ErrorCode::TryAgain as i32);
    world.run(RECONNECT_TIME);
    add_entity(&mut world, "client.old", "allow r", "allow rwx pool=p");
    let session = world.connect("client.old", 0);
    world.send(
        session,
        Packet { level: Level::FIRST, ..Packet::new(Epoch(0), Subscribe::default()) },
    );
    world.run(Duration::from_secs(2));
    let reply = world.command(require_level());
    assert!(reply.code != 0 && reply.message.contains("client.old"), "{}", reply.message);
    assert_eq!(level(&world), Level::FIRST);
    world.ok(json!({"prefix": "auth caps", "entity": "client.old", "caps": {"mon": "allow r", "osd": "allow rwx pool=q"}}));
    world.ok(require_level());
    assert_eq!(level(&world), Level::new(2));
}

#[test]
fn each_problem_raises_its_code_while_a_gateway_repeats_it() {
    let cases = [
        ("S3_CERTIFICATE", "certificate", json!(["it expires"]), "it expires"),
        (
            "S3_GC_FAILED",
            "gc_failures",
            json!(["bucket 'b'"]),
            "bucket 'b'; no pass has been complete",
        ),
        ("S3_GC_STALE", "gc_age_s", json!(7 * 3600), "pool 'p': no pass has ended for 420 minutes"),
        ("S3_MANY_VERSIONS", "many_versions", json!(["key k"]), "pool 'p': key k"),
        ("S3_QUOTA_NEAR_FULL", "near_quota", json!(["9 of 10"]), "pool 'p': 9 of 10"),
    ];
    let mut world = with_gateway();
    for (raised, field, value, text) in &cases {
        let mut report = json!({"prefix": "s3 report", "pool": "p"});
        report[field] = value.clone();
        assert_eq!(code(&mut world, GATEWAY, &report), 0);
        for (other, ..) in &cases {
            let detail = check(&mut world, other);
            assert!(
                if other == raised { detail.contains(text) } else { detail.is_empty() },
                "{other}: {detail}"
            );
        }
        world.run(Duration::from_secs(20));
        assert_eq!(check(&mut world, raised), "");
    }
}

#[test]
fn a_command_that_came_too_early_succeeds_under_the_same_id() {
    let mut world = with_gateway();
    let first = world.connect("client.admin", 0);
    let request = world.request(first);
    for expected in [ErrorCode::TryAgain, ErrorCode::Ok] {
        let session = world.connect("client.admin", 0);
        world.ask(session, request, &require_level(), b"");
        world.run(Duration::from_secs(1));
        assert_eq!(world.replies(session)[0].1.code, expected as i32);
        world.run(RECONNECT_TIME);
    }
}

#[test]
fn undelivered_events_show_in_health() {
    let mut world = with_gateway();
    for delayed in [vec!["bucket 'b'"], vec![]] {
        let report = json!({"prefix": "s3 report-events", "pool": "p", "delayed": delayed});
        assert_eq!(code(&mut world, GATEWAY, &report), 0);
        assert_eq!(check(&mut world, "S3_EVENTS_DELAYED").is_empty(), delayed.is_empty());
    }
}

#[test]
fn dead_mounts_show_in_health_only_if_a_manager_of_the_pool_reports_them() {
    let mut world = with_gateway();
    for (pool, mounts) in [("q", vec!["pod a"]), ("p", vec!["pod a"]), ("p", vec![])] {
        let report = json!({"prefix": "mounts report-dead", "pool": pool, "mounts": mounts});
        assert_eq!(code(&mut world, GATEWAY, &report) == 0, pool == "p");
        let is_shown = !check(&mut world, "VOLUME_MOUNT_DEAD").is_empty();
        assert_eq!(is_shown, pool == "p" && !mounts.is_empty());
    }
}

#[test]
fn only_an_administrator_gets_the_recovery_key() {
    let (mut world, get) = (with_gateway(), json!({"prefix": "recovery-key get"}));
    add_entity(&mut world, "client.writer", "allow rw", "allow *");
    for entity in [GATEWAY, "client.writer", "osd.0"] {
        assert_eq!(code(&mut world, entity, &get), ErrorCode::NotPermitted as i32, "{entity}");
    }
    let reply = world.command_as("client.admin", 0, get, b"");
    assert!(crate::RecoveryKey::find(&reply.json).is_some());
}
