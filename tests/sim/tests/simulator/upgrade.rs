//! Mixed levels under load and faults.

use nacre_sim::options::Faults;
use nacre_sim::{Options, run};
use std::collections::BTreeSet;
use std::time::Duration;

#[test]
fn daemons_of_two_levels_keep_all_guarantees_through_an_upgrade() {
    sweep(9);
}

#[test]
#[ignore = "long"]
fn many_seeds() {
    sweep(300);
}

fn sweep(seeds: u64) {
    let mut met = BTreeSet::new();
    for seed in 1..=seeds {
        let faults = ["none", "crash,power,blackout", "partition,pause"][seed as usize % 3];
        let mut options = Options {
            upgrade: true,
            faults: Faults::parse(faults).unwrap(),
            safety: Duration::from_secs(30),
            ..Options::draw(seed)
        };
        options.work.files = seed % 2 == 0;
        let outcome = run(options, false);
        assert_eq!(outcome.failure, None, "seed {seed}:\n{}", outcome.recent.join("\n"));
        met.extend(outcome.marks.into_keys());
    }
    for mark in [
        "fault: a downgrade",
        "met: a level that rose under load",
        "met: a store that the old release refuses",
    ] {
        assert!(met.contains(mark), "no run has '{mark}'");
    }
}
