//! Calls that wait in an OSD for a QoS limit. They do not time out while it says so, and they leave
//! room for the calls of other buckets and images.

use super::{Objecter, State};
use crate::{ClientConfig, ClientEffect};
use nacre_types::{Instant, Outbox};
use std::collections::BTreeMap;
use std::time::Duration;

/// The next announcement comes within this time.
const EXTENSION_MIN: Duration = Duration::from_secs(15);

#[derive(Debug, Default)]
pub(super) struct Limited {
    calls: BTreeMap<u64, usize>,
    bytes: usize,
    /// An OSD has announced a wait since the last sweep.
    is_announced: bool,
    was_used: bool,
}

impl Limited {
    /// Limited calls widen the window up to threefold. That bound keeps the OSDs' memory free.
    pub fn fits(&self, config: &ClientConfig, (ops, bytes): (usize, usize)) -> bool {
        let widened =
            |window: usize, by: usize| window.saturating_add(by.min(window.saturating_mul(2)));
        ops <= widened(config.inflight_ops_max, self.calls.len())
            && bytes <= widened(config.inflight_bytes_max, self.bytes)
    }

    /// The most calls that can ever have been admitted.
    pub fn ops_max(&self, config: &ClientConfig) -> usize {
        config.inflight_ops_max.max(1).saturating_mul(if self.was_used { 3 } else { 1 })
    }

    pub fn forget(&mut self, seq: u64) {
        self.bytes -= self.calls.remove(&seq).unwrap_or(0);
    }
}

impl Objecter {
    /// The request is sent again after the usual silence, and the OSD then repeats this.
    pub(super) fn on_limited(&mut self, now: Instant, seq: u64, out: &mut Outbox<ClientEffect>) {
        let Some(call) = self.calls.get_mut(&seq) else { return };
        (call.attempts, call.deadline) =
            (call.attempts.min(2), call.timeout.map(|timeout| now + timeout.max(EXTENSION_MIN)));
        if self.limited.calls.insert(seq, call.bytes).is_none() {
            self.limited.bytes += call.bytes;
        }
        (self.limited.is_announced, self.limited.was_used) = (true, true);
        self.admit(now, out);
    }

    /// Gives more time to the calls that are queued behind limited ones.
    pub(super) fn extend_queued(&mut self, now: Instant) {
        if std::mem::take(&mut self.limited.is_announced) {
            for call in self.calls.values_mut().filter(|call| {
                call.is_counted() && matches!(call.state, State::Queued | State::Blocked)
            }) {
                call.deadline = call.timeout.map(|timeout| now + timeout.max(EXTENSION_MIN));
            }
        }
    }
}
