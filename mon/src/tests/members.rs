//! Monitors that come, go and move, and entities that come back under their old names.

use super::harness::{World, letter};
use nacre_types::{EntityName, Level};
use serde_json::json;
use std::time::Duration;

const SECOND: Duration = Duration::from_secs(1);

fn with_second_monitor() -> World {
    let mut world = World::new(1, 9);
    world.elect();
    world.ok(json!({"prefix": "mon add", "name": "b", "address": "10.0.0.2:6789"}));
    let monmap = world.mon(0).monmap().clone();
    let second = world.join(&monmap);
    world.start(second);
    world.run(3 * SECOND);
    world
}

#[test]
fn the_second_of_two_monitors_may_fail_and_health_asks_for_a_third() {
    let mut world = with_second_monitor();
    assert!(world.ok(json!({"prefix": "health"}))["checks"]["MON_TOO_FEW"].is_object());
    world.crash(1);
    world.run(10 * SECOND);
    world.ok(json!({"prefix": "osd pool create", "pool": "p"}));
}

#[test]
fn the_only_voter_can_be_replaced() {
    let mut world = with_second_monitor();
    let reply = world.command_at(1, json!({"prefix": "mon rm", "name": "a"}));
    assert_eq!(reply.code, 0, "{}", reply.message);
    world.crash(0);
    world.run(5 * SECOND);
    assert_eq!(world.ok(json!({"prefix": "mon stat"}))["quorum"], json!(["b"]));
}

#[test]
fn the_only_voter_stays_if_its_successor_has_just_failed() {
    for tenths in 0..10 {
        let mut world = with_second_monitor();
        world.run(SECOND * tenths / 10);
        world.crash(1);
        let reply = world.command_at(0, json!({"prefix": "mon rm", "name": "a"}));
        assert!(reply.message.contains("start the others first"), "{}", reply.message);
        world.ok(json!({"prefix": "osd pool create", "pool": "p"}));
    }
}

#[test]
fn a_removal_right_after_any_failure_keeps_the_quorum() {
    for (failed, removed) in (0..3).flat_map(|failed| (0..3).map(move |other| (failed, other))) {
        let mut world = World::new(3, 4);
        world.elect();
        world.run(2 * SECOND);
        world.crash(failed);
        let staying = (0..3).find(|at| ![failed, removed].contains(at)).unwrap();
        let reply = world.command_at(staying, json!({"prefix": "mon rm", "name": letter(removed)}));
        let expected = if failed == removed { "is removed" } else { "there would be no quorum" };
        assert!(reply.message.contains(expected), "{failed}, {removed}: {}", reply.message);
        world.run(5 * SECOND);
        let reply = world.command_at(staying, json!({"prefix": "osd pool create", "pool": "p"}));
        assert_eq!(reply.code, 0, "{failed}, {removed}: {}", reply.message);
    }
}

#[test]
fn a_removal_does_not_rely_on_a_monitor_that_runs_but_cannot_vote() {
    for has_hung_disk in [true, false] {
        let mut world = World::new(3, 4);
        let leader = world.elect();
        let (stuck, healthy) = ((leader + 1) % 3, (leader + 2) % 3);
        world.run(2 * SECOND);
        if has_hung_disk {
            world.hang_disk(stuck, 600 * SECOND);
        } else {
            world.cut.extend([(leader, stuck), (healthy, stuck)]);
        }
        let mut command = |json| world.command_at(leader, json);
        assert_eq!(command(json!({"prefix": "osd pool create", "pool": "p"})).code, 0);
        let reply = command(json!({"prefix": "mon rm", "name": letter(healthy)}));
        let expected = format!("mon.{} runs but does not respond", letter(stuck));
        assert!(reply.message.contains(&expected), "{has_hung_disk}: {}", reply.message);
        assert_eq!(command(json!({"prefix": "mon rm", "name": letter(stuck)})).code, 0);
        assert_eq!(command(json!({"prefix": "osd pool create", "pool": "q"})).code, 0);
    }
}

#[test]
fn a_monitor_that_never_started_does_not_replace_the_only_voter() {
    let mut world = World::new(1, 9);
    world.elect();
    world.ok(json!({"prefix": "mon add", "name": "b", "address": "10.0.0.2:6789"}));
    let reply = world.command_at(0, json!({"prefix": "mon rm", "name": "a"}));
    assert!(reply.message.contains("start the others first"), "{}", reply.message);
    world.ok(json!({"prefix": "osd pool create", "pool": "p"}));
}

#[test]
fn the_leader_of_five_is_removed_right_after_any_follower_has_failed() {
    for offset in 1..5 {
        let mut world = World::new(5, 4);
        let leader = world.elect();
        world.run(2 * SECOND);
        world.crash((leader + offset) % 5);
        let reply = world.command_at(leader, json!({"prefix": "mon rm", "name": letter(leader)}));
        // A removed monitor gets no reply to pass on. A real client asks another one.
        let mons = &world.mon((leader + offset % 4 + 1) % 5).monmap().mons;
        assert!(!mons.contains_key(&letter(leader)), "{offset}: {}", reply.message);
    }
}

#[test]
fn monitors_that_restart_at_new_addresses_record_them_whichever_of_them_crashes() {
    for (count, seed) in (1..=3).flat_map(|count| (0..12).map(move |seed| (count, seed))) {
        let mut world = World::new(3, seed);
        world.elect();
        (0..3).for_each(|at| world.crash(at));
        world.moved = (0..count).map(|at| (letter(at), format!("10.8.0.{at}:6789"))).collect();
        (0..3).for_each(|at| world.start(at));
        world.run(Duration::from_millis(200 * seed));
        world.crash(seed as usize % 3);
        world.settle();
        for (name, address) in &world.moved {
            assert_eq!(world.mon(0).monmap().mons[name].address, *address, "{count}, {seed}");
        }
    }
}

#[test]
fn each_entity_of_a_name_takes_only_later_certificates_from_level_2() {
    for level in [Level::FIRST, Level::NEWEST] {
        let (mut world, web) = (World::at_level(1, 1, level), EntityName::Client("web".into()));
        world.elect();
        let first = |world: &World| world.mon(0).authmap().first_issues.get(&web).copied();
        let create = json!({"prefix": "auth get-or-create", "entity": "client.web", "csr": "CSR"});
        world.ok(create.clone());
        let before = first(&world);
        world.ok(create.clone());
        world
            .ok(json!({"prefix": "auth caps", "entity": "client.web", "caps": {"mon": "allow r"}}));
        assert_eq!(first(&world), before);
        world.ok(json!({"prefix": "auth rm", "entity": "client.web"}));
        world.ok(create);
        world.crash(0);
        world.settle();
        assert_eq!(before.is_some() && first(&world) > before, level > Level::FIRST);
        assert_eq!(first(&world).is_some(), level > Level::FIRST);
    }
}

#[test]
fn a_monitor_that_is_behind_gets_no_command_through_for_an_entity_that_it_has_not_checked() {
    let mut world = World::new(3, 5);
    let leader = world.elect();
    let behind = (leader + 1) % 3;
    world.run(SECOND);
    let session = world.connect("client.web", behind);
    let request = world.request(session);
    world.cut.insert((leader, behind));
    let create =
        json!({"prefix": "auth get-or-create", "entity": "client.web", "caps": {"mon": "allow *"}});
    assert_eq!(world.command_at(leader, create).code, 0);
    world.ask(session, request, &json!({"prefix": "osd pool create", "pool": "p"}), b"");
    world.run(SECOND / 5);
    world.settle();
    assert!(world.mon(leader).osdmap().pool_by_name("p").is_none());
    assert!(!world.clients.contains_key(&session), "it has to show its certificate again");
}
