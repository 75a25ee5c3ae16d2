//! Calls that wait in an OSD for a QoS limit. They do not time out while it says so, and they leave
//! room for the calls of other buckets and images.

use super::{Objecter, State};
use crate::ClientEffect;
use nacre_types::{Instant, Outbox};
use std::collections::BTreeMap;

#[derive(Debug, Default)]
pub(super) struct Limited {
    calls: BTreeMap<u64, usize>,
    bytes: usize,
    /// An OSD has announced a wait since the last sweep.
    is_announced: bool,
}

impl Limited {
    /// By how much the window grows. The bound keeps the OSDs' memory free.
    pub fn room(&self, window: usize) -> usize {
        self.bytes.min(window.saturating_mul(2))
    }

    pub fn forget(&mut self, seq: u64) {
        self.bytes -= self.calls.remove(&seq).unwrap_or(0);
    }
}

impl Objecter {
    /// The OSD keeps the request, and repeats this whenever that is sent again.
    pub(super) fn on_limited(&mut self, now: Instant, seq: u64, out: &mut Outbox<ClientEffect>) {
        let Some(call) = self.calls.get_mut(&seq) else { return };
        (call.attempts, call.deadline) =
            (call.attempts.min(2), call.timeout.map(|timeout| now + timeout));
        if self.limited.calls.insert(seq, call.bytes).is_none() {
            self.limited.bytes += call.bytes;
        }
        self.limited.is_announced = true;
        self.admit(now, out);
    }

    /// Gives more time to the calls that are queued behind limited ones.
    pub(super) fn extend_queued(&mut self, now: Instant) {
        if std::mem::take(&mut self.limited.is_announced) {
            for call in self.calls.values_mut().filter(|call| {
                call.is_counted() && matches!(call.state, State::Queued | State::Blocked)
            }) {
                call.deadline = call.timeout.map(|timeout| now + timeout);
            }
        }
    }
}
