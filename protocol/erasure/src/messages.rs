//! What a primary and the holders of its shards exchange, and what it tells the monitors.
//!
//! [`ShardMessage`] and [`ShardReport`] are extensions: `nacre-extension` sends and receives them.

use bytes::Bytes;
use nacre_wire::ObjectName;
use prost::Message;
use std::collections::BTreeMap;

/// Its packet names the PG of the coded pool, not that of the shard pool.
#[derive(Clone, PartialEq, Message)]
pub struct ShardMessage {
    /// Pairs a reply with its request. Every request may be repeated.
    #[prost(fixed64, tag = "1")]
    pub call: u64,
    #[prost(oneof = "Body", tags = "2, 3, 4, 5, 6, 7, 8")]
    pub body: Option<Body>,
}

#[derive(Clone, PartialEq, prost::Oneof)]
pub enum Body {
    #[prost(message, tag = "2")]
    Put(Put),
    #[prost(message, tag = "3")]
    Read(Read),
    #[prost(message, tag = "4")]
    List(List),
    #[prost(message, tag = "5")]
    Delete(Delete),
    #[prost(message, tag = "6")]
    Reply(Reply),
    /// The sender has shards of the PG, although it is not a target.
    #[prost(message, tag = "7")]
    Stray(()),
    #[prost(message, tag = "8")]
    Confirm(Confirm),
}

/// Stores the packet's payload. The reply follows once that is durable.
#[derive(Clone, PartialEq, Message)]
pub struct Put {
    #[prost(message, required, tag = "1")]
    pub shard: ObjectName,
    /// See [`Label::data_crcs`].
    #[prost(fixed32, repeated, tag = "2")]
    pub data_crcs: Vec<u32>,
    /// A repair or a move stops at the backfillfull ratio.
    #[prost(bool, tag = "3")]
    pub is_repair: bool,
}

#[derive(Clone, PartialEq, Message)]
pub struct Read {
    #[prost(message, required, tag = "1")]
    pub shard: ObjectName,
    /// A shard with another digest counts as absent.
    #[prost(fixed32, tag = "2")]
    pub digest: u32,
    #[prost(uint32, tag = "3")]
    pub first_row: u32,
    #[prost(uint32, tag = "4")]
    pub rows: u32,
    /// The holder verifies the blocks, and does not send them.
    #[prost(bool, tag = "5")]
    pub is_scrub: bool,
}

/// Lists the shards whose object keys lie between these two.
#[derive(Clone, PartialEq, Message)]
pub struct List {
    #[prost(bytes = "vec", tag = "1")]
    pub after: Vec<u8>,
    #[prost(bytes = "vec", tag = "2")]
    pub end: Vec<u8>,
}

#[derive(Clone, PartialEq, Message)]
pub struct Delete {
    #[prost(message, repeated, tag = "1")]
    pub shards: Vec<ObjectName>,
}

/// Asks a replica whether it agrees to a deletion.
#[derive(Clone, PartialEq, Message)]
pub struct Confirm {
    #[prost(message, repeated, tag = "1")]
    pub shards: Vec<ObjectName>,
    /// The number of the deletion's log entry, and the digests from that entry backwards.
    #[prost(uint64, tag = "2")]
    pub entry: u64,
    #[prost(fixed32, repeated, tag = "3")]
    pub log_digests: Vec<u32>,
}

#[derive(Clone, PartialEq, Message)]
pub struct Reply {
    /// An `ErrorCode`.
    #[prost(int32, tag = "1")]
    pub code: i32,
    /// To a read of a parity shard: [`Label::data_crcs`].
    #[prost(fixed32, repeated, tag = "2")]
    pub data_crcs: Vec<u32>,
    #[prost(message, repeated, tag = "3")]
    pub listed: Vec<Listed>,
    /// The listing continues after the last entry.
    #[prost(bool, tag = "4")]
    pub has_more: bool,
    /// To a [`Confirm`]: the IDs that the replica's maps name.
    #[prost(fixed64, repeated, tag = "5")]
    pub needed: Vec<u64>,
}

#[derive(Clone, PartialEq, Message)]
pub struct Listed {
    #[prost(bytes = "bytes", tag = "1")]
    pub key: Bytes,
    /// Absent if the shard is damaged.
    #[prost(fixed32, optional, tag = "2")]
    pub digest: Option<u32>,
}

/// The only xattr of a shard's store object.
#[derive(Clone, PartialEq, Message)]
pub struct Label {
    #[prost(fixed32, tag = "1")]
    pub digest: u32,
    /// Of a parity shard: the checksums of all data shards' blocks, which verify decoded data.
    #[prost(fixed32, repeated, tag = "2")]
    pub data_crcs: Vec<u32>,
    /// A read has failed. The shard stays until it is replaced, since other blocks may be intact.
    #[prost(bool, tag = "3")]
    pub is_damaged: bool,
}

impl Label {
    pub const ATTR: &str = "shard";
}

/// Goes with `OsdStats`. Its tags differ from those of the other fields in that payload.
#[derive(Clone, PartialEq, Message)]
pub struct ShardReport {
    /// By PG of a shard pool. A PG is absent while its primary does not know where all shards are.
    #[prost(btree_map = "uint64, message", tag = "110")]
    pub pgs: BTreeMap<u64, Layouts>,
}

/// Every stripe of a PG has at least the shards of one of these. Without stripes there are none.
#[derive(Clone, PartialEq, Message)]
pub struct Layouts {
    #[prost(message, repeated, tag = "1")]
    pub layouts: Vec<Layout>,
}

#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Message)]
pub struct Layout {
    /// The shards that are needed to read such a stripe.
    #[prost(uint32, tag = "1")]
    pub k: u32,
    /// The OSDs that have shown an intact shard, ascending.
    #[prost(uint32, repeated, tag = "2")]
    pub intact: Vec<u32>,
    /// The OSDs of the other shards, which are down, or have lost or damaged them.
    #[prost(uint32, repeated, tag = "3")]
    pub lacking: Vec<u32>,
}
