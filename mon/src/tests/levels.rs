//! `upgrade finish` with crashes at every step, and a store of a higher level.

use super::harness::{FSID, World};
use crate::{Mon, MonConfig, records};
use nacre_types::{Instant, Level};
use serde_json::json;
use std::collections::BTreeSet;
use std::time::Duration;

#[test]
fn no_monitor_holds_the_new_level_in_a_store_that_the_old_release_opens() {
    let mut outcomes = BTreeSet::new();
    for (crashed, step) in (0..3).flat_map(|crashed| (0..12).map(move |step| (crashed, step))) {
        let mut world = World::at_level(3, step, Level::FIRST);
        let leader = world.elect();
        world.run(Duration::from_secs(2));
        let session = world.connect("client.admin", leader);
        // The first attempt only makes the leader listen for the others.
        world.command(json!({"prefix": "upgrade finish"}));
        world.run(Duration::from_secs(1));
        for _ in 0..step {
            let request = world.request(session);
            world.ask(session, request, &json!({"prefix": "upgrade finish"}), b"");
            world.run(Duration::from_millis(3));
        }
        world.crash(crashed);
        world.start(crashed);
        world.settle();
        let is_raised = (0..3).any(|at| world.mon(at).osdmap().level() > Level::FIRST);
        let stored = |world: &World, at| records::read(world.records(at)).unwrap().identity.level();
        assert!(!is_raised || (0..3).all(|at| stored(&world, at) == Level::NEWEST), "step {step}");
        outcomes.insert(is_raised);
        world.run(Duration::from_secs(2));
        let is_done = (0..30).any(|_| world.command(json!({"prefix": "upgrade finish"})).code == 0);
        assert!(is_done, "step {step}");
        world.settle();
        assert!((0..3).all(|at| world.mon(at).osdmap().level() == Level::NEWEST));
    }
    assert_eq!(outcomes.len(), 2, "crashes come before and after the level rises");
}

#[test]
fn a_monitor_that_has_just_stopped_prevents_finish_and_nothing_is_marked() {
    let mut world = World::at_level(3, 1, Level::FIRST);
    let down = (world.elect() + 1) % 3;
    world.run(Duration::from_secs(2));
    world.crash(down);
    for _ in 0..20 {
        let reply = world.command(json!({"prefix": "upgrade finish"}));
        assert!(reply.code != 0 && reply.message.contains("mon."), "{}", reply.message);
        world.run(Duration::from_millis(500));
    }
    world.settle();
    assert!((0..3).all(|at| world.mon(at).store_level() == Level::FIRST));
}

#[test]
fn a_store_of_a_higher_level_is_refused() {
    let stored = World::new(1, 1).records(0);
    let identity = records::read(stored).unwrap().identity;
    let write = records::identity(&identity.at_level(Level::new(99)));
    let stored = vec![(b"a new key".to_vec(), "?".into()), (write.key, write.value.unwrap())];
    let error = Mon::open(MonConfig::new("a", FSID, 1), stored, Instant::ZERO).err().unwrap();
    assert!(error.to_string().contains("install the newer version"), "{error}");
}
