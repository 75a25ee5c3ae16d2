//! Links, sites, hosts and disks that do not serve as the operator intends.

use super::codes::{self, Code};
use super::{Found, plural};
use crate::commands::{Context, maintenance};
use crate::draft::Draft;
use crate::service::Service;
use crate::sites::Sites;
use nacre_types::OsdId;
use std::collections::BTreeSet;

fn add(found: &mut Found, code: &Code, [one, many, rest]: [&str; 3], items: Vec<String>) {
    if !items.is_empty() {
        found.add(code, format!("{} {rest}", plural(items.len(), one, many)), items);
    }
}

pub(super) fn check(state: &Service, context: &Context<'_>, found: &mut Found) {
    let (map, memory) = (&state.osdmap, context.memory);
    let host = |osd: OsdId| map.osd(osd).map_or("", |info| info.host.as_str());
    let cuts = memory.links.cuts(context.now).map(|(a, b)| (a.min(b), a.max(b)));
    let cuts = BTreeSet::from_iter(cuts).into_iter();
    let items =
        cuts.map(|(a, b)| format!("host {a} and host {b} run, but cannot reach each other"));
    add(found, &codes::LINK_DOWN, ["link is", "links are", "down"], items.collect());

    let (hosts, links) = crate::leader::slow_links::findings(state, memory);
    if links.is_empty() {
        add(found, &codes::LINK_SLOW, ["host is", "hosts are", "isolated for a slow link"], hosts);
    } else {
        let summary = plural(links.len(), "link is slow or lossy", "links are slow or lossy");
        found.add(&codes::LINK_SLOW, summary, [hosts, links].concat());
    }

    let mut detours = BTreeSet::new();
    for (&osd, reach) in &memory.links.reach {
        let peers = reach.detours.iter().copied().map(OsdId).filter(|&peer| map.is_up(peer));
        detours.extend(peers.map(|peer| format!("host {} to {}", host(osd), host(peer))));
    }
    let words = ["path replicates", "paths replicate", "over the public network"];
    add(found, &codes::CLUSTER_NETWORK_DOWN, words, Vec::from_iter(detours));

    let away = maintenance::hosts(&Draft::new(state, 0)).into_iter();
    let items = away.map(|name| format!("host {name} is in maintenance")).collect();
    add(found, &codes::HOST_IN_MAINTENANCE, ["host is", "hosts are", "in maintenance"], items);

    let unused = crate::balancer::headroom::unused_osds(map).into_iter();
    let items = unused.map(|osd| crate::placement::describe_unused(map, osd)).collect();
    add(found, &codes::OSD_UNUSED, ["osd is", "osds are", "used by no pool"], items);

    let words = ["disk or host", "disks or hosts", "could not be rebuilt for lack of space"];
    add(found, &codes::RECOVERY_NO_ROOM, words, memory.risks.lines());

    let mut risks = Vec::from_iter(Sites::shape_risk(map));
    if let Some(sites) = Sites::of(map.crush()) {
        risks.extend(sites.monitor_risk(map, &state.monmap));
        risks.extend(sites.server_risk(map, &state.fsmap));
        risks.extend(map.pools().filter_map(|(id, _)| sites.pool_risk(map, id)));
    }
    add(found, &codes::SITE_AT_RISK, ["service", "services", "would stop with a site"], risks);
}
