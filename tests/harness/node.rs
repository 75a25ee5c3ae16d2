//! A node daemon and its keeper as child processes, with a directory of their own.
//!
//! Dropping it unmounts and unmaps whatever is left, also after a failed test.

use crate::cluster::{send_signal, wait_for};
use crate::tool::{nacre, run};
use anyhow::{Context as _, ensure};
use serde_json::Value;
use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::Duration;

const START_TIMEOUT: Duration = Duration::from_secs(60);

/// Whether this process may create devices and mount them. Prints why not.
pub fn is_root() -> bool {
    let root = rustix::process::geteuid().is_root();
    if !root {
        eprintln!("skipped: only root can create devices");
    }
    root
}

/// Gives a daemon several reactors on any host, unless the environment sets their number.
pub fn with_reactors(command: &mut Command) -> &mut Command {
    command.env("NACRE_REACTORS", std::env::var_os("NACRE_REACTORS").unwrap_or_else(|| "3".into()))
}

/// A child process that is killed when this is dropped.
pub struct Process(pub Child);

impl Process {
    /// Starts `command`, and appends its output to the file `log`.
    pub fn start(command: &mut Command, log: &Path) -> anyhow::Result<Process> {
        let log = File::options().create(true).append(true).open(log)?;
        let child = command.stdin(Stdio::null()).stdout(log.try_clone()?).stderr(log).spawn();
        Ok(Process(child.with_context(|| format!("cannot start {command:?}"))?))
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

pub struct NodeDaemon {
    program: PathBuf,
    root: PathBuf,
    credential: PathBuf,
    options: Vec<String>,
    daemon: Option<Process>,
    keeper: Option<Process>,
}

impl NodeDaemon {
    /// Starts both processes below the directory `root`. `options` go to `nacre node serve`.
    pub fn start(root: &Path, credential: &Path, options: &[&str]) -> anyhow::Result<NodeDaemon> {
        NodeDaemon::of(nacre(), root, credential, options)
    }

    /// Like [`NodeDaemon::start`], with another binary than the one under test.
    pub fn of(
        program: PathBuf,
        root: &Path,
        credential: &Path,
        options: &[&str],
    ) -> anyhow::Result<NodeDaemon> {
        fs::create_dir_all(root)?;
        let mut node = NodeDaemon {
            program,
            root: root.canonicalize()?,
            credential: credential.into(),
            options: options.iter().map(|&option| option.to_owned()).collect(),
            daemon: None,
            keeper: None,
        };
        node.restart()?;
        Ok(node)
    }

    /// Later commands and restarts of the daemon run this binary.
    pub fn use_program(&mut self, program: PathBuf) {
        self.program = program;
    }

    /// The daemon's `--dir`.
    pub fn dir(&self) -> PathBuf {
        self.root.join("node")
    }

    /// The link to an image's device.
    pub fn link(&self, image: &str) -> PathBuf {
        self.root.join("names").join(image)
    }

    pub fn log(&self) -> String {
        fs::read_to_string(self.root.join("node.log")).unwrap_or_default()
    }

    /// The process ids of the daemon and the keeper, as far as they run.
    pub fn pids(&self) -> Vec<u32> {
        self.daemon.iter().chain(&self.keeper).map(|process| process.0.id()).collect()
    }

    /// `nacre ARGS --dir DIR`.
    pub fn command(&self, args: &[&str]) -> Command {
        let mut command = Command::new(&self.program);
        command.env("NACRE_CLUSTER", &self.credential).args(args).arg("--dir").arg(self.dir());
        command
    }

    pub fn map(&self, image: &str) -> anyhow::Result<PathBuf> {
        Ok(run(&mut self.command(&["image", "map", image]))?.trim().into())
    }

    pub fn unmap(&self, image: &str) -> anyhow::Result<()> {
        run(&mut self.command(&["image", "unmap", image])).map(drop)
    }

    /// The rows of `nacre image showmapped`.
    pub fn mapped(&self) -> anyhow::Result<Vec<Value>> {
        Ok(serde_json::from_str(&run(&mut self.command(&["image", "showmapped", "--json"]))?)?)
    }

    /// Sends SIGKILL to the daemon. The keeper goes on.
    pub fn kill(&mut self) {
        self.daemon = None;
    }

    /// Sends SIGTERM to the daemon and waits for its end.
    pub fn stop(&mut self) -> anyhow::Result<()> {
        let mut daemon = self.daemon.take().context("the daemon does not run")?;
        send_signal(daemon.0.id() as i32, libc::SIGTERM)?;
        ensure!(daemon.0.wait()?.success(), "the daemon failed:\n{}", self.log());
        Ok(())
    }

    /// Kills the daemon if it runs, and starts it again as a service manager would.
    pub fn restart(&mut self) -> anyhow::Result<()> {
        self.kill();
        let log = self.root.join("node.log");
        if self.keeper.is_none() {
            self.keeper = Some(Process::start(&mut self.command(&["node", "keep"]), &log)?);
        }
        let mut serve = self.command(&["node", "serve", "--wait-for-keeper"]);
        serve.arg("--names").arg(self.root.join("names")).args(&self.options);
        with_reactors(&mut serve);
        let list = b"\"list\"\n";
        wait_for("the node daemon", START_TIMEOUT, || {
            // A program that the killed daemon was starting holds its socket for a moment.
            if self.daemon.as_mut().is_none_or(|one| !matches!(one.0.try_wait(), Ok(None))) {
                self.daemon = Some(Process::start(&mut serve, &log)?);
            }
            let mut socket = std::os::unix::net::UnixStream::connect(self.dir().join("node.sock"))?;
            std::io::Write::write_all(&mut socket, list)?;
            Ok(!std::io::read_to_string(socket)?.is_empty())
        })
        .with_context(|| self.log())
    }

    /// Leaves what a power cut leaves of loop devices: no process, no device, no runtime directory.
    pub fn power_off(&mut self) -> anyhow::Result<()> {
        let devices = self.mapped()?;
        (self.daemon, self.keeper) = (None, None);
        for device in devices.iter().filter_map(|device| device["path"].as_str()) {
            run(Command::new("losetup").args(["--detach", device]))?;
        }
        unmount_below(&self.root);
        fs::remove_dir_all(self.dir())?;
        Ok(fs::remove_dir_all(self.root.join("names"))?)
    }
}

impl Drop for NodeDaemon {
    fn drop(&mut self) {
        if std::thread::panicking() {
            eprintln!("---- node daemon\n{}", self.log());
        }
        let dir = self.dir();
        let has_devices = fs::read_dir(dir.join("devices")).is_ok_and(|all| all.count() > 0);
        if has_devices && self.daemon.is_none() {
            let _ = self.restart();
        }
        // First, so that no unmount waits for a cluster that is gone.
        for device in self.mapped().unwrap_or_default() {
            let volume = device["volume"].as_str().unwrap_or_default();
            let _ = self.command(&["image", "unmap", "--force", volume]).output();
        }
        unmount_below(&self.root);
    }
}

/// Lazily unmounts everything below `root`, the newest mount first.
pub fn unmount_below(root: &Path) {
    let table = fs::read_to_string("/proc/self/mountinfo").unwrap_or_default();
    let targets = table.lines().rev().filter_map(|line| line.split(' ').nth(4));
    for target in targets.map(|target| target.replace("\\040", " ").replace("\\134", "\\")) {
        if Path::new(&target).starts_with(root) {
            let _ = Command::new("umount").args(["--lazy", "--no-canonicalize", &target]).output();
        }
    }
}
