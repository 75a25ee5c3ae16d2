//! When each pushing process last reported to any monitor. The monitors exchange this at each
//! scrape, so a gateway that dies together with its monitor is still reported as down.

use super::reports::{FRESH_MS, RETENTION};
use nacre_metrics::{Exposition, Samples, table};
use nacre_telemetry::metrics::protocol::LastReport;
use std::collections::BTreeMap;
use std::time::Duration;
use tokio::time::Instant;

/// Further processes have no `nacre_daemon_up`.
const PROCESSES_MAX: usize = 16_384;
const ENTITY_PROCESSES_MAX: usize = PROCESSES_MAX / 4;

#[derive(Default)]
pub struct Liveness {
    /// By entity and daemon name: the time of the last report, and whether it was an orderly exit.
    entities: BTreeMap<String, BTreeMap<String, (Instant, bool)>>,
    count: usize,
    has_changed: bool,
}

impl Liveness {
    pub fn record(&mut self, now: Instant, report: LastReport) {
        let LastReport { entity, daemon, age_ms, has_exited } = report;
        let Some(at) = now.checked_sub(Duration::from_millis(age_ms)) else { return };
        let daemons = self.entities.entry(entity).or_default();
        if let Some(last) = daemons.get_mut(&daemon) {
            if (at, has_exited) > *last {
                self.has_changed |= has_exited != last.1;
                *last = (at, has_exited);
            }
        } else if self.count < PROCESSES_MAX && daemons.len() < ENTITY_PROCESSES_MAX {
            daemons.insert(daemon, (at, has_exited));
            self.count += 1;
            self.has_changed = true;
        }
    }

    /// Whether a process has appeared or exited since the last call.
    pub fn take_changed(&mut self) -> bool {
        std::mem::take(&mut self.has_changed)
    }

    /// Drops the expired entries, and returns the others.
    pub fn list(&mut self, now: Instant) -> Vec<LastReport> {
        let mut reports = Vec::new();
        self.entities.retain(|entity, daemons| {
            daemons.retain(|_, (at, _)| now.duration_since(*at) < RETENTION);
            reports.extend(daemons.iter().map(|(daemon, &(at, has_exited))| LastReport {
                entity: entity.clone(),
                daemon: daemon.clone(),
                // Rounded up, or each exchange would make the report newer.
                age_ms: now.duration_since(at).as_nanos().div_ceil(1_000_000) as u64,
                has_exited,
            }));
            !daemons.is_empty()
        });
        self.count = reports.len();
        reports
    }

    pub fn expose(&mut self, now: Instant, exposition: &mut Exposition) {
        for report in self.list(now).iter().filter(|report| !report.has_exited) {
            let name = report.daemon.as_str();
            let labels = [("ceph_daemon", name), ("instance", name), ("entity", &report.entity)];
            exposition.add(&labels, &sample(report.age_ms < FRESH_MS));
        }
    }
}

pub fn sample(is_up: bool) -> Samples {
    let mut samples = Samples::default();
    samples.add(table::nacre_daemon_up, &[], is_up);
    samples
}
