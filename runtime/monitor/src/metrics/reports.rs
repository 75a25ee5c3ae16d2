//! The last report of each process that pushes to this monitor. Reports are claims: they are
//! checked against the table, labelled with the sender's entity, and bounded for each entity.

use nacre_metrics::{Exposition, LABEL_BYTES_MAX, Source};
use nacre_telemetry::metrics::protocol::{LastReport, Received, Report};
use nacre_types::EntityName;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;
use tokio::time::Instant;

/// Four missed pushes: the process counts as down, and its samples are dropped.
pub const FRESH_MS: u64 = 20_000;
/// For this long, a process is reported as down.
pub const RETENTION: Duration = Duration::from_secs(15 * 60);
/// Of all reports, as text. Each counts as at least `REPORT_BYTES_MIN`, which bounds their number.
const BYTES_MAX: usize = 32 << 20;
const ENTITY_BYTES_MAX: usize = BYTES_MAX / 2;
const REPORT_BYTES_MIN: usize = 8 << 10;
/// A report counts as at least this many times its JSON, so that all fit into one message.
const JSON_WEIGHT: usize = 4;

struct Stored {
    report: Report,
    at: Instant,
    bytes: usize,
}

impl Stored {
    fn age_ms(&self, now: Instant) -> u64 {
        now.duration_since(self.at).as_millis() as u64
    }
}

/// By entity and instance.
#[derive(Default)]
pub struct Reports(BTreeMap<(EntityName, u64), Stored>);

impl Reports {
    pub fn insert(
        &mut self,
        now: Instant,
        entity: &EntityName,
        report: Report,
    ) -> Result<(), String> {
        let bytes = validate(entity, &report)?;
        let key = (entity.clone(), report.instance);
        self.0.remove(&key);
        self.0.retain(|_, stored| now.duration_since(stored.at) < RETENTION);
        if !self.has_room(entity, bytes) {
            self.0.retain(|(owner, _), stored| {
                owner != entity || stored.report.samples.is_some() && stored.age_ms(now) < FRESH_MS
            });
        }
        if !self.has_room(entity, bytes) {
            return Err(format!(
                "a monitor keeps at most {} MiB of metrics, and {} MiB for one entity",
                BYTES_MAX >> 20,
                ENTITY_BYTES_MAX >> 20
            ));
        }
        self.0.insert(key, Stored { report, at: now, bytes });
        Ok(())
    }

    fn has_room(&self, entity: &EntityName, bytes: usize) -> bool {
        let own = self.0.range((entity.clone(), 0)..=(entity.clone(), u64::MAX));
        bytes + own.map(|(_, stored)| stored.bytes).sum::<usize>() <= ENTITY_BYTES_MAX
            && bytes + self.0.values().map(|stored| stored.bytes).sum::<usize>() <= BYTES_MAX
    }

    pub fn list(&self, now: Instant) -> Vec<Received> {
        let kept = self.0.iter().filter(|(_, stored)| now.duration_since(stored.at) < RETENTION);
        kept.map(|((entity, _), stored)| Received {
            entity: entity.to_string(),
            age_ms: stored.age_ms(now),
            report: stored.report.clone(),
        })
        .collect()
    }
}

/// Returns the bytes that a valid report counts as.
fn validate(entity: &EntityName, report: &Report) -> Result<usize, String> {
    let is_own = match (entity, report.source) {
        (EntityName::Mds(name), Source::Mds) => *name == report.name,
        (EntityName::Client(_), source) => source != Source::Mds && source.push_prefix().is_some(),
        _ => false,
    };
    if !is_own || report.name.len() > LABEL_BYTES_MAX {
        return Err(format!("{entity} may not report metrics of that kind or under that name"));
    }
    report.samples.iter().try_for_each(|samples| samples.validate(report.source))?;
    let mut exposition = Exposition::default();
    expose_samples(&mut exposition, &entity.to_string(), report);
    let json_bytes = serde_json::to_vec(report).map_err(|error| error.to_string())?.len();
    Ok(exposition.finish().len().max(json_bytes * JSON_WEIGHT).max(REPORT_BYTES_MIN))
}

pub fn last_report(entity: String, report: &Report) -> LastReport {
    let has_exited = report.samples.is_none();
    LastReport { entity, daemon: daemon_name(report), age_ms: 0, has_exited }
}

fn daemon_name(report: &Report) -> String {
    format!("{}.{}", report.source.push_prefix().unwrap_or_default(), report.name)
}

fn expose_samples(exposition: &mut Exposition, entity: &str, report: &Report) {
    let Some(samples) = &report.samples else { return };
    let (daemon, id) = (&*daemon_name(report), &*format!("{:x}", report.instance));
    let labels =
        [("ceph_daemon", daemon), ("instance", daemon), ("entity", entity), ("instance_id", id)];
    exposition.add(&labels, samples);
}

/// Adds the reports of all monitors. A process that has changed its monitor has several, of which
/// the newest counts.
pub fn expose(exposition: &mut Exposition, mut all: Vec<Received>) {
    all.sort_by_key(|received| received.age_ms);
    let mut instances = BTreeSet::new();
    for Received { entity, age_ms, report } in &all {
        if instances.insert((entity, report.instance)) && *age_ms < FRESH_MS {
            expose_samples(exposition, entity, report);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::metrics::liveness::Liveness;
    use nacre_metrics::{Samples, table};

    fn report(instance: u64, requests: Option<u64>) -> Report {
        let samples = requests.map(|requests| {
            let mut samples = Samples::default();
            samples.add_u64(table::ceph_rgw_req, &[], requests);
            samples
        });
        Report { source: Source::S3, name: "h:80".into(), instance, samples }
    }

    /// The values of `ceph_rgw_req`, then that of `nacre_daemon_up`.
    fn values(reports: &[(u64, Report)]) -> Vec<u64> {
        let received = |(age_ms, report)| Received { entity: "client.a".into(), age_ms, report };
        let mut exposition = Exposition::default();
        let reports: Vec<_> = reports.iter().cloned().map(received).collect();
        let (mut liveness, now) = (Liveness::default(), Instant::now());
        for Received { entity, age_ms, report } in &reports {
            liveness
                .record(now, LastReport { age_ms: *age_ms, ..last_report(entity.clone(), report) });
        }
        liveness.expose(now, &mut exposition);
        expose(&mut exposition, reports);
        let text = exposition.finish();
        text.lines().filter_map(|line| line.split_once("} ")?.1.parse().ok()).collect()
    }

    #[test]
    fn the_newest_report_counts() {
        let (old, dead) = ((9_000, report(1, Some(5))), (FRESH_MS, report(1, Some(5))));
        assert_eq!(values(&[old.clone(), (0, report(1, Some(7)))]), [7, 1], "another monitor");
        assert!(values(&[old, (0, report(1, None))]).is_empty(), "an orderly exit");
        assert_eq!(values(&[dead.clone(), (0, report(2, Some(3)))]), [3, 1], "a restart");
        assert_eq!(values(&[dead]), [0]);
    }

    #[test]
    fn one_entity_cannot_take_all_the_room() {
        let (mut reports, now) = (Reports::default(), Instant::now());
        let [a, b] = ["a", "b"].map(|name| EntityName::Client(name.into()));
        let refused = (0..).find(|&n| reports.insert(now, &a, report(n, Some(1))).is_err());
        assert_eq!(refused, Some((ENTITY_BYTES_MAX / REPORT_BYTES_MIN) as u64));
        reports.insert(now, &a, report(0, Some(2))).unwrap();
        reports.insert(now, &b, report(0, Some(1))).unwrap();
        let later = now + Duration::from_millis(FRESH_MS);
        reports.insert(later, &a, report(u64::MAX, Some(1))).unwrap();
        assert!(reports.list(later + RETENTION).is_empty());
    }

    #[test]
    fn a_client_cannot_report_as_a_daemon() {
        let client = EntityName::Client("a".into());
        for source in [Source::Cluster, Source::Mon, Source::Osd, Source::Mds] {
            assert!(validate(&client, &Report { source, ..report(1, None) }).is_err());
        }
    }
}
