//! The demo's background processes: clients of the cluster, whose process IDs and logs are stored
//! beside those of the daemons.

use super::layout::Layout;
use anyhow::{Context as _, bail};
use nacre_process::background::{self, READY_TIMEOUT, Stop};
use std::ffi::OsStr;
use std::fs::{self, File};
use std::os::unix::ffi::OsStrExt as _;
use std::os::unix::net::UnixDatagram;
use std::os::unix::process::CommandExt as _;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

const POLL_PERIOD: Duration = Duration::from_millis(20);

pub struct Service {
    pub name: &'static str,
    /// The first arguments of `nacre`.
    words: [&'static str; 2],
}

pub const NBD: Service = Service { name: "nbd", words: ["nbd", "serve"] };
pub const MOUNT: Service = Service { name: "files", words: ["fs", "mount"] };
pub const S3: Service = Service { name: "s3", words: ["s3", "serve"] };
pub const DASHBOARD: Service = Service { name: "dashboard", words: ["dashboard", "--local"] };
pub const ALL: [Service; 4] = [NBD, MOUNT, S3, DASHBOARD];

/// A `nacre` command for this cluster.
pub fn nacre(layout: &Layout) -> anyhow::Result<Command> {
    let mut command = Command::new(background::program()?);
    command.env("NACRE_CLUSTER", layout.admin()).env_remove("NOTIFY_SOCKET");
    command.current_dir("/").stdin(Stdio::null()).stdout(Stdio::null());
    Ok(command)
}

/// Returns whether the condition became true in time.
pub fn wait_until(timeout: Duration, mut condition: impl FnMut() -> bool) -> bool {
    let deadline = Instant::now() + timeout;
    while !condition() {
        if Instant::now() >= deadline {
            return false;
        }
        std::thread::sleep(POLL_PERIOD);
    }
    true
}

impl Service {
    pub fn log(&self, layout: &Layout) -> PathBuf {
        layout.root.join("log").join(format!("{}.log", self.name))
    }

    fn pid_file(&self, layout: &Layout) -> PathBuf {
        layout.root.join("pids").join(self.name)
    }

    /// Its process ID, unless that has ended or now belongs to another program or cluster.
    pub fn running(&self, layout: &Layout) -> Option<u32> {
        let pid = fs::read_to_string(self.pid_file(layout)).ok()?.trim().parse().ok()?;
        let read = |name| fs::read(format!("/proc/{pid}/{name}")).ok();
        let (arguments, environment) = (read("cmdline")?, read("environ")?);
        let words = arguments.split(|&byte| byte == 0).skip(1).take(self.words.len());
        let mut variables = environment.split(|&byte| byte == 0);
        let credential = variables.find_map(|entry| entry.strip_prefix(b"NACRE_CLUSTER="))?;
        // The `./x up` of earlier releases could pass a relative path.
        let credential = Path::new(&format!("/proc/{pid}/cwd")).join(OsStr::from_bytes(credential));
        let is_own = credential.parent()?.canonicalize().ok()? == layout.root;
        (is_own && words.eq(self.words.map(str::as_bytes))).then_some(pid)
    }

    pub fn command(&self, layout: &Layout) -> anyhow::Result<Command> {
        let mut command = nacre(layout)?;
        command.args(self.words);
        Ok(command)
    }

    /// Starts a command that reports its readiness through `sd_notify`.
    pub fn start(&self, layout: &Layout, command: &mut Command) -> anyhow::Result<()> {
        let dir = tempfile::tempdir()?;
        let path = dir.path().join("notify");
        let socket = UnixDatagram::bind(&path)?;
        socket.set_nonblocking(true)?;
        self.start_until(layout, command.env("NOTIFY_SOCKET", path), || {
            let mut message = [0; 64];
            socket.recv(&mut message).is_ok() && message.starts_with(b"READY=1")
        })
    }

    /// Starts the command and waits for it to be ready. A failure leaves no process behind.
    pub fn start_until(
        &self,
        layout: &Layout,
        command: &mut Command,
        is_ready: impl Fn() -> bool,
    ) -> anyhow::Result<()> {
        let (log, pid_file) = (self.log(layout), self.pid_file(layout));
        let stderr = File::options().create(true).append(true).open(&log);
        command.stderr(stderr.with_context(|| format!("cannot open {}", log.display()))?);
        let mut child = command.process_group(0).spawn().context("cannot start a process")?;
        let mut wait = || {
            fs::write(&pid_file, format!("{}\n", child.id()))
                .with_context(|| format!("cannot write {}", pid_file.display()))?;
            let is_in_time =
                wait_until(READY_TIMEOUT, || is_ready() || !matches!(child.try_wait(), Ok(None)));
            if let Some(status) = child.try_wait()? {
                let tail = background::tail(&log);
                match tail.lines().last().and_then(|line| line.trim().strip_prefix("nacre: ")) {
                    Some(reason) => bail!("{reason}"),
                    None => bail!("its process ended ({status}): see {}", log.display()),
                }
            }
            let seconds = READY_TIMEOUT.as_secs();
            anyhow::ensure!(is_in_time, "not ready after {seconds} s: see {}", log.display());
            Ok(())
        };
        wait().inspect_err(|_| {
            let _ = child.kill();
            let _ = fs::remove_file(&pid_file);
        })
    }

    pub fn stop(&self, layout: &Layout) -> anyhow::Result<()> {
        let process = self.running(layout).map(|pid| (self.name.to_string(), pid));
        background::stop_processes(process, Stop::Orderly)?;
        let _ = fs::remove_file(self.pid_file(layout));
        Ok(())
    }
}
