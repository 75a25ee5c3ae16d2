//! Measures how long the calling thread waits for a CPU, from the kernel's scheduler statistics.

use nacre_types::Instant;
use std::fs::File;
use std::os::unix::fs::FileExt as _;
use std::time::Duration;

const PERIOD: Duration = Duration::from_millis(100);
/// A shortage begins when the thread waits for one part in the first number of the time. It ends
/// only below one in the second, because the OSD's response to it shortens the waits.
const PARTS: [u32; 2] = [10, 40];

#[derive(Default)]
pub(crate) struct CpuWait {
    /// It stays open, which saves a path lookup for each sample.
    statistics: Option<File>,
    sampled: Instant,
    waited: Option<Duration>,
    is_short: bool,
}

impl CpuWait {
    /// Whether a period has just ended in which the thread was short of CPU. A kernel without these
    /// statistics never says so.
    #[inline]
    pub fn was_short(&mut self, now: Instant) -> bool {
        now >= self.sampled + PERIOD && self.sample(now)
    }

    fn sample(&mut self, now: Instant) -> bool {
        let period: Duration = now.since(self.sampled);
        self.sampled = now;
        let waited: Option<Duration> = self.total_wait();
        let before = std::mem::replace(&mut self.waited, waited);
        let recent = waited.zip(before).map(|(total, before)| total.saturating_sub(before));
        self.is_short = recent.is_some_and(|it| it * PARTS[usize::from(self.is_short)] > period);
        self.is_short
    }

    fn total_wait(&mut self) -> Option<Duration> {
        let open = || File::open("/proc/thread-self/schedstat").ok();
        self.statistics = self.statistics.take().or_else(open);
        let mut text: [u8; 64] = [0; 64];
        let length: usize = self.statistics.as_ref()?.read_at(&mut text, 0).ok()?;
        let nanos: &str = str::from_utf8(&text[..length]).ok()?.split(' ').nth(1)?;
        nanos.parse().ok().map(Duration::from_nanos)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_look_reads_the_current_total() {
        let fresh = || {
            let text = std::fs::read_to_string("/proc/thread-self/schedstat").ok()?;
            Some(Duration::from_nanos(text.split(' ').nth(1)?.parse().ok()?))
        };
        let mut wait = CpuWait::default();
        for _ in 0..3 {
            std::thread::sleep(Duration::from_millis(1));
            let totals = [fresh(), wait.total_wait(), fresh()];
            assert!(totals.is_sorted(), "{totals:?}");
        }
    }
}
