//! Importing and exporting images and their diffs.

use super::lifecycle::layout;
use super::spec::{Spec, using};
use crate::arguments::{Arguments, misuse};
use crate::program::from_anyhow;
use nacre_ceph::images::features;
use nacre_ceph::{Error, Result};
use nacre_client::{Cluster, Image};
use nacre_transfer::formats::Format;
use nacre_transfer::image::receive::Source;
use nacre_transfer::image::send::{self, Stream};
use nacre_transfer::image::{connected, patch};
use std::path::Path;

pub const COMMANDS: &[&str] = &[
    "!import: PATH DEST --pool --namespace --export-format [LAYOUT]",
    "!import-diff: PATH IMAGE",
    "export: IMAGE PATH --snap --export-format",
    // `--whole-object` allows a coarser diff for speed, and an exact one is as fast here.
    "export-diff: IMAGE PATH --snap --from-snap --whole-object",
];

pub async fn run(arguments: &Arguments, cluster: &Cluster) -> Result<()> {
    let has_snapshots = match arguments.number("export-format")? {
        None | Some(1) => false,
        Some(2) => true,
        Some(_) => return Err(misuse("--export-format is 1 or 2")),
    };
    let diff = Stream::Diff(arguments.get("from-snap"));
    match arguments.command {
        "import" => import(arguments, cluster, has_snapshots).await,
        "import-diff" => import_diff(arguments, cluster).await,
        "export" => {
            export(arguments, cluster, has_snapshots.then_some(Stream::WithSnapshots)).await
        }
        "export-diff" => export(arguments, cluster, Some(diff)).await,
        other => unreachable!("{other} is not in COMMANDS"),
    }
}

async fn export(
    arguments: &Arguments,
    cluster: &Cluster,
    stream: Option<Stream<'_>>,
) -> Result<()> {
    let spec = Spec::of(arguments, "image")?;
    spec.pool(cluster).await?;
    let path = arguments.need("path")?;
    if path != "-" && std::fs::symlink_metadata(path).is_ok() {
        return Err(Error::new(libc::EEXIST, format!("cannot export to {path}")));
    }
    let (image, path) = (spec.to_nacre(), Path::new(path));
    let exported = match stream {
        Some(stream) => send::export(cluster, &image, stream, path).await,
        None => connected::export(cluster, &image, path).await,
    };
    exported.map_err(from_anyhow)
}

async fn import(arguments: &Arguments, cluster: &Cluster, has_snapshots: bool) -> Result<()> {
    let (mut new, path) = (layout(arguments)?, arguments.need("path")?);
    let file_name = path.rsplit('/').next().filter(|_| path != "-");
    let name = arguments.need("dest").or_else(|error| file_name.ok_or(error))?;
    let target = Spec::place(arguments).destination(arguments, name)?;
    let (pool, path) = (target.pool(cluster).await?, Path::new(path));
    let mut source = None;
    if has_snapshots {
        let opened = source.insert(Source::open(path, Format::Rbd).await.map_err(from_anyhow)?);
        new.order = new.order.or(opened.properties.order.map(u64::from));
        new.features = new.features.or(opened.properties.features.map(features::portable));
    }
    let (order, metadata) = new.resolve(&arguments.config, &pool, None).await?;
    let imported = match source {
        Some(source) => source.import(&pool, &target.name, Some(order), metadata).await,
        None => {
            let warns = !arguments.has("export-format");
            connected::import(path, &pool, &target.name, Some(order), metadata, warns).await
        }
    };
    imported.map(drop).map_err(from_anyhow)
}

async fn import_diff(arguments: &Arguments, cluster: &Cluster) -> Result<()> {
    let path = Path::new(arguments.need("path")?);
    let disk = Spec::of(arguments, "image")?.open(cluster, false).await?;
    let patch = async |image: &Image| Ok(patch::import_diff(path, image).await);
    using(&disk, Box::pin(async { disk.writing(patch).await?.map_err(from_anyhow) })).await
}
