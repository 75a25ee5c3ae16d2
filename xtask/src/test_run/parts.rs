//! Which tests `./x test` runs, and which are left to `./x test --slow`.

use anyhow::ensure;

const QUICK_END_TO_END: &str = include_str!("quick.txt");
const SLOW_IN_CRATES: &str = include_str!("slow.txt");

/// Crates whose slow tests take less time to optimize than to run.
pub const OPTIMIZED: &[&str] = &["sim", "osd", "mon", "store", "client", "mds", "index", "bucket"];

/// Modules whose tests share a cluster, and so must run in one process.
pub const SHARING_A_CLUSTER: &[&str] = &["kubernetes::frontends::"];

/// The end-to-end tests that run the last release.
pub const WITH_RELEASE: &[&str] =
    &["kubernetes::csi::upgrade::", "upgrade::", "cluster::maintenance::osd_commands::"];

/// A shell command that counts as a test.
pub struct Script {
    pub part: &'static str,
    pub is_slow: bool,
    /// Whether it runs a real cluster.
    pub needs_binary: bool,
    pub command: &'static str,
}

const fn script(part: &'static str, is_slow: bool, command: &'static str) -> Script {
    Script { part, is_slow, needs_binary: false, command }
}

pub const SCRIPTS: &[Script] = &[
    script("lints", false, r#".ci/lint "$DIAGNOSTICS""#),
    script("seeds", false, r#""$CARGO_TARGET_DIR/debug/nacre-sim" --seeds 3 --minutes 10"#),
    script("docs", false, "RUSTC_WORKSPACE_WRAPPER=$CLIPPY cargo test --quiet --doc --workspace"),
    Script { needs_binary: true, ..script("metrics", true, "tests/metrics/run") },
    Script { needs_binary: true, ..script("ceph", false, "tests/ceph/images") },
    Script { needs_binary: true, ..script("ceph", true, "tests/ceph/objects") },
    Script { needs_binary: true, ..script("ceph", true, "tests/ceph/files") },
    Script { needs_binary: true, ..script("ceph", true, "tests/ceph/tools") },
    Script { needs_binary: true, ..script("ceph", true, "tests/ceph/boundary") },
    script("semver", true, "tests/semver"),
    script(
        SWEEP,
        true,
        "\"$CARGO_TARGET_DIR/sim/nacre-sim\" --seeds ${NACRE_SIM_SEEDS:-40} \
         --minutes ${NACRE_SIM_MINUTES:-25}",
    ),
];

/// The script that needs the optimized simulator.
pub const SWEEP: &str = "sweep";

/// How a test program is built.
#[derive(Clone, Copy, PartialEq, Debug)]
pub enum Kind {
    Crate,
    /// A crate of [`OPTIMIZED`], in the profile `sim`.
    Optimized,
    EndToEnd,
}

fn entries(list: &str) -> impl Iterator<Item = &str> {
    list.lines().filter(|line| !line.is_empty() && !line.starts_with('#'))
}

/// What the arguments of `./x test` ask for.
#[derive(Debug, Default, PartialEq)]
pub struct Choice {
    pub only_slow: bool,
    pub part: Option<String>,
    /// The start of the names of the part's tests.
    pub prefix: String,
}

impl Choice {
    pub fn parse(words: &[&str]) -> anyhow::Result<Choice> {
        let mut choice = Choice::default();
        for word in words {
            if *word == "--slow" {
                choice.only_slow = true;
                continue;
            }
            ensure!(
                choice.part.is_none() && !word.starts_with('-'),
                "unexpected argument '{word}'"
            );
            let (part, prefix) = word.split_once("::").unwrap_or((word, ""));
            (choice.part, choice.prefix) = (Some(part.into()), prefix.into());
        }
        Ok(choice)
    }

    /// A part that is named runs with its slow tests.
    fn takes(&self, part: &str, test: &str, is_slow: bool) -> bool {
        match &self.part {
            Some(own) => {
                own == part && test.starts_with(&self.prefix) && (is_slow || !self.only_slow)
            }
            None => is_slow == self.only_slow,
        }
    }

    pub fn takes_script(&self, script: &Script) -> bool {
        self.takes(script.part, "", script.is_slow)
    }

    /// Whether the slow tests of [`OPTIMIZED`] crates are asked for, and so their optimized build.
    pub fn takes_optimized(&self) -> bool {
        let part = self.part.as_deref();
        // The simulator has only slow tests.
        (self.only_slow || (part == Some("sim") && self.prefix.is_empty()))
            && part.is_none_or(|part| OPTIMIZED.contains(&part))
    }

    pub fn takes_test(&self, part: &str, test: &str, kind: Kind) -> bool {
        let name = format!("{part}::{test}");
        let is_in = |list| entries(list).any(|start| name.starts_with(start));
        let is_slow =
            if kind == Kind::EndToEnd { !is_in(QUICK_END_TO_END) } else { is_in(SLOW_IN_CRATES) };
        // Without `--slow`, a test that is named runs in the build that takes less time.
        let is_optimized =
            is_slow && OPTIMIZED.contains(&part) && (self.only_slow || self.prefix.is_empty());
        self.takes(part, test, is_slow) && is_optimized == (kind == Kind::Optimized)
    }
}

/// Fails if an entry of the lists matches none of these names, as after a test was renamed.
pub fn check_lists(names: &[String]) -> anyhow::Result<()> {
    let listed = entries(QUICK_END_TO_END).chain(entries(SLOW_IN_CRATES));
    for start in listed.chain([SHARING_A_CLUSTER, WITH_RELEASE].concat()) {
        let is_used = names.iter().any(|name| name.starts_with(start));
        ensure!(is_used, "xtask/src/test_run/ lists '{start}', but no test has that name");
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn choice(words: &[&str]) -> Choice {
        Choice::parse(words).unwrap()
    }

    #[test]
    fn everything_runs_in_exactly_one_of_the_two_halves() {
        let (quick, slow) = (choice(&[]), choice(&["--slow"]));
        for script in SCRIPTS {
            assert_ne!(quick.takes_script(script), slow.takes_script(script));
        }
        for (part, test, kind) in
            [("files", "acls::a", Kind::EndToEnd), ("models", "a", Kind::Crate)]
        {
            let is_end_to_end = kind == Kind::EndToEnd;
            assert_eq!(quick.takes_test(part, test, kind), is_end_to_end);
            assert_eq!(slow.takes_test(part, test, kind), !is_end_to_end);
            assert_eq!(quick.takes_test("unlisted", "test", kind), !is_end_to_end);
            assert_eq!(slow.takes_test("unlisted", "test", kind), is_end_to_end);
        }
    }

    #[test]
    fn a_name_selects_one_part_and_a_prefix_its_tests() {
        let growth = choice(&["cluster::growth::"]);
        assert!(growth.takes_test("cluster", "growth::hosts::one", Kind::EndToEnd));
        assert!(!growth.takes_test("cluster", "hosts::one", Kind::EndToEnd));
        assert!(!growth.takes_test("files", "growth::one", Kind::EndToEnd));
        assert!(Choice::parse(&["osd", "mon"]).is_err());
        assert!(Choice::parse(&["--fast"]).is_err());
    }

    #[test]
    fn a_slow_test_of_an_optimized_crate_runs_in_one_build() {
        let builds = |words: &[&str]| {
            let choice = choice(words);
            let takes = |kind| choice.takes_test("osd", "tests::faults::kills", kind);
            (takes(Kind::Crate), choice.takes_optimized() && takes(Kind::Optimized))
        };
        for words in [&["--slow"][..], &["--slow", "osd"], &["--slow", "osd::tests"]] {
            assert_eq!(builds(words), (false, true));
        }
        assert_eq!(builds(&["osd::tests::faults"]), (true, false));
        for words in [&[][..], &["osd"], &["--slow", "mon"]] {
            assert_eq!(builds(words), (false, false));
        }
        assert!(choice(&["sim"]).takes_optimized());
    }

    #[test]
    fn a_stale_entry_is_reported() {
        assert!(check_lists(&["osd::log::tests::one".into()]).is_err());
    }
}
