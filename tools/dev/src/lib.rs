//! `nacre dev`: a whole cluster on this machine, every daemon a process of its own, on loopback and
//! free ports.
//!
//! ```text
//! D/dev.json                   what the cluster was made of
//! D/admin.nacre                credential file of client.admin
//! D/mon.a/ D/osd.0/ D/mds.a/   the daemons' directories
//! D/pids/osd.0                 process id, while it runs
//! D/log/osd.0.log              what it logged
//! D/nbd.sock D/files/          with --demo: the NBD socket and the mount point,
//! D/s3.env D/dashboard.url     the S3 endpoint with a key, and the dashboard's login link
//! ```
//!
//! This crate is internal: its items can change in any release.

mod demo;
mod layout;
mod mount;
mod s3;
mod service;
mod up;

use anyhow::Context as _;
use clap::{Args, Subcommand};
use layout::Layout;
use nacre_console::{Context, output};
use nacre_process::background::{self, DaemonName};
use nacre_types::parse_size;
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
    Up(UpArgs),
    /// Stop all daemons and the demo. The data stays, and `nacre dev up` resumes the cluster.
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
    /// Directory of the development cluster. Default: $NACRE_DEV_DIR, or else nacre/dev in
    /// $XDG_STATE_HOME or ~/.local/state.
    #[arg(long, value_name = "D")]
    dir: Option<PathBuf>,
}

impl DirArgs {
    fn path(&self) -> anyhow::Result<PathBuf> {
        self.dir.clone().or_else(default_dir).context("there is no home directory: give --dir")
    }
}

fn default_dir() -> Option<PathBuf> {
    let variable = |name| std::env::var_os(name).filter(|path| !path.is_empty()).map(PathBuf::from);
    let state =
        variable("XDG_STATE_HOME").or_else(|| Some(std::env::home_dir()?.join(".local/state")));
    variable("NACRE_DEV_DIR").or_else(|| Some(state?.join("nacre/dev")))
}

#[derive(Args)]
#[command(group = clap::ArgGroup::new("target").args(["dir", "demo"]).required(true).multiple(true))]
pub struct UpArgs {
    #[command(flatten)]
    dir: DirArgs,
    /// Number of OSDs in a new cluster, from 1 to 64. Default: 3.
    #[arg(long, value_parser = clap::value_parser!(u32).range(1..=64))]
    osds: Option<u32>,
    /// Number of monitors in a new cluster: 1, 3 or 5. Default: 1.
    #[arg(long, value_parser = odd_mons)]
    mons: Option<u32>,
    /// Capacity of each OSD in a new cluster, at least 1G. Default: 10G, or 1400M with --demo.
    #[arg(long, value_parser = parse_size)]
    size: Option<u64>,
    /// Create the file system `files` and two metadata servers, also in an existing cluster.
    #[arg(long)]
    fs: bool,
    /// Also export the image rbd/demo over NBD, mount a file system, and start an S3 gateway and
    /// the dashboard. Implies --fs. The mount is skipped where FUSE is not available.
    #[arg(long)]
    demo: bool,
    /// Loopback port of the demo's S3 gateway. If it is 0 or taken, a free port is used. Default:
    /// the previous port, initially 7480.
    #[arg(long, value_name = "PORT", requires = "demo")]
    s3_port: Option<u16>,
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
            DevCommand::Up(UpArgs { dir, osds, mons, size, fs, demo, s3_port }) => {
                let wanted = up::Wanted { osds, mons, size, fs: fs || demo, demo, s3_port };
                up::up(&dir.path()?, &wanted, context.format)
            }
            DevCommand::Down(args) => {
                let layout = Layout::open(&args.path()?)?;
                let _lock = layout.lock()?;
                let demo_stopped = demo::stop(&layout);
                background::stop_all(&layout.folder(), &layout.daemons()).and(demo_stopped)
            }
            DevCommand::Status(args) => status(context, &Layout::open(&args.path()?)?),
            DevCommand::Start(args) => {
                let mut layout = Layout::open(&args.dir.path()?)?;
                let _lock = layout.lock()?;
                layout.adopt(&args.daemon)?;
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
    let layout = Layout::open(&args.dir.path()?)?;
    let _lock = layout.lock()?;
    layout.check_daemon(&args.daemon)?;
    if background::running(&layout.folder(), &args.daemon).is_none() {
        anyhow::bail!("{} is not running", args.daemon);
    }
    background::stop(&layout.folder(), &args.daemon, how)
}

fn status(context: &Context, layout: &Layout) -> anyhow::Result<()> {
    let row = |name: &str, pid: Option<u32>, log: PathBuf| {
        let state = if pid.is_some() { "running" } else { "stopped" };
        json!({"daemon": name, "state": state, "pid": pid, "log": log})
    };
    let folder = layout.folder();
    let daemon = |name: &DaemonName| {
        row(&name.to_string(), background::running(&folder, name), folder.log(name))
    };
    let mut daemons: Vec<_> = layout.daemons().iter().map(daemon).collect();
    // Programs pass the names in the JSON to `dev start`, which takes only daemons.
    let services = service::ALL.iter().filter(|_| context.format == output::Format::Human);
    for service in services.filter(|service| service.log(layout).exists()) {
        daemons.push(row(service.name, service.running(layout), service.log(layout)));
    }
    output::print(context.format, &daemons.into(), |daemons| {
        output::rows(
            daemons,
            &[("DAEMON", "daemon"), ("STATE", "state"), ("PID", "pid"), ("LOG", "log")],
        )
    });
    Ok(())
}
