//! An image in a backup: `image.json`, the raw file `disk`, and `snapshots/NAME/disk`.

mod restore;

pub use restore::restore;

use crate::Source;
use crate::backup::{Run, Saved};
use crate::repository::Chunks;
use crate::source::component;
use anyhow::{Context as _, Result, ensure};
use nacre_client::image::{Changes, ImageInfo, Metadata, Snapshot};
use nacre_client::{Cluster, ErrorCode, Image, OpenOptions, Pool, if_found};
use nacre_restic::{Id, Node};
use nacre_volumes::opening::beside_others;
use serde::{Deserialize, Serialize};

pub const RECORD: &str = "image.json";
pub const DISK: &str = "disk";
/// The first words of metadata that refers to this cluster's IDs or clients.
const LOCAL_METADATA: [&str; 8] =
    ["group", "moved", "origin", "ownerless", "protected", restore::RESTORED, "trash", "writers"];

#[derive(Serialize, Deserialize)]
pub struct Record {
    id: String,
    /// The ID of the snapshot from which `disk` was read.
    point: u64,
    pub created_ms: u64,
    order: u32,
    labels: Metadata,
    metadata: Metadata,
    /// The image and the ID of the snapshot that it is a clone of.
    parent: Option<(Source, u64)>,
    /// The pool and the name of its consistency group.
    pub group: Option<(String, String)>,
    /// Oldest first.
    snapshots: Vec<SavedSnapshot>,
}

#[derive(Serialize, Deserialize)]
struct SavedSnapshot {
    id: u64,
    name: String,
    created_ms: u64,
    is_protected: bool,
    tree: Id,
}

/// Runs `work` while the image replies to other clients, and closes it.
async fn using<T>(image: &Image, work: impl Future<Output = Result<T>>) -> Result<T> {
    let result = tokio::select! {
        result = Box::pin(work) => result,
        () = image.follow() => unreachable!("it never ends"),
    };
    let closed = image.close().await;
    result.and_then(|value| Ok(closed.map(|()| value)?))
}

/// A user's snapshot or a point.
fn snapshot_of(image: &Image, id: u64) -> Option<Snapshot> {
    image.snapshots().into_iter().chain(image.backup_points()).find(|one| one.id == id)
}

pub async fn release(
    cluster: &Cluster,
    pool: &str,
    name: &str,
    selects: &dyn Fn(&str) -> bool,
) -> nacre_client::Result<()> {
    let pool = cluster.image_pool(pool).await?;
    if is_unfinished(&pool.image_info(name).await?) {
        return Ok(());
    }
    let (image, mut result) = (pool.open_image(name, beside_others("backup")).await?, Ok(()));
    for point in image.backup_points().iter().filter(|point| selects(&point.name)) {
        result = result.and(image.remove_snapshot(&point.name).await);
    }
    result.and(image.close().await)
}

fn is_unfinished(info: &ImageInfo) -> bool {
    info.incomplete || info.removing || info.name.starts_with(restore::STAGING)
}

pub async fn save(run: &Run<'_>, pool: &str, name: &str, base: Option<Id>) -> Result<Saved> {
    let pool = run.session.cluster.image_pool(pool).await?;
    let Some(info) = if_found(pool.image_info(name).await)? else {
        return Ok(Err("it does not exist"));
    };
    if is_unfinished(&info) {
        return Ok(Err("it is being imported or removed"));
    }
    match take_point(run, &pool, &info).await {
        Err(error) if error.code == ErrorCode::ReadOnly => {
            return Ok(Err("it is a mirror's copy, so back up its primary"));
        }
        result => result?,
    }
    let image = open_at(&pool, &info.id, &run.point).await?;
    using(&image, save_open(run, &image, base)).await.map(Ok)
}

/// The first member of a consistency group takes the point of all, so that they show one moment.
async fn take_point(run: &Run<'_>, pool: &Pool, info: &ImageInfo) -> nacre_client::Result<()> {
    let mut images = vec![pool.open_image_by_id(&info.id, beside_others("backup")).await?];
    let take = async {
        if images[0].backup_points().iter().any(|point| point.name == run.point) {
            return Ok(());
        }
        if let Some(group) = pool.group_of(info).await? {
            for (pool, ImageInfo { id, name, .. }) in group.images().await? {
                let source = Source::Image { pool: pool.path(), name };
                if id != info.id && run.sources.contains(&source) {
                    images.push(pool.open_image_by_id(&id, beside_others("backup")).await?);
                }
            }
        }
        Image::take_backup_points(&images, &run.point).await
    };
    let mut result = take.await;
    for image in &images {
        result = result.and(image.close().await);
    }
    result
}

async fn open_at(pool: &Pool, id: &str, snapshot: &str) -> nacre_client::Result<Image> {
    let options = OpenOptions { snapshot: Some(snapshot.into()), ..beside_others("backup") };
    pool.open_image_by_id(id, options).await
}

async fn save_open(run: &Run<'_>, image: &Image, base: Option<Id>) -> Result<Id> {
    let (repository, mut record) = (&run.session.repository, describe(image).await?);
    let (mut known, mut reference) = (Vec::new(), None);
    if let Some(base) = base {
        let old: Record = repository.load_json(base, RECORD).await?;
        if old.id == record.id {
            (known, reference) =
                (old.snapshots, Some((old.point, repository.node(base, DISK).await?)));
        }
    }
    let head = (record.point, save_disk(run, image, reference.as_slice()).await?);
    let mut references = vec![head];
    record.snapshots = save_snapshots(run, image, &known, &mut references).await?;
    let directory =
        |one: &SavedSnapshot| Node::directory(component(&one.name).as_bytes(), one.tree);
    let snapshots = repository.save_tree(record.snapshots.iter().map(directory).collect()).await?;
    let (disk, json) = (references.swap_remove(0).1, repository.save_json(RECORD, &record).await?);
    repository.save_tree(vec![disk, json, Node::directory(b"snapshots", snapshots)]).await
}

async fn describe(image: &Image) -> Result<Record> {
    let (pool, info) = (image.pool(), image.info());
    let parent = pool.image_parent(&info).await?.filter(|parent| !parent.is_trashed);
    let group = pool.group_of(&info).await?;
    let mut metadata = info.metadata;
    metadata.retain(|key, _| !LOCAL_METADATA.contains(&key.split('.').next().unwrap_or(key)));
    Ok(Record {
        id: info.id,
        point: image.snapshot().context("the image is not open at a snapshot")?.id,
        created_ms: info.created_ms,
        order: info.order,
        labels: image.labels().all().await?,
        metadata,
        parent: parent
            .map(|it| (Source::Image { pool: it.pool.path(), name: it.name }, it.snapshot.0)),
        group: group.map(|group| (group.pool().path(), group.name().into())),
        snapshots: Vec::new(),
    })
}

/// Goes back in time from the point in `references`, because schedules remove the oldest snapshots.
async fn save_snapshots(
    run: &Run<'_>,
    image: &Image,
    known: &[SavedSnapshot],
    references: &mut Vec<(u64, Node)>,
) -> Result<Vec<SavedSnapshot>> {
    let (info, point, mut saved) = (image.info(), references[0].0, Vec::new());
    let is_internal = |name: &str| name.strip_prefix(".move.").is_some_and(|id| id.len() == 16);
    for snapshot in info.snapshots.iter().rev().filter(|it| it.id < point && !is_internal(&it.name))
    {
        let Snapshot { id, name, created_ms, .. } = snapshot.clone();
        let read = async {
            if let Some(old) = known.iter().find(|old| old.id == id) {
                return Ok(old.tree);
            }
            let state = open_at(image.pool(), image.id(), &name).await?;
            let disk = using(&state, save_disk(run, &state, references)).await?;
            ensure!(
                state.snapshot().is_some_and(|it| it.id == id),
                "'{name}' was renamed meanwhile"
            );
            references.truncate(1);
            references.push((id, disk.clone()));
            run.session.repository.save_tree(vec![disk]).await
        };
        let tree = read.await;
        if tree.is_ok() || image.reload().await?.snapshots.iter().any(|it| it.id == id) {
            let is_protected = info.is_protected(snapshot);
            saved.push(SavedSnapshot { id, name, created_ms, is_protected, tree: tree? });
        }
    }
    saved.reverse();
    Ok(saved)
}

/// Reads what differs from the last usable reference, which is a snapshot's ID with its saved file.
async fn save_disk(run: &Run<'_>, state: &Image, references: &[(u64, Node)]) -> Result<Node> {
    let (size, own) = (state.size(), state.snapshot().context("it is not open at a snapshot")?);
    let mut usable = references.iter().rev().filter(|(_, old)| Chunks::fit(size, old));
    let (since, old) = usable.find_map(|(id, old)| snapshot_of(state, *id).zip(Some(old))).unzip();
    let (mut chunks, known_bytes) = (Chunks::new(size, old)?, old.map_or(0, |old| old.size));
    if let Some(since) = since {
        let changes = state.changed(Some(&since.name)).await?;
        let is_same = snapshot_of(state, since.id).is_some_and(|now| now.name == since.name);
        ensure!(is_same, "its snapshot '{}' was replaced meanwhile", since.name);
        mark(&mut chunks, changes).await?;
    }
    if known_bytes < size {
        mark(&mut chunks, state.changed(None).await?.within(known_bytes..size)).await?;
    }
    let read = async |offset, length| Ok(state.read(offset, length).await?);
    let content = run.session.repository.save_chunks(chunks, &run.session.pacer, read).await?;
    // A removed snapshot reads as other data, without an error.
    state.reload().await?;
    ensure!(snapshot_of(state, own.id).is_some(), "its snapshot was removed while it was read");
    let mtime = own.created_ms.cast_signed().saturating_mul(1_000_000);
    Ok(Node { mtime, ..Node::file(DISK.as_bytes(), size, content) })
}

async fn mark(chunks: &mut Chunks, mut changes: Changes) -> Result<()> {
    while let Some(ranges) = changes.next().await? {
        ranges.into_iter().for_each(|range| chunks.mark_changed(range));
    }
    Ok(())
}
