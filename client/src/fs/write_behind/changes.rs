//! Predicts the result of a change, applies it to the nodes, and queues it.
//!
//! A change that could fail is never queued: each function then returns `None`, and its caller
//! asks the server.

use crate::fs::Mount;
use crate::fs::layout::{DATA_OBJECT_BYTES, DIRECTORY, REGULAR, TYPE_MASK, is_file};
use crate::fs::nodes::Node;
use crate::fs::times::next_ctime;
use nacre_wire::messages::{
    FS_QUEUED_SUBVOLUME_LIMIT, FsChange, FsHold, FsInode, FsMake, FsName, FsOp, FsQueued,
    FsQueuedOp, FsRemove, FsReply, FsSeen,
};
use std::rc::Rc;

const PERMISSIONS: u32 = 0o7777;
const SET_GROUP_ID: u32 = 0o2000;

fn is_legal(name: &[u8]) -> bool {
    !matches!(name, b"" | b"." | b"..") && !name.contains(&b'/') && !name.contains(&0)
}

fn new_inode(ino: u64, make: &FsMake, dir: &FsInode, limit: u64) -> FsInode {
    let (is_directory, now) = (make.mode & TYPE_MASK == DIRECTORY, dir.ctime);
    let inherited = dir.mode & SET_GROUP_ID;
    FsInode {
        ino,
        mode: make.mode & (TYPE_MASK | PERMISSIONS) | if is_directory { inherited } else { 0 },
        uid: make.uid,
        gid: if inherited == 0 { make.gid } else { dir.gid },
        nlink: if is_directory { 2 } else { 1 },
        change: 1,
        atime: now,
        mtime: now,
        ctime: now,
        btime: now,
        parent: dir.ino,
        limit: if is_directory { 0 } else { limit },
        writer: dir.writer,
        ..FsInode::default()
    }
}

impl Mount {
    /// Creates a directory, or a file that the caller opens at once.
    pub(in crate::fs) async fn queue_make(self: &Rc<Mount>, make: &FsMake) -> Option<FsInode> {
        let (FsName { parent, name }, kind) = (&make.at, make.mode & TYPE_MASK);
        let is_opened = kind == REGULAR && make.hold() == FsHold::Exclusive;
        let is_valid = is_legal(name) && make.target.is_empty();
        if !(self.writes_behind() && is_valid && (is_opened || kind == DIRECTORY)) {
            return None;
        }
        self.prepare_directory(*parent, true).await;
        let has_room = is_opened || self.write_behind.borrow().delegations.has_room();
        let is_absent = self.nodes.borrow().get(*parent)?.find(name)?.is_none();
        let is_full = self.data.is_full() || self.write_behind.borrow().is_full;
        if !is_absent || !has_room || is_full || !self.may_queue(&[*parent], true) {
            return None;
        }
        let ino = self.write_behind.borrow().next_inode?;
        let mut dir = self.next_version(*parent)?;
        (dir.mtime, dir.entries) = (dir.ctime, dir.entries + 1);
        self.write_behind.borrow_mut().inode_taken(ino);
        if kind == DIRECTORY {
            dir.nlink += 1;
            self.write_behind.borrow_mut().delegations.used(ino, self.cluster.now());
        }
        let limit: u64 =
            if self.naming.is_subvolume() { FS_QUEUED_SUBVOLUME_LIMIT } else { DATA_OBJECT_BYTES };
        let inode = new_inode(ino, make, &dir, limit);
        self.nodes.borrow_mut().create(inode.clone());
        self.nodes.borrow_mut().name(*parent, name, Some(ino));
        self.apply(FsQueuedOp::Make(make.clone()), Some(dir), inode.clone());
        self.with_node(ino, |node| node.made = self.early.borrow().count());
        Some(inode)
    }

    /// Removes the only name of a file that this client has written and closed.
    pub(in crate::fs) async fn queue_unlink(self: &Rc<Mount>, at: &FsName) -> Option<()> {
        let closed_file = || {
            let nodes = self.nodes.borrow();
            let node = nodes.get(nodes.get(at.parent)?.find(&at.name)??)?;
            let is_last = is_file(&node.inode) && node.inode.nlink == 1;
            let is_unused = node.opens == 0 && node.uses == 0;
            let is_stored =
                !node.flushing && node.dirty.is_empty() && node.told_size == node.inode.size;
            (is_last && is_unused && is_stored && node.may_queue()).then_some(node.inode.ino)
        };
        self.writes_behind().then(closed_file)??;
        self.prepare_directory(at.parent, false).await;
        let ino = closed_file().filter(|&ino| self.may_queue(&[at.parent, ino], false))?;
        let (mut dir, file) = (self.next_version(at.parent)?, self.next_version(ino)?);
        (dir.mtime, dir.entries) = (dir.ctime, dir.entries.saturating_sub(1));
        let file = FsInode { nlink: 0, ctime: dir.ctime, ..file };
        // The server would refuse a size that is reported after the removal.
        self.with_node(ino, |node| (node.closing, node.untold) = (true, None));
        self.nodes.borrow_mut().name(at.parent, &at.name, None);
        let remove = FsRemove { at: at.clone(), directory: false, closed: ino };
        self.apply(FsQueuedOp::Remove(remove), Some(dir), file);
        Some(())
    }

    /// Changes permissions, owner or times.
    pub(in crate::fs) fn queue_change(self: &Rc<Mount>, change: FsChange) -> Option<FsInode> {
        if !self.may_queue(&[change.ino], false) {
            return None;
        }
        let old = self.next_version(change.ino)?;
        let time = |set: Option<i64>, is_now: bool| if is_now { Some(old.ctime) } else { set };
        let inode = FsInode {
            mode: old.mode & TYPE_MASK | change.mode.unwrap_or(old.mode) & PERMISSIONS,
            uid: change.uid.unwrap_or(old.uid),
            gid: change.gid.unwrap_or(old.gid),
            atime: time(change.atime, change.atime_now).unwrap_or(old.atime),
            mtime: time(change.mtime, change.mtime_now).unwrap_or(old.mtime),
            ..old
        };
        self.apply(FsQueuedOp::Change(change), None, inode.clone());
        Some(inode)
    }

    /// Drops the limit of a closed, unwritten file from its unsent creation. That saves a request.
    pub(in crate::fs) fn drop_unsent_limit(&self, node: &mut Node) {
        if !node.is_local_only() || node.uses > 0 || node.inode.size > 0 || node.wrote > 0 {
            return;
        }
        let mut pending = self.pending.borrow_mut();
        for seq in self.write_behind.borrow().unsent.iter().rev() {
            if let Some(FsOp::Queued(queued)) = pending.get_mut(seq).map(|open| &mut open.op)
                && queued.ino == node.inode.ino
                && matches!(queued.op, Some(FsQueuedOp::Make(_)))
            {
                (queued.stays_empty, node.inode.limit) = (true, 0);
                return;
            }
        }
    }

    /// An inode with the `ctime` and `change` of a change that is made now.
    fn next_version(&self, ino: u64) -> Option<FsInode> {
        let old = self.nodes.borrow().get(ino)?.inode.clone();
        let ctime = next_ctime(old.ctime, self.wall_ns());
        Some(FsInode { ctime, change: old.change + 1, ..old })
    }

    /// Queues `op`, after which the inodes are as given.
    fn apply(self: &Rc<Mount>, op: FsQueuedOp, dir: Option<FsInode>, inode: FsInode) {
        if let Some(dir) = &dir {
            self.write_behind.borrow_mut().delegations.used(dir.ino, self.cluster.now());
        }
        let (ino, wall_ns) = (inode.ino, inode.ctime);
        let seen = dir.into_iter().chain([inode]).map(|inode| FsSeen { inode, hold: 0, grant: 0 });
        let predicted = FsReply { seen: seen.collect(), ..FsReply::default() };
        self.follow_change(&op.clone().into(), &predicted, false);
        for FsSeen { inode, .. } in predicted.seen {
            self.with_node(inode.ino, |node| node.inode = inode);
        }
        self.enqueue(FsQueued { wall_ns, ino, stays_empty: false, op: Some(op) });
    }
}
