//! A subvolume or a file system in a backup: `tree.json`, and its root directory as `files`.

mod read;
mod restore;
mod write;

pub use restore::{restore, restore_path};

use crate::Source;
use crate::backup::{POINT_PREFIX, Run, Saved};
use anyhow::{Context as _, Result, ensure};
use nacre_admin::subvolume::Metadata;
use nacre_client::fs::layout::ROOT;
use nacre_client::fs::tree::{READER_PLACE, Tree};
use nacre_client::fs::{Answer, Entry, FileSystem, Subvolumes};
use nacre_client::{Cluster, if_found};
use nacre_restic::Id;
use serde::{Deserialize, Serialize};
use std::time::Duration;

const RECORD: &str = "tree.json";
pub const FILES: &str = "files";
/// The name of a subvolume or a directory that a restore is filling begins with this.
pub const STAGING: &str = ".restoring.";
const FILES_AT_ONCE: usize = 16;
/// The mount of a killed restore can keep a new one waiting until it is evicted.
const MOUNT_TIMEOUT: Duration = Duration::from_secs(90);

#[derive(Default, Serialize, Deserialize)]
struct Record {
    id: u32,
    /// The ID of the snapshot from which the files were read.
    point: u64,
    /// A subvolume's size limit and labels.
    size: u64,
    metadata: Metadata,
    mkdir_snapshots_max: Option<u32>,
}

/// Bounds a recursive walk: its depth, which takes stack, and its open directories.
#[derive(Clone, Copy)]
struct Budget {
    depth: usize,
    width: usize,
}

impl Budget {
    const ROOT: Budget = Budget { depth: 256, width: 8 };

    /// The share of each of a directory's subdirectories.
    fn divide(self, directories: usize) -> Result<Budget> {
        let depth =
            self.depth.checked_sub(1).context("directories are nested more than 255 deep")?;
        Ok(Budget { depth, width: self.width / directories.clamp(1, self.width) })
    }
}

/// Builds a large future outside the caller's stack frame, which a walk has once per directory.
#[inline(never)]
fn boxed<F: Future>(create: impl FnOnce() -> F) -> std::pin::Pin<Box<F>> {
    Box::pin(create())
}

fn os<T>(answer: Answer<T>) -> Result<T> {
    answer.map_err(|errno| std::io::Error::from_raw_os_error(errno.0.cast_signed()).into())
}

fn shown(name: &[u8]) -> String {
    format!("at '{}'", name.escape_ascii())
}

/// Runs `work` in a session with the metadata server. All its changes are durable on success.
async fn mounted<T>(
    cluster: &Cluster,
    (fs, subvolume): (&str, Option<&str>),
    place: &str,
    work: impl AsyncFnOnce(&FileSystem) -> Result<T>,
) -> Result<T> {
    let files = match subvolume {
        Some(name) => FileSystem::open_subvolume(cluster, fs, name, place).await?,
        None => FileSystem::open(cluster, fs, place).await?,
    };
    let running = files.clone();
    tokio::task::spawn_local(async move { running.run().await });
    let attached = async {
        let root = tokio::time::timeout(MOUNT_TIMEOUT, files.attributes(ROOT)).await.ok();
        os(root.context("no metadata server responds: see `nacre fs status`")?)?;
        Box::pin(work(&files)).await
    };
    let result = attached.await;
    let unmounted = os(files.unmount().await);
    result.and_then(|value| unmounted.map(|()| value))
}

/// The entries after a position, and the position from which to go on.
async fn list_page(
    files: &FileSystem,
    directory: u64,
    after: u64,
) -> Result<(Vec<Entry>, Option<u64>)> {
    files.until_inodes_fit().await;
    let (page, more) = os(files.list(directory, after, 1_000).await)?;
    let next = more.then(|| page.last().map_or(after, |last| last.position));
    Ok((page, next))
}

async fn list(files: &FileSystem, directory: u64) -> Result<Vec<Entry>> {
    let (mut all, mut position) = (Vec::new(), Some(0));
    while let Some(after) = position {
        let (page, next) = list_page(files, directory, after).await?;
        all.extend(page);
        position = next;
    }
    Ok(all)
}

pub async fn release(
    cluster: &Cluster,
    fs: &str,
    subvolume: Option<&str>,
    selects: &dyn Fn(&str) -> bool,
) -> nacre_client::Result<()> {
    let tree = Tree::find(cluster, fs, subvolume).await?;
    for point in tree.snapshots().await?.iter().filter(|one| one.managed && selects(&one.name)) {
        tree.remove_snapshot(point.id).await?;
    }
    Ok(())
}

pub async fn save(
    run: &Run<'_>,
    fs: &str,
    subvolume: Option<&str>,
    base: Option<Id>,
) -> Result<Saved> {
    let (session, cluster, repository) =
        (run.session, &run.session.cluster, &run.session.repository);
    let Some(tree) = if_found(Tree::find(cluster, fs, subvolume).await)? else {
        return Ok(Err("it does not exist"));
    };
    let control = tree.control().await?;
    if control.read_only {
        return Ok(Err("it is a mirror's copy, so back up its primary"));
    }
    let (point, snapshots) =
        (tree.create_snapshot(ROOT, &run.point).await?, tree.snapshots().await?);
    let is_point = |name: &str| name.starts_with(POINT_PREFIX) || name.starts_with(".mirror.");
    if snapshots.iter().any(|one| !is_point(&one.name)) {
        let source = Source::Tree { fs: fs.into(), subvolume: subvolume.map(Into::into) };
        session.note(format!("the snapshots of {source} are not backed up"));
    }
    let mut record = Record { id: tree.id(), point: point.id, ..Record::default() };
    record.mkdir_snapshots_max = control.mkdir_snapshots_max;
    let by_id = subvolume.map(|_| nacre_admin::subvolume::by_id(tree.id()));
    if let Some(name) = &by_id {
        let found = Subvolumes::new(cluster, fs).get(name).await?;
        (record.size, record.metadata) = (found.size, found.metadata);
    }
    let find_base = async {
        let base = base?;
        let old: Record = repository.load_json(base, RECORD).await.ok()?;
        let snapshot = snapshots.iter().find(|one| old.id == record.id && one.id == old.point);
        snapshot.zip(Some(base))
    };
    let since = find_base.await;
    let read = async |files: &FileSystem| read::root(session, files, &tree, &point, since).await;
    let root = mounted(cluster, (fs, by_id.as_deref()), READER_PLACE, read).await?;
    if session.skipped.get() > 0 {
        // No later diff would name what is missing, so this backup must not become a base.
        record.point = u64::MAX;
    }
    let exists = tree.snapshots().await?.iter().any(|one| one.id == point.id);
    ensure!(exists, "its snapshot was removed while it was read");
    repository.save_tree(vec![root, repository.save_json(RECORD, &record).await?]).await.map(Ok)
}
