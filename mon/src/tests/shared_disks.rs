//! OSDs that share a disk: what the monitors refuse, and what they do with all of them together.

use super::harness::World;
use nacre_maps::shared_uuid;
use nacre_types::{Level, OsdId};
use serde_json::{Value, json};

fn register(disk: u32, id: u32) -> Value {
    json!({"prefix": "osd new", "uuid": shared_uuid(&disk.to_string(), &id.to_string())})
}

fn add(world: &mut World, disk: u32, id: u32, host: &str) {
    let order = register(disk, id);
    assert_eq!(world.ok(order.clone())["osdid"], id);
    world.boot(id, host, order["uuid"].as_str().unwrap(), 1);
}

/// Host `hN` has one disk, with the OSDs N and N + 3. The pool `p` has one PG, on 0, 1 and 2.
fn three_disks() -> World {
    let mut world = World::new(1, 1);
    world.elect();
    for id in 0..6 {
        add(&mut world, id % 3, id, &format!("h{}", id % 3));
    }
    world.ok(json!({"prefix": "osd pool create", "pool": "p", "pg_num": 1}));
    world.ok(json!({"prefix": "osd pg-upmap", "pgid": "1.0", "ids": [0, 1, 2]}));
    world
}

#[track_caller]
fn refuses(world: &mut World, order: Value, input: &str, words: &str) {
    let before = world.mon(0).osdmap().epoch();
    let reply = world.command_as("client.admin", 0, order, input.as_bytes());
    assert!(reply.code != 0 && reply.message.contains(words), "{}", reply.message);
    assert_eq!(world.mon(0).osdmap().epoch(), before);
}

fn flat_rule() -> Value {
    json!({"prefix": "osd crush rule create-replicated", "name": "flat", "type": "osd"})
}

fn set(var: &str, val: &str) -> Value {
    json!({"prefix": "osd pool set", "pool": "p", "var": var, "val": val, "yes": true})
}

/// The CRUSH map, with a rule that takes the root twice.
fn with_two_takes(world: &World) -> String {
    let again = "step emit\nstep take default\nstep chooseleaf firstn 1 type host\nstep emit";
    world.mon(0).osdmap().crush().to_text().replace("step emit", again)
}

#[test]
fn no_rule_or_upmap_may_reach_a_disk_twice() {
    let world = &mut three_disks();
    world.ok(flat_rule());
    refuses(world, set("rule", "flat"), "", "rule 'flat' of pool 'p'");

    let text = world.mon(0).osdmap().crush().to_text();
    let swapped = text.replace("item osd.3", "@").replace("item osd.4", "item osd.3");
    for map in [swapped.replace('@', "item osd.4"), with_two_takes(world)] {
        refuses(world, json!({"prefix": "osd crush set", "yes": true}), &map, "twice");
    }

    let pin = |prefix: &str, ids: &[u32]| json!({"prefix": prefix, "pgid": "1.0", "ids": ids});
    refuses(world, pin("osd pg-upmap", &[0, 1, 3]), "", "disk of osd.0 and osd.3");
    refuses(world, pin("osd pg-upmap-items", &[1, 3]), "", "disk of osd.3");
    world.ok(pin("osd pg-upmap-items", &[0, 3]));
}

#[test]
fn a_cluster_that_cannot_keep_replicas_apart_takes_no_shared_disk() {
    let old = &mut World::at_level(1, 1, Level::FIRST);
    old.elect();
    refuses(old, register(0, 0), "", "upgrade finish");

    let world = &mut World::new(1, 1);
    world.elect();
    world.ok(json!({"prefix": "osd pool create", "pool": "p", "pg_num": 1}));
    let map = with_two_takes(world);
    let order = json!({"prefix": "osd crush set"});
    assert_eq!(world.command_as("client.admin", 0, order, map.as_bytes()).code, 0);
    add(world, 0, 0, "h0");
    let map = world.mon(0).osdmap();
    assert!(!map.is_up(OsdId(0)) && map.crush().device(0).is_none());

    world.ok(json!({"prefix": "osd rm", "ids": [0]}));
    world.ok(flat_rule());
    world.ok(set("rule", "flat"));
    refuses(world, register(0, 0), "", "failure domain");
}

#[test]
fn siblings_move_together() {
    let world = &mut three_disks();
    let location = json!({"host": "other", "root": "default"});
    world.ok(json!({"prefix": "osd crush move", "name": "osd.0", "location": location}));
    add(world, 0, 6, "h0");
    let crush = world.mon(0).osdmap().crush();
    let items = &crush.bucket(crush.item_id("other").unwrap()).unwrap().items;
    let items: Vec<_> = items.iter().map(|item| (item.id, item.weight)).collect();
    assert_eq!(items, [(0, 0x1_0000), (3, 0x1_0000), (6, 0x1_0000)]);
}

#[test]
fn an_idle_osd_is_needed_while_its_sibling_is() {
    let world = &mut three_disks();
    let ask = |prefix: &str| json!({"prefix": prefix, "ids": [3]});
    refuses(world, ask("osd safe-to-destroy"), "", "counting osd.0 on the same disk");
    world.ok(ask("osd ok-to-stop"));
    world.ok(json!({"prefix": "osd down", "ids": [1]}));
    refuses(world, ask("osd ok-to-stop"), "", "counting osd.0 on the same disk");
}
