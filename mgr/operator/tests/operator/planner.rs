//! The planner against a model: from any state it converges, and no step on the way is unsafe.
//!
//! The cases are fixed unless `PROPTEST_RNG_SEED` is set. `PROPTEST_CASES` sets their number.

mod actions;
mod checks;
mod events;
mod scenarios;
mod time;
mod world;

use anyhow::{Result, ensure};
use nacre_operator::planner::{Action, Workload};
use nacre_operator::resources::DESTROY_DATA;
use proptest::prelude::*;
use proptest::sample::{Index, select};
use proptest::test_runner::{RngSeed, TestRunner};

use events::{EVENTS, Event};
use world::World;

type Tamper = fn(&World, &mut Vec<Action>);

/// A cluster's life: events, each with its node and the ticks before it; repair; deletion.
fn live(world: &mut World, events: &[(Event, usize, usize)]) -> Result<()> {
    for node in 0..world.random(5) {
        world.happen(Event::BlankDisk, node);
    }
    world.run(20 * world.random(3))?;
    let zones = ["", "aabca", "abcab"][world.random(3)];
    world.set_zones(&zones[..zones.len().min(world.machines.len())]);
    for &(event, node, ticks) in events {
        world.run(ticks)?;
        world.happen(event, node);
    }
    world.run(10)?;
    world.repair();
    // The two cases in which the operator asks for more than the specs need.
    let mut message = world.run(30)?.cluster.message;
    if message.contains("delete it from Kubernetes") {
        world.machines.values_mut().for_each(|machine| machine.is_deleted = machine.is_destroyed);
        message = world.run(30)?.cluster.message;
    }
    if message.contains("add a blank disk in another slot") {
        (0..world.machines.len()).for_each(|node| world.happen(Event::BlankDisk, node));
    }
    world.converge()?;

    let destroys = world.random(2) == 0;
    if destroys {
        world.desired.cluster.cleanup_policy.confirmation = DESTROY_DATA.into();
    }
    (world.desired.is_deleting, world.desired.volumes) = (true, vec!["pvc-1".into()]);
    ensure!(world.run(2)?.cluster.message.contains("pvc-1") && !world.is_released);
    world.desired.volumes.clear();
    world.run(30)?;
    ensure!(world.is_released && world.pods.is_empty() && world.is_erasing == destroys);
    if !destroys {
        world.desired.is_deleting = false;
        world.converge()?;
    }
    Ok(())
}

/// Returns the first failure, with the end of its history.
fn explore(tamper: Option<Tamper>) -> Option<String> {
    let mut config = ProptestConfig { failure_persistence: None, ..ProptestConfig::default() };
    if config.rng_seed == RngSeed::Random {
        config.rng_seed = RngSeed::Fixed(1);
    }
    config.max_shrink_iters = if tamper.is_some() { 0 } else { 200 };
    // Each case draws from a few kinds of events, so that their rare combinations occur.
    let kinds = prop::collection::vec(select(EVENTS), 2..12);
    let event = (any::<Index>(), 0..8usize, select(&[1, 1, 2, 4, 8, 20][..]));
    let events = (kinds, prop::collection::vec(event, 0..25)).prop_map(|(kinds, events)| {
        let choose = |(kind, node, ticks): (Index, _, _)| (*kind.get(&kinds), node, ticks);
        events.into_iter().map(choose).collect::<Vec<_>>()
    });
    let cases = (any::<u64>().no_shrink(), 2..6usize, events);
    let result = TestRunner::new(config).run(&cases, |(seed, nodes, events)| {
        let mut world = World::new(seed, nodes);
        (world.is_flaky, world.tamper) = (true, tamper);
        live(&mut world, &events).map_err(|error| {
            let recent = world.history.rchunks(40).next().unwrap_or_default().join("\n");
            TestCaseError::fail(format!("{recent}\n{error}\n{}", world.summary()))
        })
    });
    result.err().map(|error| error.to_string())
}

#[test]
fn it_converges_safely_from_any_state() {
    if let Some(failure) = explore(None) {
        panic!("{failure}");
    }
}

#[test]
fn the_checkers_catch_unsafe_plans() {
    let mutants: [(&str, Tamper); 7] = [
        ("removes the quorum", |world, actions| {
            let monitors = world.pods.keys().filter(|it| matches!(it, Workload::Mon(_)));
            if actions.is_empty() {
                let outdated = monitors.filter(|it| world.pods[it].image != world.image);
                actions.extend(outdated.cloned().map(Action::Apply));
            }
        }),
        ("second failure domain", |world, actions| {
            if matches!(actions[..], [Action::RestartOsd(_)]) {
                actions.extend(world.records.osds.keys().copied().map(Action::RestartOsd));
            }
        }),
        ("second failure domain", |world, actions| {
            for action in actions {
                if let Action::SetBudgets(budgets) = action
                    && world.machines.values().any(|machine| machine.is_cordoned)
                {
                    budgets.osds = 2;
                }
            }
        }),
        ("discards a needed copy", |world, actions| {
            let mut down = world.storage.osds.iter().filter(|(_, it)| it.has_been_up && !it.is_up);
            if let Some((&id, osd)) =
                down.find(|(id, _)| world.copies.iter().any(|it| it.contains(id)))
            {
                *actions = vec![Action::RemoveOsd { id, uuid: osd.uuid.clone() }];
            }
        }),
        ("not blank", |world, actions| {
            if !world.copies.is_empty() {
                actions.push(Action::CreateOsd { node: "n0".into(), disk: "/dev/disk0".into() });
            }
        }),
        ("without confirmation", |world, actions| {
            actions.extend(world.desired.is_deleting.then_some(Action::DestroyData));
        }),
        ("does not converge", |_, actions| {
            actions.retain(|action| !matches!(action, Action::RemoveMon(_)));
        }),
    ];
    for (expected, tamper) in mutants {
        let failure = explore(Some(tamper)).expect(expected);
        assert!(failure.contains(expected), "expected '{expected}': {failure}");
    }
}
