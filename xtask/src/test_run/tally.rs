//! Counts the results in the output of a Rust test program that ran with `--show-output`.
//!
//! Rust's test harness cannot skip a test at run time. A test that lacks root or a tool prints a
//! line that begins with `skipped:` and returns. It is counted as skipped, not as passed.

use std::fmt;

const CAUSE_LINES: usize = 12;

#[derive(Default, PartialEq, Debug)]
pub struct Tally {
    pub passed: usize,
    pub failed: Vec<String>,
    /// The last lines of each failed test's output. CI services show only the end of a long log.
    pub causes: Vec<String>,
    /// Each with its reason.
    pub skipped: Vec<String>,
}

fn reason_to_skip(line: &str) -> Option<&str> {
    let (word, reason) = line.split_once(": ")?;
    word.eq_ignore_ascii_case("skipped").then_some(reason)
}

fn cause(test: &str, output: &str) -> Option<String> {
    let (_, rest) = output.split_once(&format!("---- {test} stdout ----\n"))?;
    let own = rest.lines().take_while(|line| *line != "failures:" && !line.starts_with("---- "));
    let lines: Vec<&str> = own.filter(|line| !line.is_empty()).collect();
    Some(format!("{test}:\n{}", lines[lines.len().saturating_sub(CAUSE_LINES)..].join("\n")))
}

impl Tally {
    /// A program that fails without naming a test counts as one failure. So does a command that is
    /// no test program, and as one pass if it succeeds.
    pub fn of(program: &str, output: &str, succeeded: bool) -> Tally {
        let mut tally = Tally::default();
        // The test whose captured output is being read, unless it has been counted already.
        let mut uncounted = None;
        let (mut has_result, mut returned_early) = (false, 0);
        for line in output.lines() {
            let result = line.strip_prefix("test ").and_then(|rest| rest.split_once(" ... "));
            let heading = line.strip_prefix("---- ").and_then(|r| r.strip_suffix(" stdout ----"));
            if let Some(counts) = line.strip_prefix("test result: ") {
                let passed = counts.split(' ').nth(1).and_then(|count| count.parse::<usize>().ok());
                tally.passed += passed.unwrap_or(0);
                has_result = true;
            } else if let Some((test, result)) = result {
                if result.starts_with("ignored") {
                    // The word stays, because the gate tells these from tests that lack something.
                    tally.skipped.push(format!("{program}: {test}: {result}"));
                } else if result.starts_with("FAILED") {
                    tally.failed.push(format!("{program}: {test}"));
                    tally.causes.extend(cause(test, output));
                }
            } else if let Some(test) = heading {
                let name = format!("{program}: {test}");
                uncounted = (!tally.failed.contains(&name)).then_some(name);
            } else if let Some(reason) = reason_to_skip(line)
                && let Some(name) = uncounted.take()
            {
                tally.skipped.push(format!("{name}: {reason}"));
                returned_early += 1;
            }
        }
        if !has_result {
            let reasons = output.lines().filter_map(reason_to_skip);
            tally.skipped.extend(reasons.map(|reason| format!("{program}: {reason}")));
        }
        tally.passed = tally.passed.saturating_sub(returned_early);
        if !succeeded && tally.failed.is_empty() {
            tally.failed.push(program.to_owned());
        } else if succeeded && !has_result {
            tally.passed = 1;
        }
        tally
    }

    pub fn is_empty(&self) -> bool {
        *self == Tally::default()
    }

    pub fn add(&mut self, other: Tally) {
        self.passed += other.passed;
        self.failed.extend(other.failed);
        self.causes.extend(other.causes);
        self.skipped.extend(other.skipped);
    }
}

impl fmt::Display for Tally {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (failed, skipped) = (self.failed.len(), self.skipped.len());
        write!(f, "{} passed, {failed} failed, {skipped} skipped", self.passed)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_test_that_returns_early_is_skipped_once() {
        let output = "\
            running 4 tests\n\
            test long ... ignored, takes minutes\n\
            test mounts ... ok\n\
            test adds ... ok\n\
            test breaks ... FAILED\n\n\
            successes:\n\n\
            ---- mounts stdout ----\n\
            skipped: only root can mount\n\
            SKIPPED: fio is not installed\n\n\
            ---- adds stdout ----\n\
            2 files were skipped: both empty\n\n\
            failures:\n\n\
            ---- breaks stdout ----\n\
            skipped: one of its parts\n\n\
            failures:\n    breaks\n\n\
            test result: FAILED. 2 passed; 1 failed; 1 ignored; 0 measured; 0 filtered out\n";
        let tally = Tally::of("p", output, false);
        assert_eq!(tally.to_string(), "1 passed, 1 failed, 2 skipped");
        assert_eq!(tally.failed, ["p: breaks"]);
        assert_eq!(tally.causes, ["breaks:\nskipped: one of its parts"]);
        assert_eq!(
            tally.skipped,
            ["p: long: ignored, takes minutes", "p: mounts: only root can mount"]
        );
    }

    #[test]
    fn a_program_that_dies_fails_and_one_without_tests_counts_nothing() {
        assert_eq!(Tally::of("p", "running 2 tests\ntest one ... ok\n", false).failed, ["p"]);
        assert_eq!(Tally::of("sweep", "40 seeds\n", true).passed, 1);
        assert_eq!(Tally::of("script", "skipped: no root\n", true).skipped, ["script: no root"]);
        assert!(
            Tally::of("p", "test result: ok. 0 passed; 0 failed; 0 ignored\n", true).is_empty()
        );
    }
}
