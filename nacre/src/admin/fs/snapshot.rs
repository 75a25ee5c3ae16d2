//! `nacre fs snapshot` and `nacre fs diff`: the snapshots of any directory, without a mount.

use super::subvolume::print;
use crate::admin::Context;
use anyhow::{Context as _, ensure};
use clap::{Args, Subcommand};
use nacre_admin::Answer as _;
use nacre_admin::subvolume::{SNAPSHOTS_MAX, Snapshot};
use nacre_admin::text::printable;
use nacre_client::Cluster;
use nacre_client::fs::tree::Tree;
use nacre_procedures::fs_snapshots::{list, print_diff};
use serde_json::json;

#[derive(Args)]
pub struct TreeArgs {
    /// File system name, or FS/NAME for a subvolume.
    pub fs: String,
    /// Subvolume name, or its ID, such as @7.
    #[arg(long, value_name = "NAME")]
    pub subvolume: Option<String>,
}

impl TreeArgs {
    pub fn with<T>(
        &self,
        context: &Context,
        work: impl AsyncFnOnce(Tree) -> anyhow::Result<T>,
    ) -> anyhow::Result<T> {
        context.with_cluster(async |cluster: Cluster| {
            work(Tree::find(&cluster, &self.fs, self.subvolume.as_deref()).await?).await
        })
    }
}

#[derive(Args)]
pub struct DirectoryArgs {
    #[command(flatten)]
    tree: TreeArgs,
    /// Directory, from the root of the file system or subvolume.
    #[arg(long, default_value = "/")]
    path: String,
}

#[derive(Subcommand)]
pub enum SnapshotCommand {
    /// Take a snapshot of a directory. Mounts can read it in .snap, but cannot remove it.
    Create {
        #[command(flatten)]
        directory: DirectoryArgs,
        /// Name of the new snapshot.
        snapshot: String,
    },
    /// List the snapshots of all directories, in a file system and its subvolumes.
    Ls {
        #[command(flatten)]
        tree: TreeArgs,
        /// Also measure the space that each keeps. This lists the data objects.
        #[arg(long)]
        usage: bool,
    },
    /// Rename a snapshot. A scheduled one then no longer expires.
    Rename {
        #[command(flatten)]
        directory: DirectoryArgs,
        /// Snapshot name.
        snapshot: String,
        /// New name.
        to: String,
    },
    /// Remove a snapshot, whoever took it.
    Rm {
        #[command(flatten)]
        directory: DirectoryArgs,
        /// Snapshot name.
        #[arg(required_unless_present = "id")]
        snapshot: Option<String>,
        /// The snapshot's ID from `ls`, in place of its name and directory.
        #[arg(long, conflicts_with_all = ["snapshot", "path"])]
        id: Option<u64>,
    },
    /// Show or set how many snapshots users may take with mkdir.
    ///
    /// A file system's limit also applies to each subvolume that has none of its own.
    Limit {
        #[command(flatten)]
        tree: TreeArgs,
        /// The new limit, up to 256. 0 forbids them. Existing snapshots stay.
        #[arg(long, value_name = "COUNT")]
        max: Option<u32>,
        /// Remove the limit.
        #[arg(long, conflicts_with = "max")]
        clear: bool,
    },
}

impl SnapshotCommand {
    pub fn run(self, context: &Context) -> anyhow::Result<()> {
        match self {
            SnapshotCommand::Create { directory, snapshot } => {
                let taken = directory.tree.with(context, async |tree| {
                    let (dir, all) =
                        (tree.directory(&directory.path).await?, tree.snapshots().await?);
                    let is_new = all.iter().all(|one| one.ino != dir || one.name != snapshot);
                    ensure!(is_new, "snapshot '{snapshot}' already exists: choose another name");
                    Ok(tree.create_snapshot(dir, &snapshot).await?)
                })?;
                print_done(context, "created", &taken)
            }
            SnapshotCommand::Ls { tree, usage } => {
                let all = context.with_cluster(async |cluster: Cluster| {
                    Ok(list(&cluster, &tree.fs, tree.subvolume.as_deref(), usage).await?)
                })?;
                print(context, &all, all.text())
            }
            SnapshotCommand::Rename { directory, snapshot, to } => {
                let old = directory.tree.with(context, async |tree| {
                    let old =
                        tree.snapshot(tree.directory(&directory.path).await?, &snapshot).await?;
                    tree.rename_snapshot(old.id, &to).await?;
                    Ok(old)
                })?;
                print_done(context, "renamed to", &Snapshot { name: to, ..old })
            }
            SnapshotCommand::Rm { directory, snapshot, id } => {
                let removed = directory.tree.with(context, async |tree| {
                    let old = match snapshot {
                        Some(name) => {
                            tree.snapshot(tree.directory(&directory.path).await?, &name).await?
                        }
                        None => {
                            (tree.snapshots().await?.into_iter().find(|one| Some(one.id) == id))
                                .context(
                                    "no snapshot has this ID here: check the ID and --subvolume",
                                )?
                        }
                    };
                    tree.remove_snapshot(old.id).await?;
                    Ok(old)
                })?;
                print_done(context, "removed", &removed)
            }
            SnapshotCommand::Limit { tree, max, clear } => limit(context, &tree, max, clear),
        }
    }
}

fn print_done(context: &Context, verb: &str, snapshot: &Snapshot) -> anyhow::Result<()> {
    let text = format!("{verb} snapshot '{}'", printable(&snapshot.name, 256));
    print(context, &json!({"id": snapshot.id, "name": snapshot.name}), text)
}

fn limit(context: &Context, tree: &TreeArgs, max: Option<u32>, clear: bool) -> anyhow::Result<()> {
    let max = tree.with(context, async |tree| {
        if max.is_some() || clear {
            tree.limit_snapshots(max).await?;
        }
        Ok(tree.control().await?.mkdir_snapshots_max)
    })?;
    let text = match max {
        Some(max) => format!("mkdir may take {max} snapshots"),
        None if tree.subvolume.is_some() => "the file system's limit applies".into(),
        None => format!("mkdir may take {} snapshots, the default", SNAPSHOTS_MAX / 2),
    };
    print(context, &json!({"max": max}), text)
}

#[derive(Args)]
pub struct DiffArgs {
    #[command(flatten)]
    directory: DirectoryArgs,
    /// Snapshot to compare from.
    from: String,
    /// Snapshot to compare to.
    to: String,
}

impl DiffArgs {
    pub fn run(self, context: &Context) -> anyhow::Result<()> {
        self.directory.tree.with(context, async |tree| {
            let dir = tree.directory(&self.directory.path).await?;
            print_diff(&tree, dir, &self.from, &self.to, context.format).await
        })
    }
}
