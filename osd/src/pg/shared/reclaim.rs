//! Whether the coded PGs of an OSD are about to free space, and how much they take meanwhile.

use nacre_types::{Instant, OsdId};
use std::collections::BTreeSet;
use std::time::Duration;

/// About half the time from a job's upload to the deletion of the shards that it replaces.
const PERIOD: Duration = Duration::from_millis(500);

/// How often the OSDs that hold up writes or jobs are asked how full they are.
const PROBE_PERIOD: Duration = Duration::from_millis(25);

#[derive(Debug, Default)]
pub(crate) struct Reclaim {
    last_progress: Option<Instant>,
    /// What jobs have written in the period that ends at `period_end`, and in the one before.
    written_bytes: [u64; 2],
    period_end: Instant,
    /// The OSDs to ask, and when that may happen next.
    to_probe: BTreeSet<OsdId>,
    next_probe: Instant,
}

impl Reclaim {
    /// A job that frees space is running, or shards are on their way to deletion.
    pub fn note_progress(&mut self, now: Instant) {
        self.last_progress = Some(now);
    }

    pub fn has_progressed(&self, now: Instant, within: Duration) -> bool {
        self.last_progress.is_some_and(|at| now < at + within)
    }

    /// These OSDs were too full when they last reported. Their next heartbeat can be a second away, and
    /// while writes wait, no acknowledgement brings a newer figure.
    pub fn probe(&mut self, osds: impl IntoIterator<Item = OsdId>) {
        self.to_probe.extend(osds);
    }

    pub fn take_probes(&mut self, now: Instant) -> Option<BTreeSet<OsdId>> {
        if self.to_probe.is_empty() || now < self.next_probe {
            return None;
        }
        self.next_probe = now + PROBE_PERIOD;
        Some(std::mem::take(&mut self.to_probe))
    }

    pub fn note_written(&mut self, now: Instant, bytes: u64) {
        if now >= self.period_end {
            self.written_bytes = [0, self.recent_bytes(now)];
            self.period_end = now + PERIOD;
        }
        self.written_bytes[0] += bytes;
    }

    /// What jobs have written so recently that the shards which it replaces may still exist.
    pub fn recent_bytes(&self, now: Instant) -> u64 {
        match self.written_bytes {
            [last, earlier] if now < self.period_end => last + earlier,
            [last, _] if now < self.period_end + PERIOD => last,
            _ => 0,
        }
    }
}
