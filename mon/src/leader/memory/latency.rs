//! Turns an OSD's cumulative latency sums into those of the last few seconds.

use super::RATE_OVER;
use nacre_types::Instant;
use nacre_wire::messages::LatencySums;
use std::time::Duration;

/// A window that ended longer ago says nothing about the present.
const FRESH_FOR: Duration = Duration::from_secs(10);

/// The last complete window of one OSD instance.
#[derive(Clone, Copy, Debug)]
pub(super) struct LatencyWindow {
    end: Instant,
    total_at_end: LatencySums,
    increase: LatencySums,
}

impl LatencyWindow {
    /// The window after a report. Sums that fall, as in a reordered report, give an empty one.
    pub fn next(last: Option<LatencyWindow>, now: Instant, total: LatencySums) -> LatencyWindow {
        let increase = match last {
            Some(last) if now.since(last.end) < RATE_OVER => return last,
            Some(last) => increase(last.total_at_end, total),
            None => None,
        };
        LatencyWindow { end: now, total_at_end: total, increase: increase.unwrap_or_default() }
    }

    /// The operations in the window, unless it is stale.
    pub fn recent(&self, now: Instant) -> Option<LatencySums> {
        (now.since(self.end) < FRESH_FOR).then_some(self.increase)
    }
}

fn increase(from: LatencySums, to: LatencySums) -> Option<LatencySums> {
    Some(LatencySums {
        reads: to.reads.checked_sub(from.reads)?,
        read_ns: to.read_ns.checked_sub(from.read_ns)?,
        writes: to.writes.checked_sub(from.writes)?,
        write_ns: to.write_ns.checked_sub(from.write_ns)?,
        commits: to.commits.checked_sub(from.commits)?,
        commit_ns: to.commit_ns.checked_sub(from.commit_ns)?,
    })
}
