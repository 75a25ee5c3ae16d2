//! Jobs and remotes as the monitors store them, and when a job is due or late.

use super::schedule::interval_start_ms;
use nacre_maps::{Access, AuthMap};

/// A copy is late when it is older than one and a half intervals, plus this.
const GRACE_MS: u64 = 120_000;
/// The pause after a failure doubles from this, up to the interval or about a day.
const RETRY_MS: u64 = 15_000;

#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct StoredRemote {
    #[prost(string, tag = "1")]
    pub address: String,
    #[prost(string, tag = "2")]
    pub secret: String,
}

#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct StoredJob {
    #[prost(string, tag = "1")]
    pub owner: String,
    #[prost(string, optional, tag = "2")]
    pub remote: Option<String>,
    #[prost(string, tag = "3")]
    pub spec: String,
    #[prost(uint64, tag = "4")]
    pub every_seconds: u64,
    #[prost(uint64, tag = "5")]
    pub offset_seconds: u64,
    #[prost(bool, tag = "6")]
    pub paused: bool,
    /// When the job got this spec and remote.
    #[prost(uint64, tag = "7")]
    pub added_ms: u64,
    #[prost(message, required, tag = "8")]
    pub runs: Runs,
}

/// What the runs of a job have reported.
#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct Runs {
    /// The start of the last run, if it succeeded and no other has been requested since.
    #[prost(uint64, optional, tag = "1")]
    pub done_ms: Option<u64>,
    #[prost(uint64, tag = "2")]
    pub requested_ms: u64,
    #[prost(uint64, tag = "3")]
    pub reported_ms: u64,
    #[prost(uint64, optional, tag = "4")]
    pub point_ms: Option<u64>,
    #[prost(string, tag = "5")]
    pub summary: String,
    #[prost(string, optional, tag = "6")]
    pub progress: Option<String>,
    #[prost(string, optional, tag = "7")]
    pub error: Option<String>,
    /// Consecutive failed runs.
    #[prost(uint32, tag = "8")]
    pub failures: u32,
    #[prost(uint64, tag = "9")]
    pub split_brains: u64,
}

impl StoredJob {
    fn interval_ms(&self) -> u64 {
        self.every_seconds.max(1) * 1000
    }

    /// A run in the future counts for nothing, so a clock that was wrong does not stop a job.
    pub fn is_due(&self, wall_ms: u64) -> bool {
        if let Some(doublings) = self.runs.failures.checked_sub(1) {
            let pause_ms = self.interval_ms().min(RETRY_MS << doublings.min(12));
            return wall_ms.abs_diff(self.runs.reported_ms) >= pause_ms;
        }
        let slot = |ms: u64| {
            interval_start_ms(ms.saturating_sub(self.offset_seconds * 1000), self.interval_ms())
        };
        self.runs.done_ms.map(slot) != Some(slot(wall_ms))
    }

    /// Whether a continuous job whose process has ended starts again.
    pub fn may_restart(&self, wall_ms: u64) -> bool {
        self.runs.failures == 0 || wall_ms.abs_diff(self.runs.reported_ms) >= RETRY_MS
    }

    pub fn is_late(&self, wall_ms: u64) -> bool {
        let age_ms = wall_ms.abs_diff(self.runs.point_ms.unwrap_or(self.added_ms));
        age_ms > self.interval_ms() * 3 / 2 + GRACE_MS
    }

    pub fn owner_may_run(&self, auth: &AuthMap) -> bool {
        let caps = self.owner.parse().ok().and_then(|owner| auth.caps(&owner, "mon"));
        caps.is_some_and(|caps| caps.allow_anywhere(Access::ALL))
    }
}
