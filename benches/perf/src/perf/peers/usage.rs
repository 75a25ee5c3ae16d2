//! The CPU time, flushes and memory that a cluster's daemons and their client use in one turn.
//!
//! CPU time is counted by process, so idle clusters of other systems add nothing to it.

use super::namespace::RELAY;
use super::run_in;
use crate::perf::meter::{DiskCounters, process_cpu};
use crate::perf::side::Sample;
use anyhow::{Context as _, bail, ensure};
use nacre_tests::cluster::{alive, send_signal, wait_for};
use std::collections::BTreeMap;
use std::fs;
use std::path::Path;
use std::sync::mpsc::{self, RecvTimeoutError};
use std::time::Duration;

/// How often the threads of a client program are read: their counters vanish when it exits.
const CLIENT_POLL: Duration = Duration::from_millis(100);
const SIGKILL: i32 = 9;

#[derive(Default)]
pub struct Measurement {
    pub sample: Sample,
    pub cpu_seconds: f64,
    pub flushes: u64,
    pub written_bytes: u64,
    /// CPU seconds, by `PROCESS/THREAD/ID`.
    pub threads: Threads,
    /// Peak resident memory since its start, by daemon.
    pub peak_mib: BTreeMap<String, f64>,
}

impl Measurement {
    /// Subtracts `seconds` from the total, and from the client's first thread.
    pub fn exclude_client_startup(&mut self, seconds: f64) {
        self.cpu_seconds -= seconds;
        let id = |name: &str| name.rsplit('/').next().and_then(|id| id.parse::<u32>().ok());
        let client = self.threads.iter_mut().filter(|(name, _)| name.starts_with("client/"));
        if let Some((_, used)) = client.min_by_key(|(name, _)| id(name)) {
            *used = (*used - seconds).max(0.0);
        }
    }
}

type Threads = BTreeMap<String, f64>;

/// Process ids by name.
#[derive(Clone)]
pub struct Daemons(BTreeMap<String, i32>);

impl Daemons {
    pub fn read(pid_files: &Path) -> anyhow::Result<Daemons> {
        let mut pids = BTreeMap::new();
        for entry in fs::read_dir(pid_files).context("the start script did not run")? {
            let entry = entry?;
            let pid = fs::read_to_string(entry.path())?.trim().parse()?;
            pids.insert(entry.file_name().to_string_lossy().into_owned(), pid);
        }
        Ok(Daemons(pids))
    }

    pub fn check_alive(&self) -> anyhow::Result<()> {
        for (name, &pid) in &self.0 {
            ensure!(alive(pid), "the daemon {name} has exited");
        }
        Ok(())
    }

    pub fn kill(&self) {
        kill(self.0.values().copied());
        let _ = wait_for("the daemons to exit", Duration::from_secs(10), || {
            Ok(!self.0.values().any(|&pid| alive(pid)))
        });
    }

    /// Kills the daemons and client programs if `work` takes too long, which makes it fail.
    pub fn with_timeout<T>(
        &self,
        timeout: Duration,
        work: impl FnOnce() -> anyhow::Result<T>,
    ) -> anyhow::Result<T> {
        let mut expired = None;
        let expire = || {
            expired.get_or_insert_with(client_waits);
            kill(client_programs().into_iter().chain(self.0.values().copied()));
        };
        let result = with_ticks(timeout, expire, work);
        let (Some(waits), seconds) = (expired, timeout.as_secs()) else { return result };
        bail!("no result after {seconds} s ({waits}), so the cluster was stopped")
    }

    pub fn measure(
        &self,
        work: impl FnOnce() -> anyhow::Result<Sample>,
    ) -> anyhow::Result<Measurement> {
        let data = std::env::temp_dir();
        // The previous system may have left dirty pages.
        run_in(&data, "sync --file-system .")?;
        let (disk_before, threads_before) = (DiskCounters::read(&data)?, self.threads());
        let cpu_before = self.cpu()?;
        let mut threads = Threads::new();
        let poll =
            || threads.extend(client_programs().iter().flat_map(|&pid| threads_of("client", pid)));
        let sample = with_ticks(CLIENT_POLL, poll, work)?;
        self.check_alive()?;
        let cpu_seconds = self.cpu()? - cpu_before;
        for (name, seconds) in self.threads() {
            let used = seconds - threads_before.get(&name).unwrap_or(&0.0);
            threads.insert(name, used);
        }
        threads.retain(|_, seconds| *seconds > cpu_seconds / 100.0);
        let disk = DiskCounters::read(&data)?;
        let peaks = self.0.iter().filter_map(|(name, &pid)| Some((name.clone(), peak_mib(pid)?)));
        Ok(Measurement {
            sample,
            cpu_seconds,
            flushes: disk.flushes - disk_before.flushes,
            written_bytes: disk.written_bytes - disk_before.written_bytes,
            threads,
            peak_mib: peaks.collect(),
        })
    }

    /// Keeps the work that a turn has left behind out of the next system's turn.
    pub fn wait_until_idle(&self) -> anyhow::Result<()> {
        const PERIOD: Duration = Duration::from_millis(400);
        wait_for("the daemons to be idle", Duration::from_secs(60), || {
            let before = self.cpu()?;
            std::thread::sleep(PERIOD);
            Ok(self.cpu()? - before < PERIOD.as_secs_f64() / 6.0)
        })
    }

    fn cpu(&self) -> anyhow::Result<f64> {
        self.0.values().map(|&pid| process_cpu(pid)).chain([client_cpu()]).sum()
    }

    fn threads(&self) -> Threads {
        self.0.iter().flat_map(|(name, &pid)| threads_of(name, pid)).collect()
    }
}

/// CPU seconds of this process and of the programs that it has run.
pub fn client_cpu() -> anyhow::Result<f64> {
    let stat = fs::read_to_string("/proc/self/stat")?;
    let (_, fields) = stat.rsplit_once(") ").context("/proc/self/stat has no name")?;
    fields.split(' ').skip(11).take(4).map(|ticks| Ok(ticks.parse::<f64>()? / 100.0)).sum()
}

/// The children of the main thread, except the relay that delays packets. Daemons are children of
/// process 1.
fn client_programs() -> Vec<i32> {
    let children = fs::read_to_string(format!("/proc/self/task/{}/children", std::process::id()));
    let is_relay = |pid: &i32| {
        fs::read_to_string(format!("/proc/{pid}/cmdline")).is_ok_and(|it| it.contains(RELAY))
    };
    let children: String = children.unwrap_or_default();
    children.split(' ').filter_map(|pid| pid.parse().ok()).filter(|pid| !is_relay(pid)).collect()
}

/// The kernel function in which this process and each of its programs waits.
fn client_waits() -> String {
    let describe = |pid: i32| {
        let file = |name| fs::read_to_string(format!("/proc/{pid}/{name}")).unwrap_or_default();
        format!("{} waits in {}", file("comm").trim(), file("wchan"))
    };
    let pids = client_programs().into_iter().chain([std::process::id() as i32]);
    pids.map(describe).collect::<Vec<_>>().join(", ")
}

fn threads_of(process: &str, pid: i32) -> Threads {
    let read = |task: fs::DirEntry| {
        let file = |name| fs::read_to_string(task.path().join(name)).ok();
        let nanos: f64 = file("schedstat")?.split(' ').next()?.parse().ok()?;
        let name = format!("{process}/{}/{}", file("comm")?.trim(), task.file_name().display());
        Some((name, nanos / 1e9))
    };
    fs::read_dir(format!("/proc/{pid}/task"))
        .into_iter()
        .flatten()
        .flatten()
        .filter_map(read)
        .collect()
}

fn peak_mib(pid: i32) -> Option<f64> {
    let status = fs::read_to_string(format!("/proc/{pid}/status")).ok()?;
    let kib = status.lines().find_map(|line| line.strip_prefix("VmHWM:")?.strip_suffix("kB"))?;
    Some(kib.trim().parse::<f64>().ok()? / 1024.0)
}

fn kill(pids: impl Iterator<Item = i32>) {
    for pid in pids {
        let _ = send_signal(pid, SIGKILL);
    }
}

/// Calls `tick` on another thread after each `period` until `work` returns.
fn with_ticks<T>(period: Duration, mut tick: impl FnMut() + Send, work: impl FnOnce() -> T) -> T {
    std::thread::scope(|scope| {
        let (_working, done) = mpsc::channel::<()>();
        scope.spawn(move || {
            while done.recv_timeout(period) == Err(RecvTimeoutError::Timeout) {
                tick();
            }
        });
        work()
    })
}
