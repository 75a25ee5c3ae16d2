//! From one host to five and back, under load and power cuts.

use nacre_sim::{Options, run};

#[test]
fn a_cluster_keeps_all_guarantees_while_it_grows_and_shrinks() {
    for seed in 1..=4 {
        let outcome = run(Options { growth: true, ..Options::sweep(seed) }, false);
        assert_eq!(outcome.failure, None, "seed {seed}:\n{}", outcome.recent.join("\n"));
    }
}
