//! Replies with names and attributes, and how long the kernel may cache each.
//!
//! Only the attributes of a `GETATTR` are cached: every kernel orders those against an invalidation.

use super::Served;
use crate::attributes::{entry, stat};
use crate::in_flight::Serving;
use crate::metadata::{CACHED_NAME_BYTES_MAX, Metadata};
use nacre_fuse::Invalidator;
use nacre_fuse::protocol::{Caller, Entry, Found, Stat};
use nacre_wire::messages::FsInode;
use std::time::Duration;

/// Owners and sizes are kept for open files, and for this many to twice as many other inodes.
const RECENT_INODES_MAX: usize = 50_000;

impl Served {
    /// Lets the kernel cache names and attributes, in this session and all later ones.
    pub fn cache_metadata(&self, kernel: Invalidator) {
        self.metadata.get_or_init(|| Metadata::new(kernel)).attach(&self.files());
    }

    /// Notes that the kernel may have an inode locked until the result is dropped.
    pub(super) fn locking(&self, ino: u64) -> Option<Serving<'_>> {
        self.metadata.get().map(|metadata| metadata.in_flight.begin(ino))
    }

    /// Notes that the kernel is given these attributes.
    pub(super) fn note_attributes(&self, inode: &FsInode) {
        let mut recent = self.recent.borrow_mut();
        if recent.len() >= RECENT_INODES_MAX {
            let stays = |ino| recent.contains(&ino) || self.open_files.is_open(ino);
            self.owners.retain(stays);
            self.sizes.retain(stays);
            recent.clear();
        }
        recent.insert(inode.ino);
        self.open_files.note_attributes(inode);
        self.owners.note(inode);
        self.sizes.given(inode.ino, inode.size);
    }

    pub(super) fn entry(&self, inode: &FsInode) -> Entry {
        self.note_attributes(inode);
        entry(inode, self.files().known_allocation(inode), self.root)
    }

    /// The reply to a call that has created a name.
    pub(super) fn new_entry(
        &self,
        caller: Caller,
        parent: u64,
        name: &[u8],
        inode: &FsInode,
    ) -> Entry {
        let mut entry = self.entry(inode);
        if name.len() <= CACHED_NAME_BYTES_MAX {
            entry.entry_valid = self.files().name_timeout(parent, name, inode, caller.pid);
        }
        entry
    }

    /// The reply to a lookup.
    pub(super) fn found(
        &self,
        caller: Caller,
        parent: u64,
        name: &[u8],
        inode: Option<FsInode>,
    ) -> Found {
        if let Some(inode) = &inode {
            self.files().name_found(parent, name, inode);
        }
        let may_cache = name.len() <= CACHED_NAME_BYTES_MAX && !matches!(name, b"." | b"..");
        let valid = match &inode {
            _ if !may_cache => Duration::ZERO,
            Some(inode) => self.files().name_timeout(parent, name, inode, caller.pid),
            None if self.metadata.get().is_some_and(|cache| cache.has_whiteouts.get()) => {
                Duration::ZERO
            }
            None => self.files().absence_timeout(parent, name, caller.pid),
        };
        match inode {
            Some(inode) => Entry { entry_valid: valid, ..self.entry(&inode) }.into(),
            None => Found::Nothing { valid },
        }
    }

    pub(super) fn stat(&self, inode: &FsInode) -> Stat {
        self.note_attributes(inode);
        stat(inode, self.files().known_allocation(inode), self.root)
    }

    /// The reply to a `GETATTR`.
    pub(super) fn cached_stat(&self, thread: u32, inode: &FsInode, allocated: u64) -> Stat {
        self.note_attributes(inode);
        // A read through a lost handle fails only if the kernel requests attributes for it.
        if self.open_files.has_lost(inode.ino) {
            return stat(inode, allocated, self.root);
        }
        let valid = self.files().attributes_timeout(inode, allocated, thread);
        Stat { valid, ..stat(inode, allocated, self.root) }
    }
}
