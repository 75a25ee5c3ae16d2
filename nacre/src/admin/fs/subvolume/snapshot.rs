//! `nacre fs subvolume snapshot`: snapshots of a whole subvolume, and clones of them.

use super::{Target, call, parse_limit, print, print_ready};
use crate::admin::Context;
use clap::Subcommand;
use nacre_admin::Answer as _;
use nacre_admin::subvolume::{Metadata, SnapshotPage};
use nacre_client::ErrorCode;
use nacre_client::fs::layout::ROOT;
use serde_json::json;

#[derive(Subcommand)]
pub enum SnapshotCommand {
    /// Take a snapshot. Mounts can read it in .snap, but cannot remove it.
    Create {
        #[command(flatten)]
        target: Target,
        /// Name of the new snapshot.
        snapshot: String,
    },
    /// List the snapshots of a subvolume's root directory. `nacre fs snapshot ls` lists all.
    Ls(Target),
    /// Create a writable subvolume from a snapshot, without copying data.
    ///
    /// Repeating the command succeeds until the clone is changed.
    Clone {
        #[command(flatten)]
        source: Target,
        /// Snapshot name.
        snapshot: String,
        /// Name of the new subvolume.
        target: String,
        /// Size of the clone, or `unlimited`. Default: the source's size at the snapshot.
        #[arg(long, value_parser = parse_limit)]
        size: Option<u64>,
    },
    /// Return a subvolume that is not mounted to a snapshot. All its snapshots stay.
    Rollback {
        #[command(flatten)]
        target: Target,
        /// Snapshot name.
        snapshot: String,
        /// Do not ask before discarding the present files.
        #[arg(long)]
        yes: bool,
    },
    /// Remove a snapshot. If it has clones, its space is freed with the last of them.
    Rm {
        #[command(flatten)]
        target: Target,
        /// Snapshot name.
        snapshot: String,
    },
}

impl SnapshotCommand {
    pub fn run(self, context: &Context) -> anyhow::Result<()> {
        match self {
            SnapshotCommand::Create { target: Target { fs, name }, snapshot } => {
                // The call would return an old snapshot, which a user must not take for a new one.
                let taken = call(context, &fs, async |all| {
                    if all.snapshots(&name).await?.iter().any(|one| one.name == snapshot) {
                        return Ok(None);
                    }
                    all.create_snapshot(&name, &snapshot, Metadata::new()).await.map(Some)
                })?;
                let Some(taken) = taken else {
                    anyhow::bail!(
                        "snapshot '{snapshot}' of '{name}' already exists: choose another name"
                    );
                };
                print(context, &taken, format!("created snapshot '{snapshot}' of '{name}'"))
            }
            SnapshotCommand::Ls(Target { fs, name }) => {
                let snapshots = call(context, &fs, async |all| all.snapshots(&name).await)?;
                let page = SnapshotPage { snapshots, next: None };
                print(context, &page.snapshots, page.text())
            }
            SnapshotCommand::Clone { source: Target { fs, name }, snapshot, target, size } => {
                let (existed, clone) = call(context, &fs, async |all| {
                    let existed = match all.get(&target).await {
                        Err(error) if error.code == ErrorCode::NotFound => false,
                        found => found.map(|_| true)?,
                    };
                    let clone =
                        all.clone_snapshot(&name, &snapshot, &target, size, Metadata::new());
                    Ok((existed, clone.await?))
                })?;
                if existed {
                    check_unchanged(context, &Target { fs, name: target })?;
                }
                print_ready(context, &clone)
            }
            SnapshotCommand::Rollback { target, snapshot, yes } => {
                let name = &target.name;
                crate::output::confirm(
                    &format!("Discard the changes to '{name}' that no snapshot has?"),
                    yes,
                )?;
                target.tree().with(context, async |tree| {
                    Ok(tree.rollback(tree.snapshot(ROOT, &snapshot).await?.id, false).await?)
                })?;
                let text = format!("rolled '{name}' back to snapshot '{snapshot}'");
                print(context, &json!({"subvolume": name, "snapshot": snapshot}), text)
            }
            SnapshotCommand::Rm { target: Target { fs, name }, snapshot } => {
                call(context, &fs, async |all| all.remove_snapshot(&name, &snapshot).await)?;
                let text = format!("removed snapshot '{snapshot}' of '{name}'");
                print(context, &json!({"subvolume": name, "snapshot": snapshot}), text)
            }
        }
    }
}

/// A script that resets a clone must not take the old one, with its changes, for a new one.
fn check_unchanged(context: &Context, clone: &Target) -> anyhow::Result<()> {
    let name = &clone.name;
    match clone.tree().with(context, async |tree| Ok(tree.has_diverged().await))? {
        // Cloning needs neither a finished upgrade nor a metadata server.
        Err(error) if matches!(error.code, ErrorCode::NotSupported | ErrorCode::TimedOut) => {
            eprintln!("warning: '{name}' already exists, and was not checked for changes: {error}");
        }
        changed => anyhow::ensure!(
            !changed?,
            "subvolume '{name}' already exists, and has changed since it was cloned: remove it \
             first, or choose another name"
        ),
    }
    Ok(())
}
