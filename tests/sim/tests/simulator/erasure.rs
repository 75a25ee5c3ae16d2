//! The workloads and checkers, on coded pools.

use nacre_sim::erasure::drills;
use nacre_sim::{Options, run};
use std::collections::BTreeSet;
use std::time::Duration;

#[test]
fn coded_pools_keep_all_guarantees() {
    let mut met = BTreeSet::new();
    for seed in 1..=8 {
        let outcome = run(Options { erasure: true, ..Options::sweep(seed) }, false);
        assert_eq!(outcome.failure, None, "seed {seed}:\n{}", outcome.recent.join("\n"));
        met.extend(outcome.marks.into_keys().filter_map(|mark| mark.strip_prefix("erasure: ")));
    }
    for mark in [
        "decoded",
        "large write",
        "profile changed",
        "recoded",
        "shards deleted",
        "shards replaced",
        "shared",
        "written to the replicas",
    ] {
        assert!(met.contains(mark), "no run has '{mark}'");
    }
}

#[test]
fn a_guest_overwrites_a_nearly_full_pool() {
    nacre_types::arm(1, false);
    assert_eq!(drills::overwrites((2, 1), 1, false, false), Ok(()));

    let marks = nacre_types::disarm();
    for mark in ["erasure: a write waits for space", "erasure: a job is forced"] {
        assert!(marks.contains_key(mark), "the drill never reaches '{mark}'");
    }
}

#[test]
#[ignore = "minutes"]
fn a_guest_overwrites_a_nearly_full_pool_ten_times() {
    for profile in [(2, 1), (4, 2)] {
        assert_eq!(drills::overwrites(profile, 10, false, false), Ok(()), "{profile:?}");
    }
}

#[test]
#[ignore = "a minute"]
fn a_guest_overwrites_a_nearly_full_pool_with_a_host_away() {
    assert_eq!(drills::overwrites((4, 2), 1, true, false), Ok(()));
}

#[test]
fn a_full_pool_takes_what_df_promises_and_frees_its_dead_bytes() {
    assert_eq!(drills::idle_and_full(false), Ok(()));
}

#[test]
fn a_stripe_with_lost_rows_keeps_its_other_blocks_safe() {
    assert_eq!(drills::lost_rows(false), Ok(()));
}

/// The delays reach from the upload of the new shards to the deletion of the old ones.
#[test]
#[ignore = "a minute"]
fn a_rescue_survives_a_power_cut_at_any_time() {
    for delay in [0].into_iter().chain((0..16).map(|step| 250 << step)).map(Duration::from_micros) {
        assert_eq!(drills::lost_rows_with_cut(Some(delay), false), Ok(()), "{delay:?}");
    }
}

#[test]
fn snapshots_stay_shared_when_a_pool_returns_to_replicas() {
    for is_one_away in [false, true] {
        assert_eq!(drills::back_to_replicas(is_one_away, false), Ok(()), "{is_one_away}");
    }
}

#[test]
fn an_image_with_snapshots_is_defragmented_and_stays_shared() {
    assert_eq!(drills::defragmenting(false), Ok(()));
}
