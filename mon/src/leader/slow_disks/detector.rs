//! Finds devices that are much slower than their peers.
//!
//! Once a second, each device is compared with the median of its class, and with that of its class
//! on its host. Whatever slows all of them, such as a scrub or an overloaded machine, moves the
//! median too.

use crate::leader::memory::OsdReport;
use nacre_maps::{OsdMap, shared_disk};
use nacre_types::{Instant, OsdId, buggify, mutant};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// Microseconds for reads, writes and flushes; 0 where unknown.
pub(super) type Latencies = [u64; 3];
const KINDS: [&str; 3] = ["reads", "writes", "flushes"];

/// A slow device takes this many times the median.
const FACTOR: u64 = 4;
/// A device is slow if it was in `SLOW_ROUNDS` of the last `WINDOW_ROUNDS`, in a row or not.
const SLOW_ROUNDS: u32 = 10;
const WINDOW_ROUNDS: u32 = 30;
/// OSDs report at different instants, so peers count with their worst of this many rounds.
const PEAK_ROUNDS: usize = 4;
/// Fewer busy devices of a class have no meaningful median.
const DEVICES_MIN: usize = 3;
pub(super) const FRESH_FOR: Duration = Duration::from_secs(5);

#[derive(Clone, Default)]
struct Device {
    /// Newest first.
    recent: [Latencies; PEAK_ROUNDS],
    /// One bit for each round, the newest lowest.
    slow_rounds: u32,
    /// The figures of the last slow round, in words.
    finding: String,
}

/// A device that counts as slow.
#[derive(Clone)]
pub(super) struct Suspect {
    pub osd: OsdId,
    pub finding: String,
    pub is_slow_now: bool,
}

/// The latencies that devices are compared with in one round.
pub(super) struct Baseline<'a> {
    map: &'a OsdMap,
    floor_us: u64,
    /// Ascending for each kind, by class and host. `None` stands for all hosts.
    groups: BTreeMap<(&'a str, Option<&'a str>), [Vec<u64>; 3]>,
}

impl<'a> Baseline<'a> {
    /// The class is CRUSH's, which the user can change.
    fn class_and_host(&self, osd: OsdId) -> Option<(&'a str, &'a str)> {
        let info = self.map.osd(osd)?;
        let class = self.map.crush().device(osd.0).and_then(|device| device.class.as_deref());
        Some((class.unwrap_or(&info.device_class), &info.host))
    }

    fn median_us(&self, osd: OsdId, kind: usize) -> Option<u64> {
        let (class, host) = self.class_and_host(osd)?;
        let group = |host, least| {
            self.groups.get(&(class, host)).map(|all| &all[kind]).filter(|all| all.len() >= least)
        };
        let of_class = group(None, DEVICES_MIN).map(|all| all[all.len() / 2])?;
        // Of two devices on a host, the faster one shows that the host is well.
        let of_host = group(Some(host), 2).map_or(0, |all| all[(all.len() - 1) / 2]);
        Some(if mutant!(SlowPeersIgnored) { 0 } else { of_class.max(of_host) })
    }

    fn limit_us(&self, osd: OsdId, kind: usize) -> u64 {
        let is_hdd = self.map.osd(osd).is_some_and(|info| info.device_class == "hdd")
            || self.class_and_host(osd).is_some_and(|(class, _)| class == "hdd");
        let floor_us = if is_hdd { 2 * self.floor_us } else { self.floor_us };
        floor_us.max(self.median_us(osd, kind).unwrap_or(0).saturating_mul(FACTOR))
    }

    /// Whether none of the latencies would count as slow.
    pub fn allows(&self, osd: OsdId, latencies: Latencies) -> bool {
        latencies.iter().enumerate().all(|(kind, &us)| us <= self.limit_us(osd, kind))
    }

    fn finding(&self, osd: OsdId, latencies: Latencies) -> Option<String> {
        latencies.iter().enumerate().filter(|(_, us)| **us > self.floor_us).find_map(
            |(kind, &us)| {
                let median_ms = self.median_us(osd, kind)? as f64 / 1000.0;
                (us > self.limit_us(osd, kind)).then(|| {
                    format!(
                        "{} take {} ms, and {median_ms:.1} ms on its peers",
                        KINDS[kind],
                        us / 1000
                    )
                })
            },
        )
    }
}

#[derive(Clone, Default)]
pub(super) struct Detector {
    devices: BTreeMap<OsdId, Device>,
}

impl Detector {
    /// Runs one round over the reports of the OSDs that are up.
    pub fn compare<'a>(
        &mut self,
        now: Instant,
        map: &'a OsdMap,
        reports: &BTreeMap<OsdId, OsdReport>,
        floor_us: u64,
    ) -> Baseline<'a> {
        self.devices.retain(|osd, _| reports.contains_key(osd));
        let mut baseline = Baseline { map, floor_us, groups: BTreeMap::new() };
        let mut counted_disks = BTreeSet::new();
        for (&osd, report) in reports {
            let fresh = report.stats.device.filter(|_| now.since(report.at) < FRESH_FOR);
            let recent = &mut self.devices.entry(osd).or_default().recent;
            recent.rotate_right(1);
            recent[0] = fresh.map_or([0; 3], |us| [us.read_us, us.write_us, us.flush_us]);
            let Some((class, host)) = baseline.class_and_host(osd) else { continue };
            let disk = map.osd(osd).and_then(|info| shared_disk(&info.uuid));
            for kind in 0..KINDS.len() {
                let peak = recent.iter().map(|round| round[kind]).max().unwrap_or(0);
                if peak > 0 && disk.is_none_or(|disk| counted_disks.insert((disk, kind))) {
                    for host in [None, Some(host)] {
                        baseline.groups.entry((class, host)).or_default()[kind].push(peak);
                    }
                }
            }
        }
        baseline.groups.values_mut().flatten().for_each(|all| all.sort_unstable());
        for (&osd, device) in &mut self.devices {
            device.slow_rounds = (device.slow_rounds << 1) & ((1 << WINDOW_ROUNDS) - 1);
            if let Some(finding) = baseline.finding(osd, device.recent[0]) {
                device.slow_rounds |=
                    if buggify("mon: a disk is slow at once") { u32::MAX } else { 1 };
                device.finding = finding;
            }
        }
        baseline
    }

    pub fn suspects(&self) -> Vec<Suspect> {
        let slow =
            self.devices.iter().filter(|(_, one)| one.slow_rounds.count_ones() >= SLOW_ROUNDS);
        let suspect = |(&osd, device): (&OsdId, &Device)| Suspect {
            osd,
            finding: device.finding.clone(),
            is_slow_now: device.slow_rounds & 1 == 1,
        };
        slow.map(suspect).collect()
    }
}
