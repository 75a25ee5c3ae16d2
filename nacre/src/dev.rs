//! `nacre dev`: a whole cluster on this machine, every daemon a process of its own, on loopback and
//! free ports.
//!
//! ```text
//! D/dev.json                   what the cluster was made of
//! D/admin.nacre                credential file of client.admin
//! D/mon.a/ D/osd.0/ D/mds.a/   the daemons' directories
//! D/pids/osd.0                 process id, while it runs
//! D/log/osd.0.log              what it logged
//! ```

mod layout;
mod up;

use crate::admin::Context;
use crate::background::{self, DaemonName};
use crate::cli::examples;
use crate::output::{self};
use crate::units::parse_size;
use clap::{Args, Subcommand};
use layout::Layout;
use serde_json::json;
use std::path::{Path, PathBuf};

/// The command that starts a daemon, if the credential file is that of a dev cluster which has the
/// daemon.
pub fn start_command(credentials: &Path, daemon: &str) -> Option<String> {
    let layout = Layout::open(credentials.parent()?).ok()?;
    let its_own = layout.admin().canonicalize().ok()? == credentials.canonicalize().ok()?;
    let known = layout.check_daemon(&daemon.parse().ok()?).is_ok();
    (its_own && known).then(|| format!("nacre dev start {daemon} --dir {}", layout.root.display()))
}

#[derive(Subcommand)]
pub enum DevCommand {
    /// Create a development cluster in a directory, or resume it.
    ///
    /// Prints `ready` once the cluster accepts writes.
    #[command(after_help = examples!("nacre dev up --dir /tmp/nacre --osds 3 --size 2G --fs"))]
    Up(UpArgs),
    /// Stop all daemons. The data stays, and `nacre dev up` resumes the cluster.
    Down(DirArgs),
    /// Show each daemon's state, process ID and log file.
    Status(DirArgs),
    /// Start one daemon.
    Start(DaemonArgs),
    /// Stop one daemon gracefully.
    Stop(DaemonArgs),
    /// Kill one daemon with SIGKILL.
    Kill(DaemonArgs),
}

#[derive(Args)]
pub struct DirArgs {
    /// Directory of the development cluster.
    #[arg(long, value_name = "D")]
    dir: PathBuf,
}

#[derive(Args)]
pub struct UpArgs {
    #[command(flatten)]
    dir: DirArgs,
    /// Number of OSDs in a new cluster, from 1 to 64. Default: 3.
    #[arg(long, value_parser = clap::value_parser!(u32).range(1..=64))]
    osds: Option<u32>,
    /// Number of monitors in a new cluster: 1, 3 or 5. Default: 1.
    #[arg(long, value_parser = odd_mons)]
    mons: Option<u32>,
    /// Capacity of each OSD in a new cluster, at least 1G. Default: 10G.
    #[arg(long, value_parser = parse_size)]
    size: Option<u64>,
    /// Create the file system `files` and two metadata servers, also in an existing cluster.
    #[arg(long)]
    fs: bool,
}

#[derive(Args)]
pub struct DaemonArgs {
    /// Daemon name, such as osd.1, mon.a or mds.a.
    daemon: DaemonName,
    #[command(flatten)]
    dir: DirArgs,
}

fn odd_mons(text: &str) -> Result<u32, String> {
    match text.parse() {
        Ok(count @ (1 | 3 | 5)) => Ok(count),
        _ => Err("the number of monitors must be 1, 3 or 5".into()),
    }
}

impl DevCommand {
    pub fn run(self, context: &Context) -> anyhow::Result<()> {
        match self {
            DevCommand::Up(args) => up::up(
                &args.dir.dir,
                &up::Wanted { osds: args.osds, mons: args.mons, size: args.size, fs: args.fs },
            ),
            DevCommand::Down(args) => {
                let layout = Layout::open(&args.dir)?;
                let _lock = layout.lock()?;
                background::stop_all(&layout.folder(), &layout.daemons())
            }
            DevCommand::Status(args) => status(context, &Layout::open(&args.dir)?),
            DevCommand::Start(args) => {
                let layout = Layout::open(&args.dir.dir)?;
                let _lock = layout.lock()?;
                layout.check_daemon(&args.daemon)?;
                if let Some(pid) = background::running(&layout.folder(), &args.daemon) {
                    anyhow::bail!("{} is already running as process {pid}", args.daemon);
                }
                background::start(&layout.folder(), &[args.daemon])
            }
            DevCommand::Stop(args) => signal(&args, background::Stop::Orderly),
            DevCommand::Kill(args) => signal(&args, background::Stop::Kill),
        }
    }
}

fn signal(args: &DaemonArgs, how: background::Stop) -> anyhow::Result<()> {
    let layout = Layout::open(&args.dir.dir)?;
    let _lock = layout.lock()?;
    layout.check_daemon(&args.daemon)?;
    if background::running(&layout.folder(), &args.daemon).is_none() {
        anyhow::bail!("{} is not running", args.daemon);
    }
    background::stop(&layout.folder(), &args.daemon, how)
}

fn status(context: &Context, layout: &Layout) -> anyhow::Result<()> {
    let daemon = |name: &DaemonName| {
        let pid = background::running(&layout.folder(), name);
        let state = if pid.is_some() { "running" } else { "stopped" };
        json!({"daemon": name.to_string(), "state": state, "pid": pid, "log": layout.folder().log(name)})
    };
    let daemons: Vec<_> = layout.daemons().iter().map(daemon).collect();
    output::print(context.format, &daemons.into(), |daemons| {
        output::rows(
            daemons,
            &[("DAEMON", "daemon"), ("STATE", "state"), ("PID", "pid"), ("LOG", "log")],
        )
    });
    Ok(())
}
