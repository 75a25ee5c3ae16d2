//! PGs that return to an OSD while it removes their old copy.

use super::faults::{cluster, finish, short_logs};
use super::splits::{PG, check_no_orphans, filled, step_until};
use super::world::World;
use crate::Tunables;
use crate::log::Missing;
use crate::objects::stored::stored_version;
use crate::pg::State;
use nacre_types::{EVersion, Needs, OsdId, Rng};

/// Returns as soon as the OSD has begun the removal.
fn move_away(world: &mut World, osd: OsdId) {
    world.mon.set_in(osd, false);
    world.publish();
    step_until(world, osd.0 as usize, |osd| osd.pgs().all(|pg| *pg.state() == State::Removing));
}

/// Two OSDs without clients, and the one that has the only copy.
fn one_copy() -> (World, OsdId) {
    let (mut world, _) = filled(2, Tunables { remove_objects_batch: 1, ..short_logs() });
    world.clients.iter_mut().for_each(|client| client.stop = true);
    world.mon.edit_pool(1, |pool| pool.started = true);
    world.run(500);
    world.disk_ms_max = 60;
    let holder = world.mon.map.pg(PG).unwrap().acting[0];
    (world, holder)
}

#[test]
fn copies_return_in_the_middle_of_their_removal() {
    let mut returned = 0;
    for seed in 0..12_u64 {
        let logs = if seed.is_multiple_of(2) { Tunables::default() } else { short_logs() };
        let (mut world, truth) =
            cluster(4, 3, 2, 1, 4, seed, Tunables { remove_objects_batch: 1, ..logs });
        let mut rng = Rng::new(seed);
        world.disk_ms_max = 60;
        for _ in 0..4 {
            assert!(world.run_until(120_000, |world| world.is_clean()), "{}", world.explain());
            world.run(500);
            let osd = *rng.pick(&world.mon.map.pg(PG).unwrap().up).unwrap();
            let at = osd.0 as usize;
            move_away(&mut world, osd);
            world.run(rng.range(1, 60));
            world.mon.set_in(osd, true);
            world.publish();
            let epoch = world.mon.map.epoch();
            step_until(&mut world, at, |osd| osd.map().epoch() >= epoch);
            let copy = world.slots[at].osd.as_ref().unwrap().pg(PG);
            assert!(copy.is_none_or(|pg| *pg.state() != State::Removing));
            returned += u32::from(copy.is_some_and(|pg| !pg.info.is_complete()));
            world.run(rng.range(1, 100));
            let victim = rng.below(4) as u32;
            world.kill(victim);
            world.start(victim);
            check_no_orphans(&world);
        }
        finish(world, &truth, seed);
    }
    assert!(returned >= 24, "only {returned} of 48 removals were interrupted");
}

#[test]
fn damaged_objects_are_removed_before_a_backfill_can_keep_them() {
    let (mut world, holder) = one_copy();
    let at = holder.0 as usize;
    world.mon.set_in(holder, false);
    world.publish();
    step_until(&mut world, 1 - at, |osd| osd.pg(PG).is_some_and(|pg| pg.is_active()));
    let osd = world.slots[at].osd.as_mut().unwrap();
    let last = osd.store().live.objects.keys().next_back().unwrap().clone();
    let damage = Missing::of(stored_version(osd.store(), &last).unwrap(), EVersion::ZERO);
    osd.pgs.get_mut(&PG).unwrap().missing.add(last.clone(), damage);
    move_away(&mut world, holder);
    let left = &world.slots[at].osd.as_ref().unwrap().store().live.objects;
    assert!(!left.is_empty() && !left.contains_key(&last));
}

#[test]
fn remnants_never_serve_and_do_not_prevent_force_create() {
    let (mut world, holder) = one_copy();
    let (at, lost) = (holder.0 as usize, OsdId(1 - holder.0));
    move_away(&mut world, holder);
    world.kill(lost.0);
    world.mon.mark_lost(lost);
    world.mon.set_in(holder, true);
    world.publish();
    world.run(5000);
    let osd = world.slots[at].osd.as_ref().unwrap();
    assert_eq!(*osd.pg(PG).unwrap().state(), State::Incomplete { needs: Needs::AnyCopy });
    assert!(!osd.store().live.objects.is_empty());
    world.mon.edit_pool(1, |pool| pool.begun_anew.extend([(PG.seed, 0)]));
    // Each new map cancels the removal once more.
    for is_in in [false, true, false] {
        world.mon.set_in(lost, is_in);
        world.publish();
        world.run(40);
    }
    step_until(&mut world, at, |osd| osd.pg(PG).is_some_and(|pg| pg.is_active()));
    assert!(world.slots[at].osd.as_ref().unwrap().store().live.objects.is_empty());
}
