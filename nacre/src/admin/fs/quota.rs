//! `nacre fs quota`: shows and sets the quotas of directories, without a mount.

use crate::admin::Context;
use crate::output;
use clap::{ArgGroup, Args, Subcommand};
use nacre_admin::Answer as _;
use nacre_admin::fs_clients::MdsCommand;
use nacre_admin::fs_quota::Quota;
use nacre_client::Cluster;
use nacre_client::fs::admin;
use nacre_gateway::parse_size;

#[derive(Subcommand)]
pub enum QuotaCommand {
    /// Show a directory's quota, and the bytes and files below it.
    Get(Directory),
    /// List the directories that have a quota. This reads all inodes.
    Ls(super::snapshot::TreeArgs),
    /// Limit the bytes or the files below a directory.
    #[command(group(ArgGroup::new("limits").required(true).multiple(true)))]
    Set {
        #[command(flatten)]
        directory: Directory,
        /// Limit for the sizes of all files together, such as 10G. 0 removes it.
        #[arg(long, group = "limits", value_name = "SIZE", value_parser = parse_size)]
        max_bytes: Option<u64>,
        /// Limit for the number of files and directories. 0 removes it.
        #[arg(long, group = "limits", value_name = "N")]
        max_files: Option<u64>,
    },
}

#[derive(Args)]
pub struct Directory {
    /// File system name, or FS/NAME for a subvolume.
    fs: String,
    /// Directory, from the root of the file system or subvolume.
    path: String,
    /// Subvolume that contains the directory.
    #[arg(long, value_name = "NAME")]
    subvolume: Option<String>,
}

impl QuotaCommand {
    pub fn run(self, context: &Context) -> anyhow::Result<()> {
        let (command, Directory { fs, subvolume, .. }) = match self {
            QuotaCommand::Ls(tree) => {
                let all = tree.with(context, async |tree| Ok(tree.quotas().await?))?;
                return super::subvolume::print(context, &all, all.text());
            }
            QuotaCommand::Get(dir) => (MdsCommand::GetQuota { path: dir.path.clone() }, dir),
            QuotaCommand::Set { directory: dir, max_bytes, max_files } => {
                (MdsCommand::SetQuota { path: dir.path.clone(), max_bytes, max_files }, dir)
            }
        };
        let quota: Quota = context.with_cluster(async |cluster: Cluster| {
            let (tree, _) = admin::find_tree(&cluster, &fs, subvolume.as_deref()).await?;
            Ok(admin::ask(&cluster, tree, &command).await?)
        })?;
        output::print(context.format, &serde_json::to_value(&quota)?, |_| quota.text());
        Ok(())
    }
}
