//! Splits that a monitor would put off, or that need a crash at a certain record.

use super::client::{Client, Shared};
use super::faults::{cluster, finish, isolate, short_logs};
use super::mem_store::MemStore;
use super::world::World;
use crate::pg::State;
use crate::{Osd, Tunables};
use nacre_store::ObjectStore;
use nacre_types::{OsdId, PgId, PoolId, Rng};

pub(super) const PG: PgId = PgId::new(PoolId(1), 0);

/// With `moves`, the children are placed on their own in the same epoch.
fn split(world: &mut World, more: u32, moves: bool) {
    world.mon.edit_pool(1, |pool| {
        (pool.pg_num, pool.started) = (pool.pg_num + more, true);
        if moves {
            pool.pgp_num = pool.pg_num;
        }
    });
    world.publish();
}

pub(super) fn step_until(world: &mut World, osd: usize, holds: impl Fn(&Osd<MemStore>) -> bool) {
    let end = world.now + std::time::Duration::from_secs(60);
    while !world.slots[osd].osd.as_ref().is_some_and(&holds) {
        assert!(world.next(end), "{}", world.explain());
    }
}

/// Every object on a disk belongs to a copy on that OSD.
pub(super) fn check_no_orphans(world: &World) {
    for osd in world.slots.iter().filter_map(|slot| slot.osd.as_ref()) {
        for object in osd.store().live.objects.keys().filter(|object| object.pool == PG.pool) {
            let copy = osd.map().object_pg(object).and_then(|pg| osd.pg(pg));
            let is_kept = copy.is_some_and(|pg| pg.info.exists || *pg.state() == State::Removing);
            assert!(is_kept, "{object} on {}\n{}", osd.config().id, world.explain());
        }
    }
}

/// Kills an OSD so that exactly `records` of its uncommitted transactions are durable, and starts
/// it. Returns whether it had more.
fn restart_after(world: &mut World, osd: usize, records: usize) -> bool {
    let store = world.slots[osd].osd.take().unwrap().core.store;
    let has_more = store.uncommitted() > records;
    world.slots[osd].disk = store.crash(records);
    world.start(osd as u32);
    check_no_orphans(world);
    has_more
}

pub(super) fn filled(osds: u32, tunables: Tunables) -> (World, Shared) {
    let (mut world, truth) = cluster(osds, 1, 1, 1, 0, 1, tunables);
    world.add_client(Client::new(1, 1, 12, truth.clone()));
    world.run(1500);
    (world, truth)
}

#[test]
fn the_only_copy_survives_a_crash_at_each_record() {
    for records in 0.. {
        let (mut world, truth) = filled(1, short_logs());
        split(&mut world, 4, false);
        step_until(&mut world, 0, |osd| osd.pgs().count() == 5);
        let has_more = restart_after(&mut world, 0, records);
        finish(world, &truth, records as u64);
        if !has_more {
            return assert!(records >= 6, "the map, four children and the parent");
        }
    }
}

#[test]
fn a_removal_that_a_split_and_a_crash_interrupt_leaves_nothing_and_takes_nothing() {
    for (records, comes_back) in (0..12).flat_map(|records| [(records, false), (records, true)]) {
        let (mut world, truth) = filled(2, Tunables { remove_objects_batch: 1, ..short_logs() });
        let stray = world.mon.map.pg(PG).unwrap().acting[0];
        let at = stray.0 as usize;
        world.disk_ms_max = 50;
        world.mon.set_in(stray, false);
        world.publish();
        step_until(&mut world, at, |osd| {
            osd.store().durable.objects.len() < 12
                && osd.pgs().all(|pg| *pg.state() == State::Removing)
        });
        world.mon.set_in(stray, comes_back);
        split(&mut world, 3, false);
        step_until(&mut world, at, |osd| osd.pgs().count() == 4);
        for pg in world.slots[at].osd.as_ref().unwrap().pgs() {
            let is_cancelled = *pg.state() != State::Removing && !pg.info.is_complete();
            assert_eq!(is_cancelled, comes_back);
        }
        restart_after(&mut world, at, records);
        if !comes_back {
            world.run(5000);
            let store = world.slots[at].osd.as_ref().unwrap().store();
            assert!(store.live.objects.is_empty());
            assert!(store.meta_pgs().unwrap().iter().all(|pg| pg.pool != PG.pool));
        }
        finish(world, &truth, records as u64);
    }
}

#[test]
fn children_wait_for_the_only_copy_which_missed_the_maps_of_several_splits() {
    let (mut world, truth) = filled(3, short_logs());
    let holder = world.mon.map.pg(PG).unwrap().acting[0];
    world.kill(holder.0);
    world.mon.mark_down(holder);
    world.mon.set_in(holder, false);
    for more in [2, 1, 9] {
        split(&mut world, more, false);
        world.run(2000);
    }
    let running = world.slots.iter().filter_map(|slot| slot.osd.as_ref());
    let children: Vec<_> = running.flat_map(|osd| osd.pgs()).collect();
    assert!(!children.is_empty() && children.iter().all(|pg| !pg.info.exists));
    world.mon.forget_maps_before(world.mon.map.epoch());
    finish(world, &truth, 0);
}

fn thrash(seed: u64) {
    let mut rng = Rng::new(seed ^ 0x5eed);
    let logs = if seed.is_multiple_of(3) { Tunables::default() } else { short_logs() };
    let (mut world, truth) =
        cluster(5, 3, 2, 1, 4, seed, Tunables { remove_objects_batch: 1, ..logs });
    world.loss = seed % 2 * 10;
    for _ in 0..40 {
        let most = if rng.chance(1, 2) { 30 } else { 1500 };
        world.run(rng.range(1, most));
        let osd = rng.below(5) as u32;
        match rng.below(12) {
            0 | 1 => world.kill(osd),
            2 | 3 => (0..5).for_each(|osd| world.start(osd)),
            4 => isolate(&mut world, osd),
            5 => world.cut.clear(),
            6 | 7 => world.mon.set_in(OsdId(osd), rng.chance(1, 2)),
            8 => world.disk_ms_max = rng.range(1, 60),
            _ => split(&mut world, rng.range(1, 4) as u32, rng.chance(1, 3)),
        }
        check_no_orphans(&world);
    }
    finish(world, &truth, seed);
}

#[test]
fn pgs_split_in_any_state() {
    (0..6).for_each(thrash);
}

#[test]
#[ignore = "minutes"]
fn pgs_split_in_any_state_for_many_seeds() {
    (6..150).for_each(thrash);
}
