//! Callers that stall between a reply and its application, or inside `execve`.

use crate::kernel_cache::warm;
use anyhow::{Context as _, Result, ensure};
use nacre_tests::cluster::wait_for;
use nacre_tests::files::{Mounted, TIMEOUT, with_files};
use rustix::process::{Pid, PidfdFlags, PidfdGetfdFlags, pidfd_getfd, pidfd_open};
use std::fs;
use std::io::{BufRead as _, BufReader, Write as _};
use std::os::fd::OwnedFd;
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::thread;
use std::time::Duration;

/// `step` reports to the test, and waits for it.
const PRELUDE: &str = "
import os, sys, time
def step(): os.write(1, b'\\n'); os.read(0, 1)
def realtime(priority):
    os.sched_setaffinity(0, [max(os.sched_getaffinity(0))])
    os.sched_setscheduler(0, os.SCHED_FIFO, os.sched_param(priority))
";
/// Keeps a caller of priority 1 from running at all.
const HOG: &str = "
realtime(2); os.write(1, b'\\n'); end = time.monotonic() + 60
while time.monotonic() < end: pass";

/// A Python program, which is killed when this is dropped.
struct Program(Child);

impl Program {
    /// Returns at its first step.
    fn start(script: &str, paths: &[&Path]) -> Result<Program> {
        let mut python = Command::new("python3");
        python.args(["-ISc", &format!("{PRELUDE}{script}")]).args(paths);
        let mut program = Program(python.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn()?);
        program.reach_step()?;
        Ok(program)
    }

    fn reach_step(&mut self) -> Result<()> {
        let mut output = BufReader::new(self.0.stdout.as_mut().context("no output")?);
        ensure!(output.read_line(&mut String::new())? > 0, "the program has failed");
        Ok(())
    }

    fn resume(&mut self) -> Result<()> {
        Ok(self.0.stdin.as_mut().context("no input")?.write_all(b"\n")?)
    }

    /// Lets it go on until it waits for a stopped mount.
    fn run_until_request(&mut self) -> Result<()> {
        self.resume()?;
        wait_for("a request", TIMEOUT, || {
            let place = fs::read_to_string(format!("/proc/{}/wchan", self.0.id()))?;
            Ok(place.contains("request_wait") || place.contains("fuse"))
        })
    }

    fn is_runnable(&self) -> Result<bool> {
        Ok(fs::read_to_string(format!("/proc/{}/status", self.0.id()))?.contains("State:\tR"))
    }
}

impl Drop for Program {
    fn drop(&mut self) {
        // Without a wait: after a failure, it may be stuck until the mounts are gone.
        let _ = self.0.kill();
    }
}

/// The `status` of each thread of a process.
fn threads(process: i32) -> Vec<String> {
    let tasks = fs::read_dir(format!("/proc/{process}/task")).into_iter().flatten().flatten();
    tasks.filter_map(|task| fs::read_to_string(task.path().join("status")).ok()).collect()
}

fn stop(mount: &Mounted<'_>) -> Result<()> {
    let process = mount.process().context("no process serves the mount")?;
    mount.signal(libc::SIGSTOP)?;
    wait_for("the mount to stop", TIMEOUT, || {
        Ok(threads(process).iter().all(|status| status.contains("State:\tT")))
    })
}

/// Starts a call in `dir`, and starves it from its first reply on. Returns the caller and the hog.
fn starve(mount: &Mounted<'_>, dir: &str, call: &str) -> Result<(Program, Program)> {
    let script = format!("os.chdir(sys.argv[1]); realtime(1); step()\n{call}\nstep()");
    let mut caller = Program::start(&script, &[&mount.path(dir)])?;
    // A change ends the directory's timeout, so that a new one begins.
    mount.sh(&format!("cd {dir}; touch cached"))?;
    warm(mount, &[dir.into(), format!("{dir}/cached")])?;
    stop(mount)?;
    let hog = caller.run_until_request().and_then(|()| Program::start(HOG, &[]));
    mount.signal(libc::SIGCONT)?;
    let hog = hog?;
    wait_for("the reply", TIMEOUT, || caller.is_runnable())?;
    Ok((caller, hog))
}

/// With `looks_early`, the name is also used before the starved caller applies its reply.
fn a_starved_lookup_is_harmless(
    one: &Mounted<'_>,
    two: &Mounted<'_>,
    looks_early: bool,
) -> Result<()> {
    let dir = format!("starved-{looks_early}");
    // The kernel has a new link without a timeout, and revalidates it without a lock.
    one.sh(&format!("mkdir {dir}; cd {dir}; touch file; ln file old; sync ."))?;
    let (mut caller, hog) = starve(one, &dir, "os.access('old', os.F_OK)")?;
    two.sh(&format!("cd {dir}; mv old new"))?;
    let check = || one.sh(&format!("cd {dir}; [ ! -e old ]; [ -f new ]"));
    if looks_early {
        check().context("while the caller is starved")?;
    }
    ensure!(hog.is_runnable()? && caller.is_runnable()?, "a call has waited for the caller");
    drop(hog);
    caller.reach_step()?;
    check().map(drop).context("after the late reply")
}

/// The caller has a reply from the first mount, and its `execve` waits for the second.
fn an_execve_does_not_block_the_mount(one: &Mounted<'_>, two: &Mounted<'_>) -> Result<()> {
    one.sh("mkdir exec")?;
    let script = "os.open(sys.argv[1], os.O_RDWR | os.O_CREAT); step()\n\
                  os.mkdir(sys.argv[2]); os.execv('/bin/echo', ['echo'])";
    let mut caller = Program::start(script, &[&two.path("closed/file"), &one.path("exec/new")])?;
    stop(two)?;
    let served = (|| {
        caller.resume()?;
        // Each mount checks its callers four times a second.
        thread::sleep(Duration::from_secs(1));
        let path = one.path("exec/other");
        let call = thread::spawn(move || fs::create_dir(path));
        wait_for("a call beside the execve", TIMEOUT, || Ok(call.is_finished()))?;
        anyhow::Ok(call.join().expect("no panic")?)
    })();
    two.signal(libc::SIGCONT)?;
    served.and_then(|()| caller.reach_step())
}

/// The caller has the directory locked, and sends its `CREATE` only after the kill.
fn a_mount_killed_in_a_recall_exits(one: &Mounted<'_>, two: &Mounted<'_>) -> Result<()> {
    one.sh("mkdir killed")?;
    let process = one.process().context("no process serves the mount")?;
    let create = "try: os.open('new', os.O_CREAT)\nexcept OSError: pass";
    // Some kernels let a waiting notification be killed. This stands in for one that stays.
    let _open = copy_descriptors(process)?;
    let mut remover =
        Program::start("step(); os.unlink(sys.argv[1])", &[&two.path("killed/cached")])?;
    let (mut caller, hog) = starve(one, "killed", create)?;
    remover.resume()?;
    // Leaves the recall time to reach the lock.
    thread::sleep(Duration::from_millis(200));
    one.signal(libc::SIGKILL)?;
    drop(hog);
    caller.resume()?;
    wait_for("the call to end", TIMEOUT, || Ok(caller.0.try_wait()?.is_some()))?;
    wait_for("the mount's threads to exit", TIMEOUT, || Ok(threads(process).len() <= 1))
}

/// Copies of all descriptors of a process.
fn copy_descriptors(process: i32) -> Result<Vec<OwnedFd>> {
    let open = fs::read_dir(format!("/proc/{process}/fd"))?.flatten();
    let numbers = open.filter_map(|one| one.file_name().to_str()?.parse().ok());
    let process = pidfd_open(Pid::from_raw(process).context("no process")?, PidfdFlags::empty())?;
    // One may have been closed meanwhile.
    let copy = |number| pidfd_getfd(&process, number, PidfdGetfdFlags::empty()).ok();
    let copies: Vec<OwnedFd> = numbers.filter_map(copy).collect();
    ensure!(!copies.is_empty(), "cannot copy the mount's descriptors");
    Ok(copies)
}

#[test]
fn a_caller_stalled_in_execve_causes_no_hang() -> Result<()> {
    with_files(|cluster| {
        let (one, two) = (&Mounted::new(cluster, "one")?, &Mounted::new(cluster, "two")?);
        one.sh("mkdir closed")?;
        an_execve_does_not_block_the_mount(one, two)
    })
}

#[test]
#[ignore = "takes a CPU from all other programs: run `./x suites long-files`"]
fn starved_callers_cause_no_stale_name_and_no_hang() -> Result<()> {
    with_files(|cluster| {
        let (one, two) = (&Mounted::new(cluster, "one")?, &Mounted::new(cluster, "two")?);
        let can_starve = "assert len(os.sched_getaffinity(0)) > 1; realtime(2); step()";
        if Program::start(can_starve, &[]).is_err() {
            eprintln!("skipped: starving a thread needs two CPUs and real-time scheduling");
            return Ok(());
        }
        a_starved_lookup_is_harmless(one, two, false)?;
        a_starved_lookup_is_harmless(one, two, true)?;
        a_mount_killed_in_a_recall_exits(one, two)
    })
}
