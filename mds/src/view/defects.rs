//! Recognizes damage that a request runs into, so that a loss does not read as absence.
//!
//! A lost object reads like an empty one. But a directory's inode counts its names, and each name
//! leads to an inode. Both hold after every journal batch, so a difference is damage. No object is
//! read for these checks unless the tree is known to be damaged, a fragment has read as empty, or a
//! listing was interrupted.

use super::{Found, Step, Stop, View, fragments};
use nacre_wire::errno::{EIO, ENOTEMPTY, ESTALE};
use nacre_wire::messages::FsInode;

/// Damage that a request has run into.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Defect {
    /// The entries of this directory are lost or malformed, or differ from its count.
    Entries(u64),
    /// This inode is lost or malformed.
    Inode(u64),
}

impl View<'_> {
    /// Notes damage for the cluster's health, and returns the error for the request.
    pub fn fail_with(&mut self, defect: Defect) -> Stop {
        self.defect.get_or_insert(defect);
        Stop::Errno(EIO)
    }

    /// The number of a directory's names before this request, if all of its fragments were read.
    pub fn count_names(&self, dir: &FsInode) -> Step<Option<u64>> {
        let count = self.table.name_count(dir.ino, dir.layers);
        if count.is_none()
            && (self.is_damaged || self.table.has_empty_fragment(dir.ino, dir.layers))
        {
            self.read_uncounted(dir)?;
        }
        Ok(count)
    }

    /// Loads the fragments of a directory whose names this server has not counted.
    pub fn read_uncounted(&self, dir: &FsInode) -> Step<()> {
        // One at a time: together they may not fit into the cache.
        let unread = fragments(dir.ino, dir.layers).find(|&one| !self.table.is_counted(one));
        unread.map_or(Ok(()), |place| Err(Stop::Load(vec![place])))
    }

    /// Fails if a directory has lost names. Call this before a client learns that one is absent.
    pub fn require_all_names(&mut self, dir: &FsInode) -> Step<()> {
        // The program has seen such a change succeed, and a failure would evict its client.
        if self.is_redo || self.is_queued {
            return Ok(());
        }
        match self.count_names(dir)? {
            Some(count) if count < dir.entries => Err(self.fail_with(Defect::Entries(dir.ino))),
            _ => Ok(()),
        }
    }

    /// Fails unless a directory is empty by its inode, and by its fragments as far as they are read.
    pub fn require_empty(&mut self, dir: &FsInode) -> Step<()> {
        match self.count_names(dir)? {
            Some(count) if count != dir.entries => Err(self.fail_with(Defect::Entries(dir.ino))),
            _ if dir.entries > 0 => Err(Stop::Errno(ENOTEMPTY)),
            _ => Ok(()),
        }
    }

    /// Reads the inode of a name with `read`, such as [`View::current`]. It must exist.
    pub fn target(
        &mut self,
        name: &Found,
        read: impl FnOnce(&mut Self, u64) -> Step<FsInode>,
    ) -> Step<FsInode> {
        match read(self, name.record.ino) {
            Err(Stop::Errno(ESTALE)) => Err(self.fail_with(Defect::Inode(name.record.ino))),
            result => result,
        }
    }
}
