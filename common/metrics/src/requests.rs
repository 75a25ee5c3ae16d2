//! Counts a gateway's requests by operation.

use crate::{Histogram, Metric, Samples};
use std::collections::BTreeMap;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

const BOUNDS_SECONDS: [f64; 12] =
    [0.0001, 0.0003, 0.001, 0.003, 0.01, 0.03, 0.1, 0.3, 1.0, 3.0, 10.0, 30.0];
/// Further operations are counted as `other`.
const OPERATIONS_MAX: usize = 128;

/// The sum of some completed requests.
#[derive(Clone, Copy, Debug, Default)]
pub struct Totals {
    pub errors: u64,
    pub bytes: u64,
    pub duration: Duration,
    counts: [u64; BOUNDS_SECONDS.len() + 1],
}

impl Totals {
    /// Adds one request.
    pub fn record(&mut self, duration: Duration, bytes: u64, has_failed: bool) {
        let seconds = duration.as_secs_f64();
        self.counts[BOUNDS_SECONDS.partition_point(|&bound| bound < seconds)] += 1;
        self.duration += duration;
        self.bytes += bytes;
        self.errors += u64::from(has_failed);
    }

    /// The number of requests.
    pub fn count(&self) -> u64 {
        self.counts.iter().sum()
    }
}

/// [`Totals`] by operation, for any number of threads.
#[derive(Debug, Default)]
pub struct Requests(Mutex<BTreeMap<String, Totals>>);

impl Requests {
    /// An empty table.
    pub const fn new() -> Requests {
        Requests(Mutex::new(BTreeMap::new()))
    }

    fn lock(&self) -> MutexGuard<'_, BTreeMap<String, Totals>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Adds one request.
    pub fn record(&self, operation: &str, duration: Duration, bytes: u64, has_failed: bool) {
        let mut all = self.lock();
        if let Some(totals) = all.get_mut(operation) {
            return totals.record(duration, bytes, has_failed);
        }
        let operation = if all.len() < OPERATIONS_MAX { operation } else { "other" };
        all.entry(operation.into()).or_default().record(duration, bytes, has_failed);
    }

    /// The totals of one operation.
    pub fn get(&self, operation: &str) -> Totals {
        self.lock().get(operation).copied().unwrap_or_default()
    }

    /// Adds a histogram and an error counter for each operation that has occurred.
    pub fn collect(&self, samples: &mut Samples, duration: &Metric, errors: &Metric) {
        for (operation, totals) in self.lock().iter() {
            let histogram = Histogram {
                bounds_seconds: BOUNDS_SECONDS.into(),
                counts: totals.counts.into(),
                sum_seconds: totals.duration.as_secs_f64(),
            };
            samples.add_histogram(duration, &[operation], histogram);
            samples.add_u64(errors, &[operation], totals.errors);
        }
    }
}
