//! `nacre image group`: images that are snapshotted and rolled back together.

use super::Context;
use crate::output;
use clap::{Args, Subcommand};
use nacre_client::Cluster;
use nacre_client::image::Group;
use nacre_transfer::image::NamedImage as _;
use nacre_volumes::image_spec::ImageSpec;
use nacre_volumes::opening::to_write;
use serde_json::{Value, json};

#[derive(Args)]
pub struct Named {
    /// Group, as POOL/GROUP.
    group: ImageSpec,
}

#[derive(Args)]
pub struct Member {
    #[command(flatten)]
    of: Named,
    /// Image, as POOL/IMAGE.
    image: ImageSpec,
}

#[derive(Args)]
pub struct Snapshot {
    /// Snapshot, as POOL/GROUP@SNAP.
    snapshot: ImageSpec,
}

#[derive(Subcommand)]
pub enum GroupCommand {
    /// Create an empty group.
    Create(Named),
    /// List a pool's groups.
    Ls {
        /// Pool name, or POOL/NAMESPACE.
        #[arg(default_value = "rbd")]
        pool: String,
    },
    /// Show a group's images and snapshots.
    Info(Named),
    /// Delete a group and its snapshots. Its images stay.
    Rm(Named),
    /// Add an image of any pool to a group.
    Add(Member),
    /// Take an image out of a group, and delete its part of the group's snapshots.
    Drop(Member),
    /// Manage a group's snapshots.
    #[command(subcommand, visible_alias = "snapshot")]
    Snap(SnapCommand),
}

#[derive(Subcommand)]
pub enum SnapCommand {
    /// Take a snapshot of all images at one point in time. They can be in use.
    Create(Snapshot),
    /// Delete a snapshot.
    Rm(Snapshot),
    /// Restore all images. Refused while one is open. If it is interrupted, repeat it.
    Rollback(Snapshot),
}

impl Named {
    async fn find(&self, cluster: &Cluster) -> anyhow::Result<Group> {
        Ok(self.group.pool(cluster).await?.image_group(&self.group.image))
    }
}

impl GroupCommand {
    pub fn run(self, context: &Context) -> anyhow::Result<()> {
        let options = &to_write("image group");
        context.with_cluster(async |cluster: Cluster| {
            match &self {
                GroupCommand::Create(group) => group.find(&cluster).await?.create().await?,
                GroupCommand::Rm(group) => group.find(&cluster).await?.remove(options).await?,
                GroupCommand::Info(group) => show(context, &group.find(&cluster).await?).await?,
                GroupCommand::Ls { pool } => {
                    let names = cluster.image_pool(pool).await?.image_groups().await?;
                    output::print(context.format, &json!(names), |_| names.join("\n"));
                }
                GroupCommand::Add(Member { of, image }) => {
                    let pool = image.pool(&cluster).await?;
                    of.find(&cluster).await?.add_image(&pool, &image.image).await?;
                    warn_if_mirrored(&pool, &image.image).await?;
                }
                GroupCommand::Drop(Member { of, image }) => {
                    let pool = image.pool(&cluster).await?;
                    of.find(&cluster)
                        .await?
                        .remove_image(&pool, &pool.image_id(&image.image).await?, options)
                        .await?;
                }
                GroupCommand::Snap(command) => {
                    let (SnapCommand::Create(it)
                    | SnapCommand::Rm(it)
                    | SnapCommand::Rollback(it)) = command;
                    let (spec, name) = (&it.snapshot, it.snapshot.snapshot()?);
                    let group = cluster.image_pool(&spec.pool).await?.image_group(&spec.image);
                    match command {
                        SnapCommand::Create(_) => group.create_snapshot(name, options).await?,
                        SnapCommand::Rm(_) => group.remove_snapshot(name, options).await?,
                        SnapCommand::Rollback(_) => group.rollback(name, options).await?,
                    }
                }
            }
            Ok(())
        })
    }
}

async fn show(context: &Context, group: &Group) -> anyhow::Result<()> {
    let (images, snapshots) = (group.images().await?, group.snapshots().await?);
    let images: Value =
        images.iter().map(|(pool, it)| json!({"pool": pool.path(), "image": it.name})).collect();
    let snapshots = snapshots.iter().map(|it| {
        json!({"name": it.name, "complete": it.is_complete, "image_snapshot": it.image_snapshot})
    });
    let snapshots: Value = snapshots.collect();
    output::print(context.format, &json!({"images": images, "snapshots": snapshots}), |_| {
        let columns =
            [("SNAPSHOT", "name"), ("COMPLETE", "complete"), ("IN EACH IMAGE", "image_snapshot")];
        let images = output::rows(&images, &[("POOL", "pool"), ("IMAGE", "image")]);
        format!("{images}\n\n{}", output::rows(&snapshots, &columns))
    });
    Ok(())
}

async fn warn_if_mirrored(pool: &nacre_client::Pool, name: &str) -> anyhow::Result<()> {
    let image = nacre_client::image::mirror::inspect(pool, &pool.image_id(name).await?).await?;
    if !image.points.is_empty() {
        eprintln!(
            "warning: '{name}' is mirrored by itself, so this group does not fail over as one: \
             disable its mirror, and run `nacre mirror enable --group`"
        );
    }
    Ok(())
}
