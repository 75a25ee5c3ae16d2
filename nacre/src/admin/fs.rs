//! `nacre fs`: file systems.

mod clients;
pub mod helper;
mod quota;
mod scrub;
mod snapshot;
mod subvolume;

use super::Context;
use clap::Subcommand;
use nacre_admin::fs::{Create, Ls, Rm, Status};
use nacre_servers::mount::{MountArgs, UmountArgs};

#[derive(Subcommand)]
pub enum FsCommand {
    /// Create a file system and its pools, NAME.meta and NAME.data.
    ///
    /// Mounting it needs a running metadata server: see `nacre mds create`.
    Create {
        /// Name of the new file system.
        name: String,
        /// Existing empty pool to use for metadata, in place of NAME.meta.
        #[arg(long, value_name = "POOL")]
        metadata_pool: Option<String>,
        /// Existing empty pool to use for file data, in place of NAME.data.
        #[arg(long, value_name = "POOL")]
        data_pool: Option<String>,
    },
    /// List file systems and their pools.
    Ls,
    /// Show file systems, open subvolumes and their metadata servers.
    Status {
        /// Show only this file system.
        name: Option<String>,
    },
    /// Mount a file system with FUSE.
    Mount(MountArgs),
    /// Write back buffered data and unmount a file system.
    Umount(UmountArgs),
    /// List and evict the clients that have mounted a file system.
    #[command(subcommand)]
    Client(clients::ClientCommand),
    /// Manage subvolumes: trees with a size, credentials and snapshots of their own.
    #[command(subcommand)]
    Subvolume(subvolume::SubvolumeCommand),
    /// Create, list, limit and remove the snapshots of any directory.
    #[command(subcommand, visible_alias = "snap")]
    Snapshot(snapshot::SnapshotCommand),
    /// List what differs between two snapshots of a directory, without walking it.
    ///
    /// Lines start with `+` (created), `-` (removed) or `M` (modified). `<` and `>` mark a name
    /// that a file or directory has lost or gained, as in a rename.
    Diff(snapshot::DiffArgs),
    /// List, restore and purge removed subvolumes.
    #[command(subcommand)]
    Trash(subvolume::trash::TrashCommand),
    /// Show and set directory quotas.
    #[command(subcommand)]
    Quota(quota::QuotaCommand),
    /// Check a file system's metadata, and repair it.
    #[command(subcommand)]
    Scrub(scrub::ScrubCommand),
    /// Remove a file system, which destroys all its files.
    ///
    /// Its pools remain. Delete them with `nacre pool rm` to free the space.
    Rm {
        /// File system name.
        name: String,
        /// Confirm the removal. Required.
        #[arg(long)]
        yes_i_really_mean_it: bool,
    },
}

impl FsCommand {
    pub fn run(self, context: &Context) -> anyhow::Result<()> {
        match self {
            FsCommand::Create { name, metadata_pool, data_pool } => {
                context.run(&Create { name, metadata_pool, data_pool })
            }
            FsCommand::Mount(args) => args.run(context),
            FsCommand::Umount(args) => args.run(),
            FsCommand::Client(command) => command.run(context),
            FsCommand::Subvolume(command) => command.run(context),
            FsCommand::Snapshot(command) => command.run(context),
            FsCommand::Diff(args) => args.run(context),
            FsCommand::Trash(command) => command.run(context),
            FsCommand::Quota(command) => command.run(context),
            FsCommand::Scrub(command) => command.run(context),
            FsCommand::Ls => context.run(&Ls {}),
            FsCommand::Status { name } => context.run(&Status { name }),
            FsCommand::Rm { name, yes_i_really_mean_it: yes } => context.run(&Rm { name, yes }),
        }
    }
}
