//! OSDs that are marked up, and yet fail at part of their work.

use super::{Found, codes, plural};
use crate::commands::Context;
use crate::options::mon_number;
use crate::service::Service;
use nacre_admin::text::printable;
use nacre_types::{EntityName, Feature};
use std::time::Duration;

const ERROR_BYTES_MAX: usize = 300;

/// Clients wait for such an OSD until enough peers have reported it, or for good under `nodown`.
pub(super) fn unresponsive(state: &Service, context: &Context<'_>, found: &mut Found) {
    let (me, memory, now) =
        (EntityName::Mon(context.quorum.me.clone()), context.memory, context.now);
    let grace = Duration::from_millis(mon_number(&state.config, &me, "osd_heartbeat_grace_ms"));
    // Twice the grace, because a report also waits while its OSD changes monitors.
    let quiet = memory.quiet_osds(now, 2 * grace);
    let mut items = Vec::new();
    for (id, info) in state.osdmap.osds().filter(|(_, info)| info.up) {
        let reports = memory.reports.about(id).filter(|(_, _, at)| now.since(*at) < grace);
        let reporters: Vec<String> = reports.map(|(by, ..)| by.to_string()).collect();
        let host = &info.host;
        if !reporters.is_empty() {
            items.push(format!("{id} on {host} sends no heartbeats to {}", reporters.join(", ")));
        } else if let Some(report) = memory.osds.get(&id).filter(|_| quiet.contains(&id)) {
            let seconds = now.since(report.at).as_secs();
            items.push(format!("{id} on {host} has not reported to the monitors for {seconds} s"));
        }
    }
    if !items.is_empty() {
        let count = plural(items.len(), "osd is marked up but does", "osds are marked up but do");
        found.add(&codes::OSD_UNRESPONSIVE, format!("{count} not respond"), items);
    }
}

pub(super) fn slow_disks(state: &Service, context: &Context<'_>, found: &mut Found) {
    let items = crate::leader::slow_disks::findings(state, context.memory);
    if !items.is_empty() {
        let summary = plural(items.len(), "osd has a slow disk", "osds have slow disks");
        found.add(&codes::OSD_SLOW, summary, items);
    }
}

pub(super) fn recovery_copies(state: &Service, context: &Context<'_>, found: &mut Found) {
    // Monitors of 0.1.0 have no copy to give.
    if context.quorum.census.mons.values().any(|mon| !mon.level.has(Feature::RecoveryCopies)) {
        return;
    }
    let failed = context.memory.osds.iter().filter_map(|(&id, report)| {
        let (error, host) =
            (&report.stats.host.as_ref()?.recovery_copy_error, &state.osdmap.osd(id)?.host);
        (!error.is_empty())
            .then(|| format!("{id} on {host}: {}", printable(error, ERROR_BYTES_MAX)))
    });
    let items: Vec<String> = failed.collect();
    if !items.is_empty() {
        let count = plural(items.len(), "osd has", "osds have");
        found.add(
            &codes::RECOVERY_COPY_STALE,
            format!("{count} no current copy of the monitors' state"),
            items,
        );
    }
}
