//! What rows hold: versions of a key, blobs, uploads, and what is left to be done.

use bytes::Bytes;

/// A name and its value: a header, a piece of metadata, a tag.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Field {
    #[prost(bytes = "bytes", tag = "1")]
    pub name: Bytes,
    #[prost(bytes = "bytes", tag = "2")]
    pub value: Bytes,
}

/// What a client said of an object, or a gateway found out: the range keeps it and gives it back.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Object {
    /// Of the content, as clients see it.
    #[prost(uint64, tag = "1")]
    pub size: u64,
    /// Without quotes.
    #[prost(bytes = "bytes", tag = "2")]
    pub etag: Bytes,
    #[prost(message, optional, tag = "3")]
    pub checksum: Option<Checksum>,
    #[prost(string, tag = "4")]
    pub class: String,
    #[prost(string, tag = "5")]
    pub owner: String,
    /// `Content-Type` and others that are given back, and users' metadata.
    #[prost(message, repeated, tag = "6")]
    pub headers: Vec<Field>,
    #[prost(message, repeated, tag = "7")]
    pub tags: Vec<Field>,
    /// What only gateways read: who else gets at the object.
    #[prost(bytes = "bytes", tag = "8")]
    pub extra: Bytes,
}

/// A checksum beside the ETag.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Checksum {
    /// As in `x-amz-checksum-*`: `crc64nvme`.
    #[prost(string, tag = "1")]
    pub algorithm: String,
    #[prost(bytes = "bytes", tag = "2")]
    pub value: Bytes,
    /// Made of the parts' checksums, not of the content.
    #[prost(bool, tag = "3")]
    pub composite: bool,
}

/// Data that lies in objects of its own: written once, under an id that is never used again.
///
/// **Invariant (s3 B4):** each is named by exactly one intent, version, part or garbage row for
/// each of its references.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Blob {
    #[prost(bytes = "bytes", tag = "1")]
    pub id: Bytes,
    /// Which of several that share it; 0 for whoever wrote it.
    #[prost(uint64, tag = "2")]
    pub reference: u64,
    /// So many pieces at most.
    #[prost(uint64, tag = "3")]
    pub pieces: u64,
    /// It is a multipart upload: `id` is the upload's, and this the list of its parts, which have
    /// blobs of their own.
    #[prost(uint32, tag = "4")]
    pub list: u32,
    /// Where its pieces lie.
    #[prost(int64, tag = "5")]
    pub pool: i64,
    /// Others may have a reference to it.
    #[prost(bool, tag = "6")]
    pub shared: bool,
}

/// One version of a key: an object, or a marker that says that it was deleted.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Version {
    /// Newer ones have larger numbers. With [`crate::NULL`] for the null version it is the
    /// version's id.
    #[prost(uint64, tag = "1")]
    pub order: u64,
    #[prost(uint64, tag = "2")]
    pub modified_ms: u64,
    /// The version that a bucket without versions has: the next one of that kind replaces it.
    #[prost(bool, tag = "3")]
    pub null: bool,
    #[prost(bool, tag = "4")]
    pub marker: bool,
    /// Of a marker, only its owner.
    #[prost(message, required, tag = "5")]
    pub object: Object,
    /// Bytes that lie in a row of their own, if there is no blob.
    #[prost(uint32, tag = "6")]
    pub small_bytes: u32,
    #[prost(message, optional, tag = "7")]
    pub blob: Option<Blob>,
    #[prost(message, optional, tag = "8")]
    pub lock: Option<Lock>,
    /// Requests that made this version and those before it, newest first: their repetitions are
    /// recognised.
    #[prost(message, repeated, tag = "9")]
    pub recent: Vec<Served>,
}

/// A request that was carried out, and what it was answered.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Served {
    #[prost(bytes = "bytes", tag = "1")]
    pub invocation: Bytes,
    #[prost(uint64, tag = "2")]
    pub order: u64,
    #[prost(uint64, tag = "3")]
    pub modified_ms: u64,
    #[prost(bool, tag = "4")]
    pub null: bool,
}

/// Who may remove a version before its lock's `until_ms`: the modes of S3 Object Lock.
#[derive(Clone, Copy, PartialEq, Eq, Debug, prost::Enumeration)]
#[repr(i32)]
pub enum Retention {
    None = 0,
    /// Those with the right to bypass it may remove the version.
    Governance = 1,
    /// Nobody may.
    Compliance = 2,
}

/// What keeps a version from being removed.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct Lock {
    #[prost(enumeration = "Retention", tag = "1")]
    pub retention: i32,
    #[prost(uint64, tag = "2")]
    pub until_ms: u64,
    /// A legal hold: until somebody takes it away.
    #[prost(bool, tag = "3")]
    pub hold: bool,
}

/// A multipart upload that goes on. Its parts are the keys of a range of its own.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Upload {
    #[prost(uint64, tag = "1")]
    pub started_ms: u64,
    /// What is known of the object before it has any bytes.
    #[prost(message, required, tag = "2")]
    pub object: Object,
    #[prost(message, optional, tag = "3")]
    pub lock: Option<Lock>,
}

/// How an upload was completed: whoever completes it again is told the same.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Receipt {
    #[prost(uint64, tag = "1")]
    pub order: u64,
    #[prost(uint64, tag = "2")]
    pub modified_ms: u64,
    #[prost(bool, tag = "3")]
    pub null: bool,
    #[prost(bytes = "bytes", tag = "4")]
    pub etag: Bytes,
    /// Forgotten after this.
    #[prost(uint64, tag = "5")]
    pub until_ms: u64,
}

/// A blob that is being written.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Intent {
    #[prost(message, required, tag = "1")]
    pub blob: Blob,
    /// Its writer counts as dead after this.
    #[prost(uint64, tag = "2")]
    pub until_ms: u64,
}

/// A blob that nothing names any more, to be deleted.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Garbage {
    #[prost(message, required, tag = "1")]
    pub blob: Blob,
    #[prost(uint64, tag = "2")]
    pub since_ms: u64,
    /// Of an upload, only what its completed object does not consist of: its other parts and lists.
    #[prost(bool, tag = "3")]
    pub rest: bool,
}

/// A list of parts that somebody chose to complete an upload with.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct SealedList {
    #[prost(uint32, tag = "1")]
    pub parts: u32,
    #[prost(uint32, tag = "2")]
    pub last_part: u32,
    #[prost(uint64, tag = "3")]
    pub last_bytes: u64,
    #[prost(uint64, tag = "4")]
    pub bytes: u64,
    /// No part follows any more.
    #[prost(bool, tag = "5")]
    pub ended: bool,
}

/// A part as it was when it was chosen.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct SealedPart {
    #[prost(uint32, tag = "1")]
    pub number: u32,
    #[prost(uint64, tag = "2")]
    pub order: u64,
    #[prost(uint64, tag = "3")]
    pub size: u64,
    #[prost(bytes = "bytes", tag = "4")]
    pub etag: Bytes,
    #[prost(message, optional, tag = "5")]
    pub checksum: Option<Checksum>,
    #[prost(message, optional, tag = "6")]
    pub blob: Option<Blob>,
}
