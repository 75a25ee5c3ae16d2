//! The duties of a container's first process: signals, waiting, and the daemon as its child.
//!
//! The kernel drops every signal for which process 1 has no handler. As a child, a daemon can be
//! stopped while it starts, and a crash ends it in the usual way.

use anyhow::{Context as _, ensure};
use futures_util::future::join;
use nacre_process::ready::UP;
use nacre_process::shutdown;
use nacre_runtime::driver::block_on;
use rustix::process::{Pid, Signal, kill_process};
use std::net::{SocketAddr, TcpListener};
use std::os::unix::net::UnixDatagram;
use std::os::unix::process::ExitStatusExt as _;
use std::path::Path;
use std::process::Command;
use std::sync::{Mutex, MutexGuard, PoisonError, mpsc};
use std::time::Duration;

/// The pause between attempts doubles from the first of these to the second.
const PAUSE_MIN: Duration = Duration::from_millis(250);
const PAUSE_MAX: Duration = Duration::from_secs(5);
/// How often the connections of readiness probes are taken from the listen queue.
const ACCEPT_PERIOD: Duration = Duration::from_secs(5);

fn child() -> MutexGuard<'static, Option<Pid>> {
    static CHILD: Mutex<Option<Pid>> = Mutex::new(None);
    CHILD.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Passes SIGTERM on to the daemon, or exits at once if there is none.
pub fn handle_signals() -> anyhow::Result<()> {
    let (sender, installed) = mpsc::channel();
    let handle = move || {
        // `join` polls in order, and the first poll of `shutdown` installs the handlers.
        while block_on(join(shutdown(), async { sender.send(()) })).is_ok() {
            match *child() {
                // It fails only if the daemon has just exited.
                Some(pid) => _ = kill_process(pid, Signal::TERM),
                None => std::process::exit(0),
            }
        }
    };
    std::thread::Builder::new().name("signals".into()).spawn(handle)?;
    installed.recv().context("cannot listen to signals")
}

/// Repeats `attempt` until it succeeds, and logs each new reason why it does not.
pub fn retry<T>(mut attempt: impl FnMut() -> anyhow::Result<T>) -> T {
    let (mut pause, mut logged) = (PAUSE_MIN, String::new());
    loop {
        let reason = match attempt() {
            Ok(value) => return value,
            Err(error) => nacre_console::sentence(&error),
        };
        if reason != logged {
            tracing::warn!("waiting: {reason}");
            logged = reason;
        }
        std::thread::sleep(pause);
        pause = (pause * 2).min(PAUSE_MAX);
    }
}

/// The command `nacre daemon KIND`.
pub fn daemon(kind: &str, dir: &Path) -> anyhow::Result<Command> {
    let mut command = Command::new(std::env::current_exe()?);
    command.args(["daemon", kind, "--dir"]).arg(dir);
    Ok(command)
}

/// Runs a daemon until it exits.
pub fn supervise(mut command: Command) -> anyhow::Result<()> {
    let mut pid = child();
    let mut daemon = command.spawn().context("cannot start the daemon")?;
    *pid = Some(Pid::from_child(&daemon));
    drop(pid);
    let status = daemon.wait()?;
    *child() = None;
    let was_stopped = status.success() || status.signal() == Some(libc::SIGTERM);
    ensure!(was_stopped, "the daemon ended with {status}");
    Ok(())
}

/// The kubelet's view of an OSD or a metadata server, which listens before it is up.
#[derive(clap::Args)]
pub struct Probe {
    /// TCP port that accepts connections while the daemon is up. Default: the daemon's port, which
    /// then serves only UDP.
    #[arg(long, value_name = "PORT")]
    probe_port: Option<u16>,
}

impl Probe {
    /// Like [`supervise`], and accepts TCP connections while the daemon at `address` reports that it
    /// is up.
    pub fn supervise(
        &self,
        mut command: Command,
        run_dir: &Path,
        address: SocketAddr,
    ) -> anyhow::Result<()> {
        let path = std::path::absolute(run_dir.join("notify"))?;
        // An earlier container of this pod may have left it.
        let _ = std::fs::remove_file(&path);
        let socket = UnixDatagram::bind(&path)
            .with_context(|| format!("cannot create {}", path.display()))?;
        socket.set_read_timeout(Some(ACCEPT_PERIOD))?;
        command.env("NOTIFY_SOCKET", path);

        let probed = SocketAddr::new(address.ip(), self.probe_port.unwrap_or(address.port()));
        std::thread::Builder::new()
            .name("probe".into())
            .spawn(move || serve_probe(&socket, probed))?;

        // The operators of earlier releases probe the daemon's own port, so it must take another.
        if probed == address && std::env::var_os("NACRE_BULK_TCP").is_none_or(|mode| mode == "on") {
            command.env("NACRE_BULK_TCP", "any-port");
        }
        supervise(command)
    }
}

fn serve_probe(notifications: &UnixDatagram, address: SocketAddr) {
    let (mut buffer, mut is_up, mut listener) = ([0; 1024], false, None::<TcpListener>);
    loop {
        let length = notifications.recv(&mut buffer).unwrap_or(0);
        let text = String::from_utf8_lossy(&buffer[..length]);
        if let Some(status) = text.lines().find_map(|line| line.strip_prefix("STATUS=")) {
            is_up = status == UP;
        }
        match &listener {
            _ if !is_up => listener = None,
            Some(listener) => while listener.accept().is_ok() {},
            None => {
                listener = TcpListener::bind(address)
                    .and_then(|new| new.set_nonblocking(true).map(|()| new))
                    .inspect_err(|error| tracing::warn!("cannot listen on TCP {address}: {error}"))
                    .ok();
            }
        }
    }
}
