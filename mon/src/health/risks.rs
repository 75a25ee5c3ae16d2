//! Clusters that work now, but have less protection than they seem to have.

use super::{Found, codes, plural};
use crate::commands::Context;
use crate::fault_groups::Disks;
use crate::options::mon_number;
use crate::service::Service;
use nacre_admin::text::{printable, utc};
use nacre_types::{EntityName, OsdId, PgId};
use std::collections::{BTreeMap, BTreeSet};

/// Scrubs take time, however short their interval is.
const SCRUB_OVERDUE_SECONDS_MIN: u64 = 86_400;

pub(super) fn two_monitors(state: &Service, context: &Context<'_>, found: &mut Found) {
    let all = state.monmap.mons.len();
    let voters = all - context.quorum.learners.len();
    let was_forced = state.monmap.last_raft_id > crate::survivor::SKIP;
    if (all > 1 || was_forced) && voters < 3 {
        let summary = format!("{voters} of {all} monitors vote: 3 are needed for any one to fail");
        found.add(&codes::MON_TOO_FEW, summary, Vec::new());
    }
}

pub(super) fn unplaced_osds(state: &Service, found: &mut Found) {
    let map = &state.osdmap;
    let items = map.crush().buckets().flat_map(|bucket| &bucket.items);
    let placed: BTreeSet<i32> = items.map(|item| item.id).collect();
    let running = map.osds().filter(|(_, info)| info.up && info.is_in());
    let unplaced = running.filter(|(id, _)| !placed.contains(&(id.0 as i32)));
    let items: Vec<String> = unplaced.map(|(id, info)| format!("{id} on {}", info.host)).collect();
    if !items.is_empty() {
        let count = plural(items.len(), "osd is", "osds are");
        found.add(&codes::OSD_UNPLACED, format!("{count} not in the CRUSH hierarchy"), items);
    }
}

pub(super) fn shared_hosts(state: &Service, found: &mut Found) {
    let map = &state.osdmap;
    let osd_hosts = crate::osd_hosts::OsdHosts::of(map);
    let members = map.osds().filter(|(_, info)| info.booted && info.is_in());
    let hosts: BTreeSet<&str> = members.map(|(_, info)| info.host.as_str()).collect();
    let mut items = Vec::new();
    for (id, pool) in map.pools() {
        let is_on_one_host = |seed: &u32| {
            let members = map.pg_members(PgId::new(id, *seed));
            osd_hosts.replicas(members).any(|(_, count)| count > 1 && count == members.len())
        };
        let exposed = (0..pool.pg_num).filter(is_on_one_host).count();
        let is_growing = crate::failure_domain::awaits_hosts(map.crush(), pool);
        let owner = pool.shards_of().and_then(|id| map.pool(id));
        let size = owner.unwrap_or(pool).size;
        if hosts.len() < 2 || (hosts.len() < size as usize && !is_growing && exposed == 0) {
            continue;
        }
        let stops = |up: &[OsdId]| {
            let most = osd_hosts.replicas(up).map(|(_, count)| count).max().unwrap_or(0);
            most > 1 && up.len() - most < pool.min_size as usize
        };
        let places = (0..pool.pg_num).filter_map(|seed| map.pg(PgId::new(id, seed)));
        // A holder that is down has not lost its shards.
        let holders = (0..pool.pg_num).map(|seed| map.pg_members(PgId::new(id, seed)));
        let count = match owner {
            Some(_) => holders.filter(|holders| stops(holders)).count(),
            None => places.filter(|place| stops(&place.up)).count(),
        };
        let loss = match exposed {
            0 => String::new(),
            _ => format!(", and {exposed} have all replicas on one host"),
        };
        if let Some(owner) = owner.filter(|_| count > 0) {
            items.push(format!(
                "{count} PGs of pool '{}' lose coded data with one host: add hosts, or change its \
                 erasure or erasure_rule",
                owner.name
            ));
        } else if count > 0 {
            items.push(format!(
                "{count} PGs of pool '{}' stop when one host fails{loss}",
                pool.name
            ));
        }
    }
    if !items.is_empty() {
        let count = plural(items.len(), "pool keeps", "pools keep");
        found.add(&codes::POOL_SHARED_HOST, format!("{count} several replicas on one host"), items);
    }
}

pub(super) fn shared_disks(state: &Service, found: &mut Found) {
    let mut users = BTreeMap::<String, Vec<OsdId>>::new();
    for (osd, disks) in state.movement.all::<Disks>() {
        for name in disks.names {
            users.entry(name).or_default().push(OsdId(osd as u32));
        }
    }
    users.retain(|_, osds| osds.len() > 1);
    let mut by_osd = BTreeMap::<OsdId, Vec<_>>::new();
    for disk in &users {
        disk.1.iter().for_each(|&osd| by_osd.entry(osd).or_default().push(disk));
    }
    let mut exposed = BTreeMap::<&str, usize>::new();
    for pg in state.osdmap.pgs().take_while(|_| !users.is_empty()) {
        let [first, others @ ..] = state.osdmap.pg_members(pg) else { continue };
        for (name, osds) in by_osd.get(first).into_iter().flatten() {
            if !others.is_empty() && others.iter().all(|osd| osds.contains(osd)) {
                *exposed.entry(name).or_default() += 1;
            }
        }
    }
    let describe = |(name, count): (&str, usize)| {
        let (host, disk) = (name.split_once('/')?.0, printable(name.rsplit_once('/')?.1, 64));
        Some(format!("all replicas of {count} PGs depend on /dev/{disk} of {host}"))
    };
    let items: Vec<String> = exposed.into_iter().filter_map(describe).collect();
    if !items.is_empty() {
        let count = plural(items.len(), "disk has", "disks have");
        found.add(&codes::POOL_SHARED_DISK, format!("{count} all replicas of some PGs"), items);
    }
}

pub(super) fn upmaps(state: &Service, found: &mut Found) {
    let describe = |pg: PgId| {
        let osds: Vec<u32> = state.osdmap.pg_members(pg).iter().map(|osd| osd.0).collect();
        format!("pg {pg} is on {osds:?}")
    };
    let items: Vec<String> =
        crate::balancer::user_upmaps::violations(state).into_iter().map(describe).collect();
    if !items.is_empty() {
        let count = plural(items.len(), "upmap breaks", "upmaps break");
        found.add(&codes::PG_UPMAP_BREAKS_RULE, format!("{count} a pool's rule or size"), items);
    }
}

pub(super) fn unscrubbed(state: &Service, context: &Context<'_>, found: &mut Found) {
    let map = &state.osdmap;
    let overdue = context.memory.pgs.iter().filter_map(|(pg, report)| {
        let (pool, primary) =
            (map.pool(pg.pool).filter(|_| report.shards.is_none())?, EntityName::Osd(report.from));
        let seconds = |option: &str, setting: &str| {
            pool.seconds_option(option)
                .unwrap_or_else(|| mon_number(&state.config, &primary, setting))
        };
        let deep = seconds("deep_scrub_interval", "osd_deep_scrub_interval");
        let allowed = 2 * (deep + seconds("scrub_min_interval", "osd_scrub_interval"));
        let since = report.stat.last_deep_scrub_ms.max(pool.created_ms).max(map.created_ms());
        let age = context.wall_ms.saturating_sub(since) / 1000;
        (deep > 0 && age > allowed.max(SCRUB_OVERDUE_SECONDS_MIN))
            .then(|| format!("pg {pg} has had no deep scrub since {}", utc(since)))
    });
    let items: Vec<String> = overdue.collect();
    if !items.is_empty() {
        let count = plural(items.len(), "pg", "pgs");
        found.add(
            &codes::PG_NOT_DEEP_SCRUBBED,
            format!("{count} not deep-scrubbed in time"),
            items,
        );
    }
}
