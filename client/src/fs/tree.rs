//! Administration of one tree, which is a subvolume or the directory tree of a file system itself:
//! the snapshots of all its directories, their differences, and rollbacks. It needs no mount.

mod control;
mod diff;

pub use diff::{Change, ChangeKind, Diff};

use super::layout::{DIRECTORY, ROOT, TYPE_MASK, namespace};
use super::subvolume::{self, Subvolumes, mds_request};
use super::{Naming, admin};
use crate::list::{ListPage, Listing};
use crate::{Cluster, ErrorCode, OpError, Pool, Result};
use nacre_admin::fs_clients::{MdsCommand, decode_reply};
use nacre_admin::fs_inspect::Inspection;
use nacre_admin::fs_quota::Quota;
use nacre_admin::fs_snapshots::{Divergence, PATHS_MAX, QuotaPage, SnapshotCommand};
use nacre_admin::subvolume::{Metadata, Snapshot, SnapshotState, by_id};
use nacre_admin::text::printable;
use nacre_types::{Feature, PoolId};
use std::cell::{OnceCell, RefCell};
use std::collections::BTreeMap;

/// The mount place of the one session that writes a read-only subvolume. It needs a manager's
/// rights, and any other tree refuses it.
pub const MIRROR_PLACE: &str = "mirror job";
/// The mount place of a session that cannot write. A read-only subvolume accepts it too.
pub const READER_PLACE: &str = "snapshot reader";

/// A handle of a tree. Every call may be repeated.
#[derive(Clone, Debug)]
pub struct Tree {
    cluster: Cluster,
    id: u32,
    subvolumes: Subvolumes,
    data: OnceCell<(Pool, Naming)>,
}

impl Tree {
    /// Finds a file system's own tree, or one of its subvolumes.
    pub async fn find(cluster: &Cluster, fs: &str, subvolume: Option<&str>) -> Result<Tree> {
        Ok(Tree::of_id(cluster, admin::find_tree(cluster, fs, subvolume).await?.0))
    }

    /// Sends nothing.
    pub fn of_id(cluster: &Cluster, id: u32) -> Tree {
        let subvolumes = Subvolumes::new(cluster, "");
        Tree { cluster: cluster.clone(), id, subvolumes, data: OnceCell::new() }
    }

    /// A handle for the mirror job.
    #[doc(hidden)]
    #[must_use]
    pub fn past_seal(self) -> Tree {
        Tree { subvolumes: self.subvolumes.past_seal(), ..self }
    }

    /// The ID of the file system or subvolume.
    pub fn id(&self) -> u32 {
        self.id
    }

    /// The data pool and its object names. The ancestors in them can be outdated.
    async fn data(&self) -> Result<&(Pool, Naming)> {
        if let Some(known) = self.data.get() {
            return Ok(known);
        }
        let tree = subvolume::tree(&self.cluster, self.id).await?;
        let pool = self.cluster.pool_of_id(PoolId(tree.data_pool)).await?;
        Ok(self
            .data
            .get_or_init(|| (pool.with_namespace(&namespace(self.id)), Naming::data(&tree))))
    }

    async fn require_level(&self) -> Result<()> {
        if self.cluster.osdmap().await?.has(Feature::SnapshotControl) {
            return Ok(());
        }
        let text = "this needs a finished upgrade: run `nacre upgrade finish` first";
        Err(OpError::new(ErrorCode::NotSupported, text))
    }

    async fn send(&self, command: SnapshotCommand) -> Result<String> {
        self.require_level().await?;
        Ok(mds_request(&self.cluster, self.id, &command.to_json()).await?.json)
    }

    async fn query<T: nacre_admin::Answer>(&self, command: SnapshotCommand) -> Result<T> {
        decode_reply(&self.send(command).await?)
            .map_err(|error| OpError::new(ErrorCode::Internal, error.to_string()))
    }

    /// The inode number of a directory. The path follows no symlinks.
    pub async fn directory(&self, path: &str) -> Result<u64> {
        if path == "/" {
            return Ok(ROOT);
        }
        let command = MdsCommand::Inspect { path: path.into() };
        let found: Inspection = admin::ask(&self.cluster, self.id, &command).await?;
        let (code, why) = match found.unread_object {
            Some(_) => (ErrorCode::Io, "cannot be read: see `nacre health`"),
            None if found.mode & TYPE_MASK == DIRECTORY => return Ok(found.ino),
            None => (ErrorCode::InvalidArgument, "is not a directory"),
        };
        Err(OpError::new(code, format!("'{}' {why}", printable(path, 256))))
    }

    /// The present paths of those directories that exist, for display.
    pub async fn paths(&self, dirs: &[u64]) -> Result<BTreeMap<u64, String>> {
        let mut paths = BTreeMap::from([(ROOT, "/".to_string())]);
        let others: Vec<u64> = dirs.iter().copied().filter(|&dir| dir != ROOT).collect();
        for dirs in others.chunks(PATHS_MAX) {
            let found: Vec<Option<String>> =
                self.query(SnapshotCommand::Paths { dirs: dirs.into() }).await?;
            paths.extend(dirs.iter().zip(found).filter_map(|(&dir, path)| Some((dir, path?))));
        }
        Ok(paths)
    }

    /// The readable snapshots of all directories, oldest first, without their metadata.
    pub async fn snapshots(&self) -> Result<Vec<Snapshot>> {
        let mut all = subvolume::tree(&self.cluster, self.id).await?.snapshots;
        all.retain(|one| one.state == SnapshotState::Ready);
        Ok(all)
    }

    /// One snapshot of a directory.
    pub async fn snapshot(&self, dir: u64, name: &str) -> Result<Snapshot> {
        let mut all = self.snapshots().await?.into_iter();
        all.find(|one| one.ino == dir && one.name == name).ok_or_else(|| {
            let name = printable(name, 256);
            let text =
                format!("the directory has no snapshot '{name}': see `nacre fs snapshot ls`");
            OpError::new(ErrorCode::NotFound, text)
        })
    }

    /// Takes a managed snapshot of a directory, or returns the one of that name.
    pub async fn create_snapshot(&self, dir: u64, name: &str) -> Result<Snapshot> {
        if dir == ROOT && self.data().await?.1.is_subvolume() {
            return self.subvolumes.create_snapshot(&by_id(self.id), name, Metadata::new()).await;
        }
        self.send(SnapshotCommand::Create { dir, name: name.into() }).await?;
        self.snapshot(dir, name).await
    }

    /// Renames a snapshot, unless a job or a volume driver needs its name.
    pub async fn rename_snapshot(&self, id: u64, name: &str) -> Result<()> {
        self.send(SnapshotCommand::Rename { id, name: name.into() }).await.map(drop)
    }

    /// Removes a snapshot by its ID, if it exists.
    pub async fn remove_snapshot(&self, id: u64) -> Result<()> {
        match self.data().await?.1.is_subvolume() {
            true => self.subvolumes.remove_snapshot_by_id(self.id, id).await,
            false => self.send(SnapshotCommand::Remove { id }).await.map(drop),
        }
    }

    /// Whether a clone differs from the snapshot that it was created from, or is being written.
    pub async fn has_diverged(&self) -> Result<bool> {
        Ok(self.query::<Divergence>(SnapshotCommand::Divergence {}).await?.changed)
    }

    /// The bytes of file data that only snapshots have, by snapshot ID. What several need counts
    /// for the newest of them. This lists the tree's objects, and fails while some await recovery.
    pub async fn kept_bytes(&self) -> Result<BTreeMap<u64, u64>> {
        let ((pool, naming), kept) = (self.data().await?, RefCell::new(BTreeMap::new()));
        let listing = Listing { series: naming.series(), usage: true, ..Listing::default() };
        let add = |page: ListPage| {
            for (object, bytes) in page.objects.iter().filter(|one| !one.0.snap.is_head()) {
                *kept.borrow_mut().entry(object.snap.0).or_insert(0) += *bytes;
            }
            let text = "objects that await recovery cannot be measured: repeat this later";
            std::future::ready(match page.unknown {
                0 => Ok(()),
                _ => Err(OpError::new(ErrorCode::TryAgain, text)),
            })
        };
        pool.list_all(&listing, &|_| (), add).await?;
        Ok(kept.into_inner())
    }

    /// Sets the root's quota of files, which a subvolume's mounts may not change. 0 removes it.
    pub async fn limit_files(&self, max: u64) -> Result<()> {
        let command =
            MdsCommand::SetQuota { path: "/".into(), max_bytes: None, max_files: Some(max) };
        mds_request(&self.cluster, self.id, &command.to_json()).await.map(drop)
    }

    /// All directory quotas, by path, without a subvolume's size. The server reads every inode.
    pub async fn quotas(&self) -> Result<Vec<Quota>> {
        let (mut all, mut next) = (Vec::new(), Some(0));
        while let Some(cursor) = next {
            let page: QuotaPage = self.query(SnapshotCommand::Quotas { cursor }).await?;
            all.extend(page.quotas);
            next = page.next;
        }
        all.sort_by(|a, b| a.path.cmp(&b.path));
        Ok(all)
    }
}
