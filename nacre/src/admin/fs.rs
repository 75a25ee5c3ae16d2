//! `nacre fs`: file systems.

mod clients;
pub mod helper;
mod mount;

use super::Context;
use clap::Subcommand;
use mount::{MountArgs, UmountArgs};
use nacre_admin::fs::{Create, Ls, Rm, Status};

#[derive(Subcommand)]
pub enum FsCommand {
    /// Makes a file system, in pools NAME.meta and NAME.data that are made for it.
    Create {
        name: String,
        /// An empty pool to use instead, for names and attributes.
        #[arg(long, value_name = "POOL")]
        metadata_pool: Option<String>,
        /// An empty pool to use instead, for the content of files.
        #[arg(long, value_name = "POOL")]
        data_pool: Option<String>,
    },
    /// Lists file systems with their pools.
    Ls,
    /// Which metadata server serves which file system.
    Status { name: Option<String> },
    /// Mounts a file system on a directory.
    Mount(MountArgs),
    /// Takes a mount down, after everything was written.
    Umount(UmountArgs),
    /// List and evict the clients that have mounted a file system.
    #[command(subcommand)]
    Client(clients::ClientCommand),
    /// Removes a file system with everything in it; its pools stay.
    Rm {
        name: String,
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
            FsCommand::Ls => context.run(&Ls {}),
            FsCommand::Status { name } => context.run(&Status { name }),
            FsCommand::Rm { name, yes_i_really_mean_it: yes } => context.run(&Rm { name, yes }),
        }
    }
}
