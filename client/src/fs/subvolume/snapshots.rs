//! Snapshots of a subvolume's root, and clones of them.

use super::{Subvolumes, mds_request};
use crate::{ErrorCode, OpError, Result};
use nacre_admin::fs_tree::TreeCommand;
use nacre_admin::subvolume::{
    CloneSnapshot, CreateSnapshot, LsSnapshots, Metadata, RmSnapshot, Snapshot, Subvolume, by_id,
};
use nacre_admin::text::printable;

impl Subvolumes {
    /// Takes a managed snapshot, or returns the one of that name. Fails with `AlreadyExists` if
    /// `mkdir` took one of that name.
    pub async fn create_snapshot(
        &self,
        name: &str,
        snapshot: &str,
        metadata: Metadata,
    ) -> Result<Snapshot> {
        let found = self.get(name).await?;
        let (fs, name) = (self.fs.clone(), by_id(found.id));
        let create = CreateSnapshot { fs, name, snapshot: snapshot.into(), metadata };
        if !found.open
            && let Some(taken) = self.ask_if_closed(&create).await?
        {
            return Ok(taken);
        }
        let command =
            TreeCommand::CreateSnapshot { name: create.snapshot, metadata: create.metadata };
        mds_request(&self.cluster, found.id, &command.to_json()).await?;
        let taken = self.snapshot(&create.name, snapshot).await?;
        if !taken.managed {
            let text = format!("a snapshot '{snapshot}' already exists: choose another name");
            return Err(OpError::new(ErrorCode::AlreadyExists, text));
        }
        Ok(taken)
    }

    /// One snapshot of a subvolume.
    pub async fn snapshot(&self, name: &str, snapshot: &str) -> Result<Snapshot> {
        self.list_snapshots(Some(name), Some(snapshot)).await?.pop().ok_or_else(|| {
            let text = format!("subvolume '{name}' has no snapshot '{}'", printable(snapshot, 256));
            OpError::new(ErrorCode::NotFound, text)
        })
    }

    /// The snapshots of a subvolume, oldest first.
    pub async fn snapshots(&self, name: &str) -> Result<Vec<Snapshot>> {
        self.list_snapshots(Some(name), None).await
    }

    /// The snapshots of all subvolumes, removed ones too, or only those with one name.
    pub async fn all_snapshots(&self, named: Option<&str>) -> Result<Vec<Snapshot>> {
        self.list_snapshots(None, named).await
    }

    async fn list_snapshots(
        &self,
        name: Option<&str>,
        snapshot: Option<&str>,
    ) -> Result<Vec<Snapshot>> {
        let (name, snapshot) = (name.map(Into::into), snapshot.map(Into::into));
        let mut command = LsSnapshots { fs: self.fs.clone(), name, snapshot, after: None };
        let mut all = Vec::new();
        loop {
            let page = self.ask(&command).await?;
            all.extend(page.snapshots);
            command.after = page.next;
            if page.next.is_none() {
                return Ok(all);
            }
        }
    }

    /// Removes a snapshot. Its data stays until its last clone is purged.
    pub async fn remove_snapshot(&self, name: &str, snapshot: &str) -> Result<()> {
        let Snapshot { tree, id, .. } = self.snapshot(name, snapshot).await?;
        self.remove_snapshot_by_id(tree, id).await
    }

    pub(in crate::fs) async fn remove_snapshot_by_id(&self, tree: u32, id: u64) -> Result<()> {
        self.check_snapshot_removable(tree, id).await?;
        let remove = RmSnapshot { fs: self.fs.clone(), name: by_id(tree), id };
        self.change(tree, &remove, &TreeCommand::RemoveSnapshot { id }).await
    }

    /// Creates the subvolume `target` from a snapshot, without copying. Without `size`, it gets
    /// the size that the source had.
    pub async fn clone_snapshot(
        &self,
        name: &str,
        snapshot: &str,
        target: &str,
        size: Option<u64>,
        metadata: Metadata,
    ) -> Result<Subvolume> {
        let [fs, name, snapshot, target] = [&*self.fs, name, snapshot, target].map(String::from);
        self.ask(&CloneSnapshot { fs, name, snapshot, target, size, metadata }).await
    }
}
