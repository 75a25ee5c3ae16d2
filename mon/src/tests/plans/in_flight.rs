//! Plans that are made between the steps of a move.

use super::fleet::{Fleet, revert};
use nacre_types::{OsdId, PgId, PoolId};
use nacre_wire::messages::{OsdPgTemp, OsdStats, PgStat, PgTempWant};
use serde_json::json;
use std::time::Duration;

const PG: PgId = PgId::new(PoolId(1), 0);

fn ids(osds: &[OsdId]) -> Vec<u32> {
    osds.iter().map(|osd| osd.0).collect()
}

/// The primary's report under the present map.
fn report(fleet: &Fleet, state: &str, bytes: u64) -> OsdStats {
    let map = fleet.map();
    let place = map.pg(PG).unwrap();
    let stat = PgStat {
        pg: PG.as_u64(),
        state: state.into(),
        reported_epoch: map.epoch().0,
        up: ids(&place.up),
        acting: ids(&place.acting),
        bytes,
        ..PgStat::default()
    };
    let (osd, instance) = (place.acting[0].0, map.osd(place.acting[0]).unwrap().instance);
    OsdStats {
        osd,
        instance,
        used_bytes: fleet.bytes(PG),
        total_bytes: 1 << 40,
        pgs: vec![stat],
        ..OsdStats::default()
    }
}

fn from_primary(fleet: &mut Fleet, message: impl Into<nacre_wire::Message>) {
    fleet.send(fleet.map().pg(PG).unwrap().acting[0], message);
    fleet.world.run(Duration::from_millis(200));
}

fn send_report(fleet: &mut Fleet, state: &str, bytes: u64) {
    let stats = report(fleet, state, bytes);
    from_primary(fleet, stats);
}

fn want_acting(fleet: &mut Fleet, acting: Vec<u32>) {
    let osd = fleet.map().pg(PG).unwrap().acting[0].0;
    from_primary(fleet, OsdPgTemp { osd, wants: vec![PgTempWant { pg: PG.as_u64(), acting }] });
}

/// What a revert would copy, and what the move has yet to copy.
fn back_and_pending(fleet: &mut Fleet) -> (u64, u64) {
    let plan = fleet.plan(&revert(None));
    (plan.bytes, plan.pending_bytes)
}

#[test]
fn a_plan_knows_where_the_data_is_at_each_step_of_a_move() {
    for rank in [0, 2] {
        let fleet = &mut Fleet::new(4, 1, &[(1, 4 << 30)]);
        let (old, bytes) = (ids(&fleet.placement[&PG]), fleet.bytes(PG));
        let mut new = old.clone();
        new[rank] = (0..4).find(|osd| !old.contains(osd)).unwrap();
        fleet.world.ok(json!({"prefix": "osd pg-upmap", "pgid": "1.0", "ids": new}));
        assert_eq!(back_and_pending(fleet), (0, bytes));
        send_report(fleet, "peering", 0);
        assert_eq!(back_and_pending(fleet), (0, bytes), "the new primary has nothing yet");
        want_acting(fleet, old);
        let late = report(fleet, "active+remapped+backfilling", bytes);
        send_report(fleet, "active+remapped+backfilling", bytes);
        assert_eq!(back_and_pending(fleet), (0, bytes));
        want_acting(fleet, Vec::new());
        assert_eq!(back_and_pending(fleet), (bytes, 0), "the move has ended without a report");
        fleet.send(OsdId(late.osd), late);
        assert_eq!(back_and_pending(fleet), (bytes, 0), "that report is older than the end");
        send_report(fleet, "active+degraded+recovering", bytes / 2);
        // A new primary lacks the other half. The old one has deleted it.
        assert_eq!(back_and_pending(fleet), (if rank == 0 { bytes } else { bytes / 2 }, 0));
        send_report(fleet, "active+clean", bytes / 2);
        assert_eq!(back_and_pending(fleet), (bytes / 2, 0));
    }
}

#[test]
fn totals_and_progress_hold_while_a_new_primary_has_nothing() {
    let fleet = &mut Fleet::new(4, 1, &[(1, 4 << 30)]);
    let (mut new, bytes) = (ids(&fleet.placement[&PG]), fleet.bytes(PG));
    let totals_after = |fleet: &mut Fleet, state: &str, objects: u64| {
        let mut stats = report(fleet, state, bytes * objects / 8);
        (stats.pgs[0].objects, stats.pgs[0].reported_seq) = (objects, u64::MAX);
        fleet.send(OsdId(stats.osd), stats);
        let pgmap = fleet.world.ok(json!({"prefix": "status"}))["pgmap"].take();
        ["num_objects", "data_bytes"].map(|field| pgmap[field].as_u64().unwrap())
    };
    assert_eq!(totals_after(fleet, "active+clean", 8), [8, bytes]);
    new[0] = (0..4).find(|osd| !new.contains(osd)).unwrap();
    fleet.world.ok(json!({"prefix": "osd pg-upmap", "pgid": "1.0", "ids": new}));
    assert_eq!(totals_after(fleet, "peering", 0), [8, bytes]);
    assert_eq!(fleet.progress().map(|progress| progress.bytes_left), Some(bytes));
    assert_eq!(totals_after(fleet, "active+degraded+recovering", 2), [8, bytes]);
    assert_eq!(totals_after(fleet, "active+clean", 4), [4, bytes / 2]);
}

#[test]
fn a_plan_warns_of_pgs_that_no_running_osd_has() {
    let fleet = &mut Fleet::new(4, 1, &[(1, 4 << 30)]);
    let other = (0..4).find(|&osd| !fleet.placement[&PG].contains(&OsdId(osd)));
    fleet.world.ok(json!({"prefix": "osd down", "ids": [other]}));
    let remove = json!({"prefix": "osd rm", "ids": [other], "force": true});
    for (state, is_stuck) in [("active+clean", false), ("incomplete", true), ("down", true)] {
        send_report(fleet, state, 0);
        let plan = fleet.plan(&remove);
        assert_eq!(plan.warnings.concat().contains("destroy their last copy"), is_stuck);
        assert_eq!(plan.degraded_pgs, u64::from(is_stuck));
    }
}

#[test]
fn a_replica_that_is_being_rebuilt_is_missing_once() {
    let fleet = &mut Fleet::new(4, 1, &[(1, 4 << 30)]);
    let two = ids(&fleet.placement[&PG][..2]);
    want_acting(fleet, two);
    let mut stats = report(fleet, "active+undersized+degraded+remapped+backfilling", 1);
    (stats.pgs[0].objects, stats.pgs[0].degraded) = (100, 100 + 40);
    from_primary(fleet, stats);
    let health = fleet.world.ok(json!({"prefix": "health"})).to_string();
    assert!(health.contains(" 40 copies of 100 objects"), "{health}");
}

#[test]
fn a_plan_counts_omaps_as_traffic_and_a_partial_copy_as_space() {
    const TIB: f64 = (1_u64 << 40) as f64;
    let fleet = &mut Fleet::new(4, 1, &[(1, 4 << 30)]);
    let (mut osds, bytes) = (ids(&fleet.placement[&PG]), fleet.bytes(PG));
    let osd = (0..4).find(|osd| !osds.contains(osd)).unwrap();
    osds[2] = osd;
    let mut stats = report(fleet, "active+clean", 100 * bytes);
    stats.used_bytes = 3 * bytes;
    stats.replica_bytes.insert(PG.as_u64(), bytes);
    stats.omap_bytes.insert(PG.as_u64(), 1 << 30);
    let partial = OsdStats {
        osd,
        instance: fleet.map().osd(OsdId(osd)).unwrap().instance,
        used_bytes: bytes / 2,
        total_bytes: 1 << 40,
        replica_bytes: [(PG.as_u64(), bytes / 2)].into(),
        ..OsdStats::default()
    };
    fleet.send(OsdId(osd), partial);
    from_primary(fleet, stats);
    let plan = fleet.plan(&json!({"prefix": "osd pg-upmap", "pgid": "1.0", "ids": osds}));
    let target = plan.osds.iter().find(|one| one.osd == osd).unwrap();
    assert_eq!([plan.bytes, target.bytes_in], [bytes + (1 << 30); 2]);
    let after = [target.peak_ratio, target.final_ratio].map(|ratio| (ratio * TIB).round() as u64);
    assert_eq!(after, [bytes; 2]);
}

#[test]
fn progress_does_not_count_deleted_objects_as_data() {
    let fleet = &mut Fleet::new(4, 1, &[(1, 4 << 30)]);
    let bytes = fleet.bytes(PG);
    let osds = other_primary(fleet);
    fleet.world.ok(json!({"prefix": "osd pg-upmap", "pgid": "1.0", "ids": osds}));
    let mut stats = report(fleet, "active+degraded+recovering", bytes / 2);
    (stats.pgs[0].objects, stats.pgs[0].degraded) = (1, 50);
    stats.replica_bytes.insert(PG.as_u64(), bytes / 2);
    from_primary(fleet, stats);
    let left = fleet.progress().unwrap().bytes_left;
    assert!((bytes / 2..=bytes).contains(&left), "{left} of {bytes}");
}

fn other_primary(fleet: &Fleet) -> Vec<u32> {
    let mut osds = ids(&fleet.placement[&PG]);
    osds[0] = (0..4).find(|osd| !osds.contains(osd)).unwrap();
    osds
}

#[test]
fn a_move_whose_destination_fails_is_blocked_and_not_done() {
    let fleet = &mut Fleet::new(4, 1, &[(1, 4 << 30)]);
    let (old, new, bytes) = (ids(&fleet.placement[&PG]), other_primary(fleet), fleet.bytes(PG));
    fleet.world.ok(json!({"prefix": "osd pg-upmap", "pgid": "1.0", "ids": new}));
    want_acting(fleet, old);
    fleet.world.ok(json!({"prefix": "osd down", "ids": [new[0]]}));
    send_report(fleet, "active+remapped", bytes);
    let progress = fleet.progress().unwrap();
    assert_eq!((progress.pgs_blocked, progress.bytes_left), (1, bytes));
    let status = fleet.world.ok(json!({"prefix": "balancer status"}));
    assert_eq!(status["state"], "waiting");
    assert!(status["blocked"].to_string().contains(&format!("osd.{} is down", new[0])));
}
