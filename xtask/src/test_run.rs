//! `cargo xtask test [--slow] [NAME[::TEST]]`: builds and runs the tests for `./x test`.
//!
//! Cargo runs one test program at a time, and the end-to-end tests mostly wait for timeouts. Here
//! they run side by side, and the deterministic tests use the rest of the CPU at a low priority.

mod build;
mod parts;
mod tally;

use crate::tidy::{PURE, root};
use anyhow::{Context as _, ensure};
use build::{Builder, Program};
use parts::{Choice, SCRIPTS, SHARING_A_CLUSTER, WITH_RELEASE};
use std::collections::BTreeMap;
use std::io::{Read as _, Seek as _};
use std::path::PathBuf;
use std::process::{Command, ExitCode, Stdio};
use std::sync::Mutex;
use std::time::Instant;
use tally::Tally;

/// Jobs that run at once, of each [`Lane`].
const AT_A_TIME: [(Lane, usize); 2] = [(Lane::RealTime, 4), (Lane::Background, 2)];
/// A job that takes longer is ended and fails, so that a hang has a name and a log.
const SECONDS_MAX: u32 = 3600;
/// Folders of the crates whose tests use no real clock, besides the pure ones.
const DETERMINISTIC: [&str; 3] = ["tests/sim", "tests/fuzz", "tests/models"];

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

fn tests_of(program: &Program) -> anyhow::Result<Vec<String>> {
    let output = Command::new(&program.executable).args(["--list", "--format=terse"]).output()?;
    ensure!(output.status.success(), "{} cannot list its tests", program.name);
    let list = String::from_utf8(output.stdout)?;
    Ok(list.lines().filter_map(|line| line.strip_suffix(": test")).map(String::from).collect())
}

/// An end-to-end test gets a process of its own, so that a long one holds up no other.
fn jobs_of(program: &Program, tests: Vec<String>) -> Vec<Job> {
    let mut groups: BTreeMap<String, Vec<String>> = BTreeMap::new();
    for test in tests {
        let name = format!("{}::{test}", program.part);
        let shared = SHARING_A_CLUSTER.iter().find(|module| name.starts_with(*module));
        let name = shared.map_or(name, |module| module.to_string());
        let group = if program.is_end_to_end { name } else { program.name.clone() };
        groups.entry(group).or_default().push(test);
    }
    let is_deterministic =
        PURE.iter().chain(&DETERMINISTIC).any(|folder| program.folder == root().join(folder));
    let job = |(name, tests)| {
        // The output of a test that passes says whether it was skipped.
        let command = [&program.executable.to_string_lossy(), "--show-output", "--exact"];
        Job {
            name,
            program: program.name.clone(),
            lane: if is_deterministic { Lane::Background } else { Lane::RealTime },
            folder: program.folder.clone(),
            command: [command.map(String::from).to_vec(), tests].concat(),
        }
    };
    groups.into_iter().map(job).collect()
}

/// Builds what the choice needs, and returns its jobs.
fn prepare(choice: &Choice, builder: &mut Builder) -> anyhow::Result<Vec<Job>> {
    // These use the build of all crates.
    let part = choice.part.as_deref().filter(|part| !["lints", "docs", "seeds"].contains(part));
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
        let mut tests = tests_of(&program)?;
        names.extend(tests.iter().map(|test| format!("{}::{test}", program.part)));
        tests.retain(|test| choice.takes_test(&program.part, test, program.is_end_to_end));
        if program.is_end_to_end && !tests.is_empty() {
            needs_binary = true;
            needs_release |= WITH_RELEASE.iter().any(|start| {
                tests.iter().any(|test| format!("{}::{test}", program.part).starts_with(start))
            });
        }
        jobs.extend(jobs_of(&program, tests));
    }
    if part.is_none() {
        parts::check_lists(&names)?;
    }
    ensure!(!jobs.is_empty(), "no test has such a name");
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
        .env("OPTIMIZED", parts::optimized_arguments())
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
    let jobs = prepare(&Choice::parse(words)?, &mut builder)?;
    let built = began.elapsed().as_secs();
    let (jobs, total) = (Mutex::new(jobs), Mutex::new(Tally::default()));
    let next = |lane: Lane| {
        let mut jobs = jobs.lock().expect("no worker panics");
        jobs.iter().position(|job| job.lane == lane).map(|at| jobs.remove(at))
    };
    let work = |lane: Lane| {
        while let Some(job) = next(lane) {
            let tally = run(&job, &builder).unwrap_or_else(|error| {
                println!("FAILED  {}: {error:#}", job.name);
                Tally::of(&job.name, "", false)
            });
            total.lock().expect("no worker panics").add(tally);
        }
    };
    std::thread::scope(|scope| {
        for (lane, count) in AT_A_TIME {
            (0..count).for_each(|_| drop(scope.spawn(move || work(lane))));
        }
    });
    let total = total.into_inner().expect("no worker panics");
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
