//! `nacre daemon`: runs one daemon in the foreground, logging to stderr, and says when it is ready
//! in the way of sd_notify.

use clap::{Args, Subcommand};
use nacre_daemon::{mds, osd};
use nacre_process::log;
use rustix::fs::Mode;
use std::path::PathBuf;

#[derive(Subcommand)]
pub enum DaemonCommand {
    /// Run a monitor from a directory that `nacre mon bootstrap` or `nacre mon add` created.
    Mon(DaemonArgs),
    /// Run an OSD from a directory that `nacre osd format` created.
    Osd(DaemonArgs),
    /// Run a metadata server from a directory that `nacre mds create` created.
    Mds(DaemonArgs),
}

#[derive(Args)]
pub struct DaemonArgs {
    /// Directory of the daemon.
    #[arg(long, value_name = "D")]
    dir: PathBuf,
}

impl DaemonCommand {
    pub fn run(self) -> anyhow::Result<()> {
        log::start();
        // Whatever a daemon writes is its own: a monitor's store has the key of the cluster's CA in
        // it.
        rustix::process::umask(Mode::RWXG | Mode::RWXO);
        if matches!(self, DaemonCommand::Osd(_)) {
            crate::memory::use_huge_pages_from_start(true);
        }
        match self {
            DaemonCommand::Mon(args) => nacre_monitor::run(&args.dir),
            DaemonCommand::Osd(args) => osd::run(&args.dir).inspect_err(|error| {
                if let Some(status) = nacre_daemon::admission::refused_status(error) {
                    _ = crate::failed(error);
                    std::process::exit(status.into());
                }
            }),
            DaemonCommand::Mds(args) => mds::run(&args.dir),
        }
    }
}
