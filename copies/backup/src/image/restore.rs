//! Restores an image by passing it through the states of its snapshots, oldest first.

use super::{DISK, RECORD, Record, using};
use crate::Source;
use crate::catalog::Manifest;
use crate::repository::{Repository, data_runs};
use crate::restore::Exists;
use crate::session::Session;
use crate::source::component;
use anyhow::{Result, ensure};
use bytes::Bytes;
use futures_util::future::try_join_all;
use nacre_client::image::{CreateOptions, Metadata};
use nacre_client::{Image, Pool, if_found};
use nacre_restic::{Id, Node};
use nacre_volumes::opening::to_write;
use std::collections::BTreeMap;

/// Metadata with the tree that an image was restored from, and a hash of its snapshots then.
pub const RESTORED: &str = "restored";
/// A clone cannot be created as incomplete, so it has a name like this until it is whole.
pub const STAGING: &str = ".restoring.";

fn stamp(tree: Id, snapshots: &[nacre_client::image::Snapshot]) -> String {
    let list = Vec::from_iter(snapshots.iter().map(|one| format!("{}/{}/", one.id, one.name)));
    format!("{tree} {}", Id::of(list.concat().as_bytes()))
}

/// The snapshots' trees are found by name, because restic may have replaced them.
async fn load_record(repository: &Repository, tree: Id) -> Result<Record> {
    let mut record: Record = repository.load_json(tree, RECORD).await?;
    let directory = repository.node(tree, "snapshots").await?.subtree.unwrap_or_default();
    // The record names the same trees, so damage to their list need not fail the restore.
    let nodes = repository.load_tree(directory).await.unwrap_or_default();
    let trees = BTreeMap::from_iter(nodes.into_iter().map(|node| (node.name, node.subtree)));
    for snapshot in &mut record.snapshots {
        let found = trees.get(component(&snapshot.name).as_bytes());
        snapshot.tree = found.copied().flatten().unwrap_or(snapshot.tree);
    }
    Ok(record)
}

/// With a manifest, a clone becomes one again if its parent was restored from the same backup.
pub async fn restore(
    session: &Session,
    tree: Id,
    pool: &str,
    name: &str,
    all: Option<&Manifest>,
) -> Result<()> {
    let (repository, pool) = (&session.repository, session.cluster.image_pool(pool).await?);
    let record = load_record(repository, tree).await?;
    ensure!(if_found(pool.image_info(name).await)?.is_none_or(|it| it.incomplete), Exists);
    let (staging, options) = (format!("{STAGING}{}", Id::of(name.as_bytes())), to_write("restore"));
    if let Some(all) = all.filter(|_| record.parent.is_some()) {
        discard(&pool, &staging).await?;
        if let Some(start) = begin_clone(repository, all, &record, &pool, &staging).await? {
            let image = pool.open_image(&staging, options).await?;
            let work = async {
                fill(repository, &image, tree, &record, Some(start)).await?;
                Ok(pool.rename_image(&staging, name).await?)
            };
            return using(&image, work).await.and(discard(&pool, &staging).await);
        }
    }
    let create = CreateOptions { size: 0, order: record.order };
    let image = pool.begin_image(name, create, options.clone()).await?;
    let work = async {
        fill(repository, &image, tree, &record, None).await?;
        Ok(image.complete().await?)
    };
    let result = using(&image, work).await;
    if result.is_err() {
        // If this fails too, the image stays incomplete, and the next restore replaces it.
        let _ = pool.abandon_image(name, image.id(), &options).await;
    }
    result
}

/// Returns what the new clone contains, or `None` if there is no parent to clone.
async fn begin_clone(
    repository: &Repository,
    all: &Manifest,
    record: &Record,
    pool: &Pool,
    staging: &str,
) -> Result<Option<Node>> {
    let Some((source @ Source::Image { pool: from, name }, id)) = &record.parent else {
        return Ok(None);
    };
    let Some(&tree) = all.items.get(source) else { return Ok(None) };
    let Ok(from) = pool.cluster().image_pool(from).await else { return Ok(None) };
    let Some(found) = if_found(from.image_info(name).await)? else { return Ok(None) };
    let is_original = found.metadata.get(RESTORED) == Some(&stamp(tree, &found.snapshots));
    let parent = load_record(repository, tree).await?;
    let Some(snapshot) = parent.snapshots.iter().find(|one| is_original && one.id == *id) else {
        return Ok(None);
    };
    let start = repository.node(snapshot.tree, DISK).await?;
    let origin = (&from, name.as_str(), snapshot.name.as_str());
    pool.clone_image_from(origin, staging, Some(record.order), Metadata::new()).await?;
    Ok(Some(start))
}

/// Removes an unfinished clone, if there is one.
async fn discard(pool: &Pool, staging: &str) -> Result<()> {
    let Some(info) = if_found(pool.image_info(staging).await)? else { return Ok(()) };
    if !info.snapshots.is_empty() {
        let image = pool.open_image(staging, to_write("restore")).await?;
        let purge = async {
            ensure!(image.name() == staging, Exists);
            for snapshot in image.snapshots() {
                image.set_protected(&snapshot.name, false).await?;
            }
            Ok(image.purge_snapshots().await?)
        };
        using(&image, purge).await?;
    }
    Ok(pool.remove_image(staging, &to_write("restore"), &|_| ()).await?)
}

async fn fill(
    repository: &Repository,
    image: &Image,
    tree: Id,
    record: &Record,
    mut state: Option<Node>,
) -> Result<()> {
    for snapshot in &record.snapshots {
        state = Some(reach(repository, image, snapshot.tree, state).await?);
        image.create_snapshot(&snapshot.name).await?;
        image.set_snapshot_time(&snapshot.name, snapshot.created_ms).await?;
    }
    reach(repository, image, tree, state).await?;
    for inherited in image.labels().all().await?.keys() {
        image.labels().remove(inherited).await?;
    }
    for (key, value) in &record.labels {
        image.labels().set(key, value).await?;
    }
    for snapshot in record.snapshots.iter().filter(|one| one.is_protected) {
        image.set_protected(&snapshot.name, true).await?;
    }
    let stamp = stamp(tree, &image.snapshots());
    let mut describe = |metadata: &mut Metadata| {
        metadata.extend(record.metadata.clone());
        metadata.insert(RESTORED.into(), stamp.clone());
        Ok(())
    };
    Ok(image.change_metadata(&mut describe).await?)
}

/// Changes an image that contains `old` into the disk of a tree, and returns that.
async fn reach(
    repository: &Repository,
    image: &Image,
    tree: Id,
    old: Option<Node>,
) -> Result<Node> {
    let disk = repository.node(tree, DISK).await?;
    if image.size() != disk.size {
        image.resize(disk.size).await?;
    }
    let write = async |offset, bytes: Bytes| {
        let runs = data_runs(offset, &bytes);
        if old.is_some() && runs.first().is_none_or(|(_, run)| run.len() < bytes.len()) {
            image.discard(offset, bytes.len() as u64).await?;
        }
        try_join_all(runs.into_iter().map(|(at, run)| image.write(at, run))).await?;
        Ok(())
    };
    repository.load_chunks(&disk, old.as_ref(), write).await?;
    Ok(disk)
}
