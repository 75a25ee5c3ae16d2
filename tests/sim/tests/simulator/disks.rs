//! Disks that hand an image over while it moves, under faults.

use nacre_sim::{Options, run};

#[test]
fn no_write_is_lost_in_a_handover_or_a_move() {
    for seed in 1..=12 {
        let mut options = Options::sweep(seed);
        for setting in ["work=disks", "images=0", "safety=20"] {
            options.set(setting).unwrap();
        }
        let outcome = run(options, false);
        assert_eq!(outcome.failure, None, "seed {seed}:\n{}", outcome.recent.join("\n"));
    }
}
