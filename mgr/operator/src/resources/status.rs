//! The statuses that the operator writes. They are the same in both API groups.

use std::collections::BTreeMap;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// The state of a resource in one word.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub enum Phase {
    /// The operator is working or waiting.
    #[default]
    Progressing,
    /// The resource matches its spec.
    Ready,
    /// The user must change something.
    Failure,
    /// The resource is being deleted.
    Deleting,
}

/// The status of any resource.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default, rename_all = "camelCase")]
pub struct Status {
    /// `Progressing`, `Ready`, `Deleting`, or `Failure` if you must change something.
    pub phase: Phase,
    /// What the operator is waiting for, or what to do.
    pub message: String,
    /// The generation of the spec that this status describes.
    pub observed_generation: i64,
    /// Conditions, such as `Ready` for `kubectl wait`.
    pub conditions: Vec<Condition>,
    /// Fields of a Rook resource that have no effect, each with the reason.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub ignored_fields: Vec<String>,
    /// How to use the resource, such as its `endpoint` or `secretName`.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub info: BTreeMap<String, String>,
}

/// A Kubernetes condition.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default, rename_all = "camelCase")]
pub struct Condition {
    /// Name of the condition.
    #[serde(rename = "type")]
    pub kind: String,
    /// `True` or `False`.
    pub status: String,
    /// The cause, in one word.
    pub reason: String,
    /// The cause, in a sentence.
    pub message: String,
    /// When `status` last changed, in RFC 3339 format.
    pub last_transition_time: String,
}

/// The status of a `Cluster`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default, rename_all = "camelCase")]
pub struct ClusterStatus {
    /// The fields that every kind has.
    #[serde(flatten)]
    pub common: Status,
    /// Unique id of the cluster.
    pub fsid: String,
    /// `HEALTH_OK`, `HEALTH_WARN` or `HEALTH_ERR`. Empty while the monitors do not respond.
    pub health: String,
    /// The image that all daemons run. It changes when an upgrade is complete.
    pub image: String,
    /// The monitors.
    pub monitors: Vec<MonitorStatus>,
    /// Every disk of every node.
    pub disks: Vec<DiskStatus>,
}

/// One monitor.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default, rename_all = "camelCase")]
pub struct MonitorStatus {
    /// Name of the monitor.
    pub name: String,
    /// Its node.
    pub node: String,
    /// Whether it is in the quorum.
    pub in_quorum: bool,
}

/// One disk.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default, rename_all = "camelCase")]
pub struct DiskStatus {
    /// Its node.
    pub node: String,
    /// Its path, such as `/dev/sdb`.
    pub path: String,
    /// Its size.
    pub size_bytes: u64,
    /// Id of the OSD on it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub osd: Option<u32>,
    /// Why it is not used, and what to do.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub reason: Option<String>,
}
