//! A survey in progress, its stages, and the census that results from it.

use crate::objects::stripes::Sharers;
use nacre_erasure::Shard;
use nacre_erasure::messages::{Layout, Read};
use nacre_types::{EVersion, Instant, ObjectId, OsdId};
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::ops::Range;

/// One comparison of all maps of the PG with the shards that the holders have.
#[derive(Debug)]
pub(crate) struct Survey {
    pub began: Instant,
    /// Whether the holders also read every shard.
    pub is_deep: bool,
    /// It goes on from an earlier one, so its census lacks the first hashes.
    pub is_resumed: bool,
    /// The positions of the hashes that are left.
    pub left: Range<u64>,
    pub census: Census,
    stage: SurveyStage,
}

/// What a survey waits for.
///
/// ```text
///          the next page                the last page has ended
///  Paused ──────────────► Comparing ───────────────────────────► Committing ──► the census counts
///     ▲                       │
///     └───────────────────────┘
///      the page has ended, or starts over because a holder gave no usable reply
/// ```
#[derive(Debug)]
pub(crate) enum SurveyStage {
    Paused {
        until: Instant,
    },
    /// The holders list the shards of a page, and in a deep survey then read them one by one.
    Comparing(Page),
    /// The maps were read with the writes up to `seen`. Until those commit, peering could bring
    /// back stripes that the census lacks.
    Committing {
        seen: EVersion,
    },
}

impl SurveyStage {
    fn may_become(&self, next: &SurveyStage) -> bool {
        use SurveyStage::*;
        matches!(
            (self, next),
            (Paused { .. }, Comparing(_)) | (Comparing(_), Paused { .. } | Committing { .. })
        )
    }

    fn name(&self) -> &'static str {
        match self {
            SurveyStage::Paused { .. } => "Paused",
            SurveyStage::Comparing(_) => "Comparing",
            SurveyStage::Committing { .. } => "Committing",
        }
    }
}

impl Survey {
    pub fn new(now: Instant, is_deep: bool, left: Range<u64>) -> Survey {
        let stage = SurveyStage::Paused { until: now };
        Survey { began: now, is_deep, is_resumed: false, left, census: Census::default(), stage }
    }

    pub fn stage(&self) -> &SurveyStage {
        &self.stage
    }

    /// The one place where the stage changes.
    pub fn enter(&mut self, next: SurveyStage) {
        let name = self.stage.name();
        let is_legal = self.stage.may_become(&next);
        assert!(is_legal, "a survey must not go from {name} to {}", next.name());
        self.stage = next;
    }

    pub fn page(&mut self) -> Option<&mut Page> {
        if let SurveyStage::Comparing(page) = &mut self.stage { Some(page) } else { None }
    }
}

/// Some consecutive hashes, with their maps as they were when the page began.
#[derive(Debug, Default)]
pub(crate) struct Page {
    /// The position after its last hash.
    pub end: u64,
    /// Those that are not counted yet.
    pub hashes: VecDeque<(u32, Sharers)>,
    /// The shards that those maps name, by ID.
    pub named: BTreeMap<u64, NamedShard>,
    /// The reads that a deep survey has yet to request.
    pub to_scrub: Vec<ShardScrub>,
    /// The calls to holders that have no reply yet.
    pub calls: usize,
}

#[derive(Debug)]
pub(crate) struct NamedShard {
    pub shard: Shard,
    /// Its holder has listed it with the right digest, and has not failed to read it.
    pub is_intact: bool,
}

#[derive(Debug)]
pub(crate) struct ShardScrub {
    pub id: u64,
    pub holder: OsdId,
    pub read: Read,
}

/// What a survey has found.
#[derive(Debug, Default)]
pub(crate) struct Census {
    /// The distinct ways in which stripes lie on OSDs. From these, the monitors decide which OSDs
    /// may be stopped or removed.
    pub layouts: BTreeSet<Layout>,
    pub stripes: u64,
    /// The shards that are absent, damaged, or on an OSD that is down.
    pub degraded: u64,
    /// The intact shards that are outside the targets, or of another profile.
    pub misplaced: u64,
    /// The stripes with fewer than k intact shards, and some of their users.
    pub unfound: u64,
    pub unfound_users: BTreeMap<ObjectId, Layout>,
    /// The IDs of the shards that those stripes lack.
    pub unfound_shards: BTreeSet<u64>,
    /// The raw space of the blocks in stripes that no object uses.
    pub dead_bytes: u64,
    /// The data of the next job of each hash that needs one.
    pub backlog_bytes: u64,
    /// Some head is yet to be defragmented.
    pub has_scattered: bool,
    /// Some maps were missing or damaged, or a read has found another lost shard.
    pub is_partial: bool,
}

impl Census {
    pub fn is_clean(&self) -> bool {
        self.degraded == 0 && self.misplaced == 0
    }
}
