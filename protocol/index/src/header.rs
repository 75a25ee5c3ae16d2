//! The header of a range: which keys it answers for, what it holds, and what goes on with it.

use crate::call::{QuotaEpochs, Reason, Refused};
use crate::keys::Kind;
use crate::record::Version;
use bytes::Bytes;
use prost::Message as _;

/// Of orders and of numbers that a header gives out: beyond any clock, and there is room above it.
pub const ORDER_MAX: u64 = 1 << 62;

/// Changes of a range are in `header`; the row is written with each of them.
///
/// **Invariant (s3 B3):** the ranges of a tree tile its keys. `low` never changes: a split takes
/// keys from the end, and a merge gives all of a range to its left neighbour.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Header {
    /// The first key it answers for.
    #[prost(bytes = "bytes", tag = "1")]
    pub low: Bytes,
    /// The first key it does not answer for; empty if there is none.
    #[prost(bytes = "bytes", tag = "2")]
    pub high: Bytes,
    /// The range that begins at `high`.
    #[prost(uint64, tag = "3")]
    pub next: u64,
    /// Nothing is added any more: its tree is to be removed.
    #[prost(bool, tag = "4")]
    pub closed: bool,
    /// It is never split, and its keys are numbers of parts: the range of a multipart upload.
    #[prost(bool, tag = "5")]
    pub of_upload: bool,
    /// The largest order that a version was given.
    #[prost(uint64, tag = "6")]
    pub last_order: u64,
    #[prost(message, required, tag = "7")]
    pub counters: Counters,
    /// The last number that was given to an offer, a mover or a note.
    #[prost(uint64, tag = "8")]
    pub last_number: u64,
    /// Its last keys are on their way to another range.
    #[prost(message, optional, tag = "9")]
    pub offer: Option<Offer>,
    /// They are that one's now. What lies past `high` is dead once the other range is open.
    #[prost(message, optional, tag = "10")]
    pub moved: Option<Moved>,
    /// It is being filled with the keys from `high` on, and answers for none of them yet.
    #[prost(message, optional, tag = "11")]
    pub filling: Option<Filling>,
    /// Rows past `high` and notes are leftovers of a move that was given up.
    #[prost(bool, tag = "12")]
    pub untidy: bool,
    /// Ranges that were merged into this one and are kept as signposts, with their garbage.
    #[prost(uint64, repeated, tag = "13")]
    pub signposts: Vec<u64>,
    /// The largest key that was added, and how many were added at the end in a row.
    #[prost(bytes = "bytes", tag = "14")]
    pub top: Bytes,
    #[prost(uint32, tag = "15")]
    pub at_top: u32,
    /// No intent and no receipt ends before this.
    #[prost(uint64, tag = "16")]
    pub due_ms: u64,
    /// Lists that were begun to complete the upload with, and the one that was taken.
    #[prost(uint32, tag = "17")]
    pub lists: u32,
    #[prost(uint32, tag = "18")]
    pub taken_list: u32,
    /// The last decision by which it was closed or opened again.
    #[prost(uint64, tag = "19")]
    pub decision: u64,
    /// When it gave all its keys to the range before it.
    #[prost(uint64, tag = "20")]
    pub merged_ms: u64,
    /// When the mover of its offer was last heard of.
    #[prost(uint64, tag = "21")]
    pub mover_seen_ms: u64,
    /// Puts that were charged in earlier epochs are refused. Absent until a quota is set.
    #[prost(message, optional, tag = "22")]
    pub quota_epochs: Option<QuotaEpochs>,
    // The tags 23 and 24 belong to `LogState`.
}

/// All rows but the header, dead ones too. They equal a recount at any time.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct Counters {
    #[prost(uint64, tag = "1")]
    pub rows: u64,
    /// Of keys and values.
    #[prost(uint64, tag = "2")]
    pub bytes: u64,
    /// Keys whose newest version is an object.
    #[prost(uint64, tag = "3")]
    pub objects: u64,
    /// All other versions, and delete markers.
    #[prost(uint64, tag = "4")]
    pub versions: u64,
    /// Of the content of all versions.
    #[prost(uint64, tag = "5")]
    pub content_bytes: u64,
    #[prost(uint64, tag = "6")]
    pub uploads: u64,
    #[prost(uint64, tag = "7")]
    pub receipts: u64,
    #[prost(uint64, tag = "8")]
    pub intents: u64,
    #[prost(uint64, tag = "9")]
    pub garbage: u64,
    #[prost(uint64, tag = "10")]
    pub notes: u64,
}

/// Keys from `at` on are offered to another range.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Offer {
    #[prost(uint64, tag = "1")]
    pub number: u64,
    #[prost(bytes = "bytes", tag = "2")]
    pub at: Bytes,
    #[prost(uint64, tag = "3")]
    pub to: u64,
}

/// Keys that were handed over, and what the other range has to take over with them.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Moved {
    #[prost(message, required, tag = "1")]
    pub offer: Offer,
    /// The bound and neighbour there were before.
    #[prost(bytes = "bytes", tag = "2")]
    pub high: Bytes,
    #[prost(uint64, tag = "3")]
    pub next: u64,
    /// Versions of these keys have no larger order.
    #[prost(uint64, tag = "4")]
    pub last_order: u64,
    #[prost(uint64, repeated, tag = "5")]
    pub signposts: Vec<u64>,
    #[prost(message, optional, tag = "6")]
    pub quota_epochs: Option<QuotaEpochs>,
}

/// A range is being filled by one mover at a time.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Filling {
    /// Of the mover that may: each has a larger one than those before.
    #[prost(uint64, tag = "1")]
    pub token: u64,
    /// The range that the keys come from, and its offer: rows of another one would be out of date.
    #[prost(uint64, tag = "2")]
    pub from: u64,
    #[prost(uint64, tag = "3")]
    pub offer: u64,
}

/// More than this is a reason to split.
pub const ROWS_SPLIT: u64 = 10_000;
/// More bytes of rows than this, keys and values, are a reason to split.
pub const BYTES_SPLIT: u64 = 8 << 20;
/// Two neighbours that have together less than this part of it are a reason to merge them.
const MERGED_PART: u64 = 8;
/// So many ranges that were merged into one may wait for their garbage to go.
pub const SIGNPOSTS_MAX: usize = 32;
/// After so many keys in a row that came last, it is split at its end: names are dates or numbers.
pub const AT_TOP_SPLIT: u32 = 256;
/// With so many notes, changes of offered keys wait. One more put leaves few enough to hand over.
const NOTES_BEHIND: u64 = 48;
/// Nobody waits for a mover that has been silent for so long,
pub const MOVER_SILENT_MS: u64 = 1000;
/// and after so long another one takes its place.
const MOVER_GONE_MS: u64 = 3 * MOVER_SILENT_MS;

impl Header {
    /// Whether the key is one that this range answers for.
    pub fn covers(&self, key: &[u8]) -> bool {
        *key >= self.low[..] && (self.high.is_empty() || *key < self.high[..])
    }

    /// Refuses a key that another range answers for, and says which.
    pub fn admit(&self, key: &[u8]) -> Result<(), Refused> {
        match &self.filling {
            _ if self.covers(key) => Ok(()),
            _ if *key < self.low[..] => Err(Refused { range: 0, ..Reason::Elsewhere.into() }),
            Some(filling) => Err(Refused { range: filling.from, ..Reason::Filling.into() }),
            None => Err(Refused { range: self.next, ..Reason::Elsewhere.into() }),
        }
    }

    /// The same for what adds something.
    pub fn admit_change(&self, key: &[u8]) -> Result<(), Refused> {
        self.admit(key)?;
        if self.closed { Err(Reason::Closed.into()) } else { Ok(()) }
    }

    /// The order of a new version: this range's clock, but always after the one before.
    pub fn next_order(&mut self, now_ms: u64) -> u64 {
        let clock = now_ms.saturating_mul(1000).min(ORDER_MAX);
        self.last_order = clock.max(self.last_order.saturating_add(1));
        self.last_order
    }

    /// Gives out a number for an offer, a mover or a note: larger than all before in this range.
    pub fn next_number(&mut self) -> u64 {
        self.last_number = self.last_number.saturating_add(1);
        self.last_number
    }

    /// Whether keys are on the move, or leftovers of that are in the way of the next one.
    pub fn is_moving(&self) -> bool {
        self.offer.is_some() || self.moved.is_some() || self.filling.is_some() || self.untidy
    }

    /// Whether changes of offered keys have to wait. Else a few writers outrun the mover for ever.
    pub fn is_mover_behind(&self, now_ms: u64) -> bool {
        self.counters.notes >= NOTES_BEHIND && now_ms.abs_diff(self.mover_seen_ms) < MOVER_SILENT_MS
    }

    /// Whether somebody should begin to split it, or go on where a mover died.
    pub fn needs_mover(&self, now_ms: u64) -> bool {
        let is_begun = self.offer.is_some() || self.moved.is_some();
        self.is_crowded() || is_begun && now_ms.abs_diff(self.mover_seen_ms) >= MOVER_GONE_MS
    }

    /// Whether somebody should begin to split it.
    pub fn is_crowded(&self) -> bool {
        let full = self.counters.rows > ROWS_SPLIT || self.counters.bytes > BYTES_SPLIT;
        full && !self.is_moving() && !self.of_upload && !self.closed
    }

    /// Whether both this range and the next one have so little in them that one will do.
    pub fn can_take(&self, next: &Header) -> bool {
        let is_free = |header: &Header| !header.is_moving() && !header.closed;
        let (own, other) = (&self.counters, &next.counters);
        is_free(self)
            && is_free(next)
            && self.signposts.len() + next.signposts.len() < SIGNPOSTS_MAX
            && own.rows.saturating_add(other.rows) < ROWS_SPLIT / MERGED_PART
            && own.bytes.saturating_add(other.bytes) < BYTES_SPLIT / MERGED_PART
    }

    /// Whether there is nothing in it and never will be: its object may be removed.
    pub fn is_removable(&self) -> bool {
        let answers = !self.closed && (self.low.is_empty() || self.low != self.high);
        !answers && !self.is_moving() && self.signposts.is_empty() && self.counters.rows == 0
    }

    /// A key that was not there before.
    pub fn added(&mut self, key: &Bytes) {
        if *key > self.top {
            self.top = key.clone();
            self.at_top = self.at_top.saturating_add(1);
        } else {
            self.at_top = 0;
        }
    }

    /// Something is to be done then.
    pub fn due(&mut self, at_ms: u64) {
        self.due_ms = if self.due_ms == 0 { at_ms } else { self.due_ms.min(at_ms) };
    }
}

impl Counters {
    /// What one row counts.
    pub fn of(row: &[u8], value: &[u8]) -> Counters {
        let content = |value: &[u8]| Version::decode(value).map_or(0, |v| v.object.size);
        let bytes = (row.len() + value.len()) as u64;
        let one = Counters { rows: 1, bytes, ..Counters::default() };
        match Kind::of(row) {
            Some(Kind::Object) => Counters { objects: 1, content_bytes: content(value), ..one },
            Some(Kind::Version) => Counters { versions: 1, content_bytes: content(value), ..one },
            Some(Kind::Upload) => Counters { uploads: 1, ..one },
            Some(Kind::Receipt) => Counters { receipts: 1, ..one },
            Some(Kind::Intent) => Counters { intents: 1, ..one },
            Some(Kind::Garbage) => Counters { garbage: 1, ..one },
            Some(Kind::Note) => Counters { notes: 1, ..one },
            Some(Kind::Header | Kind::Null | Kind::Data | Kind::Sealed) | None => one,
            Some(Kind::Entry | Kind::Copied | Kind::LogState | Kind::Event) => one,
        }
    }

    fn each(&mut self, other: Counters, change: fn(u64, u64) -> u64) {
        let pairs = [
            (&mut self.rows, other.rows),
            (&mut self.bytes, other.bytes),
            (&mut self.objects, other.objects),
            (&mut self.versions, other.versions),
            (&mut self.content_bytes, other.content_bytes),
            (&mut self.uploads, other.uploads),
            (&mut self.receipts, other.receipts),
            (&mut self.intents, other.intents),
            (&mut self.garbage, other.garbage),
            (&mut self.notes, other.notes),
        ];
        for (counter, by) in pairs {
            *counter = change(*counter, by);
        }
    }

    /// Counts a row that is added; `row` comes from `Counters::of`.
    pub fn add(&mut self, row: Counters) {
        self.each(row, u64::saturating_add);
    }

    /// Takes back what a row that goes has counted; no counter goes below zero.
    pub fn take(&mut self, row: Counters) {
        self.each(row, u64::saturating_sub);
    }
}
