//! Which tests `./x test` runs, and which are left to `./x test --slow`.

use anyhow::ensure;

const QUICK_END_TO_END: &str = include_str!("quick.txt");
const SLOW_IN_CRATES: &str = include_str!("slow.txt");

/// Crates whose slow tests take less time to optimize than to run. The script `sim` runs them.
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
    script(
        "docs",
        false,
        "RUSTC_WORKSPACE_WRAPPER=$PWD/.ci/clippy cargo test --quiet --doc --workspace",
    ),
    Script { needs_binary: true, ..script("metrics", true, "tests/metrics/run") },
    script(
        "sim",
        true,
        "cargo test --profile sim $OPTIMIZED --tests --no-fail-fast -- --show-output",
    ),
    script("semver", true, "tests/semver"),
    script(
        "sweep",
        true,
        "cargo build --quiet --profile sim $OPTIMIZED --tests && \
         \"$CARGO_TARGET_DIR/sim/nacre-sim\" --seeds ${NACRE_SIM_SEEDS:-40} \
         --minutes ${NACRE_SIM_MINUTES:-25}",
    ),
];

/// The value of `$OPTIMIZED` in a script: cargo's arguments for those crates.
pub fn optimized_arguments() -> String {
    let packages: Vec<String> = OPTIMIZED.iter().map(|part| format!("-p nacre-{part}")).collect();
    format!("{} --features nacre-sim/mutants", packages.join(" "))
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
        let part = self.part.as_deref().unwrap_or_default();
        let is_asked_for = self.only_slow && self.prefix.is_empty() && OPTIMIZED.contains(&part);
        self.takes(script.part, "", script.is_slow) || (script.part == "sim" && is_asked_for)
    }

    pub fn takes_test(&self, part: &str, test: &str, is_end_to_end: bool) -> bool {
        let name = format!("{part}::{test}");
        let is_in = |list| entries(list).any(|start| name.starts_with(start));
        let is_slow = if is_end_to_end { !is_in(QUICK_END_TO_END) } else { is_in(SLOW_IN_CRATES) };
        let is_left_to_script = is_slow && self.prefix.is_empty() && OPTIMIZED.contains(&part);
        self.takes(part, test, is_slow) && !is_left_to_script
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
        for (part, test, is_end_to_end) in [("files", "acls::a", true), ("models", "a", false)] {
            assert_eq!(quick.takes_test(part, test, is_end_to_end), is_end_to_end);
            assert_eq!(slow.takes_test(part, test, is_end_to_end), !is_end_to_end);
            assert_eq!(quick.takes_test("unlisted", "test", is_end_to_end), !is_end_to_end);
            assert_eq!(slow.takes_test("unlisted", "test", is_end_to_end), is_end_to_end);
        }
    }

    #[test]
    fn a_name_selects_one_part_and_a_prefix_its_tests() {
        let growth = choice(&["cluster::growth::"]);
        assert!(growth.takes_test("cluster", "growth::hosts::one", true));
        assert!(!growth.takes_test("cluster", "hosts::one", true));
        assert!(!growth.takes_test("files", "growth::one", true));
        assert!(Choice::parse(&["osd", "mon"]).is_err());
        assert!(Choice::parse(&["--fast"]).is_err());
    }

    #[test]
    fn slow_tests_of_an_optimized_crate_run_in_the_script_unless_they_are_named() {
        let (sim, test) =
            (SCRIPTS.iter().find(|script| script.part == "sim").unwrap(), "tests::faults::kills");
        for words in [&["--slow"][..], &["--slow", "osd"]] {
            assert!(
                choice(words).takes_script(sim) && !choice(words).takes_test("osd", test, false)
            );
        }
        assert!(!choice(&["osd"]).takes_script(sim));
        assert!(choice(&["osd::tests::faults"]).takes_test("osd", test, false));
    }

    #[test]
    fn a_stale_entry_is_reported() {
        assert!(check_lists(&["osd::log::tests::one".into()]).is_err());
    }
}
