//! Changes of one image: its size, features, snapshots and locks.

use super::spec::{Spec, using};
use super::{lifecycle, progress_bar};
use crate::arguments::{Arguments, misuse};
use nacre_ceph::images::{self, features, locks};
use nacre_ceph::{Error, Result};
use nacre_client::Cluster;
use nacre_client::image::Disk;

pub const COMMANDS: &[&str] = &[
    "!resize: IMAGE --size --allow-shrink",
    "!flatten: IMAGE",
    "sparsify: IMAGE --sparse-size",
    "!feature enable: IMAGE FEATURE...",
    "!feature disable: IMAGE FEATURE...",
    "!snap create|snap add: IMAGE --snap",
    "!snap rm|snap remove: IMAGE --snap --force",
    "!snap purge: IMAGE",
    "!snap rename: IMAGE NEW --snap",
    "!snap rollback|snap revert: IMAGE --snap",
    "!snap protect: IMAGE --snap",
    "!snap unprotect: IMAGE --snap",
    "snap limit set: IMAGE --limit",
    "snap limit clear: IMAGE",
    "lock add: IMAGE ID --shared",
    "!lock rm|lock remove: IMAGE ID LOCKER",
];

pub async fn run(arguments: &Arguments, cluster: &Cluster) -> Result<()> {
    let spec = Spec::of(arguments, "image")?;
    if arguments.command == "snap purge" && spec.is_partial(cluster).await? {
        return Ok(());
    }
    let disk = spec.open(cluster, false).await?;
    using(&disk, Box::pin(change(arguments, &spec, &disk))).await
}

async fn change(arguments: &Arguments, spec: &Spec, disk: &Disk) -> Result<()> {
    let (image, snapshot, progress) =
        (&disk.view(), spec.snapshot(), &progress_bar(arguments.command));
    match arguments.command {
        "resize" => {
            let (size, may_shrink) = (lifecycle::size(arguments)?, arguments.has("allow-shrink"));
            images::resize(disk, size, may_shrink, progress, &|| false).await?;
        }
        "flatten" => images::flatten(image, progress).await?,
        "sparsify" => {
            let unit = arguments.size("sparse-size", 1)?.unwrap_or(4096);
            image.sparsify(unit, progress).await?;
        }
        "feature enable" | "feature disable" => {
            let bits =
                features::parse(&arguments.words.join(",")).map_err(|it| misuse(it.message))?;
            features::update(image, bits, arguments.command == "feature enable").await?;
        }
        "snap create" => drop(image.create_snapshot(snapshot?).await?),
        "snap rm" => {
            let force = arguments.has("force");
            images::remove_snapshot(image, snapshot?, force, force, progress).await?;
        }
        "snap purge" => image.purge_snapshots().await?,
        "snap rename" => {
            let new = Spec::place(arguments).named(arguments.need("new")?)?;
            if (new.path(), &new.name) != (spec.path(), &spec.name) {
                return Err(Error::invalid("both snapshots must be of the same image"));
            }
            image.rename_snapshot(snapshot?, new.snapshot()?).await?;
        }
        "snap rollback" => images::rollback(disk, snapshot?, progress).await?,
        "snap protect" => images::protect(image, snapshot?).await?,
        "snap unprotect" => images::unprotect(image, snapshot?).await?,
        "snap limit set" => {
            image
                .set_snapshot_limit(arguments.need("limit").and(arguments.number("limit"))?)
                .await?
        }
        "snap limit clear" => image.set_snapshot_limit(None).await?,
        "lock add" => locks::lock(image, arguments.need("id")?, arguments.get("shared")).await?,
        "lock rm" => {
            locks::break_lock(
                &arguments.config,
                image,
                arguments.need("locker")?,
                arguments.need("id")?,
            )
            .await?
        }
        other => unreachable!("{other} is not in COMMANDS"),
    }
    Ok(())
}
