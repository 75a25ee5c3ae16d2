//! Trimming, PG removal and scrubs under the OSD's budget.

use super::settings::config;
use crate::pg::State;
use crate::pg::shared::UNIT_SIZE_MAX;
use crate::testing::{Cluster, PG, POOL, object};
use nacre_maps::SnapRange;
use nacre_types::{Needs, OsdId};
use nacre_wire::op::{Extent, ObjectOpKind};
use nacre_wire::{Data, ErrorCode};
use std::sync::atomic::Ordering::Relaxed;

/// Gives each of so many objects one clone for each snapshot.
fn write_clones(c: &mut Cluster, objects: u64, snaps: &[u64]) {
    for name in (0..objects).map(|n| object(&format!("o{n}"))) {
        for known in 0..=snaps.len() {
            let context: Vec<u64> = snaps[..known].iter().rev().copied().collect();
            let op = ObjectOpKind::Write(Extent { offset: 0, length: 10 });
            let data = Data::checksummed(0, vec![known as u8; 10].into());
            let request = c.request_under(&name, &context, vec![op], data);
            assert_eq!(c.answer(request).0.code, ErrorCode::Ok as i32);
        }
    }
    c.settle();
}

/// Sets all removed snapshots of the pool. No two of them may be neighbours.
fn set_removed(c: &mut Cluster, snaps: impl IntoIterator<Item = u64>) {
    c.change(|map, step| {
        let mut pool = map.pool(POOL).unwrap().clone();
        pool.removed_snaps =
            snaps.into_iter().map(|start| SnapRange { start, length: 1 }).collect();
        step.pools.insert(POOL, Some(pool));
    });
}

fn clones(c: &Cluster) -> usize {
    let objects = c.osds.values().flat_map(|osd| osd.store().objects.keys());
    objects.filter(|object| !object.snap.is_head()).count()
}

pub(super) fn pause(c: &mut Cluster, epoch: u64, is_paused: bool) {
    let until = if is_paused { "9999999999" } else { "0" };
    c.configure(&config(epoch, &[("osd", "osd_background_paused_until", until)]));
}

fn has_logged(c: &Cluster, text: &str) -> bool {
    c.log.iter().any(|line| line.contains(text))
}

#[test]
fn one_step_trims_one_unit_however_many_pgs_have_work() {
    let mut c = Cluster::new(1, 1, 32);
    write_clones(&mut c, 200, &[1, 2, 3]);
    set_removed(&mut c, [1, 3]);
    let mut before = clones(&c);
    c.run_until("two snapshots are trimmed", |c| {
        let gone = std::mem::replace(&mut before, clones(c)) - clones(c);
        assert!(gone <= UNIT_SIZE_MAX, "{gone} clones went in one step");
        clones(c) == 200
    });
    c.assert_copies_agree();
}

#[test]
fn a_removal_searches_as_often_beside_many_removed_snapshots_as_beside_few() {
    let searches = |others: u64| {
        let mut c = Cluster::new(1, 1, 4);
        let kept: Vec<u64> = (0..others).map(|n| 2 * n + 2).collect();
        write_clones(&mut c, 8, &[&kept[..], &[9000]].concat());
        let removed = || kept.iter().map(|snap| snap - 1);
        set_removed(&mut c, removed());
        c.wait(5);

        let (before, scans) = (clones(&c), c.disk(OsdId(0)).index_scans.load(Relaxed));
        set_removed(&mut c, removed().chain([9000]));
        c.wait(5);
        assert_eq!(before - clones(&c), 8);
        c.disk(OsdId(0)).index_scans.load(Relaxed) - scans
    };
    assert_eq!(searches(100), searches(2));
}

#[test]
fn clones_that_the_primary_recovers_after_their_snapshot_was_removed_are_trimmed() {
    let mut c = Cluster::new(3, 3, 1);
    let primary = c.primary(PG);
    c.kill(primary);
    c.settle();
    write_clones(&mut c, 3, &[1]);
    pause(&mut c, 1, true);
    set_removed(&mut c, [1]);
    c.change(|map, step| step.flags = Some(map.flags().with(nacre_maps::Flag::NoRecover)));
    c.start(primary);
    c.wait(10);
    assert_eq!(c.primary(PG), primary);
    assert!(!c.osds[&primary].pg(PG).unwrap().missing.is_empty());

    c.change(|map, step| step.flags = Some(map.flags().without(nacre_maps::Flag::NoRecover)));
    c.run_until("all clones are gone", |c| c.is_clean() && clones(c) == 0);
}

#[test]
fn a_pause_holds_trimming_until_it_ends_or_a_disk_is_nearly_full() {
    for fills in [false, true] {
        let mut c = Cluster::new(3, 3, 1);
        write_clones(&mut c, 10, &[1]);
        pause(&mut c, 1, true);
        set_removed(&mut c, [1]);
        c.wait(30);
        assert_eq!(clones(&c), 30);
        let primary = c.primary(PG);
        let (_, needs) = c.osds[&primary].pg(PG).unwrap().trimming.wait().unwrap();
        assert!(matches!(needs, Needs::Refusal(why) if why.contains("paused until 2286")));

        match fills {
            true => c.disk(OsdId((primary.0 + 1) % 3)).total_bytes = 220,
            false => pause(&mut c, 2, false),
        }
        c.run_until("trimming goes on", |c| clones(c) < 30);
    }
}

#[test]
fn a_pause_holds_a_move_and_the_removal_after_it_but_no_recovery() {
    let mut c = Cluster::new(4, 3, 1);
    write_clones(&mut c, 150, &[]);
    let mut members = c.map.pg_members(PG).to_vec();
    let (old, new) = (members[2], *c.osds.keys().find(|osd| !members.contains(osd)).unwrap());
    let objects = |c: &Cluster, osd| c.osds[&osd].store().objects.len();

    pause(&mut c, 1, true);
    members[2] = new;
    c.change(|_, step| drop(step.pg_upmap.insert(PG, members.clone())));
    c.wait(30);
    assert_eq!((objects(&c, old), objects(&c, new)), (150, 0));

    c.configure(&config(2, &[(&old.to_string(), "osd_background_paused_until", "9999999999")]));
    c.wait(30);
    assert_eq!((objects(&c, old), objects(&c, new)), (150, 150));
    assert_eq!(*c.osds[&old].pg(PG).unwrap().state(), State::Removing);
    pause(&mut c, 3, false);
    c.run_until("the old copy is gone", |c| objects(c, old) == 0);

    pause(&mut c, 4, true);
    c.kill(new);
    members[2] = old;
    c.change(|_, step| drop(step.pg_upmap.insert(PG, members)));
    c.run_until("the third replica is rebuilt", |c| objects(c, old) == 150);
}

#[test]
fn a_scheduled_scrub_waits_for_its_hours_and_goes_on_where_it_was() {
    let mut c = Cluster::new(3, 3, 1);
    write_clones(&mut c, 320, &[]);
    let requests = |c: &Cluster| c.delivered.get("ScrubRequest").copied().unwrap_or(0);
    // The test's clock starts at 22:13 UTC.
    let hours = |epoch, end| {
        let end = ("osd", "osd_background_end_hour", end);
        config(
            epoch,
            &[("osd", "osd_scrub_interval", "20"), ("osd", "osd_background_begin_hour", "1"), end],
        )
    };

    c.configure(&hours(1, "23"));
    c.run_until("some chunks are done", |c| requests(c) >= 8);
    c.configure(&hours(2, "22"));
    c.wait(100);
    assert!(requests(&c) <= 10 && !has_logged(&c, "scrub ok"));

    c.configure(&hours(3, "23"));
    c.run_until("it ends", |c| has_logged(c, "scrub ok, 320 objects"));
    assert_eq!(requests(&c), 2 * 11, "two replicas describe each chunk once");
}

#[test]
fn ordered_and_overdue_scrubs_ignore_a_pause() {
    let mut c = Cluster::new(3, 3, 1);
    write_clones(&mut c, 10, &[]);
    pause(&mut c, 1, true);
    c.admin(PG, "pg deep-scrub");
    c.run_until("the order is carried out", |c| has_logged(c, "deep-scrub ok"));

    for (days, runs) in [(13, false), (15, true)] {
        c.log.clear();
        c.wall_ahead_ms = days * 86_400_000;
        c.wait(20);
        assert_eq!(has_logged(&c, "deep-scrub ok"), runs, "after {days} days");
    }
}

#[test]
fn an_interrupted_deep_scrub_goes_on_and_finds_every_error() {
    for interrupted_at in 1..10 {
        let mut c = Cluster::new(3, 3, 1);
        write_clones(&mut c, 40, &[]);
        let primary = c.primary(PG);
        let (damaged, restarted) = (OsdId((primary.0 + 1) % 3), OsdId((primary.0 + 2) % 3));
        // They are in the chunk under way and in all after it.
        let rest = c.disk(damaged).objects.keys().skip(4 * (interrupted_at - 1)).cloned().collect();
        c.disk(damaged).bad = rest;
        let expected = c.disk(damaged).bad.len() as u64;

        c.admin(PG, "pg deep-scrub");
        let requests = |c: &Cluster| c.delivered.get("ScrubRequest").copied().unwrap_or(0) as usize;
        c.run_until("the chunk is asked for", |c| requests(c) == 2 * interrupted_at);
        c.kill(restarted);
        c.start(restarted);
        c.run_until("it ends", |c| has_logged(c, "deep-scrub found"));
        assert!(has_logged(&c, &format!("found {expected} errors in 40 objects")), "{:?}", c.log);
        assert!(requests(&c) <= 2 * 12, "only one chunk is repeated");
    }
}

/// Runs a scheduled scrub of 320 objects until its fourth chunk.
fn begin_scheduled_scrub(c: &mut Cluster) {
    c.configure(&config(1, &[("osd", "osd_scrub_interval", "20")]));
    c.run_until("some chunks are done", |c| c.delivered.get("ScrubRequest") == Some(&8));
}

#[test]
fn a_scrub_that_has_found_an_error_finishes_in_a_pause() {
    let mut c = Cluster::new(3, 3, 1);
    write_clones(&mut c, 320, &[]);
    let replica = OsdId((c.primary(PG).0 + 1) % 3);
    c.disk(replica).objects.pop_first();
    begin_scheduled_scrub(&mut c);
    pause(&mut c, 2, true);
    c.run_until("it ends", |c| has_logged(c, "scrub found 1 errors"));
}

#[test]
fn a_scrub_that_has_found_an_error_starts_over_in_a_pause() {
    let mut c = Cluster::new(3, 3, 1);
    write_clones(&mut c, 320, &[]);
    let primary = c.primary(PG);
    let (damaged, restarted) = (OsdId((primary.0 + 1) % 3), OsdId((primary.0 + 2) % 3));
    c.disk(damaged).objects.pop_first();
    begin_scheduled_scrub(&mut c);
    pause(&mut c, 2, true);

    c.kill(restarted);
    c.start(restarted);
    c.run_until("it ends", |c| has_logged(c, "scrub found 1 errors"));
    c.run_until("the monitors know", |c| has_logged(c, "cluster log: PG 1.0: "));
}

#[test]
fn a_suspended_scrub_obeys_the_flags_and_is_no_order_to_the_next_primary() {
    for moves in [false, true] {
        let mut c = Cluster::new(3, 3, 1);
        c.change(|map, step| step.flags = Some(map.flags().with_level(nacre_types::Level::NEWEST)));
        write_clones(&mut c, 320, &[]);
        begin_scheduled_scrub(&mut c);
        pause(&mut c, 2, true);
        c.wait(10);

        if moves {
            let mut members = c.map.pg_members(PG).to_vec();
            members.rotate_left(1);
            c.change(|_, step| drop(step.pg_upmap.insert(PG, members)));
        } else {
            c.change(|map, step| step.flags = Some(map.flags().with(nacre_maps::Flag::NoScrub)));
            c.settle();
            pause(&mut c, 3, false);
        }
        c.wait(60);
        assert!(c.is_clean() && !has_logged(&c, "scrub ok"));
    }
}
