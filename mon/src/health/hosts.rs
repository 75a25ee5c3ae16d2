//! What monitors and OSDs report of their own machines and disks.

use super::{Found, codes, plural};
use crate::commands::Context;
use crate::options::mon_number;
use crate::service::Service;
use nacre_admin::text::{human_bytes, printable, utc};
use nacre_extension::{Embedded as _, TcpOnly};
use nacre_types::EntityName;
use nacre_wire::messages::HostState;
use std::collections::BTreeMap;

/// A large file system is not low on space while this much is free.
const FREE_BYTES_ENOUGH: u64 = 5 << 30;
const CERTIFICATE_NOTICE_MS: u64 = 90 * 86_400_000;
const PATH_BYTES_MAX: usize = 200;

fn space(who: &str, host: &HostState) -> String {
    let (free, total) = (human_bytes(host.dir_free_bytes), human_bytes(host.dir_total_bytes));
    format!("{who} has {free} of {total} free space for {}", printable(&host.dir, PATH_BYTES_MAX))
}

fn is_store_low(host: &HostState) -> bool {
    host.dir_free_bytes < (host.dir_total_bytes / 5).min(FREE_BYTES_ENOUGH)
}

pub(super) fn reported(state: &Service, context: &Context<'_>, found: &mut Found) {
    let mons = state.monmap.mons.iter().filter_map(|(name, info)| {
        let host = context.quorum.census.mons.get(&info.raft_id)?.host.as_ref()?;
        Some((format!("mon.{name}"), host))
    });
    let osds = context.memory.osds.iter().filter_map(|(&id, report)| {
        let machine = &state.osdmap.osd(id)?.host;
        Some((format!("{id} on {machine}"), report.stats.host.as_ref()?))
    });
    let (mons, osds): (Vec<_>, Vec<_>) = (mons.collect(), osds.collect());
    for (code, daemons, is_low) in [
        (&codes::MON_DISK_LOW, &mons, is_store_low as fn(&HostState) -> bool),
        (&codes::OSD_INDEX_DISK_LOW, &osds, HostState::is_index_low),
    ] {
        let low = daemons.iter().filter(|(_, host)| is_low(host));
        // It rises whenever free space halves.
        let extent =
            low.clone().map(|(_, host)| u64::from(host.dir_free_bytes.leading_zeros())).sum();
        let low: Vec<String> = low.map(|(who, host)| space(who, host)).collect();
        if !low.is_empty() {
            let count = plural(low.len(), "daemon is", "daemons are");
            found.add(code, format!("{count} low on space for metadata"), low);
            found.set_extent(extent);
        }
    }
    let soon = 1..context.wall_ms.saturating_add(CERTIFICATE_NOTICE_MS);
    let own = mons.iter().chain(&osds).map(|(who, host)| (who, &host.certificate_end_ms));
    let peers = mons.iter().flat_map(|(_, host)| &host.expiring_peers);
    let expiring: BTreeMap<_, _> = own.chain(peers).filter(|(_, end)| soon.contains(end)).collect();
    let item = |(who, &end): (&String, &u64)| {
        format!("the certificate of {} expires at {}", printable(who, PATH_BYTES_MAX), utc(end))
    };
    let left = expiring.values().map(|end| end.saturating_sub(context.wall_ms));
    let extent = left.map(|left| u64::from(left.leading_zeros())).sum();
    let items: Vec<String> = expiring.into_iter().map(item).collect();
    if !items.is_empty() {
        let count = plural(items.len(), "certificate expires", "certificates expire");
        found.add(&codes::CERT_EXPIRES, format!("{count} within 90 days"), items);
        found.set_extent(extent);
    }
}

pub(super) fn bad_disks(state: &Service, context: &Context<'_>, found: &mut Found) {
    let me = EntityName::Mon(context.quorum.me.clone());
    let limit = mon_number(&state.config, &me, "mon_osd_warn_num_repaired");
    let bad = context.memory.osds.iter().filter_map(|(&id, report)| {
        let (errors, host) = (report.stats.checksum_errors, &state.osdmap.osd(id)?.host);
        (errors >= limit)
            .then(|| format!("{id} on {host} had {errors} reads with a failed checksum"))
    });
    let items: Vec<String> = bad.collect();
    if !items.is_empty() {
        let count = plural(items.len(), "disk returns", "disks return");
        found.add(&codes::OSD_TOO_MANY_REPAIRS, format!("{count} bad data"), items);
        let errors = context.memory.osds.values().map(|report| report.stats.checksum_errors);
        found.set_extent(errors.filter(|errors| *errors >= limit).fold(0, u64::saturating_add));
    }
}

/// Daemons that are down have their own codes.
pub(super) fn unreachable(state: &Service, context: &Context<'_>, found: &mut Found) {
    let is_heard = |name: &String| !context.quorum.silent.contains(name);
    let runs = |daemon: &str| match daemon.parse() {
        Ok(EntityName::Mon(name)) => state.monmap.mons.contains_key(&name) && is_heard(&name),
        Ok(EntityName::Osd(id)) => state.osdmap.is_up(id),
        Ok(EntityName::Mds(name)) => state.fsmap.servers.contains_key(&name),
        _ => false,
    };
    let (mut items, mut tcp_only) = (BTreeMap::new(), BTreeMap::new());
    for (name, info) in state.monmap.mons.iter().filter(|(name, _)| is_heard(name)) {
        let host = context.quorum.census.mons.get(&info.raft_id).and_then(|mon| mon.host.as_ref());
        let failed = host.into_iter().flat_map(|host| &host.unreachable);
        let TcpOnly(over_tcp) = host.and_then(TcpOnly::read).unwrap_or_default();
        for (daemon, address) in over_tcp.into_iter().filter(|(daemon, _)| runs(daemon)) {
            let address = printable(&address, PATH_BYTES_MAX);
            let text = format!("{daemon} at {address} is reached by mon.{name} over TCP only");
            tcp_only.insert(daemon, text);
        }
        for (daemon, address) in failed.filter(|(daemon, _)| runs(daemon)) {
            let address = printable(address, PATH_BYTES_MAX);
            items.insert(daemon, format!("mon.{name} cannot connect to {daemon} at UDP {address}"));
        }
    }
    let me = EntityName::Mon(context.quorum.me.clone());
    if !tcp_only.is_empty() && mon_number(&state.config, &me, "mon_warn_on_udp_blocked") == 1 {
        let count = plural(tcp_only.len(), "daemon", "daemons");
        let summary = format!("UDP is blocked, so traffic to {count} uses TCP");
        found.add(&codes::UDP_BLOCKED, summary, tcp_only.into_values().collect());
    }
    if !items.is_empty() {
        let count = plural(
            items.len(),
            "daemon is marked up but accepts",
            "daemons are marked up but accept",
        );
        let summary = format!("{count} no new connections");
        found.add(&codes::DAEMON_UNREACHABLE, summary, items.into_values().collect());
    }
}
