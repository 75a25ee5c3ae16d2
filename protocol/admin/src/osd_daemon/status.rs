//! An OSD's own state, and the operations in it.

use super::explain::Wait;
use super::perf::Store;
use crate::Word;
use nacre_types::PgId;
use serde::{Deserialize, Serialize};

/// `status`: identity, store, heartbeats and PGs.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Status {}

/// The answer to `status`.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Daemon {
    pub osd: u32,
    pub uuid: String,
    /// Hexadecimal; differs after a restart.
    pub instance: String,
    pub version: String,
    pub address: String,
    pub phase: String,
    pub epoch: u64,
    #[serde(flatten)]
    pub store: Store,
    pub heartbeat_peers: Vec<HeartbeatPeer>,
    pub pgs: Vec<PgSummary>,
}

/// An OSD that this one pings, and the time since its last reply.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct HeartbeatPeer {
    pub osd: u32,
    pub silent_ms: u64,
}

/// A PG of which the OSD has a replica.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct PgSummary {
    pub pgid: Word<PgId>,
    pub state: String,
    pub primary: bool,
    pub objects: u64,
}

/// `dump_ops`: what each PG and each operation in flight waits for.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct DumpOps {}

/// The answer to `dump_ops`.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Ops {
    pub ops: Vec<Op>,
}

/// A wait, and the PG that it is in.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Op {
    pub pgid: Word<PgId>,
    #[serde(flatten)]
    pub wait: Wait,
}

/// `clear_errors`: resets the count of failed checksums that health reports.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct ClearErrors {}

/// The answer to `clear_errors`: the count before the reset.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Cleared {
    pub cleared: u64,
}
