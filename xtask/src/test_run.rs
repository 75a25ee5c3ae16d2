//! `cargo xtask test ARTIFACTS [NAME=COMMAND]...`: the test stage of `./x test`.
//!
//! Cargo runs one test program at a time, and the end-to-end tests mostly wait for timeouts. Here
//! they run side by side, and the deterministic tests use the rest of the CPU at a low priority.

mod tally;

use anyhow::Context as _;
use serde_json::Value;
use std::io::{Read as _, Seek as _};
use std::path::{Path, PathBuf};
use std::process::{Command, ExitCode, Stdio};
use std::sync::Mutex;
use std::time::Instant;
use tally::Tally;

/// Programs that run at once, of each [`Lane`].
const AT_A_TIME: [(Lane, usize); 2] = [(Lane::RealTime, 3), (Lane::Background, 2)];
/// A program that takes longer is ended and fails, so that a hang has a name and a log.
const SECONDS_MAX: u32 = 3000;
/// Folders of the crates whose tests use no real clock.
const DETERMINISTIC: [&str; 16] = [
    "tests/sim",
    "osd",
    "mon",
    "mds",
    "client",
    "osd/store",
    "client/bucket",
    "protocol/index",
    "crush",
    "protocol/maps",
    "protocol/wire",
    "common/types",
    "protocol/admin",
    "mgr/explain",
    "tests/fuzz",
    "tests/models",
];
/// Names of the shell commands that run a real cluster.
const REAL_TIME_COMMANDS: [&str; 1] = ["metrics"];

#[derive(Clone, Copy, PartialEq, Debug)]
enum Lane {
    /// Tests with sockets, processes and timeouts.
    RealTime,
    /// Tests whose result does not depend on how much CPU they get.
    Background,
}

struct Job {
    name: String,
    lane: Lane,
    folder: PathBuf,
    command: Vec<String>,
}

/// The test programs among the JSON messages of a `cargo build`, end-to-end and simulator first.
fn programs(messages: &str, root: &Path) -> Vec<Job> {
    let program = |message: Value| {
        let executable = message["executable"].as_str()?;
        let folder = Path::new(message["manifest_path"].as_str()?).parent()?;
        let package = folder.strip_prefix(root).ok()?.to_str()?;
        let rank = DETERMINISTIC.iter().position(|one| *one == package);
        let job = Job {
            name: format!("{package}: {}", message["target"]["name"].as_str()?),
            lane: if rank.is_some() { Lane::Background } else { Lane::RealTime },
            folder: folder.to_owned(),
            // The output of a test that passes says whether it was skipped.
            command: vec![executable.to_owned(), "--show-output".to_owned()],
        };
        (message["profile"]["test"] == true).then_some(((package != "tests", rank), job))
    };
    let mut jobs: Vec<_> =
        messages.lines().filter_map(|line| program(serde_json::from_str(line).ok()?)).collect();
    jobs.sort_by(|a, b| (a.0, &a.1.name).cmp(&(b.0, &b.1.name)));
    jobs.into_iter().map(|(_, job)| job).collect()
}

fn run(job: &Job) -> anyhow::Result<Tally> {
    // A file, because a daemon that outlives a failed test would keep a pipe open.
    let mut log = tempfile::tempfile()?;
    let niceness = if job.lane == Lane::Background { "19" } else { "0" };
    let began = Instant::now();
    let status = Command::new("nice")
        .args(["-n", niceness, "timeout", "--foreground", "--verbose", "--signal=KILL"])
        .arg(SECONDS_MAX.to_string())
        .args(&job.command)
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
    let tally = Tally::of(&job.name, &output, status.success());
    let line = format!("{} ({} s): {tally}", job.name, began.elapsed().as_secs());
    if !tally.failed.is_empty() {
        println!("{output}\nFAILED  {line}");
    } else if !tally.is_empty() {
        println!("ok      {line}");
    }
    Ok(tally)
}

/// Runs the test programs that `artifacts` lists, and the shell commands in `others`.
pub fn main(words: &[&str]) -> anyhow::Result<ExitCode> {
    let (artifacts, others) = words.split_first().context("name a file of cargo's messages")?;
    let messages = std::fs::read_to_string(artifacts).context(artifacts.to_string())?;
    let root = crate::tidy::root();
    let mut jobs = programs(&messages, &root);
    anyhow::ensure!(!jobs.is_empty(), "{artifacts} lists no test program in {}", root.display());
    for other in others {
        let (name, command) = other.split_once('=').context("a command is NAME=COMMAND")?;
        let command = ["sh", "-c", command].map(String::from).to_vec();
        let lane =
            if REAL_TIME_COMMANDS.contains(&name) { Lane::RealTime } else { Lane::Background };
        jobs.push(Job { name: name.into(), lane, folder: root.clone(), command });
    }
    let (jobs, total) = (Mutex::new(jobs), Mutex::new(Tally::default()));
    let next = |lane: Lane| {
        let mut jobs = jobs.lock().expect("no worker panics");
        jobs.iter().position(|job| job.lane == lane).map(|at| jobs.remove(at))
    };
    let work = |lane: Lane| {
        while let Some(job) = next(lane) {
            let tally = run(&job).unwrap_or_else(|error| {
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
    println!("\n{total}");
    Ok(if total.failed.is_empty() { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}
