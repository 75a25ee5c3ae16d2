//! The copy of the state that OSDs keep, and the monitor that is made of it.

use super::harness::{World, bootstrap};
use super::risks::{check, report};
use crate::{Mon, RecoveryKey, StateCopy, Survivor};
use nacre_types::{EntityName, Epoch};
use nacre_wire::messages::{CommandReply, Maps, OsdStats};
use nacre_wire::{ErrorCode, Packet};
use serde_json::{Value, json};

fn fetch(world: &mut World, entity: &str, have: &str) -> CommandReply {
    let leader = world.elect();
    world.command_as(entity, leader, json!({"prefix": "mon recovery-copy", "have": have}), b"")
}

fn tag(reply: &CommandReply) -> String {
    serde_json::from_str::<Value>(&reply.json).unwrap()["tag"].as_str().unwrap().into()
}

#[test]
fn no_copy_is_sent_before_an_osd_has_booted() {
    let mut world = World::new(1, 1);
    world.ok(json!({"prefix": "osd new", "uuid": "00000000-0000-4000-8000-0000000000ff"}));
    world.ok(json!({"prefix": "auth get-or-create", "entity": "osd.0"}));
    let early = fetch(&mut world, "osd.0", "");
    assert!(early.output.is_empty() && tag(&early).is_empty());
    world.add_osd("h1");
    assert!(fetch(&mut world, "osd.0", "").output.starts_with(b"NRC1"));
}

#[test]
fn a_copy_is_sent_when_rights_change_and_only_its_key_opens_it() {
    let mut world = World::new(1, 1);
    world.add_osd("h1");
    let first = fetch(&mut world, "osd.0", "");
    assert!(fetch(&mut world, "osd.0", &tag(&first)).output.is_empty());
    world.ok(json!({"prefix": "auth get-or-create", "entity": "client.web", "caps": {"mon": "allow rw"}}));
    let copy = fetch(&mut world, "osd.0", &tag(&first)).output;
    assert!(copy.starts_with(b"NRC1") && !copy.windows(10).any(|part| part == b"client.web"));
    assert_eq!(fetch(&mut world, "client.web", "").code, ErrorCode::NotPermitted as i32);

    let key =
        RecoveryKey::find(&format!("\u{feff}# saved\r\n{}\r\n", RecoveryKey::of("KEY"))).unwrap();
    assert!(StateCopy::open(&copy, &key).is_ok());
    assert!(StateCopy::open(&copy, &RecoveryKey::of("OTHER")).is_err());
    for at in 0..copy.len() {
        let mut damaged = copy.to_vec();
        damaged[at] ^= 1;
        assert!(
            StateCopy::open(&damaged, &key).is_err() && StateCopy::open(&copy[..at], &key).is_err()
        );
    }
}

#[test]
fn a_copy_of_the_largest_authmap_fits_into_one_message() {
    let mut first = bootstrap(1);
    for number in 0..19_600 {
        let caps =
            [("osd".into(), vec![format!("allow rwx pool=pool-{number:025}"); 9].join(", "))];
        first.entities.insert(EntityName::Client(format!("c{number}")), caps.into());
    }
    let writes = Mon::bootstrap_writes("a", &first).unwrap();
    let mut world = World::new(1, 1);
    world.crash(0);
    world.put_back(0, writes.into_iter().filter_map(|one| Some((one.key, one.value?))).collect());
    world.start(0);
    world.add_osd("h1");
    let copy = fetch(&mut world, "client.admin", "");
    assert!(StateCopy::open(&copy.output, &RecoveryKey::of("KEY")).is_ok());
    assert!(Packet::new(Epoch(1), copy).to_frame().encode().is_ok());

    assert!(check(&mut world, "LIMIT_NEAR_FULL").contains("bytes of entities"));
    let more = world.command(json!({"prefix": "auth get-or-create", "entity": "client.more"}));
    assert!(more.message.contains("8 MiB"), "{}", more.message);
    world.ok(json!({"prefix": "auth caps", "entity": "client.c1", "caps": {"mon": "allow r"}}));
}

/// Keys that people have saved must go on opening copies.
#[test]
fn golden_key() {
    assert_eq!(
        RecoveryKey::of("KEY").to_string(),
        "nacre-recovery-1.7028cdcfd47bbeb1c659730703a763bda6d95484005a064ab50dce2192752372"
    );
}

#[test]
fn a_monitor_from_a_copy_has_the_maps_and_asks_for_more_monitors() {
    let mut world = World::new(3, 1);
    world.add_osd("h1");
    world.ok(json!({"prefix": "osd pool create", "pool": "p", "pg_num": 4}));
    world
        .ok(json!({"prefix": "config set", "who": "osd", "name": "osd_max_backfills", "value": 7}));
    world.add_osd("h2");
    world.ok(json!({"prefix": "auth rm", "entity": "osd.1"}));
    let copy = fetch(&mut world, "osd.0", "").output;
    let copy = StateCopy::open(&copy, &RecoveryKey::of("KEY")).unwrap();
    let writes = Survivor::from_copy(copy, "a").unwrap().into_writes(&[], world.wall_ms()).unwrap();

    let mut world = World::new(1, 2);
    world.crash(0);
    world.put_back(0, writes.into_iter().filter_map(|one| Some((one.key, one.value?))).collect());
    world.start(0);
    assert_eq!(world.ok(json!({"prefix": "osd pool ls"})), json!(["p"]));
    assert!(world.ok(json!({"prefix": "config dump"})).to_string().contains("osd_max_backfills"));
    assert!(!world.ok(json!({"prefix": "auth ls"})).to_string().contains("osd.1"));
    report(&mut world, OsdStats { total_bytes: 5, ..OsdStats::default() });
    assert_eq!(world.ok(json!({"prefix": "df"}))["stats"]["total_bytes"], 5);
    assert_ne!(check(&mut world, "MON_TOO_FEW"), "");
}

#[test]
fn a_forced_quorum_keeps_removed_osds_and_unfinished_joins_out() {
    [false, true].into_iter().for_each(force_after_an_osd_was_replaced);
}

fn force_after_an_osd_was_replaced(misses_removal: bool) {
    let mut world = World::new(1, 1);
    world.add_osd("h1");
    let osd = EntityName::Osd(world.add_osd("h2"));
    let first_issue = |world: &World| world.mon(0).authmap().first_issues[&osd];
    let removed = first_issue(&world);
    let before_removal = fetch(&mut world, "osd.0", "").output;
    world.ok(json!({"prefix": "osd down", "ids": [1]}));
    world.ok(json!({"prefix": "osd rm", "id": 1, "force": true}));
    let (id, proof, joining) = ("0123abcd", "ab".repeat(32), "client.host-0123abcd-h4");
    world.ok(json!({"prefix": "host add", "id": id, "proof": proof, "monitor": true}));
    world.ok(json!({
        "prefix": "host join", "id": id, "proof": proof, "host": "h4", "entity": joining, "csr": "CSR",
    }));
    let copy = if misses_removal { before_removal } else { fetch(&mut world, "osd.0", "").output };
    let copy = StateCopy::open(&copy, &RecoveryKey::of("KEY"));
    let mut survivor = Survivor::from_copy(copy.unwrap(), "a").unwrap();

    // The survivor misses that a new OSD gets the same ID.
    assert_eq!(EntityName::Osd(world.add_osd("h3")), osd);
    let current = first_issue(&world);
    survivor
        .catch_up(&Maps { osdmap: Some(world.mon(0).osdmap().encode()), ..Maps::default() })
        .unwrap();
    let writes = survivor.into_writes(&[], world.wall_ms()).unwrap();

    let mut world = World::new(1, 2);
    world.crash(0);
    world.put_back(0, writes.into_iter().filter_map(|one| Some((one.key, one.value?))).collect());
    world.start(0);
    assert!(!world.ok(json!({"prefix": "auth ls"})).to_string().contains(joining));
    assert!((removed + 1..=current).contains(&first_issue(&world)));
}
