//! When each pushing process last reported to any monitor. Every monitor that is scraped keeps
//! this, so a gateway that dies together with its monitor is still reported as down.

use super::protocol::Received;
use super::reports::{FRESH_MS, RETENTION, daemon_name};
use nacre_metrics::{Exposition, Samples, table};
use std::collections::BTreeMap;
use std::time::Duration;
use tokio::time::Instant;

/// Further processes have no `nacre_daemon_up`.
const PROCESSES_MAX: usize = 16_384;
const ENTITY_PROCESSES_MAX: usize = PROCESSES_MAX / 4;

/// By entity and daemon name: the time of the last report, and whether it was an orderly exit.
#[derive(Default)]
pub struct Liveness(BTreeMap<String, BTreeMap<String, (Instant, bool)>>);

impl Liveness {
    pub fn update(&mut self, now: Instant, reports: &[Received]) {
        self.0.retain(|_, daemons| {
            daemons.retain(|_, (at, _)| now.duration_since(*at) < RETENTION);
            !daemons.is_empty()
        });
        let mut count: usize = self.0.values().map(BTreeMap::len).sum();
        for Received { entity, age_ms, report } in reports {
            let Some(at) = now.checked_sub(Duration::from_millis(*age_ms)) else { continue };
            let (name, seen) = (daemon_name(report), (at, report.samples.is_none()));
            let daemons = self.0.entry(entity.clone()).or_default();
            if let Some(last) = daemons.get_mut(&name) {
                *last = seen.max(*last);
            } else if count < PROCESSES_MAX && daemons.len() < ENTITY_PROCESSES_MAX {
                daemons.insert(name, seen);
                count += 1;
            }
        }
    }

    pub fn expose(&self, now: Instant, exposition: &mut Exposition) {
        for (entity, daemons) in &self.0 {
            for (name, (at, _)) in daemons.iter().filter(|(_, (_, has_exited))| !has_exited) {
                let is_up = now.duration_since(*at) < Duration::from_millis(FRESH_MS);
                let labels =
                    [("ceph_daemon", name.as_str()), ("instance", name), ("entity", entity)];
                exposition.add(&labels, &sample(is_up));
            }
        }
    }
}

pub fn sample(is_up: bool) -> Samples {
    let mut samples = Samples::default();
    samples.add(table::nacre_daemon_up, &[], is_up);
    samples
}
