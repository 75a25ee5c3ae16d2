//! Saving the buffers and sizes of files.
//!
//! A change stays saved for a while after it has reached the OSDs. Writing it again is harmless as
//! long as no other client has had the file, and it is dropped before the file is released.

use super::Handoff;
use super::rows::{CHANGES, ChangeRow, FILES, FileRow, Unsynced};
use crate::fs::nodes::Node;
use crate::fs::{Answer, Errno, Mount};
use bytes::Bytes;
use nacre_wire::errno::ENOSPC;
use nacre_wire::messages::{FsHold, FsInode};
use prost::Message as _;
use std::collections::VecDeque;
use std::ops::Range;

/// Beyond it, a writer waits until its file is written back. The buffers' own limit does not bound
/// the store, which keeps overwritten data too.
const DATA_BYTES_MAX: usize = 32 << 20;
/// What a saved change takes besides its data.
const CHANGE_BYTES: usize = 128;

struct SavedChange {
    number: u64,
    /// It is obsolete once this many of the file's writes are at the OSDs.
    wrote: u64,
    bytes: usize,
}

/// What the store has of one file.
#[derive(Default)]
pub(super) struct SavedFile {
    pub(super) row: FileRow,
    changes: VecDeque<SavedChange>,
    /// The last removal that has begun.
    removal: Option<ChangeRow>,
}

impl Handoff {
    /// Notes that the store has a change of this file.
    pub(super) fn index_change(&self, node: &Node, number: u64, change: &ChangeRow) {
        let bytes = CHANGE_BYTES + change.data.len();
        self.data_bytes.set(self.data_bytes.get() + bytes);
        let mut files = self.files.borrow_mut();
        let changes = &mut files.entry(node.inode.ino).or_default().changes;
        changes.push_back(SavedChange { number, wrote: node.wrote, bytes });
    }

    fn put_change(&self, node: &Node, change: &ChangeRow) {
        let ino = node.inode.ino;
        let last = self.files.borrow().get(&ino).and_then(|file| Some(file.changes.back()?.number));
        let number = last.map_or(0, |last| last + 1);
        self.store.put((CHANGES, ino, number), &change.encode_to_vec());
        self.index_change(node, number, change);
    }

    fn put_file(&self, ino: u64, node: Option<&Node>) {
        let mut files = self.files.borrow_mut();
        let file = files.entry(ino).or_default();
        let written = node
            .filter(|node| node.hold == FsHold::Exclusive && (node.cutting || !node.is_synced()));
        let flushed = written.map_or(u64::MAX, |node| node.flushed);
        while let Some(change) = file.changes.pop_front_if(|change| change.wrote <= flushed) {
            self.store.remove((CHANGES, ino, change.number));
            self.data_bytes.set(self.data_bytes.get() - change.bytes);
        }
        file.removal.take_if(|_| written.is_none_or(|node| !node.cutting));
        let unsynced = written.map(|node| {
            let FsInode { size, mtime, ctime, .. } = node.inode;
            let removal = file.removal.clone();
            let is_stamped = node.is_stamped();
            Unsynced { size, safe_size: node.safe_size, mtime, ctime, removal, is_stamped }
        });
        let row = FileRow { unsynced, error: node.map_or(0, |node| node.error) };
        let is_empty = row == FileRow::default();
        if row != file.row {
            match is_empty {
                true => self.store.remove((FILES, ino, 0)),
                false => self.store.put((FILES, ino, 0), &row.encode_to_vec()),
            }
            file.row = row;
        }
        if is_empty {
            files.remove(&ino);
        }
    }
}

impl Mount {
    /// The store, unless a recovery is in progress. That changes no row of a file, so that the next
    /// successor can start it again.
    fn file_handoff(&self) -> Option<&Handoff> {
        self.handoff().filter(|handoff| handoff.recovery.borrow().is_none())
    }

    /// Stages a file's size and times, and the removal of the changes that were written back.
    pub(super) fn save_file(&self, ino: u64) {
        if let Some(handoff) = self.file_handoff() {
            handoff.put_file(ino, self.nodes.borrow().get(ino));
        }
    }

    /// Saves how much of a file is stored. A successor that reported less would void its stamp.
    pub(in crate::fs) fn save_stored_size(&self, ino: u64) {
        if let Some(handoff) = self.file_handoff() {
            self.save_file(ino);
            handoff.store.commit();
        }
    }

    /// Waits until the store has room for a write. Returns its result if a predecessor has done it.
    pub(in crate::fs) async fn begin_saved_write(&self, ino: u64) -> Answer<Option<FsInode>> {
        let Some(handoff) = self.file_handoff() else { return Ok(None) };
        let former = handoff.former_write();
        if former.is_none() && handoff.data_bytes.get() >= DATA_BYTES_MAX {
            match self.until_flushed(ino).await {
                // The write itself finds that out, unless it comes from a mapping and must be kept.
                Err(Errno(ENOSPC)) if handoff.data_bytes.get() < 4 * DATA_BYTES_MAX => {}
                flushed => flushed?,
            }
            let saved: Vec<u64> = handoff.files.borrow().keys().copied().collect();
            saved.into_iter().for_each(|ino| self.save_file(ino));
        }
        Ok(former)
    }

    /// Saves a range that has just been written into a file's buffer.
    pub(in crate::fs) fn save_write(&self, node: &Node, range: &Range<u64>) {
        let Some(handoff) = self.file_handoff() else { return };
        for (start, data) in node.dirty.copy(range.start, range.end) {
            handoff.put_change(node, &ChangeRow { start, end: start + data.len() as u64, data });
        }
        handoff.put_file(node.inode.ino, Some(node));
        handoff.note_write(&node.inode);
        handoff.store.commit();
    }

    /// Saves that the removal of a range begins, which a successor has to finish.
    pub(in crate::fs) fn save_removal(&self, ino: u64, range: &Range<u64>) {
        let nodes = self.nodes.borrow();
        let Some((handoff, node)) = self.file_handoff().zip(nodes.get(ino)) else { return };
        let removal = ChangeRow { start: range.start, end: range.end, data: Bytes::new() };
        handoff.put_change(node, &removal);
        handoff.files.borrow_mut().entry(ino).or_default().removal = Some(removal);
        handoff.put_file(ino, Some(node));
        let size = if range.end == u64::MAX { range.start } else { node.inode.size };
        handoff.note_removal(&FsInode { size, ..node.inode.clone() });
        handoff.store.commit();
    }
}
