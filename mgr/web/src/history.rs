//! The last day of load and capacity, in memory, for the charts.

use nacre_admin::osd_perf::Latencies;
use nacre_admin::status::Overview;
use std::collections::VecDeque;
use std::time::{Duration, Instant};

/// Between samples while nobody watches. Older samples are thinned to about this rate.
pub const IDLE_PERIOD: Duration = Duration::from_secs(30);
const KEPT: Duration = Duration::from_secs(24 * 3600);
const RECENT: Duration = Duration::from_secs(15 * 60);
const PERIOD_MIN: Duration = Duration::from_secs(1);

/// Two series of one chart: reads and writes, or used and stored.
pub type Pair = [Option<u64>; 2];

/// The default is a sample that failed, which makes a gap.
#[derive(Clone, Copy, Default)]
pub struct Sample {
    pub throughput: Pair,
    pub iops: Pair,
    pub latency_us: Pair,
    pub capacity: Pair,
}

impl Sample {
    pub fn of(status: Option<&Overview>, latencies: Option<&Latencies>) -> Sample {
        // A new leader has no reports yet, and its zeroes mean nothing.
        let Some(pgs) = status.map(|status| &status.pgmap).filter(|pgs| pgs.bytes_total > 0) else {
            return Sample::default();
        };
        Sample {
            throughput: [pgs.read_bytes_sec, pgs.write_bytes_sec].map(Some),
            iops: [pgs.read_op_per_sec, pgs.write_op_per_sec].map(Some),
            latency_us: latencies
                .map_or([None; 2], |all| [all.read_latency_us, all.write_latency_us]),
            capacity: [pgs.bytes_used, pgs.data_bytes].map(Some),
        }
    }
}

#[derive(Default)]
pub struct History {
    old: VecDeque<(Instant, Sample)>,
    recent: VecDeque<(Instant, Sample)>,
}

impl History {
    pub fn has_sample_within(&self, now: Instant, age: Duration) -> bool {
        self.recent.back().is_some_and(|(at, _)| now - *at < age)
    }

    pub fn record(&mut self, now: Instant, sample: Sample) {
        if self.has_sample_within(now, PERIOD_MIN) {
            return;
        }
        self.recent.push_back((now, sample));
        while let Some((at, sample)) = self.recent.pop_front_if(|(at, _)| now - *at > RECENT) {
            if self.old.back().is_none_or(|(last, _)| at - *last >= IDLE_PERIOD) {
                self.old.push_back((at, sample));
            }
        }
        while self.old.pop_front_if(|(at, _)| now - *at > KEPT).is_some() {}
    }

    /// Samples with their ages, newest first.
    pub fn within(&self, now: Instant, range: Duration) -> Vec<(Duration, Sample)> {
        let all = self.old.iter().chain(&self.recent).rev();
        all.map(|(at, sample)| (now - *at, *sample)).take_while(|(age, _)| *age <= range).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn two_days_of_watching_keep_one_thinned_day() {
        let (mut history, mut now) = (History::default(), Instant::now());
        for _ in 0..4 * KEPT.as_secs() {
            now += PERIOD_MIN / 2;
            history.record(now, Sample::default());
        }
        let samples = history.within(now, Duration::MAX);
        assert!(samples.len() < 4000, "{}", samples.len());
        assert!((KEPT - IDLE_PERIOD..=KEPT + PERIOD_MIN).contains(&samples.last().unwrap().0));
    }
}
