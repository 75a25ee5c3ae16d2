//! The drifting clock of one node.

use nacre_types::Instant;

/// A node's clocks: the monotonic one drifts from the start of its process on, the wall clock is
/// off by something.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct NodeClock {
    pub started: Instant,
    pub drift_ppm: i64,
}

const MILLION: i128 = 1_000_000;

impl NodeClock {
    pub fn local(&self, at: Instant) -> Instant {
        if self.drift_ppm == 0 || at == Instant::MAX {
            return at;
        }
        let since = i128::from(at.0) - i128::from(self.started.0);
        Instant((i128::from(at.0) + since * i128::from(self.drift_ppm) / MILLION) as u64)
    }

    /// The first instant at which the local clock shows at least that.
    pub fn world(&self, local: Instant) -> Instant {
        if self.drift_ppm == 0 || local == Instant::MAX || local <= self.started {
            return local;
        }
        let since = i128::from(local.0) - i128::from(self.started.0);
        let rate = MILLION + i128::from(self.drift_ppm);
        let mut at =
            Instant((i128::from(self.started.0) + (since * MILLION).div_euclid(rate)) as u64);
        while self.local(at) < local {
            at.0 += 1;
        }
        at
    }
}
