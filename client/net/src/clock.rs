//! The clocks behind the machines: time since the driver's start for what they decide, wall time
//! for what they show.
//!
//! The first goes on while the host is suspended, as leases do that others have granted or were
//! granted.

use nacre_types::Instant;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

/// One driver's time.
#[derive(Clone, Copy, Debug)]
pub struct Clock {
    /// Since the host's boot.
    start: Duration,
}

/// This uses libc, because rustix looks for the vDSO itself, and crashes on that under valgrind.
#[allow(unsafe_code)]
fn since_boot() -> Duration {
    let mut time = libc::timespec { tv_sec: 0, tv_nsec: 0 };
    // SAFETY: `time` outlives the call.
    assert_eq!(unsafe { libc::clock_gettime(libc::CLOCK_BOOTTIME, &mut time) }, 0);
    Duration::new(time.tv_sec as u64, time.tv_nsec as u32)
}

impl Clock {
    /// A clock whose instant zero is now.
    pub fn start() -> Clock {
        Clock { start: since_boot() }
    }

    /// Nanoseconds since the start.
    pub fn now(&self) -> Instant {
        Instant((since_boot() - self.start).as_nanos() as u64)
    }

    /// When tokio's clock shows `deadline`, unless the host is suspended before that: its timers
    /// stand still meanwhile. They have a grain of a millisecond, rounded up.
    pub fn at(&self, deadline: Instant) -> tokio::time::Instant {
        tokio::time::Instant::now() + deadline.min(FAR).since(self.now())
    }

    /// Milliseconds since 1970; 0 if the host's clock is before that.
    pub fn wall_ms(&self) -> u64 {
        SystemTime::now().duration_since(UNIX_EPOCH).map_or(0, |since| since.as_millis() as u64)
    }
}

/// As far as a deadline is taken seriously: a hundred years.
const FAR: Instant = Instant(100 * 365 * 86_400 * 1_000_000_000);

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn time_goes_on_and_far_deadlines_do_not_overflow() {
        let clock = Clock::start();
        let before = clock.now();
        assert!(clock.now() >= before);
        assert!(clock.at(Instant::MAX) > clock.at(Instant::ZERO));
        assert!(clock.wall_ms() > 1_600_000_000_000);
    }
}
