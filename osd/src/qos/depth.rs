//! Finds how many requests an OSD can work on before they delay each other, as TCP Vegas does for a
//! path. A fixed small number would waste a fast disk behind a slow network.
//!
//! Each cycle begins with a measurement of the requests' mean duration at the least depth. The
//! depth then rises while requests take less than an eighth longer than that, and falls otherwise.

use nacre_types::Instant;
use std::time::Duration;

/// One measurement takes at least this many requests, and this long.
const REQUESTS_MIN: u32 = 32;
const TIME_MIN: Duration = Duration::from_millis(20);
/// One of so many measurements is at the least depth, and the others are compared with it.
const CYCLE: u32 = 32;

#[derive(Debug, Default)]
pub(super) struct Depth {
    /// Beyond the least depth.
    extra: u64,
    /// Those that this cycle has completed.
    measurements: u32,
    /// The mean duration at the least depth.
    base: Duration,
    /// The present measurement: its start, its requests, and the sum of their durations.
    since: Instant,
    requests: u32,
    total: Duration,
}

impl Depth {
    pub fn extra(&self) -> u64 {
        if self.measurements == 0 { 0 } else { self.extra }
    }

    /// A request has ended. It counts only if it was started under the present depth.
    pub fn record(&mut self, now: Instant, started: Instant, most: u64) {
        if started < self.since {
            return;
        }

        self.requests += 1;
        self.total += now.since(started);
        if self.requests < REQUESTS_MIN || now < self.since + TIME_MIN {
            return;
        }

        let mean = std::mem::take(&mut self.total) / std::mem::take(&mut self.requests);
        match self.measurements {
            0 => self.base = mean,
            _ if mean < self.base + self.base / 8 => {
                self.extra = most.min(self.extra + 1 + self.extra / 8)
            }
            _ => self.extra = self.extra * 3 / 4,
        }
        self.since = now;
        self.measurements = (self.measurements + 1) % CYCLE;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn it_settles_where_requests_begin_to_queue() {
        for parallel in [4, 20, 80] {
            let (mut depth, mut now) = (Depth::default(), Instant::ZERO);
            for _ in 0..5000 {
                let micros = 2000 * (4 + depth.extra()).max(parallel) / parallel;
                let end = now + Duration::from_micros(micros);
                depth.record(end, std::mem::replace(&mut now, end), 128);
            }
            assert!(
                (parallel * 3 / 4..=parallel * 3 / 2).contains(&(4 + depth.extra)),
                "{depth:?}"
            );
        }
    }
}
