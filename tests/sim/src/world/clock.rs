//! The drifting clock of one node.

use nacre_types::Instant;
use std::time::Duration;

/// A node's clocks: the monotonic one drifts from the start of its process on, the wall clock is
/// off by something.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct NodeClock {
    pub started: Instant,
    pub drift_ppm: i64,
    /// From when and for how long it stands still, as in a virtual machine that is suspended.
    pub stop: (Instant, Duration),
}

const MILLION: i128 = 1_000_000;

impl NodeClock {
    pub fn local(&self, at: Instant) -> Instant {
        let (from, length) = self.stop;
        let lost: Duration = if at == Instant::MAX { Duration::ZERO } else { at.since(from) };
        self.drifted(Instant(at.0 - lost.min(length).as_nanos() as u64))
    }

    fn drifted(&self, at: Instant) -> Instant {
        if self.drift_ppm == 0 || at == Instant::MAX {
            return at;
        }
        let since = i128::from(at.0) - i128::from(self.started.0);
        Instant((i128::from(at.0) + since * i128::from(self.drift_ppm) / MILLION) as u64)
    }

    /// The first instant at which the local clock shows at least that.
    pub fn world(&self, local: Instant) -> Instant {
        let ((from, length), at) = (self.stop, self.undrifted(local));
        if at > from && at != Instant::MAX { at + length } else { at }
    }

    fn undrifted(&self, local: Instant) -> Instant {
        if self.drift_ppm == 0 || local == Instant::MAX || local <= self.started {
            return local;
        }
        let since = i128::from(local.0) - i128::from(self.started.0);
        let rate = MILLION + i128::from(self.drift_ppm);
        let mut at =
            Instant((i128::from(self.started.0) + (since * MILLION).div_euclid(rate)) as u64);
        while self.drifted(at) < local {
            at.0 += 1;
        }
        at
    }
}
