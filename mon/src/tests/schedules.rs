//! When snapshot schedules are due, and who hears of their failures.

use super::harness::World;
use super::support::ask;
use crate::service::Service;
use nacre_admin::Word;
use nacre_admin::schedule::{Add, Ls, Report};
use nacre_admin::status::Health;
use nacre_types::Level;
use serde_json::json;

const ADMIN: &str = "client.admin";
const WEEK_MS: u64 = 7 * 86_400_000;

fn weekly() -> Add {
    let (target, name) = (Word("image/1//ab".parse().unwrap()), "image rbd/a".into());
    Add {
        target,
        name,
        every_minutes: WEEK_MS / 60_000,
        keep: 1,
        keep_daily: 0,
        keep_weekly: 0,
        keep_monthly: 0,
    }
}

fn warns(world: &mut World) -> bool {
    ask(world, ADMIN, &Health::default()).unwrap().checks.contains_key("SNAPSHOT_SCHEDULE_FAILED")
}

#[test]
fn a_schedule_is_due_once_in_each_interval_and_again_after_a_failure() {
    let mut world = World::new(3, 1);
    world.elect();
    ask(&mut world, ADMIN, &weekly()).unwrap();
    let runners = |world: &World, wall_ms| {
        (0..3).map(|at| world.mon(at).due_schedule_owners(wall_ms).len()).sum::<usize>()
    };
    let slot_ms = ask(&mut world, ADMIN, &Ls {}).unwrap().0[0].slot_ms;
    assert_eq!((slot_ms % WEEK_MS, runners(&world, slot_ms)), (4 * 86_400_000, 1));

    let failed =
        Report { target: weekly().target, slot_ms, name: None, error: Some("full".into()) };
    ask(&mut world, ADMIN, &failed).unwrap();
    assert_eq!([0, 61_000].map(|ms| runners(&world, world.wall_ms() + ms)), [0, 1]);
    assert!(warns(&mut world));

    ask(&mut world, ADMIN, &Report { name: Some(weekly().name), error: None, ..failed }).unwrap();
    let times = [slot_ms - 1, slot_ms, slot_ms + WEEK_MS - 1, slot_ms + WEEK_MS];
    assert_eq!(times.map(|ms| runners(&world, ms)), [1, 0, 0, 1]);
    assert!(!warns(&mut world));

    let state = Service::decode(world.mon(0).state_bytes()).unwrap();
    let problem =
        state.support.schedules["image/1//ab"].problem(&state.auth, slot_ms + 3 * WEEK_MS);
    assert!(problem.unwrap().contains("overdue"));
}

#[test]
fn a_schedule_needs_level_2_and_an_administrator() {
    let mut old = World::at_level(1, 1, Level::FIRST);
    old.elect();
    assert!(ask(&mut old, ADMIN, &weekly()).unwrap_err().contains("nacre upgrade finish"));

    let mut world = World::new(1, 1);
    world.ok(
        json!({"prefix": "auth get-or-create", "entity": "client.a", "caps": {"mon": "allow rw"}}),
    );
    ask(&mut world, "client.a", &weekly()).unwrap();
    world.ok(json!({"prefix": "auth caps", "entity": "client.a", "caps": {"mon": "allow r", "osd": "allow rwx"}}));
    assert!(
        ask(&mut world, "client.a", &weekly()).is_err()
            && ask(&mut world, "client.a", &Ls {}).is_err()
    );
    assert!(warns(&mut world) && world.mon(0).due_schedule_owners(world.wall_ms()).is_empty());
}
