//! What the probes of all OSDs have shown of one link between two hosts.
//!
//! A busy CPU can make a probe late, but never early. The delay and the speed are therefore the
//! best of many seconds, and one good probe clears the link.

use nacre_extension::LinkSample;
use nacre_types::Instant;
use std::collections::VecDeque;

/// A link is slow or delayed once the probes of this many different seconds all say so.
pub(super) const SECONDS: usize = 12;
/// Loss is counted over this many seconds, and must show in several of them.
const LOSS_WINDOW_S: u64 = 30;
const LOSSY_SECONDS: usize = 6;
/// A link is lossy from the first figure on, and until it falls below the second.
const LOSSY_PERMILLE: u64 = 10;
const SOUND_PERMILLE: u64 = 3;

/// The best value of each of the last seconds that had one, newest first.
#[derive(Clone, Default)]
struct Series(VecDeque<(u64, u32)>);

impl Series {
    fn push(&mut self, second: u64, value: u32, best: fn(u32, u32) -> u32) {
        match self.0.front_mut().filter(|(at, _)| *at == second) {
            Some((_, known)) => *known = best(*known, value),
            None => self.0.push_front((second, value)),
        }
        self.0.truncate(SECONDS);
    }

    /// Drops the bad values, unless they are a complete proof. Under a load that comes and goes, those
    /// of its edges would otherwise add up to one.
    fn interrupt(&mut self, is_bad: impl Fn(u32) -> bool) {
        if self.newest(SECONDS).filter(|&value| is_bad(value)).count() < SECONDS {
            self.0.retain(|(_, value)| !is_bad(*value));
        }
    }

    fn newest(&self, count: usize) -> impl Iterator<Item = u32> {
        self.0.iter().take(count).map(|(_, value)| *value)
    }
}

/// The single probes of one second.
#[derive(Clone, Copy)]
struct Count {
    second: u64,
    probes: u32,
    losses: u32,
}

/// A link's figures. `None` where too little was measured.
#[derive(Clone, Copy, Default)]
pub(super) struct Figures {
    /// It is present only if the link counts as lossy.
    pub loss_permille: Option<u64>,
    pub rtt_us: Option<u32>,
    pub speed_mbit: Option<u32>,
}

#[derive(Clone, Default)]
pub(super) struct Link {
    pub heard: Instant,
    /// Newest first.
    counts: VecDeque<Count>,
    is_lossy: bool,
    rtts_us: Series,
    speeds_mbit: Series,
}

impl Link {
    /// Takes in a sample. `traffic_mbit` is that of the busier host.
    pub fn add(&mut self, now: Instant, sample: &LinkSample, traffic_mbit: u32) {
        let second: u64 = now.as_millis() / 1000;
        self.heard = now;

        // A host that moves this much has no slow port, and its trains only wait behind its traffic.
        let is_busy: bool = traffic_mbit >= LinkSample::SLOW_MBIT;
        let is_slow = |mbit: u32| mbit < LinkSample::SLOW_MBIT;
        if is_busy {
            self.speeds_mbit.interrupt(is_slow);
        }
        if let Some(mbit) = sample.speed_mbit.filter(|&it| !is_busy || !is_slow(it)) {
            self.speeds_mbit.push(second, mbit, u32::max);
        }

        // Bursts keep a queue standing well before the mean traffic reaches the link's speed.
        let is_delayed = |us: u32| us >= LinkSample::SLOW_RTT_US;
        if is_busy {
            self.rtts_us.interrupt(is_delayed);
        }
        if let Some(us) = sample.rtt_us.filter(|&it| !is_busy || !is_delayed(it)) {
            self.rtts_us.push(second, us, u32::min);
        }

        // The queues of a sound link overflow, if the traffic is near its speed. A lossy link is
        // cleared only by probes, or the traffic that its isolation frees would do it.
        let speed_mbit: u32 = self.speeds_mbit.newest(SECONDS).max().unwrap_or(0);
        let is_saturated: bool = is_busy && traffic_mbit >= speed_mbit / 2;
        if is_saturated && !self.is_lossy {
            return;
        }

        if self.counts.front().is_none_or(|count| count.second != second) {
            self.counts.push_front(Count { second, probes: 0, losses: 0 });
            self.counts.truncate(LOSS_WINDOW_S as usize);
        }
        let count: &mut Count = &mut self.counts[0];
        count.probes = count.probes.saturating_add(sample.probes);
        count.losses = count.losses.saturating_add(sample.losses.min(sample.probes));
    }

    /// Forgets old losses, and decides whether the link is lossy.
    pub fn age(&mut self, now: Instant) {
        self.counts.retain(|count| count.second + LOSS_WINDOW_S > now.as_millis() / 1000);
        self.is_lossy = match self.is_lossy {
            true => self.loss_permille() >= SOUND_PERMILLE,
            false => {
                self.loss_permille() >= LOSSY_PERMILLE && self.lossy_seconds() >= LOSSY_SECONDS
            }
        };
    }

    fn lossy_seconds(&self) -> usize {
        self.counts.iter().filter(|count| count.losses > 0).count()
    }

    fn loss_permille(&self) -> u64 {
        let sum =
            |of: fn(&Count) -> u32| self.counts.iter().map(|it| u64::from(of(it))).sum::<u64>();
        1000 * sum(|count| count.losses) / sum(|count| count.probes).max(1)
    }

    /// The figures that have held for long enough to count against the link.
    pub fn proven(&self) -> Figures {
        let Figures { loss_permille, rtt_us, speed_mbit } = self.known();
        Figures {
            loss_permille,
            rtt_us: rtt_us.filter(|_| self.rtts_us.0.len() == SECONDS),
            speed_mbit: speed_mbit.filter(|_| self.speeds_mbit.0.len() == SECONDS),
        }
    }

    /// The same from however few probes, as a new leader has.
    pub fn known(&self) -> Figures {
        Figures {
            loss_permille: self.is_lossy.then(|| self.loss_permille()),
            rtt_us: self.rtts_us.newest(SECONDS).min(),
            speed_mbit: self.speeds_mbit.newest(SECONDS).max(),
        }
    }

    /// The figures of the latest probes, which show a fault before it is proven.
    pub fn latest(&self) -> Figures {
        Figures {
            loss_permille: (self.lossy_seconds() >= 2).then(|| self.loss_permille()),
            rtt_us: self.rtts_us.newest(1).next(),
            speed_mbit: self.speeds_mbit.newest(1).next(),
        }
    }
}
