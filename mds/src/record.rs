//! What rows hold, besides inodes ([`nacre_wire::messages::FsInode`]).

use bytes::Bytes;

pub use nacre_client::fs::layout::*;

/// How far a client may write into a new file before it asks.
pub const FIRST_LIMIT: u64 = DATA_OBJECT_BYTES;
/// `S_ISGID`: what is made in a directory with this bit gets the directory's group.
pub const SET_GROUP_ID: u32 = 0o2000;

/// Who has a file system mounted.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct SessionRecord {
    /// As its certificate says.
    #[prost(string, tag = "1")]
    pub entity: String,
    /// Which run of it.
    #[prost(fixed64, tag = "2")]
    pub client: u64,
    #[prost(string, tag = "3")]
    pub place: String,
    /// It may have early answers: a successor waits for it.
    #[prost(bool, tag = "4")]
    pub early: bool,
}

/// What a request did. It is answered from that when it comes again.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct AnswerRecord {
    #[prost(uint64, repeated, tag = "1")]
    pub inodes: Vec<u64>,
}

/// What a file system's first object says: where its history begins.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct HeadRecord {
    #[prost(uint32, tag = "1")]
    pub format: u32,
    /// Journals whose changes are not all in place yet, oldest first; the last is in use.
    #[prost(message, repeated, tag = "2")]
    pub journals: Vec<JournalRecord>,
}

/// The journal of one run of a server, as the head names it for replay.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct JournalRecord {
    #[prost(uint64, tag = "1")]
    pub run: u64,
    /// The first segment that is needed.
    #[prost(uint64, tag = "2")]
    pub first: u64,
}

/// Where a name stands: its value in a directory's rows.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct NameRecord {
    pub ino: u64,
    /// As in `st_mode`.
    pub kind: u32,
}

impl NameRecord {
    /// Nine bytes: the inode number, big-endian, and the type bits of the mode.
    pub fn encode(self) -> Bytes {
        let mut bytes = self.ino.to_be_bytes().to_vec();
        bytes.push((self.kind >> 12) as u8);
        bytes.into()
    }

    /// Reads what `encode` made; `None` unless it is nine bytes long.
    pub fn decode(bytes: &[u8]) -> Option<NameRecord> {
        let (ino, rest) = bytes.split_first_chunk()?;
        let [kind] = rest else { return None };
        Some(NameRecord { ino: u64::from_be_bytes(*ino), kind: u32::from(*kind) << 12 })
    }
}
