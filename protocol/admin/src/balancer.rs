//! The balancer's commands.

use crate::Answer;
use crate::text::{human_bytes, wrapped};
use serde::{Deserialize, Serialize};

/// `balancer status`.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Status {}

/// `balancer on`.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct On {}

/// `balancer off`.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Off {}

/// What the balancer is doing.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum State {
    Idle,
    Moving,
    Waiting,
    Paused,
    Held,
    NoStatistics,
    NeedsUpgrade,
}

/// The answer to `balancer status`.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub struct Report {
    /// Whether the balancer is on.
    pub active: bool,
    pub state: State,
    /// The setting `mon_balancer_max_deviation`.
    pub max_deviation: f64,
    /// Moves under way, including recovery.
    pub moving_pgs: u64,
    pub moving_bytes: u64,
    pub queued_pgs: u64,
    pub queued_bytes: u64,
    pub upmaps: u64,
    pub draining: Vec<Draining>,
    pub blocked: Vec<Blocked>,
    /// Pools that CRUSH alone places, because of their rules.
    pub unmanaged_pools: Vec<String>,
    /// The OSDs of the pools that are spread by bytes, the fullest first.
    pub osds: Vec<OsdBalance>,
}

/// An OSD that is marked for draining.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub struct Draining {
    pub id: u32,
    /// The PGs that have not left it yet.
    pub pgs: u64,
    /// No PG is left, and none of which it may still have data lacks a replica.
    pub done: bool,
}

/// PGs that cannot move, for the same reason.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub struct Blocked {
    pub pgs: u64,
    pub first_pg: String,
    /// The cause and its fix, for people.
    pub reason: String,
}

/// An OSD's data once the moves under way are done.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub struct OsdBalance {
    pub id: u32,
    pub bytes: u64,
    /// Its share, by weights and rules.
    pub goal_bytes: u64,
    /// `bytes / goal_bytes - 1`.
    pub deviation: f64,
}

impl Answer for Report {
    fn text(&self) -> String {
        let state = match self.state {
            State::Idle => "idle",
            State::Moving => "moving data",
            State::Waiting if self.blocked.is_empty() => "waiting for clean PGs",
            State::Waiting => "waiting for blocked PGs",
            State::Paused => "paused by the flag norebalance, nobackfill or norecover",
            State::Held => "keeping a reverted placement: `nacre balancer on` resumes",
            State::NoStatistics => "waiting for PG statistics",
            State::NeedsUpgrade => "unavailable until `nacre upgrade finish`",
        };
        let mut lines = vec![
            format!("balancer: {}", if self.active { "on" } else { "off" }),
            format!("state:    {state}"),
            format!("moving:   {} PGs, {}", self.moving_pgs, human_bytes(self.moving_bytes)),
            format!("queued:   {} PGs, {}", self.queued_pgs, human_bytes(self.queued_bytes)),
        ];
        for (label, osd) in [("fullest: ", self.osds.first()), ("emptiest:", self.osds.last())] {
            lines.extend(osd.map(|osd| {
                let (percent, goal) = (osd.deviation * 100.0, human_bytes(osd.goal_bytes));
                format!("{label} osd.{}, {percent:+.1} % from its share of {goal}", osd.id)
            }));
        }
        for osd in &self.draining {
            let left = match (osd.pgs, osd.done) {
                (0, false) => "may still be needed: see `nacre osd safe-to-destroy`".into(),
                (pgs, _) => format!("{pgs} PGs left"),
            };
            lines.push(format!("draining: osd.{}, {left}", osd.id));
        }
        for Blocked { pgs, first_pg, reason } in &self.blocked {
            lines.push(format!("blocked:  {pgs} PGs, such as {first_pg}"));
            lines.push(wrapped(reason, 10).trim_end().into());
        }
        for pool in &self.unmanaged_pools {
            lines.push(format!("Pool '{pool}' is not balanced: its CRUSH rule is not supported."));
        }
        lines.join("\n")
    }
}
