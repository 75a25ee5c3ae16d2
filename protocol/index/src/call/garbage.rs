//! Calls for what is left to be done: deadlines that have passed, and blobs to be deleted.

use crate::record::Garbage;
use bytes::Bytes;

/// Does what is due: intents past their deadline become garbage, old receipts go.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Sweep {
    /// As the call before answered; empty to begin.
    #[prost(bytes = "bytes", tag = "1")]
    pub after: Bytes,
}

/// The answer to `Sweep`.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Swept {
    /// Where to go on; empty at the end.
    #[prost(bytes = "bytes", tag = "1")]
    pub after: Bytes,
}

/// Reads a page of the range's garbage: blobs that nothing names any more.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct ListGarbage {
    /// Only what has been garbage for so long.
    #[prost(uint64, tag = "1")]
    pub aged_ms: u64,
    /// The last name that was listed.
    #[prost(bytes = "bytes", tag = "2")]
    pub after: Bytes,
}

/// The answer to `ListGarbage`.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct GarbageList {
    #[prost(message, repeated, tag = "1")]
    pub items: Vec<GarbageItem>,
    /// Where to go on; empty at the end.
    #[prost(bytes = "bytes", tag = "2")]
    pub after: Bytes,
}

/// One blob to be deleted, with the key of the row that says so.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct GarbageItem {
    /// For [`Forget`].
    #[prost(bytes = "bytes", tag = "1")]
    pub name: Bytes,
    #[prost(message, required, tag = "2")]
    pub garbage: Garbage,
}

/// These are gone.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Forget {
    /// Of garbage.
    #[prost(bytes = "bytes", repeated, tag = "1")]
    pub names: Vec<Bytes>,
    /// Ranges that had been merged into this one, and were removed.
    #[prost(uint64, repeated, tag = "2")]
    pub signposts: Vec<u64>,
}
