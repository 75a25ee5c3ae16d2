//! The bodies of the extensions whose subject has no crate of its own in `protocol/`.

use nacre_erasure::messages::Put;
use nacre_history::{Offer, Report};
use nacre_wire::ObjectName;
use nacre_wire::messages::LogEntry;
use std::collections::BTreeMap;

/// A QoS booking, or the reply to one. All times are nanoseconds.
#[derive(Clone, PartialEq, prost::Message)]
pub struct Exchange {
    #[prost(fixed64, tag = "1")]
    pub account: u64,
    #[prost(uint64, tag = "2")]
    pub number: u64,
    /// The time to book; 0 in a reply.
    #[prost(int64, tag = "3")]
    pub amount: i64,
    /// How far beyond now the timeline is booked, as far as the sender knows.
    #[prost(sint64, tag = "4")]
    pub booked: i64,
}

/// A monitor shows the leader the report of a peer whose history it does not share.
#[derive(Clone, PartialEq, prost::Message)]
pub struct RelayedReport {
    #[prost(string, tag = "1")]
    pub entity: String,
    /// The entity's `AuthMap::first_issues` as the relaying monitor has it; 0 for none.
    #[prost(uint64, tag = "2")]
    pub first_issue: u64,
    #[prost(message, optional, tag = "3")]
    pub report: Option<Report>,
}

/// From a replica to its primaries: the reads that it has served since its last `Lease`.
#[derive(Clone, PartialEq, prost::Message)]
pub struct Served {
    #[prost(btree_map = "uint64, uint64", tag = "1")]
    pub reads_by_pg: BTreeMap<u64, u64>,
    #[prost(btree_map = "uint64, uint64", tag = "2")]
    pub bytes_by_pg: BTreeMap<u64, u64>,
}

/// What an OSD that is up sees of the network. Its tags differ from those of [`Report`], with which
/// it shares a payload.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Reach {
    /// The sessions of clients that are not silent.
    #[prost(uint32, tag = "100")]
    pub clients: u32,
    /// Some of the peers that cannot be reached over the cluster network.
    #[prost(uint32, repeated, tag = "101")]
    pub detours: Vec<u32>,
}

/// What an OSD's store says about its space, beyond `OsdStats`.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct StoreReport {
    /// The bytes that compression saves in each PG that the OSD leads.
    #[prost(btree_map = "uint64, uint64", tag = "1")]
    pub saved_bytes: BTreeMap<u64, u64>,
    /// The share of the free space that lies in runs of less than 1 MiB.
    #[prost(uint32, tag = "2")]
    pub fragmented_permille: u32,
}

/// A scrub's chunk was written while the members described it, and is asked for again.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct SecondPass {
    /// The `scrub` number of the first request. What it has read and is unchanged need not be read again.
    #[prost(uint64, tag = "1")]
    pub first: u64,
}

/// The sender's store has dropped an unreadable record with a write of this PG.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct DoubtfulLog {
    /// The last start that the copy had recorded then. The doubt ends with a later one.
    #[prost(uint64, tag = "1")]
    pub started: u64,
}

/// Stores a shard like [`Put`], but only on a holder that is less full than a limit. The reply is a
/// `ShardMessage`.
#[derive(Clone, PartialEq, prost::Message)]
pub struct BoundedPut {
    #[prost(fixed64, tag = "1")]
    pub call: u64,
    #[prost(message, required, tag = "2")]
    pub put: Put,
    /// It may lie above the full ratio, if the shard replaces more than it takes.
    #[prost(uint32, tag = "3")]
    pub limit_permille: u32,
}

/// A primary asks whether a copy of an unfound object holds writes that peering has discarded.
#[derive(Clone, PartialEq, prost::Message)]
pub struct SalvageQuery {
    #[prost(uint64, tag = "1")]
    pub interval: u64,
    #[prost(message, required, tag = "2")]
    pub object: ObjectName,
}

/// The reply to a [`SalvageQuery`].
#[derive(Clone, PartialEq, prost::Message)]
pub struct SalvageOffer {
    #[prost(uint64, tag = "1")]
    pub interval: u64,
    #[prost(message, required, tag = "2")]
    pub object: ObjectName,
    /// The discarded writes, oldest first. Empty if the copy holds none.
    #[prost(message, repeated, tag = "3")]
    pub entries: Vec<LogEntry>,
}

/// What the coded PGs that an OSD leads have yet to free and to code, by PG.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct CodingReport {
    #[prost(btree_map = "uint64, message", tag = "1")]
    pub pgs: BTreeMap<u64, CodingState>,
}

/// One PG of a [`CodingReport`], as its last survey has found it.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct CodingState {
    /// The raw space of overwritten and deleted blocks that stripes still hold.
    #[prost(uint64, tag = "1")]
    pub dead_bytes: u64,
    /// The data that jobs have yet to rewrite.
    #[prost(uint64, tag = "2")]
    pub backlog_bytes: u64,
}

/// What is wrong with the link to a peer, from the least to the most severe.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum LinkState {
    /// It works again, but has not held for long enough.
    Holding,
    Untested,
    Cut,
}

/// By peer: the links that an OSD which asks to boot cannot vouch for. If it is empty, all tested
/// links work. If it is absent, the OSD has tested none.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct BadLinks(pub BTreeMap<u32, LinkState>);

/// By name: the addresses of the daemons that accept a monitor's connections only over TCP.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct TcpOnly(pub BTreeMap<String, String>);

/// The sending monitor is sealed.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Seal {
    /// Why it cannot get its key now. Empty if it can.
    pub failure: String,
}

/// An OSD whose history was discarded asks which PGs to keep. The offer has only the report and the
/// osdmap, and the reply is a [`Rejoin`](nacre_history::Rejoin).
#[derive(Clone, PartialEq, Debug)]
pub struct RejoinRequest(pub Offer);

/// What an OSD's probes have shown of its links to other hosts since its last statistics.
#[doc(hidden)]
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct LinkReport {
    #[prost(message, repeated, tag = "1")]
    pub samples: Vec<LinkSample>,
    /// The recent peak of the busiest network interface that the OSD sees, in either direction.
    #[prost(uint32, tag = "2")]
    pub traffic_mbit: u32,
}

impl LinkReport {
    /// More samples than this are dropped. An OSD probes at most 25 peers a second.
    pub const SAMPLES_MAX: usize = 256;
}

/// The probes to one peer. Each figure covers the way there and back.
#[doc(hidden)]
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct LinkSample {
    #[prost(uint32, tag = "1")]
    pub osd: u32,
    #[prost(bool, tag = "2")]
    pub is_cluster_network: bool,
    /// The single probes whose fate is known, and the lost ones. A run of losses counts as one.
    #[prost(uint32, tag = "3")]
    pub probes: u32,
    #[prost(uint32, tag = "4")]
    pub losses: u32,
    /// The shortest round trip.
    #[prost(uint32, optional, tag = "5")]
    pub rtt_us: Option<u32>,
    /// The speed of the fastest burst.
    #[prost(uint32, optional, tag = "6")]
    pub speed_mbit: Option<u32>,
}

impl LinkSample {
    /// A link can count as slow only below this speed. A port that has fallen back to 100 Mbit/s is.
    pub const SLOW_MBIT: u32 = 120;
    /// It can count as delayed only from this round trip on.
    pub const SLOW_RTT_US: u32 = 20_000;
}
