//! `nacre image`: block images, named POOL/IMAGE, or POOL/IMAGE@SNAP for a snapshot.

use super::image_args::{ImageCommand, SnapCommand};
use super::{Context, image_copy, image_fence, image_space};
use crate::output::{self, confirm, progress};
use crate::units::warn_of_partial_sector;
use anyhow::Context as _;
use nacre_admin::text::human_bytes;
use nacre_client::image::{CreateOptions, ImageInfo, ImageOwner, Parent};
use nacre_client::{Cluster, ErrorCode, Image, Pool};
use nacre_transfer::image::send::Stream;
use nacre_transfer::image::{
    NamedImage as _, run_bench, run_export, run_import, run_import_diff, run_send,
};
use nacre_volumes::fencing;
use nacre_volumes::image_spec::{ImageSpec, snapshot_group};
use nacre_volumes::opening::{beside_others, to_write};
use serde_json::{Value, json};

/// A reader that has just disconnected may still be closing the image.
const READERS_WAIT: std::time::Duration = std::time::Duration::from_secs(2);

impl ImageCommand {
    pub fn run(self, context: &Context) -> anyhow::Result<()> {
        match self {
            ImageCommand::Create { image, size } => {
                let size = size.bytes;
                anyhow::ensure!(
                    size > 0,
                    "the size of an image must not be 0: give a --size such as 10G"
                );
                context.with_cluster(async |cluster: Cluster| {
                    let pool = image.pool(&cluster).await?;
                    Ok(pool.create_image(&image.image, CreateOptions::new(size)).await?)
                })?;
                warn_of_partial_sector(&image, size);
                Ok(())
            }
            ImageCommand::Ls { pool } => list(context, &pool),
            ImageCommand::Migrate { pool, force } => {
                nacre_transfer::image_migration::run(context, &pool, force)
            }
            ImageCommand::Info { image } => info(context, &image),
            ImageCommand::Du { images } => image_space::du(context, &images),
            ImageCommand::Diff { image, from } => {
                image_space::diff(context, &image, from.as_deref())
            }
            ImageCommand::Rm { image, yes } => remove(context, &image, yes),
            ImageCommand::TakeOver { image, yes } => image_fence::take_over(context, &image, yes),
            ImageCommand::Unfence { image, address, yes } => {
                image_fence::unfence(context, &image, address.as_deref(), yes)
            }
            ImageCommand::Resize { image, size: typed, allow_shrink } => {
                let size = typed.bytes;
                anyhow::ensure!(
                    size > 0,
                    "the size of an image must not be 0: to delete it, use `nacre image rm`"
                );
                context.with_cluster(async |cluster: Cluster| {
                    let before = image.pool(&cluster).await?.image_info(&image.image).await?.size;
                    anyhow::ensure!(
                        !typed.is_unasked_sliver_of(before),
                        "{image} has {}, and a size without a unit would cut it to {size} bytes: write {size}M for MiB, or {size}B if you mean bytes",
                        human_bytes(before)
                    );
                    let options = match size < before {
                        true => to_write("image resize"),
                        false => beside_others("image resize"),
                    };
                    anyhow::ensure!(
                        size >= before || allow_shrink,
                        "{image} has {before} bytes; shrinking it to {size} discards data: repeat with --allow-shrink"
                    );
                    let resize = async |open: &Image| {
                        let now = open.size();
                        anyhow::ensure!(now == before, "another client resized {image}: check its size, and try again");
                        if size >= before {
                            return Ok(open.resize(size).await?);
                        }
                        open.check_no_readers(READERS_WAIT).await?;
                        let bar = progress::bytes(before - size, "shrink");
                        let show = |share| progress::set_fraction(&bar, share);
                        open.resize_with_progress(size, &show).await?;
                        let late = open.check_no_readers(std::time::Duration::ZERO).await;
                        late.context("the image is shrunk, but a client may have opened it meanwhile")
                    };
                    image.with(&cluster, options, resize).await
                })?;
                warn_of_partial_sector(&image, size);
                Ok(())
            }
            ImageCommand::Rename { image, to } => context.with_cluster(async |cluster: Cluster| {
                anyhow::ensure!(to.snapshot.is_none(), "{to} is a snapshot's name");
                anyhow::ensure!(
                    image.pool == to.pool,
                    "an image cannot be renamed into another pool: use `nacre image mv`"
                );
                let (pool, wait) = (image.pool(&cluster).await?, to_write("image rename").wait);
                let rename = pool.rename_closed_image(&image.image, &to.image, wait);
                image_fence::freeing_name(&pool, &image, rename).await
            }),
            ImageCommand::Map(args) => super::map::map(context, args),
            ImageCommand::Unmap(args) => super::map::unmap(context, &args),
            ImageCommand::MapAll(args) => super::image_boot::map_all(context, &args),
            ImageCommand::UnmapAll(args) => super::image_boot::unmap_all(&args),
            ImageCommand::Showmapped(place) => super::map::show(context, &place),
            ImageCommand::Snap(command) => command.run(context),
            ImageCommand::Namespace(command) => command.run(context),
            ImageCommand::Trash(command) => command.run(context),
            ImageCommand::Clone { snapshot, image } => {
                image_copy::clone(context, &snapshot, &image)
            }
            ImageCommand::Children { image } => image_copy::children(context, &image),
            ImageCommand::Cp { image, to, deep } => image_copy::copy(context, &image, &to, deep),
            ImageCommand::Mv { image, to } => image_copy::relocate(context, &image, &to),
            ImageCommand::Sparsify { image } => image_copy::sparsify(context, &image),
            ImageCommand::Meta(command) => command.run(context),
            ImageCommand::Group(command) => command.run(context),
            ImageCommand::Flatten { image } => context.with_cluster(async |cluster: Cluster| {
                anyhow::ensure!(
                    image.snapshot.is_none(),
                    "{image} is a snapshot; only images are flattened"
                );
                let work = async |image: &Image| flatten(image, "flatten").await;
                image.with(&cluster, beside_others("image flatten"), work).await
            }),
            ImageCommand::Import { file, image, format } => {
                warn_of_partial_sector(&image, run_import(context, &file, &image, format)?);
                Ok(())
            }
            ImageCommand::ImportDiff { file, image } => run_import_diff(context, &file, &image),
            ImageCommand::ExportDiff { image, file, from } => {
                run_send(context, &image, Stream::Diff(from.as_deref()), &file)
            }
            ImageCommand::Export { image, file, export_format: 2 } => {
                run_send(context, &image, Stream::WithSnapshots, &file)
            }
            ImageCommand::Export { image, file, .. } => run_export(context, &image, &file),
            ImageCommand::Bench(args) => run_bench(context, &args),
        }
    }
}

impl SnapCommand {
    fn run(self, context: &Context) -> anyhow::Result<()> {
        let image_of = |spec: &ImageSpec| ImageSpec { snapshot: None, ..spec.clone() };
        match self {
            SnapCommand::Create { snapshots } => context.with_cluster(async |cluster: Cluster| {
                let [snapshot] = &snapshots[..] else {
                    return Ok(snapshot_group(&cluster, &snapshots, "image snap create").await?);
                };
                let name = snapshot.snapshot()?;
                let work = async |image: &Image| {
                    image.create_snapshot(name).await?;
                    let (count, most) =
                        (image.snapshots().len(), nacre_client::image::SNAPSHOTS_MAX);
                    if count * 5 >= most * 4 {
                        eprintln!("warning: the image has {count} of at most {most} snapshots");
                    }
                    Ok(())
                };
                image_of(snapshot).with(&cluster, beside_others("image snap create"), work).await
            }),
            SnapCommand::Rm { snapshot } => context.with_cluster(async |cluster: Cluster| {
                let name = snapshot.snapshot()?;
                let work = async |image: &Image| Ok(image.remove_snapshot(name).await?);
                image_of(&snapshot).with(&cluster, beside_others("image snap rm"), work).await
            }),
            SnapCommand::Purge { image } => context.with_cluster(async |cluster: Cluster| {
                image.pool(&cluster).await?;
                let work = async |image: &Image| Ok(image.purge_snapshots().await?);
                image.with(&cluster, beside_others("image snap purge"), work).await
            }),
            SnapCommand::Rename { snapshot, to } => {
                context.with_cluster(async |cluster: Cluster| {
                    let (name, image) = (snapshot.snapshot()?, image_of(&snapshot));
                    let to = to.strip_prefix(&format!("{image}@")).unwrap_or(&to);
                    let work = async |image: &Image| Ok(image.rename_snapshot(name, to).await?);
                    image.with(&cluster, beside_others("image snap rename"), work).await
                })
            }
            SnapCommand::Protect { ref snapshot } | SnapCommand::Unprotect { ref snapshot } => {
                let (name, is_on) =
                    (snapshot.snapshot()?, matches!(self, SnapCommand::Protect { .. }));
                let work = async |image: &Image| Ok(image.set_protected(name, is_on).await?);
                context.with_cluster(async |cluster: Cluster| {
                    image_of(snapshot)
                        .with(&cluster, beside_others("image snap protect"), work)
                        .await
                })
            }
            SnapCommand::Rollback { snapshot } => context.with_cluster(async |cluster: Cluster| {
                let name = snapshot.snapshot()?;
                let work = async |image: &Image| {
                    image.check_no_readers(READERS_WAIT).await?;
                    image.rollback(name).await?;
                    let late = image.check_no_readers(std::time::Duration::ZERO).await;
                    late.context("the image is rolled back, but a client opened it meanwhile")?;
                    // It is rolled back. This makes later writes faster and needs nobody to wait
                    // for it.
                    flatten(image, "rollback").await
                };
                image_of(&snapshot).with(&cluster, to_write("image snap rollback"), work).await
            }),
            SnapCommand::Ls { image } => {
                let info = context.with_cluster(async |cluster: Cluster| {
                    Ok(image.pool(&cluster).await?.image_info(&image.image).await?)
                })?;
                let snapshot = |snapshot: &nacre_client::image::Snapshot| {
                    json!({
                        "id": snapshot.id, "name": snapshot.name, "size": snapshot.size,
                        "clones": snapshot.clones.len(), "protected": info.is_protected(snapshot),
                    })
                };
                let list: Vec<Value> = info.snapshots.iter().map(snapshot).collect();
                output::print(context.format, &list.into(), |list| {
                    output::rows(
                        list,
                        &[("ID", "id"), ("NAME", "name"), ("BYTES", "size"), ("CLONES", "clones")],
                    )
                });
                Ok(())
            }
        }
    }
}

fn list(context: &Context, pool: &str) -> anyhow::Result<()> {
    let images = context.with_cluster(async |cluster: Cluster| {
        let pool = cluster.image_pool(pool).await?;
        let is_migrated = nacre_transfer::image_migration::once(&pool).await;
        let is_old = async |name: &str| {
            let info = pool.migrated_image_info(name).await;
            info.is_err_and(|error| error.code == ErrorCode::NotFound)
        };
        let mut images = Vec::new();
        let names = pool.images().await?;
        for name in progress::items(names.len() as u64, "ls", "images").wrap_iter(names.into_iter())
        {
            if name.strip_prefix(".restoring.").is_some_and(|id| id.len() == 64) {
                eprintln!("note: '{name}' is an unfinished restore: wait, repeat it, or remove it");
                continue;
            }
            // Somebody may remove it in between.
            match pool.image_info(&name).await {
                Ok(info) => images
                    .push(json!({"image": name, "size": info.size, "incomplete": info.incomplete})),
                Err(error) if error.code == ErrorCode::NotFound => {}
                Err(_) if !is_migrated && is_old(&name).await => images.push(
                    json!({"image": name, "size": 0, "incomplete": false, "migrated": false}),
                ),
                Err(error) => return Err(error.into()),
            }
        }
        Ok(images)
    })?;
    output::print(context.format, &images.into(), |images| {
        let line = |image: &Value| {
            let size = human_bytes(image["size"].as_u64().unwrap_or(0));
            let size = if image["migrated"] == false { "(not migrated)".into() } else { size };
            let state = if image["incomplete"] == true { " (incomplete)" } else { "" };
            json!({"image": image["image"], "size": format!("{size}{state}")})
        };
        let lines: Vec<Value> = images.as_array().into_iter().flatten().map(line).collect();
        output::rows(&lines.into(), &[("IMAGE", "image"), ("SIZE", "size")])
    });
    Ok(())
}

async fn flatten(image: &Image, label: &str) -> anyhow::Result<()> {
    let bar = progress::bytes(image.size(), label);
    let settled = image.settle(&|share| progress::set_fraction(&bar, share)).await;
    bar.finish_and_clear();
    Ok(settled?)
}

/// What an image was cloned from. Names are null where they are gone.
async fn parent(pool: &Pool, child: &ImageInfo, parent: &Parent) -> anyhow::Result<Value> {
    let pool = nacre_client::if_found(pool.parent_pool(child).await)?.unwrap_or(pool.clone());
    let mut image = match pool.image_names().await {
        Err(error) if error.code == ErrorCode::NotPermitted => None,
        names => names?.remove(&parent.image),
    };
    let mut snapshot = None;
    if let Some(name) = &image {
        match pool.image_info(name).await {
            Ok(info) => {
                let found =
                    info.snapshots.into_iter().find(|snapshot| snapshot.id == parent.snapshot);
                snapshot = found.map(|snapshot| snapshot.name);
            }
            Err(error) if error.code == ErrorCode::NotFound => image = None,
            Err(error) => return Err(error.into()),
        }
    }
    Ok(json!({"pool": pool.path(), "image": image, "id": parent.image, "snapshot": snapshot}))
}

fn sentences(owners: &[ImageOwner], now_ms: u64) -> String {
    let owners: Vec<String> = owners.iter().map(|owner| owner.sentence(now_ms)).collect();
    owners.join("; ")
}

fn info(context: &Context, spec: &ImageSpec) -> anyhow::Result<()> {
    let (info, owners, fenced, parent, now_ms) =
        context.with_cluster(async |cluster: Cluster| {
            let pool = cluster.image_pool(&spec.pool).await?;
            let mut info = pool.image_info(&spec.image).await?;
            if let Some(name) = &spec.snapshot {
                let found = info.snapshots.iter().find(|snapshot| snapshot.name == *name);
                let missing = || format!("image {} has no snapshot '{name}'", spec.image);
                info.size = found.with_context(missing)?.size;
                info.objects = info.size.div_ceil(info.object_bytes.max(1));
            }
            let parent = match &info.parent {
                Some(named) => parent(&pool, &info, named).await?,
                None => Value::Null,
            };
            let fenced = fencing::clients(&pool, &spec.image).await?.fenced;
            Ok((info, pool.image_owners(&spec.image).await?, fenced, parent, cluster.wall_ms()))
        })?;
    let names: Vec<&str> = info.snapshots.iter().map(|snapshot| snapshot.name.as_str()).collect();
    let owner = |owner: &ImageOwner| json!({"client": owner.who.to_string(), "place": owner.place, "since_ms": owner.since_ms});
    let json = json!({
        "name": info.name, "id": info.id, "size": info.size, "objects": info.objects, "order": info.order,
        "object_size": info.object_bytes, "snapshot_count": info.snapshots.len(), "snapshots": names,
        "block_name_prefix": info.family, "parent": parent, "incomplete": info.incomplete,
        "owners": owners.iter().map(owner).collect::<Vec<_>>(),
        "fenced": image_fence::to_json(&fenced),
    });
    output::print(context.format, &json, |_| {
        let or_none = |text: String| if text.is_empty() { "none".into() } else { text };
        format!(
            "image {spec}{}\n    size: {} in {} objects of {}\n    id: {}\n    cloned from: {}\n    snapshots: {}\n    open for writing by: {}{}",
            if info.incomplete { " (incomplete: it cannot be opened)" } else { "" },
            human_bytes(info.size),
            info.objects,
            human_bytes(info.object_bytes),
            info.id,
            origin(&parent),
            or_none(names.join(", ")),
            or_none(sentences(&owners, now_ms)),
            fenced.iter().map(|client| format!("\n    fenced: {client}")).collect::<String>()
        )
    });
    Ok(())
}

/// In words, from what [`parent`] says.
fn origin(parent: &Value) -> String {
    let id = match parent["id"].as_str() {
        Some(id) => id,
        None => return "none".into(),
    };
    let pool = parent["pool"].as_str().unwrap_or_default();
    match (parent["image"].as_str(), parent["snapshot"].as_str()) {
        (Some(image), Some(snapshot)) => format!("{pool}/{image}@{snapshot}"),
        (Some(image), None) => format!("a removed snapshot of {pool}/{image}"),
        (None, _) => format!("a removed image (id {id})"),
    }
}

fn remove(context: &Context, spec: &ImageSpec, yes: bool) -> anyhow::Result<()> {
    let info = context.with_cluster(async |cluster: Cluster| {
        Ok(spec.pool(&cluster).await?.image_info(&spec.image).await?)
    })?;
    let snapshots: Vec<&str> =
        info.snapshots.iter().map(|snapshot| snapshot.name.as_str()).collect();
    anyhow::ensure!(
        snapshots.is_empty() || info.incomplete,
        "{spec} has {} snapshots ({}): remove them first, with `nacre image snap rm`",
        snapshots.len(),
        snapshots.join(", ")
    );
    let size = human_bytes(info.size);
    let question = format!("{spec}, {size}, no snapshots: remove it with all its data?");
    confirm(&question, yes || !output::can_ask())?;
    context.with_cluster(async |cluster: Cluster| {
        let bar = progress::bytes(info.size, "rm");
        let pool = spec.pool(&cluster).await?;
        let show = |share| progress::set_fraction(&bar, share);
        let remove = async {
            pool.remove_image(&spec.image, &to_write("image rm"), &show).await?;
            bar.finish_and_clear();
            Ok(())
        };
        image_fence::freeing_name(&pool, spec, remove).await
    })?;
    output::print(context.format, &json!({"removed": info.name, "size": info.size}), |_| {
        format!("removed {spec}, {size}")
    });
    Ok(())
}
