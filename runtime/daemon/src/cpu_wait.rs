//! Measures how long the calling thread waits for a CPU, from the kernel's scheduler statistics.

use nacre_types::Instant;
use std::time::Duration;

const PERIOD: Duration = Duration::from_millis(100);
/// A shortage begins when the thread waits for one part in the first number of the time. It ends
/// only below one in the second, because the OSD's response to it shortens the waits.
const PARTS: [u32; 2] = [10, 40];

#[derive(Default)]
pub(crate) struct CpuWait {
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
        let text = std::fs::read_to_string("/proc/thread-self/schedstat").unwrap_or_default();
        let waited =
            text.split(' ').nth(1).and_then(|it| it.parse().ok()).map(Duration::from_nanos);
        let before = std::mem::replace(&mut self.waited, waited);
        let recent = waited.zip(before).map(|(total, before)| total.saturating_sub(before));
        self.is_short = recent.is_some_and(|it| it * PARTS[usize::from(self.is_short)] > period);
        self.is_short
    }
}
