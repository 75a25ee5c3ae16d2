//! The messages by which daemons and clients notice a store that has gone back in time.
//! `docs/internals/history.md` describes the protocol, and `nacre-extension` sends and receives them.
//!
//! A restored store looks consistent to itself. So each side leaves a proof of its progress with the
//! other, and gets it shown again later:
//!
//! ```text
//!  OSD                                monitor                               client
//!   |-- Report {mark, anchor} --------->|<------------------ Report {anchor} --|
//!   |                                   | 1. judges the anchor: a Verdict      |
//!   |                                   | 2. records a higher mark             |
//!   |<- Notice {verdict, anchor, mark} -|-- Notice {verdict, anchor} --------->|
//!   | 3. compares the mark with its own |                                      |
//!   | 4. stores the anchor              |             4. keeps the anchor      |
//!
//!  The OSD has gone back                    The monitors have gone back
//!  (3 finds a higher mark, or a peer's      (1 gives Ahead or Forked)
//!  Report or Heads show later writes)          |
//!      |                                       v
//!      v                                    the leader records the peer as a witness, and halts
//!  it boots as a new store, and its            |
//!  copies are recovered from others            v
//!                                           `nacre history keep` chooses one history:
//!                                             - a chosen OSD sends it as an Offer
//!                                             - a discarded OSD asks for a Rejoin
//!                                             - a discarded client fences itself
//! ```
//!
//! Monitors compare their own histories by [`Standing`].

use bytes::Bytes;
use nacre_wire::op::Version;
use std::collections::BTreeMap;

/// Names one state in the monitors' history.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Anchor {
    /// The number of changes up to this state.
    #[prost(uint64, tag = "1")]
    pub position: u64,
    /// The hash that is chained over those changes.
    #[prost(fixed64, tag = "2")]
    pub hash: u64,
    /// That hash after the last change of the osdmap or the leader.
    #[prost(fixed64, tag = "3")]
    pub era: u64,
    /// How often an operator has chosen between two histories.
    #[prost(uint64, tag = "4")]
    pub choices: u64,
    #[prost(uint64, tag = "5")]
    pub at_ms: u64,
    #[prost(fixed64, tag = "6")]
    pub osdmap_hash: u64,
    #[prost(uint64, tag = "7")]
    pub auth_epoch: u64,
    /// The Raft IDs in the monmap.
    #[prost(uint64, repeated, tag = "8")]
    pub monitors: Vec<u64>,
    /// The monitors' MAC of the other fields, which turns a client's claim into a proof.
    #[prost(fixed64, tag = "9")]
    pub signature: u64,
}

impl Anchor {
    /// A later state of the same history has a higher rank.
    pub fn rank(&self) -> (u64, u64) {
        (self.choices, self.position)
    }
}

/// How a peer's history relates to that of the monitor which judges it.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, prost::Enumeration)]
#[repr(i32)]
pub enum Verdict {
    /// The monitor has all that the peer has seen.
    Shared = 0,
    /// The peer has seen more changes than the monitor has, which may only be lagging.
    Ahead = 1,
    /// The peer has seen other changes.
    Forked = 2,
    /// An operator has chosen against the peer's history.
    Discarded = 3,
}

/// Goes with a client's `Subscribe`, with all that an OSD sends to a monitor, and with an OSD's
/// `Ping` and `Maps`. A client sets only the anchor.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Report {
    /// The newest state that the sender has been shown.
    #[prost(message, optional, tag = "1")]
    pub anchor: Option<Anchor>,
    #[prost(uint64, tag = "2")]
    pub osdmap_epoch: u64,
    #[prost(fixed64, tag = "3")]
    pub osdmap_hash: u64,
    #[prost(message, optional, tag = "4")]
    pub mark: Option<Mark>,
    /// The lowest valid issue number of the OSD's certificates.
    #[prost(uint64, tag = "5")]
    pub first_issue: u64,
    /// Between OSDs: the highest mark that the sender knows of the receiver.
    #[prost(message, optional, tag = "6")]
    pub your_mark: Option<Mark>,
}

/// How far an OSD's store has come.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct Mark {
    /// The hash of the store's UUID.
    #[prost(fixed64, tag = "1")]
    pub store: u64,
    /// Rises after writes, and is durable before it is reported.
    #[prost(uint64, tag = "2")]
    pub number: u64,
    /// The store has gone back in time, and PGs may still be waiting for what it has lost.
    #[prost(bool, tag = "3")]
    pub is_restored: bool,
}

/// Goes with a monitor's `Maps`, which are empty unless the verdict is `Shared`.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Notice {
    #[prost(enumeration = "Verdict", tag = "1")]
    pub verdict: i32,
    #[prost(message, optional, tag = "2")]
    pub anchor: Option<Anchor>,
    /// The mark that the monitors have of the receiving OSD.
    #[prost(message, optional, tag = "3")]
    pub mark: Option<Mark>,
    /// This history is known to lack changes, so its OSDs must not serve.
    #[prost(bool, tag = "4")]
    pub is_halted: bool,
    /// The receiving OSD is to send its [`Offer`].
    #[prost(bool, tag = "5")]
    pub wants_offer: bool,
    /// In the first notices of an OSD's session: the marks of all OSDs.
    #[prost(btree_map = "uint32, message", tag = "6")]
    pub marks: BTreeMap<u32, Mark>,
}

/// Goes with `MonHello`, `MonRaft`, and the pieces of a whole store.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Standing {
    #[prost(message, required, tag = "1")]
    pub anchor: Anchor,
    /// The index and the term of the last applied entry.
    #[prost(uint64, tag = "2")]
    pub applied: u64,
    #[prost(uint64, tag = "3")]
    pub applied_term: u64,
    #[prost(uint64, tag = "4")]
    pub term: u64,
    /// The entries that a Raft message refers to without carrying them.
    #[prost(message, repeated, tag = "5")]
    pub entries: Vec<EntryDigest>,
    #[prost(uint64, tag = "14")]
    pub raft_id: u64,
    /// Changes whenever the sender opens its store.
    #[prost(fixed64, tag = "6")]
    pub instance: u64,
    #[prost(bool, tag = "7")]
    pub is_leader: bool,
    /// The sender leads a quorum that has heard the OSDs.
    #[prost(bool, tag = "8")]
    pub has_heard_osds: bool,
    /// The receiver's instance and anchor hash, to which the remaining fields refer.
    #[prost(fixed64, tag = "9")]
    pub seen_instance: u64,
    #[prost(fixed64, tag = "10")]
    pub seen_hash: u64,
    #[prost(enumeration = "Verdict", tag = "11")]
    pub verdict: i32,
    /// The two logs differ in a way that Raft cannot repair.
    #[prost(bool, tag = "12")]
    pub logs_differ: bool,
    #[prost(bool, tag = "13")]
    pub wants_store: bool,
}

/// A leader that is restored with its memory gives other entries the same index and term.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct EntryDigest {
    #[prost(uint64, tag = "1")]
    pub index: u64,
    #[prost(uint64, tag = "2")]
    pub term: u64,
    #[prost(fixed32, tag = "3")]
    pub crc: u32,
}

/// Goes with a `LeaseAck`: by PG, a version that the receiver's log must contain. That is the end of
/// a replica's log, or what a primary knows to be committed.
#[derive(Clone, PartialEq, prost::Message)]
pub struct Heads {
    #[prost(btree_map = "uint64, message", tag = "1")]
    pub pgs: BTreeMap<u64, Version>,
    /// From a primary: where its logs end.
    #[prost(btree_map = "uint64, message", tag = "2")]
    pub primary_ends: BTreeMap<u64, Version>,
}

/// The history of an OSD, which it sends when an operator has chosen to keep it.
#[derive(Clone, PartialEq, prost::Message)]
pub struct Offer {
    #[prost(message, required, tag = "1")]
    pub report: Report,
    #[prost(bytes = "bytes", tag = "2")]
    pub osdmap: Bytes,
    /// The last steps that led to `osdmap`, oldest first.
    #[prost(bytes = "bytes", repeated, tag = "3")]
    pub incrementals: Vec<Bytes>,
    /// Its encrypted copy of the monitors' state.
    #[prost(bytes = "bytes", tag = "4")]
    pub state_copy: Bytes,
}

/// Lets an OSD with a discarded history join the chosen one.
#[derive(Clone, PartialEq, prost::Message)]
pub struct Rejoin {
    #[prost(message, optional, tag = "1")]
    pub anchor: Option<Anchor>,
    /// The PGs of which the chosen history has no copy. The OSD deletes all others.
    #[prost(uint64, repeated, tag = "2")]
    pub keep: Vec<u64>,
    /// The shard pools that the chosen history lacks. The OSD deletes their shards.
    #[prost(uint32, repeated, tag = "3")]
    pub foreign_shard_pools: Vec<u32>,
}
