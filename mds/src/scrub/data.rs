//! Checks data objects against their inodes.
//!
//! A listing is out of date when it arrives. An object is therefore damage only if its inode does
//! not account for it, a later `stat` still finds it, and the inode has not changed in between.

use super::objects::DataObject;
use super::{Checker, Kind};
use crate::place::{Place, key};
use crate::record::{DATA_OBJECT_BYTES, is_file};
use crate::view::Step;
use nacre_client::fs::SizeStamp;
use nacre_wire::messages::FsHold;

impl Checker<'_, '_> {
    pub(super) fn check_data(&mut self, object: DataObject) -> Step<()> {
        let DataObject { ino, generation, .. } = object;
        // A clone still inherits the data of the files that it has deleted.
        if object.is_inherited && !self.notes.lost.contains_key(&ino)
            || self.view.row(Place::of_purge(ino), &key::purge(ino, generation))?.is_some()
        {
            return Ok(());
        }
        if let Some(inode) = self.inode(ino)? {
            let is_inside = inode.generation == generation
                && object.offset() + DATA_OBJECT_BYTES <= inode.limit.max(inode.size);
            let has_writer = !self.view.holds.others_at_most(ino, 0, FsHold::Shared);
            if is_inside || has_writer || self.is_deleted(&inode)? {
                return Ok(());
            }
        }
        // Only its first object starts the watch: a later one would hide a change in between.
        if self.notes.suspects.first().is_none_or(|last| last.ino != ino) {
            self.notes.unchanged.insert(ino);
        }
        self.notes.suspects.insert(object);
        Ok(())
    }

    /// The repair keeps every byte that may have been synced.
    pub(super) fn check_unknown_size(&mut self, ino: u64) -> Step<()> {
        if let Some(mut inode) = self.inode(ino)?.filter(|inode| self.view.is_abandoned(inode)) {
            let (size, end) = (inode.size, SizeStamp::size_max(inode.size, inode.limit));
            let detail = format!("the size is between {size} and {end}, and cannot be read");
            self.report(Kind::UnknownSize, ino, detail);
            (inode.size, inode.writer) = (end, 0);
            self.view.set_inode(&inode);
        }
        Ok(())
    }

    /// `size` is 0 for an object that is gone, and for one that only hides an inherited object.
    pub(super) fn check_data_size(&mut self, object: DataObject, size: u64) -> Step<()> {
        let DataObject { ino, generation, .. } = object;
        if size == 0 || !self.notes.unchanged.contains(&ino) {
            return Ok(());
        }
        let end = object.offset() + size.min(DATA_OBJECT_BYTES);
        match self.inode(ino)? {
            Some(mut inode) if is_file(&inode) && inode.generation == generation => {
                if end > inode.limit.max(inode.size) {
                    let detail = format!("the size is {}, but data reaches to {end}", inode.size);
                    self.report(Kind::DataPastEnd, ino, detail);
                    (inode.size, inode.limit) = (end, end);
                    self.view.set_inode(&inode);
                }
            }
            None if self.is_allocated(ino)? => match self.notes.lost(ino) {
                Some(lost) => lost.data = lost.data.max(Some((generation, end))),
                None => {
                    let detail = "data belongs to no file; one scrub cannot recover this many";
                    self.report(Kind::OrphanData, ino, detail);
                }
            },
            // Any writer can create such an object, so it must not replace a file's content.
            _ => {
                let detail = format!("object {} is not part of any file", object.name());
                self.report(Kind::StrayData, ino, detail);
            }
        }
        Ok(())
    }
}
