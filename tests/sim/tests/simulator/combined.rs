//! The modes beside each other, the workloads and the nemesis.

use nacre_sim::combined::Meetings;
use nacre_sim::options::Mode;
use nacre_sim::{Options, run};
use std::collections::BTreeMap;

fn options(seed: u64, settings: &str) -> Result<Options, String> {
    Options::sweep(seed).with(&Vec::from_iter(settings.split(' ')))
}

#[test]
fn every_pair_of_modes_meets_and_keeps_all_guarantees() {
    let mut meetings = Meetings::default();
    let pairs = Mode::ALL.into_iter().flat_map(|a| Mode::ALL.map(|b| (a, b)));
    let pairs = Vec::from_iter(pairs.filter(|(a, b)| a < b));
    for (seed, &(a, b)) in (1..).zip(&pairs) {
        let settings = format!("{}=1 {}=1 faults=crash,power work=registers", a.name(), b.name());
        let options = options(seed, &settings).expect("any two modes go together");
        let outcome = run(options.clone(), false);
        assert_eq!(outcome.failure, None, "{seed} {settings}:\n{}", outcome.recent.join("\n"));
        meetings.count(&options, &outcome.marks);
    }
    for (a, b) in pairs {
        assert_eq!(meetings.of(a, b.name()), 1, "{a:?} and {b:?} in\n{meetings}");
    }
}

#[test]
fn a_long_sweep_fails_if_two_modes_were_drawn_and_never_met() {
    let options = options(1, "restores=1 erasure=1").unwrap();
    let mut marks = BTreeMap::from([("fault: a host restored", 1)]);
    let mut meetings = Meetings::default();
    (0..199).for_each(|_| meetings.count(&options, &marks));
    assert_eq!(meetings.check(), Ok(()));

    meetings.count(&options, &marks);
    assert_eq!(meetings.check(), Err("restores and erasure never met in 200 runs".into()));

    marks.insert("erasure: recoded", 1);
    meetings.count(&options, &marks);
    assert_eq!(meetings.check(), Ok(()));
}

#[test]
fn a_setting_holds_or_is_refused_with_the_reason() {
    for (settings, reason) in [
        ("restores=1 faults=crash", "Add combined=1"),
        ("combined=1 upgrade=1", "level 3"),
        ("partitions=1 movement=1", "stands still"),
        ("partitions=1 racks=1", "failure domain"),
        ("growth=1 erasure=1 faults=upmap", "second administrator"),
        ("growth=1 erasure=1 osds=5", "one host"),
        ("restores=1 erasure=1 faults=rot,replace", "spoils data"),
        ("dead_disk=1 partitions=1 size=1", "single replica"),
    ] {
        let refusal = options(1, settings).expect_err(settings);
        assert!(refusal.contains(reason), "{settings}: {refusal}");
    }
    for seed in 1..=20 {
        let options = options(seed, "osds=7 growth=0 combined=1 erasure=1").unwrap();
        assert!(options.osds == 7 && !options.growth && options.erasure, "{options}");
        assert_eq!(options.clone().within_budget(), options);
    }
}

#[test]
fn a_sweep_that_runs_out_of_time_fails() {
    // Test programs are in `build/PACKAGE/HASH/out/`, beside the binary.
    let test = std::env::current_exe().expect("this test");
    let output = std::process::Command::new(test.with_file_name("../../../../nacre-sim"))
        .args(["--seeds", "5", "--minutes", "0"])
        .output()
        .expect("the simulator starts");
    assert_eq!(output.status.code(), Some(3));
    assert!(String::from_utf8_lossy(&output.stdout).contains("after 0 of 5 seeds"));
}
