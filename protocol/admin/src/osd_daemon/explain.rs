//! What an OSD reports to `nacre explain`: what it, its PGs and their operations wait for.

use crate::Word;
use nacre_types::{EntityName, Instant, Needs, OsdId, PgId, WaitReason, WaitRecord};
use serde::{Deserialize, Serialize};

/// `explain`: about one PG, about the PG of one request, or else about all PGs that are stuck.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Explain {
    #[serde(skip_serializing_if = "Option::is_none")]
    pub pgid: Option<Word<PgId>>,
    /// With `namespace` and `object`: an object of that PG.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub pool: Option<u32>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub namespace: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub object: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub request: Option<String>,
    /// A client whose caps on that object are to be reported.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub entity: Option<Word<EntityName>>,
}

/// The answer to `explain`.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Report {
    #[serde(flatten)]
    pub state: OsdState,
    /// Absent until the OSD has an authmap, and so can check who asks.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub pgs: Option<Vec<PgState>>,
}

/// The OSD as a whole.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct OsdState {
    pub osd: u32,
    pub phase: String,
    pub host: String,
    pub address: String,
    pub epoch: u64,
    /// The newest epoch that it knows to exist.
    pub heard_of: u64,
    /// Time since the last message from a monitor.
    pub mon_heard_ms: u64,
    pub heartbeats: Vec<Heartbeat>,
    pub store: StoreState,
    /// The PGs in its own recovery slots, and in those for other primaries.
    pub recovery_slots: Vec<String>,
    pub slots_lent: Vec<String>,
    /// Messages that wait for a newer osdmap.
    pub held: usize,
    pub waits: Vec<Wait>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub caps: Option<Caps>,
}

/// A peer, the time since its last reply, and whether it refuses connections.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Heartbeat {
    pub osd: u32,
    pub silent_ms: u64,
    pub refused: bool,
}

/// Whether the store is full, stalled or damaged.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct StoreState {
    pub index_permille: u32,
    pub total_bytes: u64,
    pub used_bytes: u64,
    pub oldest_request_ms: Option<u64>,
    pub checksum_errors: u64,
}

/// What the entity in the question may do with the object in the question.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Caps {
    pub known: bool,
    pub read: bool,
    pub write: bool,
}

/// One PG on this OSD.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct PgState {
    pub pgid: String,
    pub state: String,
    pub peering_state: String,
    pub primary: bool,
    pub clean: bool,
    pub up: Vec<u32>,
    pub acting: Vec<u32>,
    pub epoch: u64,
    pub interval: u64,
    /// Members since it was last clean that are down.
    pub past_down: Vec<u32>,
    pub peers: Vec<u32>,
    pub scrub_errors: u64,
    pub unfound: u64,
    pub waits: Vec<Wait>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub object: Option<ObjectState>,
    /// What a new operation would wait for.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub gate: Option<Wait>,
}

/// The object in the question.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct ObjectState {
    pub unfound: bool,
    pub missing_here: bool,
    /// All copies are damaged.
    pub damaged: bool,
    /// A revert would lose nothing that a client has seen.
    pub unseen: bool,
}

/// Something that waits. `needs` is for people; the later fields are a [`WaitRecord`].
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Wait {
    pub on: String,
    pub age_ms: u64,
    pub needs: String,
    pub code: String,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub osds: Vec<u32>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub pg: Option<Word<PgId>>,
    #[serde(skip_serializing_if = "String::is_empty")]
    pub word: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub numbers: Option<[u64; 2]>,
}

impl Wait {
    /// The wait as of `now`.
    pub fn new(now: Instant, wait: &WaitReason) -> Wait {
        let WaitRecord { code, osds, pg, word, numbers } = wait.needs.record();
        Wait {
            on: wait.on.clone(),
            age_ms: now.since(wait.since).as_millis() as u64,
            needs: wait.needs.to_string(),
            code: code.into(),
            osds: osds.iter().map(|osd| osd.0).collect(),
            pg: pg.map(Word),
            word,
            numbers: (numbers != [0, 0]).then_some(numbers),
        }
    }

    /// What it waits for; `None` if this release does not know the code.
    pub fn reason(&self) -> Option<Needs> {
        let osds: Vec<OsdId> = self.osds.iter().copied().map(OsdId).collect();
        let (pg, numbers) = (self.pg.map(|pg| pg.0), self.numbers.unwrap_or_default());
        Needs::from_record(&self.code, &osds, pg, &self.word, numbers)
    }
}
