//! An OSD's background work. Its progress is a field in the answer to `status`.

use super::OsdCommand;
use super::status::{Daemon, Status};
use crate::{Misread, Word};
use nacre_types::PgId;
use serde::{Deserialize, Serialize};

/// `status`, for those who read the fields that the released [`Daemon`] has no place for.
#[derive(Clone, Debug, Default, Serialize)]
pub struct FullStatus {}

impl OsdCommand for FullStatus {
    type Answer = StatusWith;
    const WORDS: &'static str = Status::WORDS;
}

/// The whole answer to `status`.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct StatusWith {
    #[serde(flatten)]
    pub daemon: Daemon,
    /// OSDs before release 0.4.0 lack it, and know neither pauses nor hours.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub background: Option<Background>,
}

/// What an OSD has yet to trim, remove and scrub.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Background {
    /// Why only urgent work runs now, if that is so.
    pub restriction: Option<String>,
    pub trimming_pgs: u64,
    /// The most removed snapshots that one of those PGs has yet to look at.
    pub trimming_snaps: u64,
    /// Since the OSD started.
    pub clones_trimmed: u64,
    pub removing_pgs: u64,
    /// A removal that began before the OSD started adds nothing to this.
    pub removing_objects: u64,
    pub scrubs: Vec<ScrubProgress>,
    pub defragmenting: Defragmenting,
}

/// `defragment`: rewrites the fragmented objects of all PGs, also in a pause.
/// It is not in the table of commands, whose released enum cannot grow.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Defragment {}

impl OsdCommand for Defragment {
    type Answer = Defragmenting;
    const WORDS: &'static str = "defragment";
}

impl Defragment {
    /// Refuses any argument. Empty text means none.
    pub fn parse(json: &str) -> Result<Defragment, Misread> {
        let parsed = serde_json::from_str(if json.is_empty() { "{}" } else { json });
        parsed.map_err(|_| Misread(format!("'{}' takes no arguments", Defragment::WORDS)))
    }
}

/// How far the OSD is with that.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Defragmenting {
    /// The PGs that it has yet to walk.
    pub pgs: u64,
    /// Since the OSD started.
    pub rewritten_bytes: u64,
    /// How often it has met damaged data since it started.
    #[serde(default)]
    pub errors: u64,
}

/// A scrub that has begun.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct ScrubProgress {
    pub pgid: Word<PgId>,
    pub deep: bool,
    /// Otherwise it waits, and will go on from where it is.
    pub running: bool,
    pub objects_done: u64,
    pub objects: u64,
}
