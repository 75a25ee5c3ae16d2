//! What a monitor can tell of why something is stuck.

use crate::auth::Mon;
use crate::text::outline;
use crate::{Answer, Word};
use nacre_types::{EntityName, OsdId, PgId};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// Asks for all that bears on these OSDs, this PG, this entity.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Explain {
    #[serde(default)]
    pub osds: Vec<Word<OsdId>>,
    pub pgid: Option<Word<PgId>>,
    pub entity: Option<Word<EntityName>>,
    /// The monitor at hand answers at once, with or without a quorum.
    #[serde(default)]
    pub local: bool,
}

/// What a monitor knows: all of it if it leads, else what it heard itself.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Testimony {
    /// The name of the monitor that says so.
    pub mon: String,
    pub leader: Option<String>,
    pub leads: bool,
    pub term: u64,
    pub mons: Vec<Mon>,
    pub in_quorum: Vec<String>,
    pub silent: Vec<String>,
    pub learners: Vec<String>,
    pub leading_ms: u64,
    /// The osdmap's.
    pub epoch: u64,
    pub at_ms: u64,
    pub osds: Vec<Osd>,
    pub flags: Vec<SetFlag>,
    pub fullest: Option<Fullest>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub pg: Option<Pg>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub entity: Option<Entity>,
    /// True if it speaks for itself alone.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub local: Option<bool>,
    /// How long ago it last knew of a leader, if it speaks for itself.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub led_ms: Option<u64>,
}

impl Answer for Testimony {
    fn text(&self) -> String {
        outline(&serde_json::to_value(self).unwrap_or_default())
    }
}

/// What a monitor knows of one OSD that was asked about.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Osd {
    pub osd: u32,
    /// Whether the osdmap has it.
    pub known: bool,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub report: Option<Report>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub boot: Option<Boot>,
    /// Complaints of its peers.
    pub reports: Vec<Complaint>,
    /// Why it went down, if it is.
    pub down: Option<Down>,
    /// Why it is out, if it is.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub out: Option<Out>,
    /// How long ago this monitor heard from it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub heard_ms: Option<u64>,
}

/// Its last statistics.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Report {
    pub age_ms: u64,
    pub used_bytes: u64,
    pub total_bytes: u64,
    pub slow_ops: u32,
    pub commit_latency_us: u64,
}

/// Its last request to be marked up.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Boot {
    pub age_ms: u64,
    pub address: String,
    pub refused: Option<String>,
}

/// The report of the OSD `by` that this one has failed.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Complaint {
    pub by: u32,
    /// Whether of refused connections.
    pub refused: bool,
    pub age_ms: u64,
}

/// Why an OSD was marked down, and when, in wall milliseconds.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Down {
    /// For programs: `stopped`, `disk_failed`, `by_hand`, ...
    pub kind: String,
    pub text: String,
    pub at_ms: u64,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub who: Option<String>,
}

/// How an OSD came to be out: by the monitors' decision or by a command.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Out {
    /// Whether the monitors marked it out by themselves.
    pub auto: bool,
    pub text: Option<String>,
    pub at_ms: Option<u64>,
}

/// A cluster flag that is set, and who set it when, if that is still known.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct SetFlag {
    pub flag: String,
    /// Who set it, as far as the log goes back.
    pub by: Option<String>,
    pub at_ms: Option<u64>,
}

/// The OSD that last reported the largest used share of its space, in thousandths.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Fullest {
    pub osd: u32,
    pub used_permille: u64,
}

/// The PG that was asked about, as it was last reported to the monitors.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Pg {
    pub pgid: Word<PgId>,
    pub state: String,
    /// The primary that reported it.
    pub from: Option<u32>,
    pub age_ms: Option<u64>,
    pub acting: Option<Vec<u32>>,
    pub waiting_for: String,
}

/// The entity that was asked about: whether the authmap has it, and its caps by service.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Entity {
    pub name: Word<EntityName>,
    pub known: bool,
    pub caps: BTreeMap<String, String>,
}
