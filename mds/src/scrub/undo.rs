//! The undo log: a stack with the old and new rows of each repair, written in the repair's batch.
//!
//! It omits the allocator and the purge queue, whose old values would destroy files.

use super::checker::valid_inode;
use crate::place::{Place, key};
use crate::view::{Step, View};
use bytes::Bytes;
use nacre_wire::messages::FsInode;
use prost::Message as _;
use std::time::Duration;

/// How long after the latest repair the log is removed.
const RETENTION: Duration = Duration::from_secs(7 * 24 * 3600);
/// Repairs in one object.
const PAGE_REPAIRS: u64 = 256;
/// A repair is stored in pieces of this size, which every omap accepts.
const PIECE_BYTES: usize = 32 << 10;

/// The extent of the log.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct UndoLog {
    /// The number of repairs.
    #[prost(uint64, tag = "1")]
    length: u64,
    /// The objects that exist.
    #[prost(uint64, tag = "2")]
    pages: u64,
    #[prost(sint64, tag = "3")]
    expires_ns: i64,
    /// The scrub that made the newest repair; 0 if there is none.
    #[prost(uint64, tag = "4")]
    pub scrub: u64,
}

#[derive(Clone, PartialEq, Eq, prost::Message)]
struct Repair {
    /// The scrub that made the repair before this one.
    #[prost(uint64, tag = "1")]
    previous_scrub: u64,
    #[prost(message, repeated, tag = "2")]
    rows: Vec<Row>,
}

#[derive(Clone, PartialEq, Eq, prost::Message)]
struct Row {
    /// As `Place::to_numbers` returns it.
    #[prost(uint64, repeated, tag = "1")]
    place: Vec<u64>,
    #[prost(bytes = "bytes", tag = "2")]
    key: Bytes,
    #[prost(bytes = "bytes", optional, tag = "3")]
    old: Option<Bytes>,
    #[prost(bytes = "bytes", optional, tag = "4")]
    new: Option<Bytes>,
}

impl Row {
    fn place(&self) -> Option<Place> {
        let [kind, a, b, c] = self.place[..] else { return None };
        Place::from_numbers(kind as u32, a, b as u32, c).filter(|&place| is_logged(place))
    }

    /// Whether the row is as the repair left it, apart from versions and count generations.
    fn is_unchanged(&self, place: Place, present: Option<&Bytes>) -> bool {
        let (Place::Inodes(_), Some(ino), Some(present), Some(new)) =
            (place, key::number(&self.key), present, &self.new)
        else {
            return present == self.new.as_ref();
        };
        let inode = |row| valid_inode(ino, row).map(|inode| FsInode { change: 0, ..inode });
        present == new
            || key::back_links(ino).contains(&self.key)
            || self.key == key::inode(ino) && inode(present) == inode(new)
    }
}

fn is_logged(place: Place) -> bool {
    matches!(place, Place::Inodes(_) | Place::Names { .. })
}

impl UndoLog {
    /// Adds the view's changes as one repair.
    pub fn push(&mut self, view: &mut View<'_>, scrub: u64) -> Step<()> {
        let mut repair = Repair { previous_scrub: self.scrub, rows: Vec::new() };
        for (place, rows) in view.outcome.rows.clone().into_iter().filter(|one| is_logged(one.0)) {
            let (before, (kind, a, b, c)) = (view.rows(place)?, place.to_numbers());
            repair.rows.extend(rows.into_iter().map(|(key, new)| {
                let old = before.get(&key).cloned();
                Row { place: vec![kind.into(), a, b.into(), c], key, old, new }
            }));
        }
        if repair.rows.is_empty() {
            return Ok(());
        }
        // A clone inherits the rows of its source's log.
        take(view, self.length)?;
        let page = self.length / PAGE_REPAIRS;
        for (piece, bytes) in (0_u64..).zip(repair.encode_to_vec().chunks(PIECE_BYTES)) {
            let key = [self.length.to_be_bytes(), piece.to_be_bytes()].concat();
            view.set(Place::Undo(page), key.into(), Some(Bytes::copy_from_slice(bytes)));
        }
        let expires_ns = view.now.saturating_add(RETENTION.as_nanos() as i64);
        *self =
            UndoLog { length: self.length + 1, pages: self.pages.max(page + 1), expires_ns, scrub };
        Ok(())
    }

    /// Removes the newest repair, and reverts it unless one of its rows has changed since.
    /// Returns whether it did.
    pub fn pop(&mut self, view: &mut View<'_>) -> Step<bool> {
        self.length = self.length.saturating_sub(1);
        let repair = Repair::decode(&take(view, self.length)?[..]).unwrap_or_default();
        self.scrub = repair.previous_scrub;
        let mut old_rows = Vec::new();
        for row in &repair.rows {
            let Some(place) = row.place() else { return Ok(false) };
            if !row.is_unchanged(place, view.row(place, &row.key)?.as_ref()) {
                return Ok(false);
            }
            old_rows.push((place, row.key.clone(), row.old.clone()));
        }
        old_rows.into_iter().for_each(|(place, key, old)| view.set(place, key, old));
        Ok(!repair.rows.is_empty())
    }

    /// Empties an expired log. Each call returns one of its objects, for the caller to remove.
    pub fn expire(&mut self, now_ns: i64) -> Option<Place> {
        let pages = self.pages.checked_sub(1).filter(|_| now_ns >= self.expires_ns)?;
        *self = UndoLog { pages, ..UndoLog::default() };
        Some(Place::Undo(pages))
    }
}

/// Removes the pieces of a repair, and returns them joined.
fn take(view: &mut View<'_>, number: u64) -> Step<Vec<u8>> {
    let (place, mut bytes) = (Place::Undo(number / PAGE_REPAIRS), Vec::new());
    for (key, piece) in view.rows(place)?.range(key::inode(number)..key::inode(number + 1)) {
        bytes.extend_from_slice(piece);
        view.set(place, key.clone(), None);
    }
    Ok(bytes)
}
