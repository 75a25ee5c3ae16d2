//! The problems that metadata servers report. They are kept in the leader's memory only: servers
//! repeat them, so a new leader knows them within seconds.

use crate::commands::Failure;
use nacre_admin::fs::Report;
use nacre_admin::text::printable;
use nacre_maps::FsMap;
use nacre_types::{EntityName, Instant};
use nacre_wire::ErrorCode;
use std::collections::BTreeMap;
use std::time::Duration;

/// A report that is not repeated within this time no longer counts.
const VALID_FOR: Duration = Duration::from_secs(15);
/// Problems of one kind that are kept for one server, and the length of each.
const ITEMS_MAX: usize = 100;
const ITEM_BYTES_MAX: usize = 2_000;

/// The newest report of each server in the fsmap, by its name.
#[derive(Clone, Default)]
pub(crate) struct MdsReports(BTreeMap<String, (Instant, Report)>);

impl MdsReports {
    /// Stores a report. Only the instance that the fsmap names may send one.
    pub fn receive(
        &mut self,
        now: Instant,
        map: &FsMap,
        entity: &EntityName,
        report: &Report,
    ) -> Result<(), Failure> {
        let name = match entity {
            EntityName::Mds(name) if is_current(map, name, report) => name,
            _ => {
                let text = format!("{entity}:{:x} is no running metadata server", report.instance);
                return Err(Failure::new(ErrorCode::NotPermitted, text));
            }
        };
        let bounded = |items: &[String]| -> Vec<String> {
            items.iter().take(ITEMS_MAX).map(|item| printable(item, ITEM_BYTES_MAX)).collect()
        };
        let report = Report {
            instance: report.instance,
            failed: bounded(&report.failed),
            unfenced: bounded(&report.unfenced),
            unreleased: bounded(&report.unreleased),
            damaged: bounded(&report.damaged),
        };
        self.0.retain(|name, (_, known)| is_current(map, name, known));
        self.0.insert(name.clone(), (now, report));
        Ok(())
    }

    /// The problems of one kind, each after the name of its server.
    pub fn items(&self, now: Instant, map: &FsMap, kind: fn(&Report) -> &[String]) -> Vec<String> {
        let mut items: Vec<String> = Vec::new();
        for (name, (at, report)) in &self.0 {
            if now.since(*at) < VALID_FOR && is_current(map, name, report) {
                items.extend(kind(report).iter().map(|item| format!("mds.{name}: {item}")));
            }
        }
        items
    }
}

fn is_current(map: &FsMap, name: &str, report: &Report) -> bool {
    map.servers.get(name).is_some_and(|info| info.instance == report.instance)
}
