//! Measures how long the device takes for reads, writes and flushes, so that the monitors can find
//! a slow disk.
//!
//! A busy device is not a slow one: a request's time is divided by the amount of work that the
//! device completed meanwhile. An OSD that is marked down while its device is slow has no requests
//! to measure, so it probes the device until it is up again.

#[cfg(test)]
mod tests;

use super::Core;
use crate::OsdEffect;
use crate::token::Purpose;
use nacre_store::{DiskRequest, OSD_META, ObjectStore};
use nacre_types::checksum::{BLOCK, BLOCK_U64};
use nacre_types::{Instant, Outbox, SequenceMap};
use nacre_wire::Transaction;
use nacre_wire::messages::{DeviceLatency, OsdBoot};
use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

/// The store counts its own tokens up from zero.
pub(super) const PROBE_TOKEN: u64 = u64::MAX;
/// Samples are spread over time, so that a burst of fast requests does not hide slow ones.
const SAMPLE_GAP: Duration = Duration::from_millis(200);
/// The median is taken of the newest samples, if there are enough.
const SAMPLES_MAX: usize = 5;
const SAMPLES_MIN: usize = 3;
const SAMPLE_AGE_MAX: Duration = Duration::from_secs(30);
/// A device without a sample for this long is idle. One whose request takes this long is stalled.
const FRESH_FOR: Duration = Duration::from_secs(3);
/// One unit of work, which a healthy device completes well within the monitors' limit.
const UNIT_BYTES: f64 = (4 << 20) as f64;
const UNIT_REQUESTS: f64 = 64.0;
const UNIT_REQUESTS_HDD: f64 = 16.0;
/// The least `mon_osd_slow_latency_ms`, and how long after such a report the monitors may act on it.
const SUSPECT_US: u64 = 20_000;
const SUSPECT_FOR: Duration = Duration::from_secs(60);

/// A request that is being timed, and what the device has completed since it began.
struct Timed {
    token: u64,
    start: Instant,
    requests: u64,
    bytes: u64,
}

impl Timed {
    fn latency_us(&self, now: Instant, unit_requests: f64) -> u64 {
        let units = (self.requests as f64 / unit_requests).max(self.bytes as f64 / UNIT_BYTES);
        (now.since(self.start).as_micros() as f64 / units.max(1.0)).max(1.0) as u64
    }
}

/// Times requests of one kind, one at a time.
#[derive(Default)]
struct Sampler {
    timed: Option<Timed>,
    next_start: Instant,
    /// End and latency in microseconds, oldest first.
    samples: VecDeque<(Instant, u64)>,
}

impl Sampler {
    fn latency_us(&self, now: Instant, unit_requests: f64) -> u64 {
        if let Some(stalled) = self.timed.as_ref().filter(|one| now.since(one.start) >= FRESH_FOR) {
            return stalled.latency_us(now, unit_requests);
        }
        let recent = self.samples.iter().filter(|(end, _)| now.since(*end) < SAMPLE_AGE_MAX);
        let mut values: Vec<u64> = recent.map(|(_, us)| *us).collect();
        values.sort_unstable();
        let is_fresh = self.samples.back().is_some_and(|(end, _)| now.since(*end) < FRESH_FOR);
        if is_fresh && values.len() >= SAMPLES_MIN { values[(values.len() - 1) / 2] } else { 0 }
    }
}

pub(crate) struct DeviceMeter {
    unit_requests: f64,
    /// The bytes of each request in flight, by token.
    in_flight: SequenceMap<usize>,
    /// For reads, writes and flushes.
    samplers: [Sampler; 3],
    suspect_until: Instant,
    is_probing: bool,
    /// A probe's write is not committed yet.
    is_probe_writing: bool,
}

impl DeviceMeter {
    pub fn new(device_class: &str) -> DeviceMeter {
        DeviceMeter {
            unit_requests: if device_class == "hdd" { UNIT_REQUESTS_HDD } else { UNIT_REQUESTS },
            in_flight: SequenceMap::default(),
            samplers: Default::default(),
            suspect_until: Instant::ZERO,
            is_probing: false,
            is_probe_writing: false,
        }
    }

    pub fn submitted(&mut self, now: Instant, request: &DiskRequest) {
        let [reads, writes, flushes] = &mut self.samplers;
        let (sampler, token, bytes) = match request {
            DiskRequest::Read { token, length, .. } => (reads, *token, *length),
            DiskRequest::Write { token, segments, .. } => {
                (writes, *token, segments.iter().map(|segment| segment.len()).sum())
            }
            DiskRequest::Flush { token } => (flushes, *token, 0),
            DiskRequest::Discard { .. } => return,
        };
        self.in_flight.insert(token, bytes);
        if sampler.timed.is_none() && now >= sampler.next_start {
            sampler.next_start = now + SAMPLE_GAP;
            sampler.timed = Some(Timed { token, start: now, requests: 0, bytes: 0 });
        }
    }

    pub fn completed(&mut self, now: Instant, token: u64) {
        let Some(bytes) = self.in_flight.remove(&token) else { return };
        for sampler in &mut self.samplers {
            let Some(timed) = &mut sampler.timed else { continue };
            timed.requests += 1;
            timed.bytes += bytes as u64;
            if timed.token == token {
                if sampler.samples.len() == SAMPLES_MAX {
                    sampler.samples.pop_front();
                }
                sampler.samples.push_back((now, timed.latency_us(now, self.unit_requests)));
                sampler.timed = None;
            }
        }
    }

    /// Starts a probe, unless the last one's read or write is outstanding.
    fn begin_probe(&mut self) -> bool {
        let is_idle = !self.is_probe_writing && !self.in_flight.contains_key(&PROBE_TOKEN);
        self.is_probe_writing |= is_idle;
        is_idle
    }

    pub fn probe_committed(&mut self) {
        self.is_probe_writing = false;
    }

    /// Ends a probe's read. One that failed counts as endless, however soon it returned.
    pub fn probe_completed(&mut self, now: Instant, has_failed: bool) {
        let is_timed = self.samplers[0].timed.as_ref().is_some_and(|one| one.token == PROBE_TOKEN);
        self.completed(now, PROBE_TOKEN);
        if let Some((_, us)) = self.samplers[0].samples.back_mut()
            && is_timed
            && has_failed
        {
            *us = u64::MAX;
        }
    }

    fn latencies_us(&self, now: Instant) -> [u64; 3] {
        self.samplers.each_ref().map(|sampler| sampler.latency_us(now, self.unit_requests))
    }

    /// The latencies for a statistics report.
    pub fn report(&mut self, now: Instant) -> DeviceLatency {
        let [read_us, write_us, flush_us] = self.latencies_us(now);
        if read_us.max(write_us).max(flush_us) >= SUSPECT_US {
            self.suspect_until = now + SUSPECT_FOR;
        }
        DeviceLatency { read_us, write_us, flush_us }
    }

    /// The map shows this running OSD down.
    pub fn marked_down(&mut self, now: Instant) {
        self.is_probing = now < self.suspect_until;
    }
}

impl<S: ObjectStore> Core<S> {
    /// If the device is suspect, reads one block and commits one journal record. Returns the
    /// results of earlier probes, as metadata for a boot request.
    pub(super) fn probe_device(
        &mut self,
        now: Instant,
        out: &mut Outbox<OsdEffect>,
    ) -> BTreeMap<String, String> {
        if !self.device.is_probing {
            return BTreeMap::new();
        }
        if self.device.begin_probe() {
            // At random, to miss the device's cache.
            let block = self.rng.below((self.store.usage().total_bytes / BLOCK_U64).max(1));
            let read =
                DiskRequest::Read { token: PROBE_TOKEN, offset: block * BLOCK_U64, length: BLOCK };
            self.device.submitted(now, &read);
            out.push(OsdEffect::Disk(read));
            let mut t = Transaction::new(OSD_META);
            t.meta_set(&b"probe"[..], Vec::new());
            self.store.submit(self.tokens.issue(Purpose::Probe), t);
        }
        let results = OsdBoot::DEVICE_LATENCY.into_iter().zip(self.device.latencies_us(now));
        results.map(|(key, us)| (key.into(), us.to_string())).collect()
    }
}
