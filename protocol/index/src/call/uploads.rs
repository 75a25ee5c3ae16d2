//! Calls on multipart uploads. Two ranges take part:
//!
//! - The bucket's has the upload's row. Whoever completes or aborts the upload consumes it, so it
//!   ends once (s3 B8).
//! - The upload's own has the parts. To complete it, its parts are chosen and sealed as a list
//!   there, and [`crate::Put`] takes that list as the object's content.

use crate::record::{Lock, Object, SealedList, SealedPart};
use bytes::Bytes;

/// The upload's own range was made before, under an intent of its id, which is consumed.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct StartUpload {
    #[prost(bytes = "bytes", tag = "1")]
    pub key: Bytes,
    #[prost(bytes = "bytes", tag = "2")]
    pub upload: Bytes,
    #[prost(message, required, tag = "3")]
    pub object: Object,
    #[prost(message, optional, tag = "4")]
    pub lock: Option<Lock>,
}

/// Reads the row of an open upload. Asked of the bucket's range.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct GetUpload {
    #[prost(bytes = "bytes", tag = "1")]
    pub key: Bytes,
    #[prost(bytes = "bytes", tag = "2")]
    pub upload: Bytes,
}

/// Ends an upload. All of its parts become garbage.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct AbortUpload {
    #[prost(bytes = "bytes", tag = "1")]
    pub key: Bytes,
    #[prost(bytes = "bytes", tag = "2")]
    pub upload: Bytes,
}

/// Adds parts to a list. Asked of the upload's range.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Seal {
    /// As the first call answered; 0 to begin a list.
    #[prost(uint32, tag = "1")]
    pub list: u32,
    #[prost(message, repeated, tag = "2")]
    pub parts: Vec<Choice>,
    /// No more parts follow.
    #[prost(bool, tag = "3")]
    pub last: bool,
    /// All parts but the last have so many.
    #[prost(uint64, tag = "4")]
    pub part_bytes_min: u64,
}

/// A part that a client names to complete an upload with; its ETag must be the stored part's.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Choice {
    #[prost(uint32, tag = "1")]
    pub number: u32,
    #[prost(bytes = "bytes", tag = "2")]
    pub etag: Bytes,
}

/// The answer to `Seal`: the list's number, for the calls that follow, and its sums so far.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Sealed {
    #[prost(uint32, tag = "1")]
    pub list: u32,
    #[prost(message, required, tag = "2")]
    pub head: SealedList,
}

/// Reads a list, which never changes once it has ended. Asked of the upload's range.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct GetSealed {
    #[prost(uint32, tag = "1")]
    pub list: u32,
    /// Parts after this number.
    #[prost(uint32, tag = "2")]
    pub after: u32,
}

/// The answer to `GetSealed`: the list's sums, a page of its parts, and whether more follow.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct SealedParts {
    #[prost(message, required, tag = "1")]
    pub head: SealedList,
    #[prost(message, repeated, tag = "2")]
    pub parts: Vec<SealedPart>,
    #[prost(bool, tag = "3")]
    pub more: bool,
}

/// The upload has ended, and consists of that list; what does not becomes garbage. With list 0
/// nothing is left of it. Asked of the upload's range, until there is no more to do.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Prune {
    #[prost(uint32, tag = "1")]
    pub list: u32,
    /// As the call before answered; empty to begin.
    #[prost(bytes = "bytes", tag = "2")]
    pub after: Bytes,
}

/// The answer to `Prune`.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Pruned {
    /// Where to go on; empty at the end.
    #[prost(bytes = "bytes", tag = "1")]
    pub after: Bytes,
}
