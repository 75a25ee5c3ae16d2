//! Creating, copying, renaming and removing images.

use super::progress_bar;
use super::spec::{Spec, using};
use crate::arguments::{Arguments, misuse};
use nacre_ceph::images::{self, NewImage, features};
use nacre_ceph::{Error, Result};
use nacre_client::Cluster;

pub const COMMANDS: &[&str] = &[
    "!create: IMAGE --size [LAYOUT]",
    "!clone: IMAGE DEST --snap [LAYOUT]",
    "!cp|copy: IMAGE DEST --snap [LAYOUT]",
    "!deep cp|deep copy: IMAGE DEST --snap --flatten [LAYOUT]",
    "!rename|mv: IMAGE DEST",
    "!rm|remove: IMAGE",
];

pub async fn run(arguments: &Arguments, cluster: &Cluster) -> Result<()> {
    let (config, new, progress) =
        (&arguments.config, layout(arguments)?, &progress_bar(arguments.command));
    let spec = Spec::of(arguments, "image")?;
    let pool = spec.pool(cluster).await?;
    // As in Ceph, a copy goes to the default pool, and not to that of its source.
    let target = || Spec::default_pool(arguments).destination(arguments, arguments.need("dest")?);
    match arguments.command {
        "create" => new.create(config, &pool, &spec.name, size(arguments)?).await.map(drop),
        "clone" => {
            let (parent, target) = ((&pool, &*spec.name, spec.snapshot()?), target()?);
            new.clone_from(config, parent, &target.pool(cluster).await?, &target.name)
                .await
                .map(drop)
        }
        "cp" | "deep cp" => {
            let (target, is_deep) = (target()?, arguments.command == "deep cp");
            let target = (&target.pool(cluster).await?, &*target.name);
            let disk = spec.open(cluster, true).await?;
            using(&disk, Box::pin(new.copy(config, &disk.view(), target, is_deep, progress))).await
        }
        "rename" => images::rename(&pool, &spec.name, &spec.new_name(arguments)?).await,
        "rm" => images::remove(config, &pool, &spec.name, progress).await,
        other => unreachable!("{other} is not in COMMANDS"),
    }
}

pub fn size(arguments: &Arguments) -> Result<u64> {
    arguments.size("size", 1 << 20)?.ok_or_else(|| Error::invalid("--size was not specified"))
}

pub fn layout(arguments: &Arguments) -> Result<NewImage> {
    let object_bytes = arguments.size("object-size", 1)?;
    let order = object_bytes.map(|bytes| (bytes as f64).log2().round().max(1.0) as u64);
    let needs_owner = features::parse("exclusive-lock,object-map,fast-diff")?;
    Ok(NewImage {
        format: arguments.number("image-format")?,
        features: arguments
            .get("image-feature")
            .map(features::parse)
            .transpose()
            .map_err(|it| misuse(it.message))?,
        features_clear: if arguments.has("image-shared") { needs_owner } else { 0 },
        order: arguments.number("order")?.or(order),
        stripe_unit: arguments.size("stripe-unit", 1)?,
        stripe_count: arguments.number("stripe-count")?,
        data_pool: arguments.get("data-pool").map(String::from),
        ..NewImage::default()
    })
}
