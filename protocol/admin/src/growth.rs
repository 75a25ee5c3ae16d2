//! Draining OSDs and hosts, and replacing disks.

use crate::Word;
use nacre_types::OsdId;
use serde::{Deserialize, Serialize};

/// Moves all data off OSDs, if the others can take it.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct OsdDrain {
    pub ids: Vec<Word<OsdId>>,
}

/// Lets drained OSDs take data again.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct OsdUndrain {
    pub ids: Vec<Word<OsdId>>,
}

/// Drains all OSDs of these CRUSH hosts.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct HostDrain {
    pub names: Vec<String>,
    /// Pools with the default rule may keep several replicas on a host if too few hosts remain.
    #[serde(default)]
    pub allow_shared_hosts: bool,
}

/// Undrains all OSDs of these CRUSH hosts.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct HostUndrain {
    pub names: Vec<String>,
}

/// Gives up a stopped OSD's disk, and keeps its number and placement for an `osd new` with that ID.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct OsdReplace {
    pub id: Word<OsdId>,
    /// Even if some PGs have only one running replica.
    #[serde(default)]
    pub yes: bool,
}

/// The start of the UUID of each OSD that the Kubernetes operator has created.
pub const OPERATOR_UUID_PREFIX: &str = "6b387330";

/// Predicts what new disks would move. Nothing is changed or stored.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct HostPlan {
    /// New or existing hosts.
    pub names: Vec<String>,
    /// The capacity of each OSD that each of these hosts gains.
    pub disk_bytes: Vec<u64>,
    pub device_class: String,
}
