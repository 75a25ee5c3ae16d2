//! `cargo xtask test [--slow] [NAME[::TEST]...]`: builds and runs the tests for `./x test`.
//!
//! Cargo runs one test program at a time, and the end-to-end tests mostly wait for timeouts. Here
//! they run side by side, and the deterministic tests use the rest of the CPU at a low priority.

mod build;
mod parts;
mod tally;

use crate::tidy::{PURE, root};
use anyhow::{Context as _, ensure};
use build::{Builder, Program};
use parts::{Choice, Kind, SCRIPTS, SHARING_A_CLUSTER, WITH_RELEASE};
use std::collections::{BTreeMap, BTreeSet};
use std::io::{Read as _, Seek as _};
use std::path::PathBuf;
use std::process::{Command, ExitCode, Stdio};
use std::sync::Mutex;
use std::time::Instant;
use tally::Tally;

/// Jobs of [`Lane::RealTime`] that run at once. The other lane has one for each CPU.
const REAL_TIME_JOBS: usize = 4;
/// A job that takes longer is ended and fails, so that a hang has a name and a log.
const SECONDS_MAX: u32 = 3600;
/// Folders of the crates whose tests use no real clock, besides the pure ones.
const DETERMINISTIC: [&str; 3] = ["tests/sim", "tests/fuzz", "tests/models"];
const NO_SUCH_TEST: &str = "no test has such a name";

#[derive(Clone, Copy, PartialEq, Debug)]
enum Lane {
    /// Tests with sockets, processes and timeouts.
    RealTime,
    /// Tests whose result does not depend on how much CPU they get.
    Background,
}

struct Job {
    name: String,
    program: String,
    lane: Lane,
    folder: PathBuf,
    command: Vec<String>,
}

fn tests_of(program: &Program, choice: &Choice) -> anyhow::Result<Vec<String>> {
    let mut command = Command::new(&program.executable);
    command.args(["--list", "--format=terse"]).args(choice.only_ignored.then_some("--ignored"));
    let output = command.output()?;
    ensure!(output.status.success(), "{} cannot list its tests", program.name);
    let list = String::from_utf8(output.stdout)?;
    Ok(list.lines().filter_map(|line| line.strip_suffix(": test")).map(String::from).collect())
}

/// An end-to-end or optimized test gets a process of its own, so that a long one holds up no other.
fn jobs_of(program: &Program, tests: Vec<String>, choice: &Choice) -> Vec<Job> {
    let mut groups: BTreeMap<String, Vec<String>> = BTreeMap::new();
    for test in tests {
        let name = format!("{}::{test}", program.part);
        let shared = SHARING_A_CLUSTER.iter().find(|module| name.starts_with(*module));
        let name = shared.map_or(name, |module| module.to_string());
        let group = if program.kind == Kind::Crate { program.name.clone() } else { name };
        groups.entry(group).or_default().push(test);
    }
    let is_deterministic =
        PURE.iter().chain(&DETERMINISTIC).any(|folder| program.folder == root().join(folder));
    let job = |(name, tests)| {
        // The output of a test that passes says whether it was skipped.
        let command = [&program.executable.to_string_lossy(), "--show-output", "--exact"];
        let ignored = Vec::from_iter(choice.only_ignored.then(|| "--ignored".to_owned()));
        Job {
            name,
            program: program.name.clone(),
            lane: if is_deterministic { Lane::Background } else { Lane::RealTime },
            folder: program.folder.clone(),
            command: [command.map(String::from).to_vec(), ignored, tests].concat(),
        }
    };
    groups.into_iter().map(job).collect()
}

/// Builds what the choice needs, and returns its jobs.
fn prepare(choice: &Choice, builder: &mut Builder) -> anyhow::Result<Vec<Job>> {
    let part = choice.only_part();
    let (mut jobs, mut names) = (Vec::new(), Vec::new());
    let (mut needs_binary, mut needs_release) = (false, false);
    for script in SCRIPTS.iter().filter(|script| choice.takes_script(script)) {
        needs_binary |= script.needs_binary;
        jobs.push(Job {
            name: script.part.into(),
            program: script.part.into(),
            lane: if script.needs_binary { Lane::RealTime } else { Lane::Background },
            folder: root(),
            command: ["sh", "-c", script.command].map(String::from).to_vec(),
        });
    }
    for program in builder.programs(part)? {
        let mut tests = tests_of(&program, choice)?;
        names.extend(tests.iter().map(|test| format!("{}::{test}", program.part)));
        tests.retain(|test| choice.takes_test(&program.part, test, program.kind));
        if program.kind == Kind::EndToEnd && !tests.is_empty() {
            needs_binary = true;
            needs_release |= WITH_RELEASE.iter().any(|start| {
                tests.iter().any(|test| format!("{}::{test}", program.part).starts_with(start))
            });
        }
        jobs.extend(jobs_of(&program, tests, choice));
    }
    if part.is_none() && !choice.only_ignored {
        parts::check_lists(&names)?;
    }
    choice.check_prefixes(&names)?;
    ensure!(!jobs.is_empty() || choice.takes_optimized(), NO_SUCH_TEST);
    if needs_binary && std::env::var_os("NACRE_BIN").is_none() {
        builder.binary()?;
    }
    if needs_release {
        let mut command = Command::new(root().join("tests/upgrade/run"));
        let status = command.arg("--build").envs(builder.environment.clone()).status()?;
        ensure!(status.success(), "the last release does not build");
    }
    Ok(jobs)
}

/// Like [`prepare`], for the optimized build, which can run while the end-to-end tests wait.
fn prepare_optimized(choice: &Choice, builder: &Builder) -> anyhow::Result<Vec<Job>> {
    let mut jobs = Vec::new();
    if choice.takes_optimized() {
        // The simulator's tests are the longest, so they start first.
        for program in builder.optimized()?.iter().rev() {
            let mut tests = tests_of(program, choice)?;
            tests.retain(|test| choice.takes_test(&program.part, test, program.kind));
            jobs.extend(jobs_of(program, tests, choice));
        }
    }
    Ok(jobs)
}

fn run(job: &Job, builder: &Builder) -> anyhow::Result<Tally> {
    // A file, because a daemon that outlives a failed test would keep a pipe open.
    let mut log = tempfile::tempfile()?;
    let niceness = if job.lane == Lane::Background { "19" } else { "0" };
    let binary = std::env::var_os("NACRE_BIN").unwrap_or(builder.target.join("debug/nacre").into());
    let began = Instant::now();
    let status = Command::new("nice")
        .args(["-n", niceness, "timeout", "--foreground", "--verbose", "--signal=KILL"])
        .arg(SECONDS_MAX.to_string())
        .args(&job.command)
        .envs(builder.environment.clone())
        .env("DIAGNOSTICS", &builder.log)
        .env("CLIPPY", &builder.clippy)
        .env("NACRE_BIN", binary)
        .current_dir(&job.folder)
        .stdin(Stdio::null())
        .stdout(log.try_clone()?)
        .stderr(log.try_clone()?)
        .status()
        .with_context(|| format!("cannot run {}", job.name))?;
    let mut output = Vec::new();
    log.rewind()?;
    log.read_to_end(&mut output)?;
    let output = String::from_utf8_lossy(&output);
    let tally = Tally::of(&job.program, &output, status.success());
    let line = format!("{} ({} s): {tally}", job.name, began.elapsed().as_secs());
    if !tally.failed.is_empty() {
        println!("{output}\nFAILED  {line}");
    } else if !tally.is_empty() {
        println!("ok      {line}");
    }
    Ok(tally)
}

pub fn main(words: &[&str]) -> anyhow::Result<ExitCode> {
    let began = Instant::now();
    let mut builder = Builder::new()?;
    let choice = Choice::parse(words)?;
    let mut jobs = prepare(&choice, &mut builder)?;
    if choice.only_build {
        jobs.extend(prepare_optimized(&choice, &builder)?);
        let programs = BTreeSet::from_iter(jobs.iter().map(|job| job.command[0].as_str()));
        programs.iter().filter(|path| **path != "sh").for_each(|path| println!("{path}"));
        return Ok(ExitCode::SUCCESS);
    }

    let built = began.elapsed().as_secs();
    let (jobs, total) = (Mutex::new(jobs), Mutex::new(Tally::default()));
    let next = |lane: Lane| {
        let mut jobs = jobs.lock().expect("no worker panics");
        jobs.iter().position(|job| job.lane == lane).map(|at| jobs.remove(at))
    };
    let count = |name: &str, result: anyhow::Result<Tally>| {
        let tally = result.unwrap_or_else(|error| {
            println!("FAILED  {name}: {error:#}");
            Tally::of(name, "", false)
        });
        total.lock().expect("no worker panics").add(tally);
    };
    let work = |lane: Lane| {
        while let Some(job) = next(lane) {
            count(&job.name, run(&job, &builder));
        }
    };
    std::thread::scope(|scope| {
        let start = |lane, count| (0..count).for_each(|_| drop(scope.spawn(move || work(lane))));
        // Several of the ignored tests measure pauses, and need the machine for themselves.
        start(Lane::RealTime, if choice.only_ignored { 1 } else { REAL_TIME_JOBS });
        match prepare_optimized(&choice, &builder) {
            Ok(optimized) => jobs.lock().expect("no worker panics").extend(optimized),
            Err(error) => return count("the optimized tests", Err(error)),
        }
        start(Lane::Background, std::thread::available_parallelism().map_or(2, usize::from));
    });
    let total = total.into_inner().expect("no worker panics");
    ensure!(!total.is_empty(), NO_SUCH_TEST);
    println!();
    total.skipped.iter().for_each(|name| println!("skipped {name}"));
    total.causes.iter().for_each(|cause| println!("\n{cause}\n"));
    total.failed.iter().for_each(|name| println!("FAILED  {name}"));
    println!(
        "\nThe tests took {} s, after {built} s of building.\n{total}",
        began.elapsed().as_secs() - built
    );
    Ok(if total.failed.is_empty() { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}
