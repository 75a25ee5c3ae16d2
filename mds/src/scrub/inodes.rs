//! Visits all inodes by number, and checks each against its own rows and the allocator.

use super::counts::Count;
use super::{Check, Checker, Kind, Name, Phase};
use crate::place::{CHUNK_INODES, Place, key};
use crate::record::{QuotaRecord, ROOT, SYMLINK, TYPE_MASK, is_directory};
use crate::view::Step;
use bytes::Bytes;
use nacre_wire::messages::FsInode;
use prost::Message as _;

/// A longer cycle of directories is not detected.
const DEPTH_MAX: usize = 4096;
/// The rows that one repair removes.
const STRAY_ROWS_MAX: usize = 64;

impl Checker<'_, '_> {
    pub(super) fn sweep(&mut self, phase: Phase, chunk: u64) -> Step<()> {
        if chunk == 0 {
            let end = self.next_number()?.div_ceil(CHUNK_INODES);
            self.notes.chunks_end = self.notes.chunks_end.max(end).max(1);
        }
        if chunk >= self.notes.chunks_end {
            return Ok(());
        }
        let place = Place::Inodes(chunk);
        if !self.notes.is_unreadable(place) {
            let numbers = self.view.rows(place)?.keys().filter_map(|key| key::number(key));
            let mut numbers: Vec<u64> = numbers.filter(|&n| Place::of_inode(n) == place).collect();
            numbers.dedup();
            self.next.extend(numbers.into_iter().map(match phase {
                Phase::Names => Check::Names,
                Phase::Inodes => Check::Inode,
                _ => Check::Ancestors,
            }));
        }
        self.next.push(Check::Chunk(phase, chunk + 1));
        Ok(())
    }

    fn next_number(&mut self) -> Step<u64> {
        let row = self.view.rows(Place::Main)?.get(key::NEXT_INODE);
        Ok(row.and_then(|row| key::number(row)).unwrap_or(0))
    }

    /// The row of a session that is yet to use this inode number.
    fn reservation(&mut self, ino: u64) -> Step<Option<Bytes>> {
        let main = self.view.rows(Place::Main)?;
        for (row, value) in main.range(key::numbers(0)..=key::numbers(u64::MAX)) {
            self.cost += 1;
            let next = key::number(value).filter(|next| !next.is_multiple_of(CHUNK_INODES));
            if next.is_some_and(|next| next <= ino && next / CHUNK_INODES == ino / CHUNK_INODES) {
                return Ok(Some(row.clone()));
            }
        }
        Ok(None)
    }

    /// Whether no new file can get this number.
    pub(super) fn is_allocated(&mut self, ino: u64) -> Step<bool> {
        Ok((ROOT..self.next_number()?).contains(&ino) && self.reservation(ino)?.is_none())
    }

    /// Notes an existing inode. If the allocator is behind it, the sweep goes that far too.
    pub(super) fn note_number(&mut self, ino: u64) -> Step<()> {
        if ino >= self.next_number()? {
            self.notes.highest_unallocated = self.notes.highest_unallocated.max(ino);
            self.notes.chunks_end = self.notes.chunks_end.max(ino / CHUNK_INODES + 1);
        }
        Ok(())
    }

    pub(super) fn check_session_numbers(&mut self, ino: u64) -> Step<()> {
        if let Some(row) = self.reservation(ino)? {
            self.report(Kind::WrongNextInode, ino, "a client would reuse this inode number");
            self.view.set(Place::Main, row, None);
        }
        Ok(())
    }

    pub(super) fn check_next_inode(&mut self) -> Step<()> {
        let (next, highest) = (self.next_number()?, self.notes.highest_unallocated);
        if highest < next {
            return Ok(());
        }
        let detail = format!("the next inode number is {next}, but inode {highest} exists");
        self.report(Kind::WrongNextInode, 0, detail);
        let main = self.view.rows(Place::Main)?;
        let reserved = main.range(key::numbers(0)..=key::numbers(u64::MAX));
        let highest = reserved.filter_map(|(_, value)| key::number(value)).fold(highest, u64::max);
        let next = (highest / CHUNK_INODES + 1).saturating_mul(CHUNK_INODES).to_be_bytes();
        self.view.set(Place::Main, key::NEXT_INODE.into(), Some(Bytes::copy_from_slice(&next)));
        Ok(())
    }

    pub(super) fn check_inode(&mut self, ino: u64) -> Step<()> {
        if self.notes.unrepaired.contains(&ino) {
            return Ok(());
        }
        self.after_repair.push(Check::Inode(ino));
        let Some(mut inode) = self.inode(ino)? else { return self.remove_stray_rows(ino) };
        if self.is_deleted(&inode)? {
            return Ok(());
        }
        let names = self.back_links(ino)?;
        if self.has_orphan_row(ino)? {
            self.report(Kind::WrongPurge, ino, "the file has links, but is queued for deletion");
            self.view.set(Place::of_purge(ino), key::orphan(ino), None);
        } else if names.is_empty() && ino != ROOT {
            self.report(Kind::Unreachable, ino, "the inode has no name");
            if !self.notes.is_incomplete {
                self.link_in_lost_found(inode)?;
            }
        } else if !is_directory(&inode) && inode.nlink as usize != names.len() {
            let detail = format!("the link count is {} instead of {}", inode.nlink, names.len());
            self.report(Kind::WrongLinkCount, ino, detail);
            if names.len() > inode.nlink as usize || !self.notes.is_incomplete {
                inode.nlink = names.len() as u32;
                self.view.set_inode(&inode);
            }
        } else {
            self.check_fields(inode, &names)?;
        }
        Ok(())
    }

    fn check_fields(&mut self, mut inode: FsInode, names: &[Name]) -> Step<()> {
        let (ino, place) = (inode.ino, Place::of_inode(inode.ino));
        let (parent, xattrs) = (names.first().map_or(ROOT, |name| name.0), self.xattr_count(ino)?);
        let quota = self.view.row(place, &key::quota(ino))?;
        let detail = if is_directory(&inode) && inode.parent != parent {
            inode.parent = parent;
            "the directory records the wrong parent"
        } else if inode.xattrs != xattrs {
            inode.xattrs = xattrs;
            "the number of extended attributes and ACLs is wrong; some may be lost"
        } else if inode.mode & TYPE_MASK == SYMLINK && inode.size != inode.target.len() as u64 {
            inode.size = inode.target.len() as u64;
            "the symbolic link has the wrong size"
        } else if quota.is_some_and(|row| QuotaRecord::decode(row).is_err()) {
            self.view.set(place, key::quota(ino), None);
            "the quota is malformed, and has to be set again"
        } else {
            return Ok(());
        };
        self.report(Kind::BadInode, ino, detail);
        self.view.set_inode(&inode);
        Ok(())
    }

    pub(super) fn xattr_count(&mut self, ino: u64) -> Step<u32> {
        let mut count = 0;
        for prefix in [key::xattr(ino, &[]), key::acl(ino, false), key::acl(ino, true)] {
            count += self.keys(ino, &prefix)?.len() as u32;
        }
        Ok(count)
    }

    fn remove_stray_rows(&mut self, ino: u64) -> Step<()> {
        let keys = self.keys(ino, &key::inode(ino))?;
        if !keys.is_empty() {
            self.report(Kind::StrayRows, ino, "rows are left of an inode that does not exist");
        }
        if !self.notes.is_incomplete {
            for key in keys.into_iter().take(STRAY_ROWS_MAX) {
                self.view.set(Place::of_inode(ino), key, None);
            }
        }
        Ok(())
    }

    /// Every directory has one name by now, so only a cycle can cut it off from the root.
    pub(super) fn check_ancestors(&mut self, ino: u64) -> Step<()> {
        let Some(dir) = self.directory(ino)? else { return Ok(()) };
        if self.notes.unrepaired.contains(&ino) || self.is_deleted(&dir)? {
            return Ok(());
        }
        self.next.push(Check::Count(Box::new(Count::new(ino))));
        let mut at = dir.parent;
        for _ in 0..DEPTH_MAX {
            if at == ROOT || self.notes.unrepaired.contains(&at) {
                break;
            }
            if at == ino {
                return self.break_cycle(dir);
            }
            at = self.directory(at)?.map_or(ROOT, |above| above.parent);
        }
        Ok(())
    }

    fn break_cycle(&mut self, dir: FsInode) -> Step<()> {
        self.report(Kind::Unreachable, dir.ino, "the directory is its own ancestor");
        for name in self.back_links(dir.ino)? {
            if let Some(place) = self.entry_of(dir.ino, &name)? {
                self.view.set(place, self.entry_key(&name.1), None);
                self.after_repair.push(Check::Count(Box::new(Count::new(name.0))));
            }
            self.remove_back_link(dir.ino, &name);
        }
        self.link_in_lost_found(dir)
    }
}
