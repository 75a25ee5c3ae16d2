//! Calls that move the last keys of a range to another one: to a new one, which splits the range,
//! or all of them to its left neighbour, which merges the two.
//!
//! | step | asked of | what happens |
//! |---|---|---|
//! | [`OfferKeys`] | source | from now on it notes which rows it changes |
//! | [`FillRange`] | target | a mover gets a token; those of earlier movers become worthless |
//! | [`ExportRows`], [`ImportRows`] | both | all rows, page by page |
//! | [`GetNotes`], [`ImportRows`], [`ClearNotes`] | both | changed rows, until few are left |
//! | [`HandOver`] | source | it answers for those keys no longer; now there is no way back |
//! | [`GetNotes`], [`OpenRange`] | both | the last changed rows; the target answers for the keys |
//! | [`Tidy`] | source | its copies of the rows go |
//!
//! Clients notice the two round trips between `HandOver` and `OpenRange`. A mover reads rows only
//! after it got its token, and gets a new one whenever an answer was lost. [`crate::Mover`] keeps
//! to that.
//!
//! While the source has many notes and its mover lives, changes of offered keys are refused with
//! `Moving`, and are asked again. Reads, and keys that stay, never wait. At level 2 this is only a
//! last resort: see [`crate::Mover::unthrottled`].

use crate::header::Moved;
use crate::rows::Row;
use bytes::Bytes;

/// Begins a move of all keys from `at` on, unless one is under way: the header tells which it is.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct OfferKeys {
    /// The range's own `low` to merge it with its left neighbour.
    #[prost(bytes = "bytes", tag = "1")]
    pub at: Bytes,
    #[prost(uint64, tag = "2")]
    pub to: u64,
}

/// Rows of keys from `from` on, as they are stored.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct ExportRows {
    #[prost(bytes = "bytes", tag = "1")]
    pub from: Bytes,
    /// The key of the last row of the page before; empty to begin.
    #[prost(bytes = "bytes", tag = "2")]
    pub after: Bytes,
}

/// The answer to `ExportRows`: rows as they are stored, and whether more follow.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Page {
    #[prost(message, repeated, tag = "1")]
    pub rows: Vec<Row>,
    #[prost(bool, tag = "2")]
    pub more: bool,
}

/// A row as it is to be.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Change {
    #[prost(bytes = "bytes", tag = "1")]
    pub key: Bytes,
    /// Absent for a row that is removed.
    #[prost(bytes = "bytes", optional, tag = "2")]
    pub value: Option<Bytes>,
}

/// Reads which offered rows have changed, and what they are now. Asked of the source of a move.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct GetNotes {}

/// The answer to `GetNotes`: a page of notes, and whether more follow.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Notes {
    #[prost(message, repeated, tag = "1")]
    pub notes: Vec<Note>,
    #[prost(bool, tag = "2")]
    pub more: bool,
}

/// An offered row that has changed, as it is now. `number` grows with each further change of it.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Note {
    #[prost(uint64, tag = "1")]
    pub number: u64,
    #[prost(message, required, tag = "2")]
    pub change: Change,
}

/// The target has these changes. A note that is newer than what was read stays.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct ClearNotes {
    #[prost(uint64, tag = "1")]
    pub offer: u64,
    #[prost(message, repeated, tag = "2")]
    pub notes: Vec<SeenNote>,
}

/// A note that the mover has brought to the target: the changed row's key, and the note's number.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct SeenNote {
    #[prost(bytes = "bytes", tag = "1")]
    pub row: Bytes,
    #[prost(uint64, tag = "2")]
    pub number: u64,
}

/// Gives the keys away. What the target has to know of them is in the header then.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct HandOver {
    #[prost(uint64, tag = "1")]
    pub offer: u64,
}

/// Removes what is left of a move. **Only once the target is open**, or the move was withdrawn:
/// until then these rows are the only ones that are complete.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct Tidy {
    #[prost(uint64, tag = "1")]
    pub offer: u64,
}

/// The answer to `Tidy`.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct Tidied {
    /// There is more to do: ask again.
    #[prost(bool, tag = "1")]
    pub more: bool,
}

/// Makes a mover the one that may fill the range, which is created if need be.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct FillRange {
    #[prost(bytes = "bytes", tag = "1")]
    pub at: Bytes,
    #[prost(uint64, tag = "2")]
    pub from: u64,
    #[prost(uint64, tag = "3")]
    pub offer: u64,
    /// The source has handed over: unless the range is still being filled, it was opened since.
    #[prost(bool, tag = "4")]
    pub handed_over: bool,
}

/// Writes rows into the range that is being filled, under the token that `FillRange` gave.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct ImportRows {
    #[prost(uint64, tag = "1")]
    pub token: u64,
    #[prost(message, repeated, tag = "2")]
    pub rows: Vec<Change>,
}

/// The range answers for the keys it was filled with.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct OpenRange {
    #[prost(uint64, tag = "1")]
    pub token: u64,
    /// The last changes.
    #[prost(message, repeated, tag = "2")]
    pub rows: Vec<Change>,
    /// As it stands in the source's header.
    #[prost(message, required, tag = "3")]
    pub moved: Moved,
}

/// Gives a move up: first at the source, which refuses once it has handed over, then at the target.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct Withdraw {
    /// Of the offer, or the token.
    #[prost(uint64, tag = "1")]
    pub number: u64,
}

impl From<Row> for Change {
    fn from(row: Row) -> Change {
        Change { key: row.key, value: Some(row.value) }
    }
}
