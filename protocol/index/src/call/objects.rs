//! Calls on objects, their versions, and the blobs that hold their content.

use crate::record::{Blob, Checksum, Field, Lock, Object, Version};
use bytes::Bytes;

/// As a version in a call: the one that a bucket without versions has. Others are named by their
/// order, which is never 0.
pub const NULL: u64 = 0;

/// Whether a bucket keeps versions, as its gateway knows it.
///
/// **Invariant (s3 B9):** a gateway that does not know yet that versions are kept can replace a
/// null version at worst: `Off` differs from `Suspended` only in markers that would hide nothing.
#[derive(Clone, Copy, PartialEq, Eq, Debug, prost::Enumeration)]
#[repr(i32)]
pub enum Versioning {
    Off = 0,
    Suspended = 1,
    Enabled = 2,
}

/// What has to hold of the newest version, or of the one that is named. Judged in the transaction
/// that carries the change (s3 B7).
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Condition {
    /// ETags without quotes; `*` for any object.
    #[prost(bytes = "bytes", repeated, tag = "1")]
    pub if_match: Vec<Bytes>,
    #[prost(bytes = "bytes", repeated, tag = "2")]
    pub if_none_match: Vec<Bytes>,
    /// Times count by the second, as in HTTP.
    #[prost(uint64, optional, tag = "3")]
    pub if_modified_since_ms: Option<u64>,
    #[prost(uint64, optional, tag = "4")]
    pub if_unmodified_since_ms: Option<u64>,
    #[prost(uint64, optional, tag = "5")]
    pub if_modified_at_ms: Option<u64>,
    #[prost(uint64, optional, tag = "6")]
    pub if_size: Option<u64>,
    /// It is still the version that was seen.
    #[prost(uint64, optional, tag = "7")]
    pub if_order: Option<u64>,
}

/// Reads one version of a key, with its content if that is small.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Get {
    #[prost(bytes = "bytes", tag = "1")]
    pub key: Bytes,
    /// [`NULL`] or an order; the newest if absent.
    #[prost(uint64, optional, tag = "2")]
    pub version: Option<u64>,
    #[prost(message, optional, tag = "3")]
    pub condition: Option<Condition>,
    /// Without the bytes of small objects.
    #[prost(bool, tag = "4")]
    pub head: bool,
}

/// The answer to `Get`. `bytes` is the content only where that lies in a row, not in a blob.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Got {
    /// Perhaps a delete marker.
    #[prost(message, required, tag = "1")]
    pub version: Version,
    #[prost(bytes = "bytes", tag = "2")]
    pub bytes: Bytes,
    /// It has not changed since what the condition names, so its content is not wanted.
    #[prost(bool, tag = "3")]
    pub unmodified: bool,
}

/// Names a blob together with one of its references.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct BlobName {
    #[prost(bytes = "bytes", tag = "1")]
    pub id: Bytes,
    #[prost(uint64, tag = "2")]
    pub reference: u64,
}

/// Makes an object the newest version of its key.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Put {
    #[prost(bytes = "bytes", tag = "1")]
    pub key: Bytes,
    #[prost(enumeration = "Versioning", tag = "2")]
    pub versioning: i32,
    #[prost(message, optional, tag = "3")]
    pub condition: Option<Condition>,
    #[prost(message, required, tag = "4")]
    pub object: Object,
    #[prost(message, optional, tag = "5")]
    pub lock: Option<Lock>,
    /// Of the request, whoever repeats it and whatever it brings: the same again within 15 minutes
    /// gets the first answer again. Empty for none.
    #[prost(bytes = "bytes", tag = "6")]
    pub invocation: Bytes,
    /// The content, if it is small.
    #[prost(bytes = "bytes", tag = "7")]
    pub bytes: Bytes,
    /// Or where it lies. Its intent is consumed: without one nothing is put (s3 B6).
    #[prost(message, optional, tag = "8")]
    pub blob: Option<BlobName>,
    /// Or the upload that is completed.
    #[prost(message, optional, tag = "9")]
    pub completes: Option<Completion>,
}

/// A multipart upload and the sealed list of the parts that the object consists of.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Completion {
    #[prost(bytes = "bytes", tag = "1")]
    pub upload: Bytes,
    #[prost(uint32, tag = "2")]
    pub list: u32,
}

/// The answer to `Put` and `Amend`: the version that was written.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Stored {
    #[prost(uint64, tag = "1")]
    pub order: u64,
    #[prost(uint64, tag = "2")]
    pub modified_ms: u64,
    /// It is the null version.
    #[prost(bool, tag = "3")]
    pub null: bool,
    /// It had been done before, and this is what was answered then.
    #[prost(bool, tag = "4")]
    pub repeated: bool,
    /// Of an upload that had been completed before.
    #[prost(bytes = "bytes", tag = "5")]
    pub etag: Bytes,
    /// The range has more than it should, or its mover died: whoever reads this sees to it.
    #[prost(bool, tag = "6")]
    pub crowded: bool,
}

/// Removes versions, or puts markers over them. Each key is a matter of its own.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Delete {
    #[prost(message, repeated, tag = "1")]
    pub targets: Vec<Target>,
    #[prost(enumeration = "Versioning", tag = "2")]
    pub versioning: i32,
    /// Of the markers.
    #[prost(string, tag = "3")]
    pub owner: String,
    /// The sender may remove what is under governance.
    #[prost(bool, tag = "4")]
    pub bypass: bool,
    /// See [`Put::invocation`].
    #[prost(bytes = "bytes", tag = "5")]
    pub invocation: Bytes,
}

/// One key, or one version of it, that a `Delete` is for.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Target {
    #[prost(bytes = "bytes", tag = "1")]
    pub key: Bytes,
    /// [`NULL`] or an order; the key as a whole if absent.
    #[prost(uint64, optional, tag = "2")]
    pub version: Option<u64>,
    #[prost(message, optional, tag = "3")]
    pub condition: Option<Condition>,
}

/// What became of one key.
#[derive(Clone, Copy, PartialEq, Eq, Debug, prost::Enumeration)]
#[repr(i32)]
pub enum Deletion {
    /// There was nothing to remove.
    NotFound = 0,
    Removed = 1,
    /// What was removed was a delete marker.
    RemovedMarker = 2,
    /// A delete marker was made.
    Marked = 3,
    ConditionFailed = 4,
    Locked = 5,
    /// Another range answers for the key.
    Elsewhere = 6,
    /// The call had enough to do: ask again.
    Later = 7,
}

/// For each target, in order.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Deleted {
    #[prost(enumeration = "Deletion", repeated, tag = "1")]
    pub outcomes: Vec<i32>,
    /// The order of the marker that was made or removed, else 0.
    #[prost(uint64, repeated, tag = "2")]
    pub orders: Vec<u64>,
}

/// What a `List` lists: the keys' current objects, all versions and markers, or open uploads.
#[derive(Clone, Copy, PartialEq, Eq, Debug, prost::Enumeration)]
#[repr(i32)]
pub enum Listing {
    Objects = 0,
    Versions = 1,
    Uploads = 2,
}

/// Lists what follows `after`, with common prefixes in place of what they have in common.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct List {
    #[prost(enumeration = "Listing", tag = "1")]
    pub listing: i32,
    /// The first key that is wanted of this range: the `high` of the range before it, or where the
    /// listing begins. It tells whether this is the right range.
    #[prost(bytes = "bytes", tag = "2")]
    pub from: Bytes,
    #[prost(bytes = "bytes", tag = "3")]
    pub prefix: Bytes,
    /// Empty for none.
    #[prost(bytes = "bytes", tag = "4")]
    pub delimiter: Bytes,
    /// The last name that was listed. A common prefix stands for all that begins with it.
    #[prost(bytes = "bytes", tag = "5")]
    pub after: Bytes,
    /// The last of that key's versions, if there may be more of them.
    #[prost(uint64, tag = "6")]
    pub after_order: u64,
    /// The last of that key's uploads, if there may be more of them.
    #[prost(bytes = "bytes", tag = "7")]
    pub after_upload: Bytes,
    #[prost(uint32, tag = "8")]
    pub max: u32,
}

/// The answer to `List`: what this range has of the listing, and where that goes on.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Listed {
    #[prost(message, repeated, tag = "1")]
    pub items: Vec<Item>,
    /// There is more in this range after the last item. Else the listing goes on in `next`.
    #[prost(bool, tag = "2")]
    pub more: bool,
    /// Where this range ends, and which one follows; 0 after the last.
    #[prost(bytes = "bytes", tag = "3")]
    pub high: Bytes,
    #[prost(uint64, tag = "4")]
    pub next: u64,
}

/// A key, a version or an upload, or a common prefix of several.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Item {
    #[prost(bytes = "bytes", tag = "1")]
    pub name: Bytes,
    #[prost(bool, tag = "2")]
    pub prefix: bool,
    #[prost(uint64, tag = "3")]
    pub order: u64,
    /// Of an upload, when it was started.
    #[prost(uint64, tag = "4")]
    pub modified_ms: u64,
    #[prost(bool, tag = "5")]
    pub null: bool,
    #[prost(bool, tag = "6")]
    pub marker: bool,
    /// It is the newest version of its key.
    #[prost(bool, tag = "7")]
    pub latest: bool,
    #[prost(uint64, tag = "8")]
    pub size: u64,
    #[prost(bytes = "bytes", tag = "9")]
    pub etag: Bytes,
    /// Without its value.
    #[prost(message, optional, tag = "10")]
    pub checksum: Option<Checksum>,
    #[prost(string, tag = "11")]
    pub class: String,
    #[prost(string, tag = "12")]
    pub owner: String,
    #[prost(bytes = "bytes", tag = "13")]
    pub upload: Bytes,
}

/// Changes what may change of a version.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Amend {
    #[prost(bytes = "bytes", tag = "1")]
    pub key: Bytes,
    /// [`NULL`] or an order; the newest if absent.
    #[prost(uint64, optional, tag = "2")]
    pub version: Option<u64>,
    /// These tags in place of those it has.
    #[prost(message, optional, tag = "3")]
    pub tags: Option<Tags>,
    /// This retention in place of the one it has; its `hold` does not count.
    #[prost(message, optional, tag = "4")]
    pub retention: Option<Lock>,
    #[prost(bool, optional, tag = "5")]
    pub hold: Option<bool>,
    /// The sender may shorten governance.
    #[prost(bool, tag = "6")]
    pub bypass: bool,
    /// See [`crate::Object::extra`].
    #[prost(bytes = "bytes", optional, tag = "7")]
    pub extra: Option<Bytes>,
}

/// All tags of a version. A message of its own, so that `Amend` can tell no tags from no change.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Tags {
    #[prost(message, repeated, tag = "1")]
    pub tags: Vec<Field>,
}

/// Notes that a version's blob is about to get another reference.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Share {
    #[prost(bytes = "bytes", tag = "1")]
    pub key: Bytes,
    #[prost(uint64, tag = "2")]
    pub order: u64,
}

/// The answer to `Share`: the version's blob, now marked as shared.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Shared {
    /// Absent if the content is small.
    #[prost(message, optional, tag = "1")]
    pub blob: Option<Blob>,
}

/// Announces a blob before its first piece is written.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Intend {
    #[prost(bytes = "bytes", tag = "1")]
    pub key: Bytes,
    #[prost(message, required, tag = "2")]
    pub blob: Blob,
    /// Without a renewal its writer counts as dead after this.
    #[prost(uint64, tag = "3")]
    pub keep_ms: u64,
    /// Of the `Put` that will follow: one that fails now costs no upload.
    #[prost(message, optional, tag = "4")]
    pub condition: Option<Condition>,
}

/// The blob is still being written.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Renew {
    #[prost(bytes = "bytes", tag = "1")]
    pub key: Bytes,
    #[prost(message, required, tag = "2")]
    pub blob: BlobName,
    #[prost(uint64, tag = "3")]
    pub keep_ms: u64,
}

/// The blob will not be put: it becomes garbage.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Abandon {
    #[prost(bytes = "bytes", tag = "1")]
    pub key: Bytes,
    #[prost(message, required, tag = "2")]
    pub blob: BlobName,
}
