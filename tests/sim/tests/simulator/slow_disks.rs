//! Slow disks are found, isolated and released: see [`nacre_sim::slow_disks`].

use nacre_sim::slow_disks::{Case, run};

fn check(seeds: impl Iterator<Item = u64>) {
    let mut failed = Vec::new();
    for seed in seeds {
        let case = Case::ALL[seed as usize % Case::ALL.len()];
        match run(case, seed, false) {
            Ok(figures) => println!("seed {seed}, {case:?}: {figures}"),
            Err(why) => failed.push(format!("seed {seed}: {why}")),
        }
    }
    assert!(failed.is_empty(), "{failed:#?}");
}

#[test]
fn each_case_once() {
    check(0..Case::ALL.len() as u64);
}

#[test]
#[ignore = "takes minutes"]
fn each_case_ten_times() {
    check(100..100 + 10 * Case::ALL.len() as u64);
}
