//! A snapshot schedule as the monitors store it, and when it is due.

use nacre_maps::{Access, AuthMap};

const MINUTE_MS: u64 = 60_000;
/// Intervals count from a Monday, three days before the Unix epoch.
const EPOCH_SINCE_MONDAY_MS: u64 = 3 * 86_400_000;
/// A schedule is overdue if nothing ran for this much longer than its interval.
const GRACE_MS: u64 = 15 * MINUTE_MS;

pub(super) fn interval_start_ms(wall_ms: u64, interval_ms: u64) -> u64 {
    wall_ms.saturating_sub((wall_ms + EPOCH_SINCE_MONDAY_MS) % interval_ms)
}

#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct StoredSchedule {
    #[prost(string, tag = "1")]
    pub name: String,
    #[prost(string, tag = "2")]
    pub owner: String,
    #[prost(uint64, tag = "3")]
    pub every_minutes: u64,
    #[prost(uint64, tag = "4")]
    pub keep: u64,
    #[prost(uint64, tag = "5")]
    pub keep_daily: u64,
    #[prost(uint64, tag = "6")]
    pub keep_weekly: u64,
    #[prost(uint64, tag = "7")]
    pub keep_monthly: u64,
    /// The start of the last interval that had a run without an error.
    #[prost(uint64, optional, tag = "8")]
    pub done_slot_ms: Option<u64>,
    /// When the schedule was added or last ran.
    #[prost(uint64, tag = "9")]
    pub updated_ms: u64,
    #[prost(uint64, optional, tag = "10")]
    pub snapshot_ms: Option<u64>,
    #[prost(uint64, optional, tag = "11")]
    pub missing_since_ms: Option<u64>,
    #[prost(string, optional, tag = "12")]
    pub error: Option<String>,
}

impl StoredSchedule {
    fn interval_ms(&self) -> u64 {
        self.every_minutes.max(1) * MINUTE_MS
    }

    pub fn slot_ms(&self, wall_ms: u64) -> u64 {
        interval_start_ms(wall_ms, self.interval_ms())
    }

    /// Also if the last run lies in the future: a clock that was wrong must not stop a schedule.
    pub fn is_due(&self, wall_ms: u64) -> bool {
        self.done_slot_ms != Some(self.slot_ms(wall_ms))
    }

    pub fn has_just_failed(&self, wall_ms: u64) -> bool {
        self.error.is_some() && wall_ms.abs_diff(self.updated_ms) < MINUTE_MS
    }

    pub fn owner_may_run(&self, auth: &AuthMap) -> bool {
        let caps = self.owner.parse().ok().and_then(|owner| auth.caps(&owner, "mon"));
        caps.is_some_and(|caps| caps.allow_anywhere(Access { write: true, ..Access::READ }))
    }

    pub fn problem(&self, auth: &AuthMap, wall_ms: u64) -> Option<String> {
        if !self.owner_may_run(auth) {
            let owner = &self.owner;
            return Some(format!(
                "its owner {owner} is removed or lacks 'mon=allow rw': add it again"
            ));
        }
        let is_overdue = wall_ms > self.updated_ms + self.interval_ms() + GRACE_MS;
        let overdue = is_overdue.then(|| "overdue: see the leading monitor's log".into());
        self.error.as_ref().map(|error| format!("failed: {error}")).or(overdue)
    }
}
