//! A small fixed set of seeds, and all that ever failed. Long sweeps: `cargo xtask sim`.

use nacre_sim::options::Faults;
use nacre_sim::{Options, run};
use std::time::Duration;

fn check(options: Options) -> Vec<&'static str> {
    let text = options.to_string();
    let seed = options.seed;
    let outcome = run(options, false);
    if let Some(failure) = outcome.failure {
        panic!("seed {seed} ({text}): {failure}\n{}", outcome.recent.join("\n"));
    }
    outcome.marks.into_keys().collect()
}

/// Faults and places that 60 short runs must come by: a sweep that breaks nothing proves nothing.
const MUST_HIT: [&str; 8] = [
    "fault: crash",
    "fault: power",
    "fault: partition",
    "fault: pause",
    "fault: clogged links",
    "fault: CRUSH edit",
    "fault: slow disk",
    "store: early checkpoint",
];

#[test]
fn a_few_seeds() {
    let mut marks = std::collections::BTreeSet::new();
    for seed in 1..=60 {
        marks.extend(check(Options { safety: Duration::from_secs(20), ..Options::sweep(seed) }));
    }
    // The draws change with every change of the protocol, and can miss this fault.
    let faults = Faults { sluggish: true, ..Faults::default() };
    marks.extend(check(Options { faults, ..Options::draw(1) }));
    let missing: Vec<_> = MUST_HIT.iter().filter(|mark| !marks.contains(*mark)).collect();
    assert!(missing.is_empty(), "never hit: {missing:?}");
}

/// Not drawn in sweeps yet: `--set work=files` asks for it.
#[test]
fn files_are_what_was_written_though_their_servers_die() {
    let mut marks = Vec::new();
    for seed in 1..=12 {
        let mut options =
            Options { safety: Duration::from_secs(20), ..Options::draw(seed) }.within_budget();
        let faults = if seed % 2 == 0 { "faults=crash,partition,pause" } else { "faults=none" };
        for setting in ["work=files", faults] {
            options.set(setting).expect("a setting");
        }
        marks.extend(check(options));
    }
    assert!(marks.contains(&"fault: metadata server died"));
}

#[test]
fn only_what_is_due_expires_and_no_quota_is_overshot() {
    let mut marks = Vec::new();
    for seed in 1..=10 {
        let mut options = Options { safety: Duration::from_secs(15), ..Options::sweep(seed) };
        for setting in ["work=lifecycle,quotas", "images=0"] {
            options.set(setting).expect("a setting");
        }
        marks.extend(check(options));
    }
    for mark in [
        "lifecycle: a current object expired",
        "lifecycle: a noncurrent version expired",
        "lifecycle: a lone delete marker expired",
        "lifecycle: an upload was aborted",
        "lifecycle: a lock kept a version that was due",
        "quotas: a put was refused",
        "quotas: a put left less than a tenth of a quota",
        "quotas: a gateway died during a request",
    ] {
        assert!(marks.contains(&mark), "no run has '{mark}'");
    }
}

#[test]
fn quotas_acls_snapshots_and_clones_match_their_model() {
    let mut marks = Vec::new();
    for seed in 1..=8 {
        let mut options = Options::draw(seed);
        options.faults.crash = true;
        for setting in ["work=subvolumes", "images=0"] {
            options.set(setting).expect("a setting");
        }
        marks.extend(check(options));
    }
    for mark in [
        "subvolumes: a quota refused a change",
        "subvolumes: writers filled a quota",
        "subvolumes: a snapshot of a mounted tree",
        "subvolumes: a clone",
        "subvolumes: mounts were killed",
    ] {
        assert!(marks.contains(&mark), "no run has '{mark}'");
    }
}

#[test]
fn a_mirror_shows_only_complete_points_and_moves_without_loss() {
    let mut marks = Vec::new();
    for seed in 1..=6 {
        let mut options = Options::draw(seed);
        let faults = if seed % 3 == 0 { "faults=none" } else { "faults=crash,partition,pause" };
        for setting in ["work=mirrors", "images=0", "safety=30", faults] {
            options.set(setting).expect("a setting");
        }
        marks.extend(check(options));
    }
    for mark in ["mirrors: a planned move", "mirrors: a split brain", "mirrors: a killed step"] {
        assert!(marks.contains(&mark), "no run has '{mark}'");
    }
}

#[test]
fn osds_of_one_disk_never_serve_a_pg_together() {
    let settings = "osds=8 shared_disks=4 safety=20 faults=crash,partition,reweight,upmap,crush";
    let mut marks = Vec::new();
    for seed in 1..=6 {
        let mut options = Options::draw(seed);
        for setting in settings.split(' ') {
            options.set(setting).expect("a setting");
        }
        marks.extend(check(options.within_budget()));
    }
    assert!(marks.contains(&"fault: upmap"));
}

#[test]
fn seeds_that_once_failed() {
    for line in include_str!("../seeds.txt")
        .lines()
        .filter(|line| !line.trim().is_empty() && !line.starts_with('#'))
    {
        let mut words = line.split_whitespace();
        let seed =
            words.next().and_then(|word| word.parse().ok()).expect("a line starts with its seed");
        let mut options = Options::draw(seed);
        match words.next() {
            Some("drawn") => {}
            Some("swarm") => options = Options::swarm(seed),
            Some("sweep") => options = Options::sweep(seed),
            faults => {
                options.faults = Faults::parse(faults.unwrap_or_default()).expect("faults by name")
            }
        }
        // A line that needs splits names them in a setting.
        options.faults.split = false;
        let settings = Vec::from_iter(words.take_while(|word| word.contains('=')));
        // A combined seed was found with all that it draws.
        if settings.contains(&"combined=1") {
            options = Options::sweep(seed);
        }
        check(options.with(&settings).expect("settings that go together"));
    }
}

#[test]
fn crash_reports_mutes_and_logs_outlast_monitor_crashes() {
    for seed in 1..=8 {
        assert_eq!(nacre_sim::support::run(seed, false), Ok(()), "seed {seed}");
    }
}
