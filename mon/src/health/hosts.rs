//! What monitors and OSDs report of their own machines and disks.

use super::{Found, codes, plural};
use crate::commands::Context;
use crate::options::mon_number;
use crate::service::Service;
use nacre_admin::text::{human_bytes, printable, utc};
use nacre_types::EntityName;
use nacre_wire::messages::HostState;

/// A large file system is not low on space while this much is free.
const FREE_BYTES_ENOUGH: u64 = 5 << 30;
const CERTIFICATE_NOTICE_MS: u64 = 90 * 86_400_000;
const PATH_BYTES_MAX: usize = 200;

fn low_space(who: &str, host: &HostState) -> Option<String> {
    let HostState { dir, dir_total_bytes: total, dir_free_bytes: free, .. } = host;
    (*free < (total / 5).min(FREE_BYTES_ENOUGH)).then(|| {
        let (dir, free, total) =
            (printable(dir, PATH_BYTES_MAX), human_bytes(*free), human_bytes(*total));
        format!("{who} has {free} of {total} free space for {dir}")
    })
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
    for (code, daemons) in [(&codes::MON_DISK_LOW, &mons), (&codes::OSD_INDEX_DISK_LOW, &osds)] {
        let low: Vec<String> =
            daemons.iter().filter_map(|(who, host)| low_space(who, host)).collect();
        if !low.is_empty() {
            let count = plural(low.len(), "daemon is", "daemons are");
            found.add(code, format!("{count} low on space on the system disk"), low);
        }
    }
    let soon = 1..context.wall_ms.saturating_add(CERTIFICATE_NOTICE_MS);
    let expiring =
        mons.iter().chain(&osds).filter(|(_, host)| soon.contains(&host.certificate_end_ms));
    let item = |(who, host): &(String, &HostState)| {
        format!("the certificate of {who} expires at {}", utc(host.certificate_end_ms))
    };
    let items: Vec<String> = expiring.map(item).collect();
    if !items.is_empty() {
        let count = plural(items.len(), "certificate expires", "certificates expire");
        found.add(&codes::CERT_EXPIRES, format!("{count} within 90 days"), items);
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
    }
}
