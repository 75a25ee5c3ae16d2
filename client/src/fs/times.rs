//! Times that are reported to the server together with a file's size.
//!
//! `tar`, `cp -p` and `rsync` set the modification time and the owner of each file before they
//! close it. A writer reports its times anyway, so a change of nothing else needs no request.

use super::{Answer, Changes, Mount, When};
use nacre_wire::messages::{FsHold, FsInode};
use std::rc::Rc;

impl Mount {
    /// Applies a change without the server, if the next report of the file's size can carry it.
    pub(super) fn change_locally(&self, ino: u64, changes: &Changes) -> Option<FsInode> {
        let mut nodes = self.nodes.borrow_mut();
        let node = nodes.get_mut(ino).filter(|node| node.hold == FsHold::Exclusive)?;
        if changes.mtime.is_some() && !node.dirty.is_empty() && !node.is_refused() {
            // The program has most likely finished writing, and its `close` will wait for this.
            self.start_flush(node);
        }
        let keeps = |new: Option<u32>, old: u32| new.is_none_or(|new| new == old);
        let changes_only_times = changes.atime.is_none()
            && changes.mode.is_none()
            && keeps(changes.uid, node.inode.uid)
            && keeps(changes.gid, node.inode.gid);
        let will_report = node.untold.is_some() && node.opens > 0 && !node.is_refused();
        let stays = self.has_lease() && !node.recalled && !node.is_leaving() && !node.cutting;
        if !(changes_only_times && will_report && stays && self.takes_early.get()) {
            return None;
        }
        node.inode.ctime = self.wall_ns();
        node.inode.mtime = match changes.mtime {
            Some(When::At(ns)) => ns,
            Some(When::Now) => node.inode.ctime,
            None => node.inode.mtime,
        };
        self.local_times.borrow_mut().insert(ino);
        Some(node.inode.clone())
    }

    /// Makes the times durable that were changed without the server.
    pub(super) async fn sync_local_times(self: &Rc<Mount>) -> Answer<()> {
        self.forget_reported_times();
        let files: Vec<u64> = self.local_times.borrow().iter().copied().collect();
        futures_util::future::try_join_all(files.into_iter().map(|ino| self.tell(ino))).await?;
        Ok(())
    }

    pub(super) fn forget_reported_times(&self) {
        let nodes = self.nodes.borrow();
        let is_pending = |ino: &u64| nodes.get(*ino).is_some_and(|node| !node.is_synced());
        self.local_times.borrow_mut().retain(is_pending);
    }
}
