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
    script("gate", true, "python3 -B tests/gate/test_gate.py"),
    script("docs", true, "RUSTC_WORKSPACE_WRAPPER=$CLIPPY cargo test --quiet --doc --workspace"),
    Script { needs_binary: true, ..script("metrics", true, "tests/metrics/run") },
    Script { needs_binary: true, ..script("ceph", false, "tests/ceph/images") },
    Script { needs_binary: true, ..script("ceph", true, "tests/ceph/objects") },
    Script { needs_binary: true, ..script("ceph", true, "tests/ceph/files") },
    Script { needs_binary: true, ..script("ceph", true, "tests/ceph/tools") },
    Script { needs_binary: true, ..script("ceph", true, "tests/ceph/boundary") },
    script("semver", true, "tests/semver"),
    // CI has no time to optimize the simulator.
    script(
        "short-sweep",
        true,
        r#"sim=$CARGO_TARGET_DIR/debug/nacre-sim
            "$sim" --from 3 --seeds 3 && "$sim" --ageing --set short=1"#,
    ),
    script(
        SWEEP,
        true,
        "\"$CARGO_TARGET_DIR/sim/nacre-sim\" --seeds ${NACRE_SIM_SEEDS:-40} \
         --minutes ${NACRE_SIM_MINUTES:-25}",
    ),
];

/// The script that needs the optimized simulator.
const SWEEP: &str = "sweep";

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

/// Two names that divide all tests between them: those that run a real cluster, and the others.
const END_TO_END: &str = "end-to-end";
const CRATES: &str = "crates";
/// Names that use the build of all crates.
const OF_ALL_CRATES: &[&str] = &["lints", "docs", "seeds", "short-sweep", END_TO_END, CRATES];

/// An argument `PART` or `PART::PREFIX`.
#[derive(Debug, PartialEq)]
struct Name {
    part: String,
    /// The start of the names of the part's tests.
    prefix: String,
}

impl Name {
    fn matches(&self, part: &str, test: &str, is_end_to_end: bool) -> bool {
        let group = if is_end_to_end { END_TO_END } else { CRATES };
        (self.part == part || self.part == group) && test.starts_with(&self.prefix)
    }
}

/// What the arguments of `./x test` ask for.
#[derive(Debug, Default, PartialEq)]
pub struct Choice {
    only_slow: bool,
    /// Run the tests that are marked `#[ignore]`, and no others.
    pub only_ignored: bool,
    /// Print the paths of the test programs instead of running them.
    pub only_build: bool,
    names: Vec<Name>,
}

impl Choice {
    pub fn parse(words: &[&str]) -> anyhow::Result<Choice> {
        let mut choice = Choice::default();
        for word in words {
            match *word {
                "--slow" => choice.only_slow = true,
                "--ignored" => choice.only_ignored = true,
                "--build" => choice.only_build = true,
                _ => {
                    ensure!(!word.starts_with('-'), "unexpected argument '{word}'");
                    let (part, prefix) = word.split_once("::").unwrap_or((word, ""));
                    choice.names.push(Name { part: part.into(), prefix: prefix.into() });
                }
            }
        }
        // Some ignored tests of crates rewrite files of the checkout.
        ensure!(!choice.only_ignored || !choice.names.is_empty(), "--ignored needs a name");
        Ok(choice)
    }

    /// The part whose programs are all that must be built, if there is only one.
    pub fn only_part(&self) -> Option<&str> {
        let part = self.names.first()?.part.as_str();
        let is_only = self.names.iter().all(|name| name.part == part);
        (is_only && !OF_ALL_CRATES.contains(&part)).then_some(part)
    }

    /// A part that is named runs with its slow tests.
    fn takes(&self, part: &str, test: &str, is_end_to_end: bool, is_slow: bool) -> bool {
        if self.names.is_empty() {
            return is_slow == self.only_slow;
        }
        let is_named = self.names.iter().any(|name| name.matches(part, test, is_end_to_end));
        is_named && (is_slow || !self.only_slow)
    }

    pub fn takes_script(&self, script: &Script) -> bool {
        !self.only_ignored && self.takes(script.part, "", script.needs_binary, script.is_slow)
    }

    /// Whether the optimized build is needed, for the long tests of [`OPTIMIZED`] crates or the sweep.
    pub fn takes_optimized(&self) -> bool {
        if self.names.is_empty() {
            return self.only_slow;
        }
        self.names.iter().any(|name| match name.part.as_str() {
            SWEEP | CRATES => true,
            // The simulator has only slow tests.
            "sim" if name.prefix.is_empty() => true,
            part => (self.only_slow || self.only_ignored) && OPTIMIZED.contains(&part),
        })
    }

    pub fn takes_test(&self, part: &str, test: &str, kind: Kind) -> bool {
        let name = format!("{part}::{test}");
        let is_in = |list| entries(list).any(|start| name.starts_with(start));
        let is_end_to_end = kind == Kind::EndToEnd;
        let is_slow = self.only_ignored
            || if is_end_to_end { !is_in(QUICK_END_TO_END) } else { is_in(SLOW_IN_CRATES) };

        // Without `--slow`, a test that is named runs in the build that takes less time.
        let is_named_alone = !(self.only_slow || self.only_ignored)
            && self
                .names
                .iter()
                .any(|name| !name.prefix.is_empty() && name.matches(part, test, false));
        let is_optimized = is_slow && OPTIMIZED.contains(&part) && !is_named_alone;
        self.takes(part, test, is_end_to_end, is_slow) && is_optimized == (kind == Kind::Optimized)
    }

    /// Fails if a prefix begins none of these names. Beside other names, it would go unnoticed.
    pub fn check_prefixes(&self, tests: &[String]) -> anyhow::Result<()> {
        for name in self.names.iter().filter(|name| !name.prefix.is_empty()) {
            let start = format!("{}::{}", name.part, name.prefix);
            let is_used = tests.iter().any(|test| test.starts_with(&start));
            ensure!(is_used, "no test has a name that begins with '{start}'");
        }
        Ok(())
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
        assert!(Choice::parse(&["--fast"]).is_err());
    }

    #[test]
    fn each_of_several_names_must_select_something() {
        let both = choice(&["cluster::growth::", "files::acl::"]);
        assert!(both.takes_test("cluster", "growth::one", Kind::EndToEnd));
        assert!(both.takes_test("files", "acl::one", Kind::EndToEnd));
        let tests = ["cluster::growth::one", "files::acls::one"].map(String::from);
        assert!(both.check_prefixes(&tests).unwrap_err().to_string().contains("files::acl::"));
    }

    #[test]
    fn the_two_groups_divide_the_slow_tests() {
        let groups = [choice(&["--slow", END_TO_END]), choice(&["--slow", CRATES])];
        for script in SCRIPTS {
            let taken = groups.iter().filter(|group| group.takes_script(script)).count();
            assert_eq!(taken, usize::from(script.is_slow), "{}", script.command);
        }
        for (part, test, kind) in [
            ("cluster", "unlisted", Kind::EndToEnd),
            ("models", "a", Kind::Crate),
            ("sim", "a", Kind::Optimized),
        ] {
            assert_eq!(groups.iter().filter(|group| group.takes_test(part, test, kind)).count(), 1);
        }
        assert_eq!(groups.map(|group| group.takes_optimized()), [false, true]);
    }

    #[test]
    fn a_slow_test_of_an_optimized_crate_runs_in_one_build() {
        let builds = |words: &[&str]| {
            let choice = choice(words);
            let takes = |kind| choice.takes_test("osd", "tests::faults::kills", kind);
            (takes(Kind::Crate), choice.takes_optimized() && takes(Kind::Optimized))
        };
        for words in [
            &["--slow"][..],
            &["--slow", "osd"],
            &["--slow", "osd::tests"],
            &["--ignored", "osd::tests"],
        ] {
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
