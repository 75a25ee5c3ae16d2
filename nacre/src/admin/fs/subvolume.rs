//! `nacre fs subvolume`: trees with a size, credentials and snapshots of their own.

mod snapshot;
pub mod trash;

use super::snapshot::TreeArgs;
use crate::admin::Context;
use crate::output;
use crate::units::parse_size;
use anyhow::Context as _;
use clap::{Args, Subcommand};
use nacre_admin::Answer as _;
use nacre_admin::subvolume::{Authorize, Deauthorize, Page, Subvolume, by_id};
use nacre_client::fs::subvolume::{NewSubvolume, Subvolumes};
use nacre_client::{Cluster, ErrorCode};
use nacre_console::{auth, times};
use nacre_types::EntityName;
use serde::Serialize;
use serde_json::json;
use std::collections::BTreeMap;
use std::path::PathBuf;
use std::time::Duration;

/// How long `rm` waits for mounts to go. A mount ends its session after umount(2) has returned.
const MOUNTS_WAIT: Duration = Duration::from_secs(5);
const RETRY_PERIOD: Duration = Duration::from_millis(200);

/// An existing subvolume.
#[derive(Args)]
pub struct Target {
    /// File system name.
    fs: String,
    /// Subvolume name, or its ID, such as @7.
    name: String,
}

impl Target {
    fn tree(&self) -> TreeArgs {
        TreeArgs { fs: self.fs.clone(), subvolume: Some(self.name.clone()) }
    }
}

#[derive(Subcommand)]
pub enum SubvolumeCommand {
    /// Create an empty subvolume.
    Create {
        /// File system name.
        fs: String,
        /// Name of the new subvolume.
        name: String,
        /// Most bytes that its files may have, such as 10G.
        #[arg(long, value_parser = parse_limit, default_value = "unlimited")]
        size: u64,
        /// User ID that owns its root directory. Default: 0.
        #[arg(long)]
        uid: Option<u32>,
        /// Group ID of its root directory. Default: 0.
        #[arg(long)]
        gid: Option<u32>,
        /// Permissions of its root directory, in octal. Default: 755.
        #[arg(long, value_parser = parse_mode)]
        mode: Option<u32>,
    },
    /// List the subvolumes that the credential may read. The usage of an open one can be 30 s old.
    Ls {
        /// File system name.
        fs: String,
    },
    /// Show a subvolume and its present usage.
    Info(Target),
    /// Change a subvolume's size, also while it is mounted.
    ///
    /// A size below its usage is refused.
    Resize {
        #[command(flatten)]
        target: Target,
        /// New size, such as 20G, or `unlimited`.
        #[arg(value_parser = parse_limit)]
        size: u64,
    },
    /// Rename a subvolume that is not mounted. Its credentials and schedules follow it.
    Rename {
        #[command(flatten)]
        target: Target,
        /// New name.
        to: String,
    },
    /// Make a clone independent of its source, without copying data.
    ///
    /// The clone must have no snapshots, and cannot be mounted meanwhile. Release 0.2.0 cannot
    /// mount it afterwards.
    Flatten(Target),
    /// Give a client access to one subvolume, and create the client if necessary.
    ///
    /// The client keeps its access to other subvolumes.
    Authorize {
        #[command(flatten)]
        target: Target,
        /// Entity name, such as client.web.
        entity: EntityName,
        /// Allow only reading.
        #[arg(long)]
        read_only: bool,
        /// Also write a credential file for the client to this path.
        #[arg(short, long, value_name = "FILE")]
        output: Option<PathBuf>,
    },
    /// Revoke a client's access to a subvolume, also for its running mounts.
    Deauthorize {
        #[command(flatten)]
        target: Target,
        /// Entity name, such as client.web.
        entity: EntityName,
    },
    /// Move a subvolume and its snapshots to the trash, which frees its name.
    ///
    /// A mounted subvolume is refused. Its clones are not affected.
    Rm {
        #[command(flatten)]
        target: Target,
        /// Keep it in the trash for this long.
        #[arg(long, value_name = "DURATION", default_value = "24h")]
        #[arg(value_parser = times::seconds_in(1..=times::KEEP_SECONDS_MAX, None))]
        keep_for: u64,
        /// Like --keep-for, but a bare number means hours.
        #[arg(long, value_name = "DURATION", conflicts_with = "keep_for")]
        #[arg(value_parser = times::seconds_in(1..=times::KEEP_SECONDS_MAX, Some(times::HOURS)))]
        keep: Option<u64>,
        /// Delete it permanently instead.
        #[arg(long, conflicts_with_all = ["keep", "keep_for"])]
        now: bool,
        /// Keep the snapshots that commands took until you remove them, even after the deletion.
        #[arg(long)]
        retain_snapshots: bool,
    },
    /// Create, list, clone, roll back to and remove the snapshots of a subvolume.
    #[command(subcommand, visible_alias = "snap")]
    Snapshot(snapshot::SnapshotCommand),
}

/// A size, with 0 for no limit. The number 0 is refused, because it reads as the opposite.
fn parse_limit(text: &str) -> Result<u64, String> {
    if matches!(text, "unlimited" | "inf" | "infinite") {
        return Ok(0);
    }
    match parse_size(text).map_err(|error| error.to_string())? {
        0 => Err("give a size above 0, or 'unlimited'".into()),
        size => Ok(size),
    }
}

fn parse_mode(text: &str) -> Result<u32, String> {
    u32::from_str_radix(text, 8).map_err(|_| "give octal digits, such as 750".into())
}

/// Connects, and runs `work` on the subvolumes of a file system.
fn call<T>(
    context: &Context,
    fs: &str,
    work: impl AsyncFnOnce(Subvolumes) -> nacre_client::Result<T>,
) -> anyhow::Result<T> {
    context.with_cluster(async |cluster: Cluster| Ok(work(Subvolumes::new(&cluster, fs)).await?))
}

async fn remove(
    cluster: &Cluster,
    fs: &str,
    name: &str,
    keep: Duration,
    retain_snapshots: bool,
) -> nacre_client::Result<Subvolume> {
    let all = Subvolumes::new(cluster, fs);
    let deadline = cluster.now() + MOUNTS_WAIT;
    loop {
        match all.remove(name, keep, retain_snapshots).await {
            Err(error) if error.code == ErrorCode::Busy && cluster.now() < deadline => {
                cluster.sleep(RETRY_PERIOD).await;
            }
            result => return result,
        }
    }
}

pub(super) fn print(context: &Context, json: &impl Serialize, text: String) -> anyhow::Result<()> {
    output::print(context.format, &serde_json::to_value(json)?, |_| text);
    Ok(())
}

fn print_list(context: &Context, mut subvolumes: Vec<Subvolume>) -> anyhow::Result<()> {
    subvolumes.sort_by(|a, b| a.name.cmp(&b.name));
    let page = Page { subvolumes, next: None };
    print(context, &page.subvolumes, page.text())
}

fn print_ready(context: &Context, subvolume: &Subvolume) -> anyhow::Result<()> {
    let text = format!("subvolume '{}' is ready, size {}", subvolume.name, subvolume.size_text());
    print(context, subvolume, text)
}

impl SubvolumeCommand {
    pub fn run(self, context: &Context) -> anyhow::Result<()> {
        match self {
            SubvolumeCommand::Create { fs, name, size, uid, gid, mode } => {
                let new = NewSubvolume { size, uid, gid, mode, ..NewSubvolume::default() };
                print_ready(context, &call(context, &fs, async |all| all.create(&name, new).await)?)
            }
            SubvolumeCommand::Ls { fs } => {
                let mut all = call(context, &fs, async |all| all.list().await)?;
                for Subvolume { name, .. } in all.extract_if(.., |one| one.is_being_restored()) {
                    eprintln!(
                        "note: '{name}' is an unfinished restore: wait, repeat it, or remove it"
                    );
                }
                print_list(context, all)
            }
            SubvolumeCommand::Info(Target { fs, name }) => {
                let found = call(context, &fs, async |all| all.info(&name).await)?;
                print(context, &found, found.text())
            }
            SubvolumeCommand::Resize { target: Target { fs, name }, size } => {
                let resized = call(context, &fs, async |all| all.resize(&name, size).await)?;
                let text = format!("the size of '{}' is now {}", resized.name, resized.size_text());
                print(context, &resized, text)
            }
            SubvolumeCommand::Authorize {
                target: Target { fs, name },
                entity,
                read_only,
                output,
            } => {
                context.run(&Authorize { fs, name, entity: entity.clone().into(), read_only })?;
                let Some(path) = output else { return Ok(()) };
                let credentials = auth::issue(context, &entity, BTreeMap::new())?;
                credentials
                    .save(&path)
                    .with_context(|| format!("cannot write {}", path.display()))?;
                eprintln!("wrote the credentials of {entity} to {}", path.display());
                Ok(())
            }
            SubvolumeCommand::Rename { target, to } => {
                target.tree().with(context, async |tree| Ok(tree.rename(&to).await?))?;
                print(
                    context,
                    &json!({"subvolume": to}),
                    format!("renamed '{}' to '{to}'", target.name),
                )
            }
            SubvolumeCommand::Flatten(target) => {
                target.tree().with(context, async |tree| Ok(tree.flatten().await?))?;
                let text = format!("subvolume '{}' depends on no other", target.name);
                print(context, &json!({"subvolume": target.name}), text)
            }
            SubvolumeCommand::Deauthorize { target: Target { fs, name }, entity } => {
                context.run(&Deauthorize { fs, name, entity: entity.into() })
            }
            SubvolumeCommand::Rm {
                target: Target { fs, name },
                keep_for,
                keep,
                now,
                retain_snapshots,
            } => {
                let keep = Duration::from_secs(if now { 0 } else { keep.unwrap_or(keep_for) });
                let removed = context.with_cluster(async |cluster: Cluster| {
                    Ok(remove(&cluster, &fs, &name, keep, retain_snapshots).await?)
                })?;
                let text = match removed.expires_ms.map(nacre_admin::text::utc) {
                    Some(time) => format!(
                        "subvolume '{}' is in the trash until {time} UTC. To undo this: nacre fs trash \
                         restore {fs} {}",
                        removed.name,
                        by_id(removed.id)
                    ),
                    None => trash::purge_text(&removed),
                };
                print(context, &removed, text)
            }
            SubvolumeCommand::Snapshot(command) => command.run(context),
        }
    }
}
