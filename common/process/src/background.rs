//! Daemons that run in the background without a service manager: starting, finding and stopping
//! them.
//!
//! ```text
//! D/mon.a/ D/osd.0/     the daemons' directories
//! D/pids/osd.0          process id, while it runs
//! D/log/osd.0.log       what it logged
//! ```

use crate::ready::UP;
use anyhow::Context as _;
use rustix::event::{PollFd, PollFlags, poll};
use rustix::process::{Pid, PidfdFlags, Signal, kill_process, pidfd_open};
use std::fmt;
use std::fs::File;
use std::os::unix::net::UnixDatagram;
use std::os::unix::process::CommandExt as _;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::str::FromStr;
use std::time::{Duration, Instant};

/// Where an installed host has its daemons.
pub const FOLDER: &str = "/var/lib/nacre";
/// A daemon that is not ready by then will not be.
pub const READY_TIMEOUT: Duration = Duration::from_secs(60);
/// A start that takes longer is reported.
pub const REPORT_AFTER: Duration = Duration::from_secs(5);
/// How long an orderly stop may take before the process is killed.
const STOP_TIMEOUT: Duration = Duration::from_secs(30);

/// A daemon by its name, such as `mon.a` or `osd.3`.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum DaemonName {
    Mon(String),
    Osd(u32),
    Mds(String),
}

impl DaemonName {
    /// What `nacre daemon` calls it.
    pub fn kind(&self) -> &'static str {
        match self {
            DaemonName::Mon(_) => "mon",
            DaemonName::Osd(_) => "osd",
            DaemonName::Mds(_) => "mds",
        }
    }
}

impl fmt::Display for DaemonName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            DaemonName::Mon(name) => write!(f, "mon.{name}"),
            DaemonName::Osd(id) => write!(f, "osd.{id}"),
            DaemonName::Mds(name) => write!(f, "mds.{name}"),
        }
    }
}

impl FromStr for DaemonName {
    type Err = String;

    fn from_str(text: &str) -> Result<DaemonName, String> {
        let parsed = match text.split_once('.') {
            Some((kind @ ("mon" | "mds"), name))
                if !name.is_empty()
                    && name.chars().all(|c| c.is_ascii_alphanumeric() || "-_.".contains(c)) =>
            {
                let make = if kind == "mon" { DaemonName::Mon } else { DaemonName::Mds };
                Some(make(name.into()))
            }
            Some(("osd", id)) => id.parse().ok().map(DaemonName::Osd),
            _ => None,
        };
        parsed.ok_or_else(|| format!("'{text}' is not a daemon: write for example osd.1 or mon.a"))
    }
}

/// Where the daemons of one machine have their directories.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Folder(pub PathBuf);

impl Folder {
    pub fn dir(&self, daemon: &DaemonName) -> PathBuf {
        self.0.join(daemon.to_string())
    }

    pub fn pid(&self, daemon: &DaemonName) -> PathBuf {
        self.0.join("pids").join(daemon.to_string())
    }

    pub fn log(&self, daemon: &DaemonName) -> PathBuf {
        self.0.join("log").join(format!("{daemon}.log"))
    }
}

/// The daemons whose directories are complete.
pub fn daemons(folder: &Folder) -> anyhow::Result<Vec<DaemonName>> {
    let entries = std::fs::read_dir(&folder.0)
        .with_context(|| format!("cannot read {}", folder.0.display()))?;
    let mut daemons = Vec::new();
    for entry in entries {
        let entry = entry?;
        let name = entry.file_name().into_string().ok().and_then(|name| name.parse().ok());
        daemons.extend(name.filter(|_| entry.path().is_dir()));
    }
    daemons.sort();
    Ok(daemons)
}

/// The path of this program. After an upgrade has replaced the file, it names the new one.
pub fn program() -> anyhow::Result<PathBuf> {
    let path = std::env::current_exe().context("cannot find this program")?;
    let replaced = path.to_str().and_then(|path| path.strip_suffix(" (deleted)"));
    Ok(replaced.map(PathBuf::from).unwrap_or(path))
}

/// How to end a daemon.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Stop {
    Orderly,
    Kill,
}

/// The process id of a daemon of this cluster, if it runs. A recycled id of some other process does
/// not count.
pub fn running(folder: &Folder, daemon: &DaemonName) -> Option<u32> {
    let path = folder.pid(daemon);
    let link = std::fs::read_link(&path).map(|target| target.display().to_string());
    let pid: u32 = link.or_else(|_| std::fs::read_to_string(&path)).ok()?.trim().parse().ok()?;
    let command = std::fs::read(format!("/proc/{pid}/cmdline")).ok()?;
    let dir = folder.dir(daemon);
    let own = command
        .split(|&byte| byte == 0)
        .any(|argument| argument == dir.as_os_str().as_encoded_bytes());
    own.then_some(pid)
}

/// Starts daemons side by side and waits until each takes part in the cluster.
pub fn start(folder: &Folder, daemons: &[DaemonName]) -> anyhow::Result<()> {
    start_until(folder, daemons, Until::Up)
}

/// How far a start is waited for.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Until {
    /// The daemon serves its port, which needs no quorum.
    Listening,
    Up,
}

pub fn start_until(folder: &Folder, daemons: &[DaemonName], until: Until) -> anyhow::Result<()> {
    let mut starting = Vec::new();
    for daemon in daemons {
        starting.push((daemon, spawn(folder, daemon)?));
    }
    for (daemon, mut started) in starting {
        started.wait_ready(folder, daemon, until)?;
    }
    Ok(())
}

struct Started {
    child: Child,
    notify: Notify,
}

/// Where a daemon reports that it is ready, in the way of systemd's sd_notify.
struct Notify {
    socket: UnixDatagram,
    path: PathBuf,
}

impl Drop for Notify {
    fn drop(&mut self) {
        let _ = std::fs::remove_file(&self.path);
    }
}

fn spawn(folder: &Folder, daemon: &DaemonName) -> anyhow::Result<Started> {
    let log_path = folder.log(daemon);
    for path in [&log_path, &folder.pid(daemon)] {
        let parent = path.parent().unwrap_or(Path::new("."));
        std::fs::create_dir_all(parent)
            .with_context(|| format!("cannot create {}", parent.display()))?;
    }
    let log = File::options().create(true).append(true).open(&log_path);
    let log = log.with_context(|| format!("cannot open {}", log_path.display()))?;
    // Not in the cluster's directory: the path of a socket must be short.
    let name = format!("nacre-{}-{daemon}.notify", std::process::id());
    let path = std::env::temp_dir().join(name);
    let _ = std::fs::remove_file(&path);
    let socket =
        UnixDatagram::bind(&path).with_context(|| format!("cannot bind {}", path.display()))?;
    let notify = Notify { socket, path };
    let child = Command::new(program()?)
        .args(["daemon", daemon.kind(), "--dir"])
        .arg(folder.dir(daemon))
        .env("NOTIFY_SOCKET", &notify.path)
        .env_remove("NACRE_CLUSTER")
        .stdin(Stdio::null())
        .stdout(log.try_clone()?)
        .stderr(log)
        .process_group(0)
        .spawn()
        .with_context(|| format!("cannot start {daemon}"))?;
    let pid_path = folder.pid(daemon);
    record_pid(&pid_path, child.id())
        .with_context(|| format!("cannot write {}", pid_path.display()))?;
    Ok(Started { child, notify })
}

/// On a full file system, the number goes into a symbolic link, which takes no block.
fn record_pid(path: &Path, pid: u32) -> std::io::Result<()> {
    let _ = std::fs::remove_file(path);
    std::fs::write(path, format!("{pid}\n")).or_else(|_| {
        let _ = std::fs::remove_file(path);
        std::os::unix::fs::symlink(pid.to_string(), path)
    })
}

impl Started {
    fn wait_ready(
        &mut self,
        folder: &Folder,
        daemon: &DaemonName,
        until: Until,
    ) -> anyhow::Result<()> {
        let deadline = Instant::now() + READY_TIMEOUT;
        let mut report_at = Some(Instant::now() + REPORT_AFTER);
        let mut buffer = [0; 1024];
        let up = if until == Until::Up { format!("STATUS={UP}") } else { "READY=1".into() };
        self.notify.socket.set_read_timeout(Some(Duration::from_millis(100)))?;
        loop {
            if let Ok(length) = self.notify.socket.recv(&mut buffer)
                && buffer[..length].split(|&byte| byte == b'\n').any(|line| line == up.as_bytes())
            {
                return Ok(());
            }
            let log = folder.log(daemon);
            if let Some(status) = self.child.try_wait()? {
                let _ = std::fs::remove_file(folder.pid(daemon));
                anyhow::bail!(
                    "{daemon} ended ({status}); the end of {}:\n{}",
                    log.display(),
                    tail(&log)
                );
            }
            if report_at.take_if(|at| Instant::now() >= *at).is_some() {
                eprintln!("waiting for {daemon} to come up; its log is {}", log.display());
            }
            if Instant::now() >= deadline {
                let seconds = READY_TIMEOUT.as_secs();
                anyhow::bail!(
                    "{daemon} is not ready after {seconds} s; the end of {}:\n{}",
                    log.display(),
                    tail(&log)
                );
            }
        }
    }
}

pub fn tail(log: &Path) -> String {
    let text = std::fs::read(log).unwrap_or_default();
    // A power cut leaves zeroes where the last lines were.
    let text = String::from_utf8_lossy(&text).replace('\0', "");
    let lines: Vec<&str> = text.lines().collect();
    lines[lines.len().saturating_sub(8)..].iter().map(|line| format!("    {line}\n")).collect()
}

/// Ends a daemon, if it runs, and waits until its process is gone.
pub fn stop(folder: &Folder, daemon: &DaemonName, how: Stop) -> anyhow::Result<()> {
    stop_several(folder, std::slice::from_ref(daemon), how)
}

/// Ends several in order: metadata servers while there are OSDs to write to, and these while they
/// can still say goodbye to the monitors.
pub fn stop_all(folder: &Folder, daemons: &[DaemonName]) -> anyhow::Result<()> {
    for kind in ["mds", "osd", "mon"] {
        let of_kind = daemons.iter().filter(|daemon| daemon.kind() == kind).cloned();
        stop_several(folder, &of_kind.collect::<Vec<_>>(), Stop::Orderly)?;
    }
    Ok(())
}

fn stop_several(folder: &Folder, daemons: &[DaemonName], how: Stop) -> anyhow::Result<()> {
    let found: Vec<_> =
        daemons.iter().filter_map(|daemon| Some((daemon, running(folder, daemon)?))).collect();
    stop_processes(found.iter().map(|(daemon, pid)| (daemon.to_string(), *pid)), how)?;
    for (daemon, _) in found {
        let _ = std::fs::remove_file(folder.pid(daemon));
    }
    Ok(())
}

/// Signals processes, each given with its name, and waits until they have ended.
pub fn stop_processes(
    processes: impl IntoIterator<Item = (String, u32)>,
    how: Stop,
) -> anyhow::Result<()> {
    let signal = if how == Stop::Kill { Signal::KILL } else { Signal::TERM };
    let mut ending = Vec::new();
    for (daemon, pid) in processes {
        if let Some(pid) = i32::try_from(pid).ok().and_then(Pid::from_raw) {
            // Opened before the signal: the number cannot come to mean another process in between.
            let Ok(handle) = pidfd_open(pid, PidfdFlags::empty()) else { continue };
            let _ = kill_process(pid, signal);
            // A stopped process takes no other signal than SIGKILL and SIGCONT.
            let _ = kill_process(pid, Signal::CONT);
            ending.push((daemon, pid, handle));
        }
    }
    let deadline = Instant::now() + STOP_TIMEOUT;
    for (daemon, pid, handle) in ending {
        let left = deadline.saturating_duration_since(Instant::now());
        if !wait_gone(&handle, left)? {
            eprintln!("{daemon} did not stop within {} s and is killed", STOP_TIMEOUT.as_secs());
            let _ = kill_process(pid, Signal::KILL);
            let gone = wait_gone(&handle, STOP_TIMEOUT)?;
            anyhow::ensure!(gone, "{daemon} (process {}) cannot be killed", pid.as_raw_nonzero());
        }
    }
    Ok(())
}

fn wait_gone(handle: &impl std::os::fd::AsFd, timeout: Duration) -> anyhow::Result<bool> {
    let timeout = rustix::event::Timespec {
        tv_sec: timeout.as_secs() as i64,
        tv_nsec: i64::from(timeout.subsec_nanos()),
    };
    let ready = poll(&mut [PollFd::new(handle, PollFlags::IN)], Some(&timeout))?;
    Ok(ready > 0)
}
