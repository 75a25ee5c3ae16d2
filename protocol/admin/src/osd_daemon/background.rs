//! The progress of an OSD's background work, which is a field in its answer to `status`.

use super::OsdCommand;
use super::status::{Daemon, Status};
use crate::Word;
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
