//! Checking who may change an inode's mode, owner and times.
//!
//! The kernel checks that against the owner that it was given last, without requesting attributes.
//! Through a descriptor, a former owner would keep its rights after a `chown` on another machine.

use nacre_fuse::protocol::Errno;
use nacre_fuse::{Answer, acts_as_owner, acts_for_group};
use nacre_wire::messages::FsInode;
use std::cell::{Cell, RefCell};
use std::collections::HashMap;

#[derive(Clone, Copy)]
struct Given {
    uid: u32,
    /// The kernel was given another owner before, and may have ignored the newer attributes.
    has_changed: bool,
    gid: u32,
    has_group_changed: bool,
}

/// The owners of inodes in the kernel's cache.
#[derive(Default)]
pub struct Owners {
    given: RefCell<HashMap<u64, Given>>,
    /// The kernel may have inodes that are missing here.
    is_partial: Cell<bool>,
}

impl Owners {
    /// Notes that the kernel is given these attributes.
    pub fn note(&self, inode: &FsInode) {
        let mut all = self.given.borrow_mut();
        let first =
            Given { uid: inode.uid, has_changed: false, gid: inode.gid, has_group_changed: false };
        let given = all.entry(inode.ino).or_insert(first);
        given.has_group_changed |= std::mem::replace(&mut given.gid, inode.gid) != inode.gid;
        given.has_changed |= std::mem::replace(&mut given.uid, inode.uid) != inode.uid;
    }

    /// For an inode that the kernel has dropped, or whose owner it sets itself.
    pub fn forget(&self, ino: u64) {
        self.given.borrow_mut().remove(&ino);
    }

    pub fn retain(&self, stays: impl Fn(u64) -> bool) {
        self.given.borrow_mut().retain(|&ino, _| stays(ino));
        self.is_partial.set(true);
    }

    /// An owner that was dropped here counts as changed.
    fn get(&self, &FsInode { ino, uid, gid, .. }: &FsInode) -> Option<Given> {
        let dropped = Given { uid, has_changed: true, gid, has_group_changed: true };
        self.given.borrow().get(&ino).copied().or(self.is_partial.get().then_some(dropped))
    }

    /// Whether the kernel may have judged the thread `pid` by a former group of the inode, and the
    /// thread has no right to the group `gid`.
    pub fn lacks_group(&self, current: &FsInode, gid: u32, pid: u32) -> bool {
        let Some(given) = self.get(current) else { return false };
        let is_current = given.gid == current.gid;
        (given.has_group_changed || !is_current) && !acts_for_group(pid, gid).unwrap_or(is_current)
    }

    /// `EPERM` if the kernel may have taken the thread `pid` for the owner, and it is not.
    pub fn check(&self, current: &FsInode, pid: u32) -> Answer<()> {
        let Some(given) = self.get(current) else { return Ok(()) };
        let is_current = given.uid == current.uid;
        if is_current && !given.has_changed {
            return Ok(());
        }
        let is_allowed = acts_as_owner(pid, current.uid).unwrap_or(is_current);
        if is_allowed { Ok(()) } else { Err(Errno::PERM) }
    }
}
