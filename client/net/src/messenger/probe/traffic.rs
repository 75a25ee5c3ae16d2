//! How busy the host's network is, with everything that runs on it. Probes through a saturated
//! port are slow, late or lost, although the link is sound.

use futures_util::FutureExt as _;
use std::collections::BTreeMap;
use std::time::Duration;
use tokio::task::JoinHandle;
use tokio::time::Instant;

const TABLE: &str = "/proc/self/net/dev";
const PERIOD: Duration = Duration::from_secs(1);
/// The peak of this many periods covers the probes of a report.
const PERIODS: usize = 4;

/// The bytes that each interface has received and sent, at one time.
struct Counts {
    at: Instant,
    bytes: BTreeMap<String, [u64; 2]>,
}

#[derive(Default)]
pub(super) struct Traffic {
    reading: Option<JoinHandle<Option<Counts>>>,
    next_reading: Option<Instant>,
    last: Option<Counts>,
    recent_mbit: [u32; PERIODS],
}

impl Traffic {
    /// The recent peak of the busiest interface. Which one carries a link is not looked up: behind
    /// a bridge or a VLAN, the port also has traffic that the link's own interface does not count.
    ///
    /// A host whose traffic is unknown counts as saturated, because it must not be blamed for it.
    pub fn peak_mbit(&mut self, now: Instant) -> u32 {
        if let Some(counts) = self.reading.as_mut().and_then(|task| task.now_or_never()) {
            self.reading = None;
            match counts.ok().flatten() {
                Some(counts) => self.add(counts),
                None if self.recent_mbit[0] == u32::MAX => {}
                None => {
                    tracing::warn!("cannot read {TABLE}, so slow links of this host are not found");
                    self.recent_mbit = [u32::MAX; PERIODS];
                }
            }
        }

        // Some drivers ask their hardware for the counts, which must not stall the reactor.
        if self.reading.is_none() && self.next_reading.is_none_or(|at| now >= at) {
            self.next_reading = Some(now + PERIOD);
            self.reading = Some(tokio::task::spawn_blocking(|| {
                let table = std::fs::read_to_string(TABLE).ok()?;
                Some(parse(Instant::now(), &table))
            }));
        }
        self.recent_mbit.into_iter().max().unwrap_or(0)
    }

    fn add(&mut self, counts: Counts) {
        if let Some(last) = &self.last {
            let increase = |(name, new): (&String, &[u64; 2])| {
                let old: &[u64; 2] = last.bytes.get(name)?;
                Some(new[0].saturating_sub(old[0]).max(new[1].saturating_sub(old[1])))
            };
            let bytes: u64 = counts.bytes.iter().filter_map(increase).max().unwrap_or(0);
            let mbit = u128::from(bytes) * 8 / (counts.at - last.at).as_micros().max(1);
            self.recent_mbit.rotate_right(1);
            self.recent_mbit[0] = mbit.try_into().unwrap_or(u32::MAX);
        }
        self.last = Some(counts);
    }
}

fn parse(at: Instant, table: &str) -> Counts {
    let row = |line: &str| {
        let (name, columns) =
            line.trim_start().split_once(':').filter(|(name, _)| *name != "lo")?;
        let column = |at: usize| columns.split_whitespace().nth(at)?.parse::<u64>().ok();
        Some((name.to_string(), [column(0)?, column(8)?]))
    };
    Counts { at, bytes: table.lines().filter_map(row).collect() }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_busiest_direction_of_any_interface_but_loopback_counts_for_some_seconds() {
        let (mut traffic, start) = (Traffic::default(), Instant::now());
        let mut peak_after = |seconds: u32, sent: u64| {
            let table = format!(
                "Inter-|   Receive   |  Transmit\n    lo: {0} 0 0 0 0 0 0 0 {0} 0\n  \
                 eth0:{1} 0 0 0 0 0 0 0 {sent} 0\n",
                sent * 9,
                sent / 2
            );
            traffic.add(parse(start + PERIOD * seconds, &table));
            traffic.recent_mbit.into_iter().max().unwrap()
        };

        assert_eq!(peak_after(0, 1 << 40), 0);
        let peaks = [1, 2, 3, 4, 5].map(|seconds| peak_after(seconds, (1 << 40) + 25_000_000));
        assert_eq!(peaks, [200, 200, 200, 200, 0]);
    }
}
