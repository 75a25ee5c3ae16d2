//! Planned changes of placement move what was predicted, and are reverted exactly.

use nacre_sim::{Options, run};
use std::collections::BTreeSet;

#[test]
fn plans_hold_and_reverts_restore() {
    let mut met = BTreeSet::new();
    for seed in 1..=8 {
        let outcome = run(Options { movement: true, ..Options::sweep(seed) }, false);
        assert_eq!(outcome.failure, None, "seed {seed}:\n{}", outcome.recent.join("\n"));
        met.extend(outcome.marks.into_keys());
    }
    for mark in ["movement: bytes sent", "movement: reverted", "movement: reverted midway"] {
        assert!(met.contains(mark), "no run has '{mark}'");
    }
}
