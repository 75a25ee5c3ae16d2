//! The rows that a mount saves. The next release reads them, so no number is ever reused.

use bytes::Bytes;
use nacre_wire::messages::FsLock;
use std::ops::Range;

pub(super) const TABLES: Range<u8> = 16..32;
/// One [`SessionRow`].
pub(super) const SESSION: u8 = 16;
/// By its number: the `FsRedo` of an early reply.
pub(super) const REDOS: u8 = 17;
/// By call and checksum of an operation: the number of the request that it was sent under.
pub(super) const REQUESTS: u8 = 18;
/// By call: the `FsInode` after its write, truncation or hole.
pub(super) const WRITES: u8 = 19;
/// By inode: a [`LocksRow`].
pub(super) const LOCKS: u8 = 20;
/// By inode: a [`FileRow`].
pub(super) const FILES: u8 = 21;
/// By inode and in order: the [`ChangeRow`]s that make up a file's buffer.
pub(super) const CHANGES: u8 = 22;
/// One empty row, while the kernel may have cached names or attributes.
pub(super) const KERNEL_CACHE: u8 = 23;
/// By thread: an [`UnappliedRow`].
pub(super) const UNAPPLIED: u8 = 24;

#[derive(Clone, PartialEq, prost::Message)]
pub(super) struct SessionRow {
    #[prost(uint32, tag = "1")]
    pub fs: u32,
    /// The client instances that may own the session, oldest first.
    #[prost(fixed64, repeated, tag = "2")]
    pub instances: Vec<u64>,
    /// The first request number of the last instance.
    #[prost(uint64, tag = "3")]
    pub first_seq: u64,
}

#[derive(Clone, PartialEq, prost::Message)]
pub(super) struct LocksRow {
    #[prost(message, repeated, tag = "1")]
    pub locks: Vec<FsLock>,
}

#[derive(Clone, PartialEq, prost::Message)]
pub(super) struct FileRow {
    #[prost(message, optional, tag = "1")]
    pub unsynced: Option<Unsynced>,
    /// The errno of a loss that no program has seen, or 0.
    #[prost(uint32, tag = "2")]
    pub error: u32,
}

/// What the writer of a file knows better than the server.
#[derive(Clone, PartialEq, prost::Message)]
pub(super) struct Unsynced {
    #[prost(uint64, tag = "1")]
    pub size: u64,
    /// The size that may be reported before the buffer is written.
    #[prost(uint64, tag = "2")]
    pub safe_size: u64,
    #[prost(sint64, tag = "3")]
    pub mtime: i64,
    #[prost(sint64, tag = "4")]
    pub ctime: i64,
    /// A truncation or hole that may be half done.
    #[prost(message, optional, tag = "5")]
    pub removal: Option<ChangeRow>,
    /// All of it is durable through a size stamp.
    #[prost(bool, tag = "6")]
    pub is_stamped: bool,
}

/// A write to a range or, without data, its removal. A truncation ends at `u64::MAX`.
#[derive(Clone, PartialEq, prost::Message)]
pub(super) struct ChangeRow {
    #[prost(uint64, tag = "1")]
    pub start: u64,
    #[prost(uint64, tag = "2")]
    pub end: u64,
    #[prost(bytes = "bytes", tag = "3")]
    pub data: Bytes,
}

/// A reply with a timeout that the kernel may not have applied yet.
#[derive(Clone, PartialEq, prost::Message)]
pub(in crate::fs) struct UnappliedRow {
    /// The inode whose capability covered it.
    #[prost(uint64, tag = "1")]
    pub ino: u64,
    /// Otherwise it has that inode's attributes.
    #[prost(bool, tag = "2")]
    pub is_name: bool,
    #[prost(message, repeated, tag = "3")]
    pub names: Vec<NameRow>,
}

#[derive(Clone, PartialEq, prost::Message)]
pub(in crate::fs) struct NameRow {
    #[prost(uint64, tag = "1")]
    pub parent: u64,
    #[prost(bytes = "vec", tag = "2")]
    pub name: Vec<u8>,
}

#[cfg(test)]
mod tests {
    use super::*;
    use prost::Message as _;

    #[test]
    fn rows_keep_their_bytes() {
        let session = SessionRow { fs: 7, instances: vec![2], first_seq: 3 };
        assert_eq!(session.encode_to_vec(), [8, 7, 18, 8, 2, 0, 0, 0, 0, 0, 0, 0, 24, 3]);
        let change = ChangeRow { start: 1, end: 2, data: Bytes::from_static(b"a") };
        assert_eq!(change.encode_to_vec(), [8, 1, 16, 2, 26, 1, 97]);
        let removal = Some(ChangeRow::default());
        let unsynced =
            Some(Unsynced { size: 2, safe_size: 1, mtime: 3, ctime: 4, removal, is_stamped: true });
        let file = FileRow { unsynced, error: 5 };
        assert_eq!(file.encode_to_vec(), [10, 12, 8, 2, 16, 1, 24, 6, 32, 8, 42, 0, 48, 1, 16, 5]);
        let locks = LocksRow { locks: vec![FsLock { ino: 9, ..FsLock::default() }] };
        assert_eq!(locks.encode_to_vec(), [10, 2, 8, 9]);
        let names = vec![NameRow { parent: 1, name: b"a".into() }];
        let reply = UnappliedRow { ino: 9, is_name: true, names };
        assert_eq!(reply.encode_to_vec(), [8, 9, 16, 1, 26, 5, 8, 1, 18, 1, 97]);
    }
}
