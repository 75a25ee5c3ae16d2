//! The virtual directory `.snap`, which every directory has unless a real entry has that name.

use super::layout::{SNAP_DIR_NAME, Scope, is_live};
use super::{Answer, Errno, FileSystem};
use bytes::Bytes;
use nacre_types::Feature;
use nacre_wire::errno::ENOENT;
use nacre_wire::messages::{FsInode, FsName, FsOp, FsRemove, FsRename};

/// Whether an inode is a `.snap`. The server never recalls one, so nothing of it may be cached.
pub(super) fn is_snap_dir(ino: u64) -> bool {
    Scope::split(ino).0 == Scope::SnapDir
}

impl FileSystem {
    /// Shows snapshots under another name than `.snap`. Call it before the first lookup.
    pub fn set_snap_dir_name(&self, name: &str) {
        self.mount.snap_dir_name.replace(name.to_owned().into());
    }

    pub(super) fn names_snap_dir(&self, name: &[u8]) -> bool {
        self.mount.snap_dir_name.borrow()[..] == *name
    }

    /// `.snap` is always reserved, because a real one would hide the snapshots from other mounts.
    fn is_reserved(&self, parent: u64, name: &Bytes) -> bool {
        (name == SNAP_DIR_NAME || self.names_snap_dir(name))
            && is_live(parent)
            && self.cluster().current_osdmap().is_some_and(|map| map.has(Feature::FsSnapshots))
    }

    /// What a name stands for that has no real entry.
    pub(super) async fn lookup_virtual(
        &self,
        parent: u64,
        name: &Bytes,
    ) -> Answer<Option<FsInode>> {
        match self.names_snap_dir(name) && self.is_reserved(parent, name) {
            true => self.attributes(Scope::SnapDir.join(parent)).await.map(Some),
            false => Ok(None),
        }
    }

    /// Fails with `errno` if a name stands for a virtual directory.
    pub(super) async fn refuse_virtual(&self, parent: u64, name: &Bytes, errno: u32) -> Answer<()> {
        match self.is_reserved(parent, name) && self.lookup_real(parent, name).await?.is_none() {
            true => Err(Errno(errno)),
            false => Ok(()),
        }
    }

    /// The request names the snapshot's inode, so that a repetition removes no newer namesake.
    pub(super) async fn remove_snapshot(&self, parent: u64, name: &Bytes) -> Answer<()> {
        let Some(root) = self.lookup_real(parent, name).await? else {
            // A killed predecessor may have removed it.
            return if self.mount.is_repeating() { Ok(()) } else { Err(Errno(ENOENT)) };
        };
        let at = FsName { parent, name: name.clone() };
        let remove = FsRemove { at, directory: true, closed: root.ino };
        self.mount.ask(FsOp::Remove(remove)).await.map(drop)
    }

    /// This names the snapshot's inode too.
    pub(super) async fn rename_snapshot(
        &self,
        parent: u64,
        from: &Bytes,
        to: &Bytes,
        flags: u32,
    ) -> Answer<()> {
        let Some(root) = self.lookup_real(parent, from).await? else {
            return if self.mount.is_repeating() { Ok(()) } else { Err(Errno(ENOENT)) };
        };
        let [from, to] = [from, to].map(|name| FsName { parent, name: name.clone() });
        self.mount.ask(FsOp::Rename(FsRename { from, to, flags, closed: root.ino })).await.map(drop)
    }
}
