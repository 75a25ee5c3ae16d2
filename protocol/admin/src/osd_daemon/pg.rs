//! Commands for one PG. `pgid` may be left out if the message itself is addressed to the PG. All
//! but `query` need the PG's active primary.

use super::explain::Wait;
use crate::arguments::shown;
use crate::{Answer, Word};
use nacre_types::PgId;
use serde::{Deserialize, Serialize};
use std::fmt;
use std::str::FromStr;

/// `query`: the PG's state on this OSD.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Query {
    #[serde(skip_serializing_if = "Option::is_none")]
    pub pgid: Option<Word<PgId>>,
}

/// The answer to `query`.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Detail {
    pub pgid: Word<PgId>,
    pub state: String,
    pub peering_state: String,
    pub epoch: u64,
    pub same_interval_since: u64,
    pub up: Vec<u32>,
    pub acting: Vec<u32>,
    pub backfill_targets: Vec<u32>,
    pub last_update: String,
    pub last_complete: String,
    pub log_tail: String,
    pub committed_to: String,
    pub last_epoch_started: u64,
    pub last_epoch_clean: u64,
    pub objects: u64,
    pub bytes: u64,
    pub log_entries: usize,
    /// Objects that this OSD lacks.
    pub missing: usize,
    pub peers: Vec<Peer>,
    /// Those in which writes may have been accepted.
    pub past_intervals: Vec<Interval>,
    pub waiting: Vec<Wait>,
}

/// Another OSD's replica, as the primary knows it.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Peer {
    pub osd: u32,
    pub last_update: String,
    pub missing: usize,
    /// It needs no backfill.
    pub complete: bool,
    pub exists: bool,
}

/// A range of epochs with one acting set.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Interval {
    pub first: u64,
    pub last: u64,
    pub acting: Vec<u32>,
}

/// `scrub`: compares the replicas' metadata.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Scrub {
    #[serde(skip_serializing_if = "Option::is_none")]
    pub pgid: Option<Word<PgId>>,
}

/// `deep_scrub`: also reads and compares their data.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct DeepScrub {
    #[serde(skip_serializing_if = "Option::is_none")]
    pub pgid: Option<Word<PgId>>,
}

/// `repair`: a deep scrub that replaces damaged copies.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Repair {
    #[serde(skip_serializing_if = "Option::is_none")]
    pub pgid: Option<Word<PgId>>,
}

/// The answer to `scrub`, `deep_scrub` and `repair`.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Scheduled {
    pub pgid: Word<PgId>,
    pub scheduled: ScrubKind,
}

/// How thorough a scrub is.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum ScrubKind {
    Scrub,
    DeepScrub,
    Repair,
}

/// `list_unfound`: the objects of which no good copy is reachable.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct ListUnfound {
    #[serde(skip_serializing_if = "Option::is_none")]
    pub pgid: Option<Word<PgId>>,
}

/// The answer to `list_unfound`. It may list fewer objects than `num_unfound`.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Unfound {
    pub pgid: Word<PgId>,
    pub num_unfound: usize,
    pub objects: Vec<UnfoundObject>,
}

/// An unfound object, with the version that is needed and the version that the primary has.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct UnfoundObject {
    pub object: String,
    pub need: String,
    pub have: String,
    pub damaged: bool,
    #[serde(default)]
    pub unreadable_here: bool,
    pub osds: Vec<Source>,
    pub revert: Revert,
}

/// An OSD that might have the object, and the result of querying it.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Source {
    pub osd: u32,
    pub status: String,
}

/// What a revert would do.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(untagged)]
pub enum Revert {
    Possible { to: String, loses_nothing: bool },
    Impossible { impossible: String },
}

impl Answer for Unfound {
    fn text(&self) -> String {
        let mut text = format!("{} unfound objects", self.num_unfound);
        for object in &self.objects {
            let outlook = match &object.revert {
                Revert::Impossible { impossible } => format!("cannot be reverted: {impossible}"),
                Revert::Possible { to, loses_nothing: true } => {
                    format!("reverting it to {to} loses nothing a client has seen")
                }
                Revert::Possible { to, .. } => {
                    format!("reverting it to {to} can lose what clients have seen")
                }
            };
            text += &format!("\n{} needs {}: {outlook}", object.object, object.need);
            for source in &object.osds {
                text += &format!("\n    osd.{}: {}", source.osd, source.status);
            }
        }
        text
    }
}

/// `mark_unfound_lost`: discards the newest versions of the unfound objects.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct MarkUnfoundLost {
    #[serde(skip_serializing_if = "Option::is_none")]
    pub pgid: Option<Word<PgId>>,
    pub mode: Word<LostMode>,
    /// Proceed even if clients have seen those versions.
    #[serde(default)]
    pub yes: bool,
}

/// What happens to unfound objects.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum LostMode {
    /// Each returns to its newest remaining version.
    Revert,
    Delete,
}

impl fmt::Display for LostMode {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            LostMode::Revert => "revert",
            LostMode::Delete => "delete",
        })
    }
}

impl FromStr for LostMode {
    type Err = String;

    fn from_str(text: &str) -> Result<LostMode, String> {
        match text {
            "revert" => Ok(LostMode::Revert),
            "delete" => Ok(LostMode::Delete),
            _ => Err(format!("mode '{}' is unknown: use revert or delete", shown(text))),
        }
    }
}

/// The answer to `mark_unfound_lost`.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(untagged)]
pub enum MarkedLost {
    Reverted { pgid: Word<PgId>, reverted: usize, left: Vec<NotReverted> },
    Deleted { pgid: Word<PgId>, deleted: usize },
}

/// An object that stays unfound.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct NotReverted {
    pub object: String,
    pub why: String,
}

impl Answer for MarkedLost {
    fn text(&self) -> String {
        match self {
            MarkedLost::Deleted { deleted, .. } => format!("{deleted} objects deleted"),
            MarkedLost::Reverted { reverted, left, .. } => {
                let mut text = format!("{reverted} objects reverted");
                for NotReverted { object, why } in left {
                    text += &format!("\nleft: {object}: {why}");
                }
                text
            }
        }
    }
}
