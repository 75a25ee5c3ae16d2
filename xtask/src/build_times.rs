//! `cargo xtask perf build`: how long the first commands and an edit take, beside an earlier commit.
//!
//! Each commit is measured in a fresh clone with empty caches. Downloads of crates are not timed.

use crate::root;
use anyhow::{Context as _, bail, ensure};
use std::fs::{self, File};
use std::os::unix::process::CommandExt as _;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitCode, Stdio};
use std::time::Instant;

const USAGE: &str = "usage: cargo xtask perf build [--base COMMIT] [--only head] [--ci]";
/// Release 0.2.0, to which the budgets in CONTRIBUTING.md refer.
const BASE: &str = "b3e65e48";
/// The prefixes of variables that would change what is built, or reuse an earlier build.
const UNSET: &[&str] = &[
    "CARGO_BUILD_",
    "CARGO_INCREMENTAL",
    "CARGO_MANIFEST_",
    "CARGO_PKG_",
    "CARGO_PROFILE_",
    "NACRE_",
    "ROCKSDB_",
    "RUSTC_WRAPPER",
    "RUSTFLAGS",
];
/// Waits for the end of its input, so it also cleans up after Ctrl-C or a kill.
const CLEANUP: &str = r#"
    read -r _
    [ ! -d "$NACRE_DEV_DIR" ] || "$1/source/x" down >/dev/null 2>&1
    rm -rf --one-file-system "$1""#;
const LOG_LINES_SHOWN: usize = 40;

/// A new statement at the start of a function that both commits have.
struct Edit {
    title: &'static str,
    file: &'static str,
    function: &'static str,
}

const EDITS: [Edit; 2] = [
    Edit { title: "edit in the command line", file: "nacre/src/main.rs", function: "fn main(" },
    Edit { title: "edit in the OSD", file: "osd/src/machine.rs", function: "fn step(" },
];

impl Edit {
    /// The result is formatted, because the lints of `./x test` read it.
    fn apply(&self, text: &str) -> anyhow::Result<String> {
        let Edit { file, function, .. } = self;
        let opens = |line: &&str| line.trim_start().starts_with(function) && line.ends_with('{');
        let line = text.lines().find(opens).with_context(|| format!("{file} lacks {function})"))?;
        let indent = " ".repeat(line.len() - line.trim_start().len() + 4);
        Ok(text.replacen(line, &format!("{line}\n{indent}std::hint::black_box(\"edited\");"), 1))
    }
}

/// The title of each step, with its seconds.
type Times = Vec<(&'static str, f64)>;

/// A folder with a clone, its caches and its cluster. Dropping it stops and removes them.
struct Sandbox {
    folder: PathBuf,
    cleanup: Child,
}

impl Sandbox {
    fn new() -> anyhow::Result<Sandbox> {
        // `/tmp` is often in memory, and too small.
        let parent = std::path::absolute(std::env::var_os("TMPDIR").unwrap_or("/var/tmp".into()))?;
        let folder = tempfile::Builder::new().prefix("nacre-build-").tempdir_in(parent)?;
        let mut cleanup = shell(folder.path(), CLEANUP);
        cleanup.arg("cleanup").arg(folder.path()).stdin(Stdio::piped()).process_group(0);
        Ok(Sandbox { cleanup: cleanup.spawn()?, folder: folder.keep() })
    }

    fn clone_commit(&self, commit: &str, name: &str) -> anyhow::Result<PathBuf> {
        let clone = self.folder.join(name);
        git(&root(), &["clone", "--quiet", "--no-checkout", ".", &clone.to_string_lossy()])?;
        git(&clone, &["checkout", "--quiet", "--detach", commit])?;
        self.time(&clone, "cargo fetch --locked")?;
        Ok(clone)
    }

    /// Runs a command line in a clone, and returns its seconds.
    fn time(&self, clone: &Path, line: &str) -> anyhow::Result<f64> {
        let path = self.folder.join("log");
        let log = File::create(&path)?;
        let mut command = shell(&self.folder, line);
        command.current_dir(clone).stdin(Stdio::null()).stdout(log.try_clone()?).stderr(log);
        let began = Instant::now();
        let status = command.status()?;
        let seconds = began.elapsed().as_secs_f64();
        if !status.success() {
            let log = String::from_utf8_lossy(&fs::read(path)?).into_owned();
            let lines: Vec<&str> = log.lines().collect();
            let end = lines[lines.len().saturating_sub(LOG_LINES_SHOWN)..].join("\n");
            bail!("'{line}' failed after {seconds:.0} s ({status}):\n{end}");
        }
        eprintln!("    {line}: {seconds:.0} s");
        Ok(seconds)
    }
}

impl Drop for Sandbox {
    fn drop(&mut self) {
        // This closes its input first.
        let _ = self.cleanup.wait();
    }
}

/// A shell whose caches and cluster are in `folder`.
fn shell(folder: &Path, script: &str) -> Command {
    let mut shell = Command::new("bash");
    for (name, _) in std::env::vars_os() {
        if UNSET.iter().any(|prefix| name.to_string_lossy().starts_with(prefix)) {
            shell.env_remove(name);
        }
    }
    shell.env_remove("CI").args(["-c", script]);
    shell.env("XDG_CACHE_HOME", folder.join("cache"));
    shell.env("CARGO_TARGET_DIR", folder.join("target"));
    shell.env("NACRE_DEV_DIR", folder.join("dev"));
    shell
}

fn git(folder: &Path, arguments: &[&str]) -> anyhow::Result<String> {
    let output = Command::new("git").args(arguments).current_dir(folder).output()?;
    let error = String::from_utf8_lossy(&output.stderr);
    ensure!(output.status.success(), "git {}: {}", arguments.join(" "), error.trim());
    Ok(String::from_utf8(output.stdout)?.trim().into())
}

fn resolve(commit: &str) -> anyhow::Result<String> {
    git(&root(), &["rev-parse", "--verify", "--short=8", &format!("{commit}^{{commit}}")])
        .with_context(|| format!("this clone has no commit '{commit}'"))
}

/// Adds to `times` step by step, so that a failure keeps the earlier steps.
fn measure(commit: &str, tests: bool, ci: bool, times: &mut Times) -> anyhow::Result<()> {
    let sandbox = Sandbox::new()?;
    eprintln!("measuring {commit}, with its output in {}/log", sandbox.folder.display());
    let clone = sandbox.clone_commit(commit, "source")?;
    times.push(("./x up", sandbox.time(&clone, "./x up")?));
    for edit in &EDITS {
        let path = clone.join(edit.file);
        fs::write(&path, edit.apply(&fs::read_to_string(&path).context(edit.file)?)?)?;
        times.push((edit.title, sandbox.time(&clone, "./x down && ./x up")?));
    }
    sandbox.time(&clone, "./x down && rm -rf --one-file-system \"$NACRE_DEV_DIR\"")?;
    if tests {
        times.push(("./x test after it", sandbox.time(&clone, "./x test")?));
    }
    if ci {
        // As on a CI machine: a new clone each time, and caches that the first run has filled.
        for (title, name) in [(".ci/run, first", "first"), (".ci/run, warm", "warm")] {
            let clone = sandbox.clone_commit(commit, name)?;
            times.push((title, sandbox.time(&clone, "CI=true .ci/run")?));
        }
    }
    Ok(())
}

fn table(base: (&str, &Times), head: (&str, &Times)) -> String {
    let row = |title: &str, [base, head, ratio]: [&str; 3]| {
        format!("| {title:<24} | {base:>8} | {head:>8} | {ratio:>5} |\n")
    };
    let mut table = row("seconds", [base.0, head.0, "ratio"]) + "|---|--:|--:|--:|\n";
    let cell = |value: Option<f64>, digits| value.map_or("-".into(), |it| format!("{it:.digits$}"));
    // Both have the same steps in the same order, but either may stop early.
    for (step, (title, _)) in
        std::cmp::max_by_key(base.1, head.1, |all| all.len()).iter().enumerate()
    {
        let [old, new] = [base.1, head.1].map(|times| times.get(step).map(|(_, seconds)| *seconds));
        let ratio = old.zip(new).map(|(old, new)| new / old);
        table += &row(title, [&cell(old, 0), &cell(new, 0), &cell(ratio, 2)]);
    }
    table
}

fn cpu() -> String {
    let info = fs::read_to_string("/proc/cpuinfo").unwrap_or_default();
    let model = info.lines().find_map(|line| line.strip_prefix("model name")?.split_once(": "));
    let count = std::thread::available_parallelism().map_or(1, usize::from);
    format!("{count} CPUs, {}", model.map_or("unknown model", |(_, model)| model))
}

pub fn main(mut words: &[&str]) -> anyhow::Result<ExitCode> {
    let (mut base, mut only_head, mut ci) = (BASE, false, false);
    loop {
        match words {
            ["--base", commit, rest @ ..] => (base, words) = (*commit, rest),
            ["--only", "head", rest @ ..] => (only_head, words) = (true, rest),
            ["--ci", rest @ ..] => (ci, words) = (true, rest),
            [] => break,
            _ => bail!(USAGE),
        }
    }
    let head = resolve("HEAD")?;
    let (mut base_times, mut head_times) = (Times::new(), Times::new());
    if !only_head {
        measure(&resolve(base)?, false, false, &mut base_times)?;
    }
    let result = measure(&head, true, ci, &mut head_times);
    println!("{}\n{}", table((base, &base_times), (&head, &head_times)), cpu());
    result.map(|()| ExitCode::SUCCESS)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_edit_adds_one_line_to_this_checkout() {
        for edit in &EDITS {
            let text = fs::read_to_string(root().join(edit.file)).unwrap();
            assert_eq!(edit.apply(&text).unwrap().lines().count(), text.lines().count() + 1);
            assert!(edit.apply("fn other() {\n}\n").is_err());
        }
    }

    #[test]
    fn only_steps_of_both_commits_have_a_ratio() {
        let (base, head) = (vec![("up", 200.0)], vec![("up", 50.0), ("test", 70.0)]);
        let table = table(("old", &base), ("new", &head)).replace(' ', "");
        assert!(table.ends_with("|up|200|50|0.25|\n|test|-|70|-|\n"), "{table}");
    }

    #[test]
    fn a_failure_shows_its_output_stops_the_cluster_and_leaves_no_folder() {
        let outside = tempfile::tempdir().unwrap();
        let sandbox = Sandbox::new().unwrap();
        let folder = sandbox.folder.clone();
        let line = format!(
            "mkdir source \"$NACRE_DEV_DIR\"; echo 'touch {}/$1' >source/x; chmod +x source/x; \
             echo broken; false",
            outside.path().display()
        );
        assert!(sandbox.time(&folder, &line).unwrap_err().to_string().ends_with("\nbroken"));
        drop(sandbox);
        assert!(outside.path().join("down").exists());
        assert!(!folder.exists());
    }
}
