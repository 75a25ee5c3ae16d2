//! `nacre daemon`: runs one daemon in the foreground, logging to stderr, and says when it is ready
//! in the way of sd_notify.

mod boot;
mod lineage;
pub mod log;
mod mds;
mod mon;
mod old_directory;
mod osd;
mod probes;
mod ready;
pub mod recovery_files;
mod save_settings;
mod settings;
pub mod web;
mod wrappers;

use clap::{Args, Subcommand};
use nacre_runtime::messenger::BindError;
use nacre_runtime::reserve;
use rustix::fs::Mode;
use std::path::PathBuf;

pub use boot::mark_moved;
pub use lineage::Lineage;
pub use nacre_runtime::host::host_name;
pub use ready::UP;
pub use settings::Settings;

/// Follows the error of a daemon that cannot listen.
const RENUMBER_HINT: &str = "If this host has a new address, run `nacre host renumber OLD=NEW`";

/// Lets a monitor start on a full file system, and work for a while.
const MON_RESERVE_BYTES: u64 = 64 << 20;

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
        match self {
            DaemonCommand::Mon(args) => {
                if args.dir.join("store").is_dir() {
                    reserve::release_if_full(&args.dir);
                    reserve::keep(args.dir.clone(), MON_RESERVE_BYTES)?;
                }
                mon::run(&args.dir).map_err(|error| match error.downcast_ref() {
                    Some(BindError::Socket { .. }) => anyhow::anyhow!("{error}. {RENUMBER_HINT}"),
                    _ => error,
                })
            }
            DaemonCommand::Osd(args) => osd::run(&args.dir),
            DaemonCommand::Mds(args) => mds::run(&args.dir),
        }
    }
}

/// Resolves at SIGTERM or SIGINT. SIGHUP is ignored: the terminal may go, the daemon stays.
pub async fn shutdown() {
    use tokio::signal::unix::{SignalKind, signal};
    let (Ok(mut terminate), Ok(mut interrupt), Ok(mut hangup)) = (
        signal(SignalKind::terminate()),
        signal(SignalKind::interrupt()),
        signal(SignalKind::hangup()),
    ) else {
        tracing::error!("cannot listen to signals; stop this daemon with SIGKILL");
        return std::future::pending().await;
    };
    loop {
        tokio::select! {
            _ = terminate.recv() => return,
            _ = interrupt.recv() => return,
            _ = hangup.recv() => {}
        }
    }
}

/// A number no other run has.
pub fn random_u64() -> u64 {
    uuid::Uuid::new_v4().as_u64_pair().0 ^ uuid::Uuid::new_v4().as_u64_pair().1.rotate_left(32)
}
