//! File systems that nobody serves or that may soon have nobody, and what their servers report.

use super::{Found, codes, plural};
use crate::commands::Context;
use crate::leader::mds_work::LIVELY;
use crate::options::mon_number;
use crate::service::Service;
use crate::service::catalogue::Stage;
use nacre_admin::fs_clients::{LOSS_PREFIX, LOSSES_CLEARED};
use nacre_admin::text::utc;
use nacre_types::EntityName;

/// How long a report of lost data stays in health unless an administrator clears it: a weekend.
const LOSS_SHOWN_MS: u64 = 3 * 24 * 3_600_000;

pub(super) fn file_systems(state: &Service, context: &Context<'_>, found: &mut Found) {
    let (map, memory) = (&state.fsmap, context.memory);
    let (mut offline, mut degraded) = (Vec::new(), Vec::new());
    for (&id, fs) in &map.file_systems {
        let Some((name, info)) = map.server_of(id) else {
            offline.push(format!("no metadata server serves file system '{}'", fs.name));
            continue;
        };
        let heard = memory.servers.heard(name, info.instance).unwrap_or(memory.since);
        let silent = context.now.since(heard.max(memory.since));
        if silent > LIVELY {
            let ms = silent.as_millis();
            degraded.push(format!(
                "no beacon from mds.{name}, which serves '{}', for {ms} ms",
                fs.name
            ));
        }
    }
    let count = |items: &Vec<String>| plural(items.len(), "file system", "file systems");
    if !offline.is_empty() {
        found.add(
            &codes::MDS_ALL_DOWN,
            format!("{} offline: no metadata server is available", count(&offline)),
            offline,
        );
    }
    if !degraded.is_empty() {
        found.add(&codes::FS_DEGRADED, format!("{} degraded", count(&degraded)), degraded);
    }
}

pub(super) fn standbys(state: &Service, context: &Context<'_>, found: &mut Found) {
    let map = &state.fsmap;
    let me = EntityName::Mon(context.quorum.me.clone());
    let wanted = mon_number(&state.config, &me, "mon_mds_standby_wanted");
    let idle = map.standbys();
    if idle < map.servers.len() && (idle as u64) < wanted {
        found.add(
            &codes::MDS_INSUFFICIENT_STANDBY,
            format!("too few standby metadata servers: {idle} of {wanted}"),
            Vec::new(),
        );
        found.set_extent(wanted - idle as u64);
    }
}

pub(super) fn reported(state: &Service, context: &Context<'_>, found: &mut Found) {
    let (reports, map) = (&context.memory.mds_reports, &state.fsmap);
    let failed = reports.items(context.now, map, |report| &report.failed);
    if !failed.is_empty() {
        found.add(
            &codes::FS_FAILED,
            format!("{} cannot be served", plural(failed.len(), "file system", "file systems")),
            failed,
        );
    }
    let mut damaged = reports.items(context.now, map, |report| &report.damaged);
    for (id, subvolume) in state.catalogue.subvolumes().filter(|(_, one)| one.is_damaged) {
        if subvolume.stage() == Stage::Active
            && !map.file_systems.contains_key(&id)
            && let Some(fs) = map.file_systems.get(&subvolume.fs)
        {
            damaged.push(format!("a scrub found damage in '{}/{}'", fs.name, subvolume.name));
        }
    }
    if !damaged.is_empty() {
        let count = plural(damaged.len(), "file system is", "file systems are");
        found.add(&codes::FS_DAMAGED, format!("{count} damaged"), damaged);
    }
    let unfenced = reports.items(context.now, map, |report| &report.unfenced);
    if !unfenced.is_empty() {
        found.add(
            &codes::MDS_EVICTION_BLOCKED,
            format!("{} cannot be fenced", plural(unfenced.len(), "client", "clients")),
            unfenced,
        );
    }
    let unreleased = reports.items(context.now, map, |report| &report.unreleased);
    if !unreleased.is_empty() {
        found.add(
            &codes::MDS_CLIENT_LATE_RELEASE,
            format!(
                "{} failing to release capabilities",
                plural(unreleased.len(), "client", "clients")
            ),
            unreleased,
        );
    }
}

/// Reads the cluster log, so that the warning outlasts the server and the leader that saw the loss.
pub(super) fn losses(state: &Service, context: &Context<'_>, found: &mut Found) {
    let items: Vec<String> = state
        .newest_lines()
        .take_while(|line| line.text != LOSSES_CLEARED || !line.who.starts_with("client."))
        .filter(|line| line.who.starts_with("mds."))
        .filter(|line| context.wall_ms.saturating_sub(line.at_ms) < LOSS_SHOWN_MS)
        .filter_map(|line| Some((line.at_ms, line.text.strip_prefix(LOSS_PREFIX)?)))
        .map(|(at_ms, text)| format!("{} {text}", utc(at_ms)))
        .collect();
    if !items.is_empty() {
        found.add(
            &codes::FS_DATA_LOST,
            format!("{} of lost file data", plural(items.len(), "report", "reports")),
            items,
        );
    }
}
