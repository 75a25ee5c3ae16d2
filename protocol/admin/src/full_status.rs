//! `status` with the fields that were added after release 0.1.0.
//!
//! Programs build [`Overview`] with struct literals, so it cannot gain fields. Both commands send
//! the same request, and read the same reply.

use crate::erasure::CodedPool;
use crate::plan::Progress;
use crate::status::{Overview, Status};
use crate::{Answer, Command};
use serde::{Deserialize, Serialize};

/// All that `nacre status` shows.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct FullStatus {}

impl Command for FullStatus {
    type Answer = FullOverview;
    const WORDS: &'static str = Status::WORDS;
}

/// The reply to [`FullStatus`]. A monitor of release 0.1.0 fills in only `overview`.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[non_exhaustive]
pub struct FullOverview {
    #[serde(flatten)]
    pub overview: Overview,
    /// What the failure of one more host would cost, for people.
    #[serde(default)]
    pub next_failure: String,
    /// Absent while no data moves.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub movement: Option<Progress>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub splits: Vec<Split>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub coded_pools: Vec<CodedPool>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub copies: Vec<crate::job::Summary>,
}

/// A pool whose PG count is rising.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Split {
    pub pool: String,
    pub pg_num: u32,
    pub pg_num_target: u32,
}

impl From<Overview> for FullOverview {
    fn from(overview: Overview) -> FullOverview {
        FullOverview {
            overview,
            next_failure: String::new(),
            movement: None,
            splits: Vec::new(),
            coded_pools: Vec::new(),
            copies: Vec::new(),
        }
    }
}

impl std::ops::Deref for FullOverview {
    type Target = Overview;

    fn deref(&self) -> &Overview {
        &self.overview
    }
}

impl Answer for FullOverview {
    fn text(&self) -> String {
        let splits = self.splits.iter().map(|Split { pool, pg_num, pg_num_target }| {
            format!("    split:   pool '{pool}' has {pg_num} of {pg_num_target} PGs\n")
        });
        let moving = self.movement.iter().map(|one| format!("    moving:  {}\n", one.summary()));
        let coded = self.coded_pools.iter();
        let coded =
            coded.map(|one| format!("    erasure: pool '{}': {}\n", one.pool, one.summary()));
        let copies = self.copies.iter().map(|one| format!("    copy:    {one}\n"));
        let lines: String = coded.chain(splits).chain(moving).chain(copies).collect();
        self.overview.text_with(&self.next_failure, &lines)
    }
}
