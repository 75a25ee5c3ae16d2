//! The rows that this layer saves for a successor: open handles, and losses that are not reported.

use bytes::Bytes;
use nacre_client::fs::{FileSystem as Files, HandoffError, HandoffKey, HandoffStore};
use nacre_fuse::Handoff;
use std::cell::Cell;
use std::collections::BTreeSet;
use std::rc::Rc;

/// By kind and handle: the request that opened it, inode, flags, user and group.
const HANDLES: u8 = 8;
/// By kind: the last handle that was given out.
const LAST_HANDLES: u8 = 9;
/// By inode, empty.
const LOSSES: u8 = 10;
/// By kind and handle: the truncation request that has followed a failed direct write, or 0, and
/// what `KernelSizes::export` returned.
const FAILED_WRITES: u8 = 11;
/// By inode and handle, empty: a file that is open in a lost session.
const LOST_HANDLES: u8 = 12;

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Kind {
    File = 0,
    Directory = 1,
}

/// A file or directory that the kernel has open.
pub struct SavedHandle {
    pub kind: Kind,
    pub handle: u64,
    pub ino: u64,
    /// Those of open(2).
    pub flags: u32,
    /// User and group when it was opened.
    pub owner: (u32, u32),
}

pub struct Saved {
    handoff: Rc<Handoff>,
    /// The request that is being polled.
    pub request: Cell<u64>,
}

impl Saved {
    pub fn new(handoff: Rc<Handoff>) -> Rc<Saved> {
        Rc::new(Saved { handoff, request: Cell::new(0) })
    }

    pub fn opened(&self, files: &Files, kind: Kind, handle: u64, ino: u64, flags: u32) {
        let (uid, gid) = files.cached_owner(ino).unwrap_or_default();
        let row = [self.request.get(), ino, flags.into(), uid.into(), gid.into()];
        self.handoff.put_numbers((HANDLES, kind as u64, handle), &row);
        self.handoff.put_numbers((LAST_HANDLES, kind as u64, 0), &[handle]);
    }

    pub fn closed(&self, kind: Kind, handle: u64) {
        self.handoff.remove((HANDLES, kind as u64, handle));
        self.handoff.remove((FAILED_WRITES, kind as u64, handle));
    }

    /// With `is_truncating`, the failures count only until the current request is answered.
    pub fn set_failed_writes(&self, handle: u64, failures: [u64; 5], is_truncating: bool) {
        let request = if is_truncating { self.request.get() } else { 0 };
        let row = [&[request][..], &failures].concat();
        self.handoff.put_numbers((FAILED_WRITES, Kind::File as u64, handle), &row);
    }

    /// The failures that still count, with their handles.
    pub fn failed_writes(&self, unanswered: &BTreeSet<u64>) -> Vec<(u64, [u64; 5])> {
        let counting = |((_, _, handle), row): (HandoffKey, Vec<u64>)| {
            let [request, failures @ ..] = *row.first_chunk::<6>()?;
            (request == 0 || unanswered.contains(&request)).then_some((handle, failures))
        };
        self.handoff.number_rows(FAILED_WRITES).into_iter().filter_map(counting).collect()
    }

    /// The open handles. One whose request is `unanswered` never reached the kernel, and is dropped.
    pub fn handles(&self, unanswered: &BTreeSet<u64>) -> Result<Vec<SavedHandle>, HandoffError> {
        let mut handles = Vec::new();
        for ((_, kind, handle), row) in self.handoff.number_rows(HANDLES) {
            let [request, ino, flags, uid, gid, ..] = row[..] else {
                return Err(HandoffError::Damaged(HANDLES));
            };
            let kind = if kind == Kind::File as u64 { Kind::File } else { Kind::Directory };
            let (flags, owner) = (flags as u32, (uid as u32, gid as u32));
            match unanswered.contains(&request) {
                true => self.closed(kind, handle),
                false => handles.push(SavedHandle { kind, handle, ino, flags, owner }),
            }
        }
        Ok(handles)
    }

    pub fn last_handle(&self, kind: Kind) -> u64 {
        let mut rows = self.handoff.number_rows(LAST_HANDLES).into_iter();
        rows.find(|(key, _)| key.1 == kind as u64).and_then(|(_, mut row)| row.pop()).unwrap_or(0)
    }

    /// Replaces a lost session and its handles with a new one, in one commit.
    pub fn begin_session(self: &Rc<Saved>, files: &Files, losses: &BTreeSet<u64>) {
        self.commit();
        [self.rows(HANDLES), self.rows(FAILED_WRITES)]
            .into_iter()
            .flatten()
            .for_each(|(key, _)| self.remove(key));
        losses.iter().for_each(|&ino| self.put((LOSSES, ino, 0), &[]));
        files.start_handoff(self.clone());
    }

    pub fn add_lost_handles(&self, handles: &[(u64, u64)]) {
        handles.iter().for_each(|&(ino, handle)| self.put((LOST_HANDLES, ino, handle), &[]));
    }

    pub fn remove_lost_handle(&self, ino: u64, handle: u64) {
        self.remove((LOST_HANDLES, ino, handle));
    }

    pub fn lost_handles(&self) -> Vec<(u64, u64)> {
        self.rows(LOST_HANDLES).into_iter().map(|((_, ino, handle), _)| (ino, handle)).collect()
    }

    pub fn losses(&self) -> BTreeSet<u64> {
        self.rows(LOSSES).into_iter().map(|((_, ino, _), _)| ino).collect()
    }

    pub fn loss_reported(&self, ino: u64) {
        self.remove((LOSSES, ino, 0));
    }
}

impl HandoffStore for Saved {
    fn put(&self, key: HandoffKey, value: &[u8]) {
        self.handoff.put(key, value);
    }

    fn remove(&self, key: HandoffKey) {
        self.handoff.remove(key);
    }

    fn commit(&self) {
        self.handoff.commit();
    }

    fn rows(&self, table: u8) -> Vec<(HandoffKey, Bytes)> {
        self.handoff.rows(table)
    }
}
