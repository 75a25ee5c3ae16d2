//! The sampled operations behind `nacre why-slow` and `nacre top`.

use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// `stages`: the latest sampled operations that match all given arguments.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Stages {
    #[serde(skip_serializing_if = "Option::is_none")]
    pub pool: Option<u32>,
    /// An image's ID; empty for all objects.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub series: String,
    /// The start of the object names, by which the first clients select an image.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub prefix: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub max_age_ms: Option<u64>,
}

/// The answer to `stages`.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Samples {
    pub osd: u32,
    pub records: Vec<Sample>,
}

/// One sampled operation.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Sample {
    pub age_ms: u64,
    pub request: String,
    pub entity: String,
    pub object: String,
    pub write: bool,
    pub bytes: u64,
    /// The number of operations that it represents.
    pub weight: u64,
    pub osd_ns: u64,
    /// The latency at the client, once the client has reported it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub total_ns: Option<u64>,
    /// Nanoseconds by stage.
    pub stages: BTreeMap<String, u64>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub members: Vec<MemberTimes>,
}

/// One member's time for a write: in total as the primary measured it, the parts by its own clock.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct MemberTimes {
    pub osd: u32,
    pub total_ns: u64,
    pub queue_ns: u64,
    pub write_ns: u64,
    pub flush_ns: u64,
}

/// `top`: the busiest clients.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Top {}

/// The answer to `top`: estimates for the last `window_ms`.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Load {
    pub osd: u32,
    pub window_ms: u64,
    pub rows: Vec<ClientLoad>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub files: Vec<FileLoad>,
}

/// One client's operations on objects that are named like the data of one file.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct FileLoad {
    /// The ID of the file system or subvolume.
    pub tree: u32,
    pub ino: u64,
    /// The number of the client instance.
    pub instance: u64,
    pub load: ClientLoad,
}

/// One client's operations on one image, or on the other objects of a pool.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct ClientLoad {
    pub client: String,
    pub entity: String,
    pub pool: u32,
    pub image: String,
    pub reads: u64,
    pub writes: u64,
    pub read_bytes: u64,
    pub written_bytes: u64,
    /// Mean latency at the OSD, and at the client.
    pub osd_ns: Option<u64>,
    pub client_ns: Option<u64>,
}
