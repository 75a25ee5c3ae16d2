//! The problems that S3 gateways report. They are kept in the leader's memory only: gateways repeat
//! them, so a new leader knows them within seconds.

use nacre_admin::s3::Report;
use nacre_admin::text::printable;
use nacre_maps::OsdMap;
use nacre_types::Instant;
use std::collections::BTreeMap;
use std::time::Duration;

/// A report that is not repeated within this time no longer counts.
const VALID_FOR: Duration = Duration::from_secs(20);
/// Items of one kind that are kept for a pool, and the length of each.
const ITEMS_MAX: usize = 20;
const ITEM_BYTES_MAX: usize = 500;

#[derive(Clone, Default)]
pub(crate) struct S3Reports {
    /// By pool. All its gateways report the same state of garbage collection.
    pools: BTreeMap<String, (Instant, Report)>,
    /// Each is about one gateway.
    certificates: BTreeMap<String, Instant>,
    pub events: PoolFindings,
}

/// The latest list of findings that a client of each pool has sent.
#[derive(Clone, Default)]
pub(crate) struct PoolFindings(BTreeMap<String, (Instant, Vec<String>)>);

impl PoolFindings {
    pub fn receive(&mut self, now: Instant, map: &OsdMap, pool: &str, items: &[String]) {
        let named = |item| printable(&format!("pool '{pool}': {item}"), ITEM_BYTES_MAX);
        self.0.insert(pool.into(), (now, items.iter().take(ITEMS_MAX).map(named).collect()));
        self.0.retain(|pool, _| map.pool_by_name(pool).is_some());
    }

    pub fn current(&self, now: Instant) -> Vec<String> {
        let fresh = self.0.values().filter(|(at, _)| now.since(*at) < VALID_FOR);
        fresh.flat_map(|(_, items)| items.clone()).collect()
    }
}

impl S3Reports {
    pub fn receive(&mut self, now: Instant, map: &OsdMap, report: &Report) {
        if map.pool_by_name(&report.pool).is_none() {
            return;
        }
        let bounded = |items: &[String]| -> Vec<String> {
            items.iter().take(ITEMS_MAX).map(|item| printable(item, ITEM_BYTES_MAX)).collect()
        };
        self.pools.retain(|_, (at, _)| now.since(*at) < VALID_FOR);
        self.certificates.retain(|_, at| now.since(*at) < VALID_FOR);
        for item in bounded(&report.certificate) {
            if self.certificates.len() < ITEMS_MAX || self.certificates.contains_key(&item) {
                self.certificates.insert(item, now);
            }
        }
        let report = Report {
            gc_failures: bounded(&report.gc_failures),
            near_quota: bounded(&report.near_quota),
            many_versions: bounded(&report.many_versions),
            certificate: Vec::new(),
            pool: report.pool.clone(),
            ..*report
        };
        self.pools.insert(report.pool.clone(), (now, report));
    }

    pub fn pools(&self, now: Instant) -> impl Iterator<Item = &Report> {
        self.pools
            .values()
            .filter(move |(at, _)| now.since(*at) < VALID_FOR)
            .map(|(_, report)| report)
    }

    pub fn certificates(&self, now: Instant) -> Vec<String> {
        let fresh = self.certificates.iter().filter(|(_, at)| now.since(**at) < VALID_FOR);
        fresh.map(|(item, _)| item.clone()).collect()
    }
}
