//! What the leader does about the cluster unasked, twice a second: mark out what stays down, mark
//! down who went silent, watch fullness and quotas, let blocklist entries run out, look after
//! metadata servers.

use super::{Frame, Memory, fullness, links, mds_work, slow_disks, slow_links, system_disks};
use crate::balancer::headroom::{Headroom, Risks};
use crate::commands::subvolume::removal;
use crate::commands::{disk_keys, maintenance, qos, rotation};
use crate::draft::Draft;
use crate::log_lines::{MARKED_DOWN, MARKED_OUT, NO_REPORT};
use crate::options::{mon_number, mon_text};
use crate::placement;
use nacre_maps::{Fence, Flag, Pool, WEIGHT_OUT};
use nacre_types::{OsdId, PgId, PoolId, mutant};
use nacre_wire::messages::LogLevel;
use std::time::Duration;

pub(crate) fn look_after(draft: &mut Draft<'_>, memory: &mut Memory, frame: &Frame<'_>) {
    mark_out(draft, memory, frame);
    mark_silent_down(draft, memory, frame);
    system_disks::look_after(draft, memory, frame);
    slow_disks::review(draft, memory, frame);
    slow_links::review(draft, memory, frame);
    links::review(draft, memory, frame);
    fullness::review(draft, memory);
    Risks::review(draft.state, memory, frame.now);
    maintenance::forget_removed(draft);
    disk_keys::forget_removed(draft);
    rotation::forget_removed(draft);
    qos::forget_removed(draft);
    watch_quotas(draft, memory);
    watch_starts(draft, memory);
    crate::pg_count::advance(draft, memory, frame);
    crate::failure_domain::widen(draft, memory, frame.now);
    crate::erasure::remove_unused(draft, memory, frame.now);
    crate::plans::progress::sample(draft.state, memory, frame.now);
    expire_blocklist(draft);
    removal::expire(draft);
    mds_work::look_after(draft, memory, frame.now);
}

fn mark_out(draft: &mut Draft<'_>, memory: &mut Memory, frame: &Frame<'_>) {
    let config = &draft.state.config;
    let interval = mon_number(config, frame.me, "mon_osd_down_out_interval");
    if interval == 0 || draft.flags().contains(Flag::NoOut) {
        return;
    }
    let interval = Duration::from_secs(interval);
    let limit = mon_text(config, frame.me, "mon_osd_down_out_subtree_limit").to_string();
    let min_in = mon_number(config, frame.me, "mon_osd_min_in_ratio");
    // The interval starts when the maintenance ends.
    let away = maintenance::hosts(draft);
    memory.down_since.retain(|&id, _| draft.osd(id).is_none_or(|info| !away.contains(&info.host)));
    let due = |(id, since): (&OsdId, &nacre_types::Instant)| {
        let down = draft.osd(*id).is_some_and(|info| !info.up && info.is_in());
        (down && frame.now.since(*since) >= interval).then_some(*id)
    };
    let due: Vec<OsdId> = memory.down_since.iter().filter_map(due).collect();
    let (mut headroom, mut lost) = (None, Vec::new());
    for id in due {
        let all = draft.osds().count() as u64;
        let stay_in = draft.osds().filter(|(_, info)| info.is_in()).count() as u64 - 1;
        if stay_in * 1000 < min_in * all {
            return;
        }
        if placement::subtree_is_down(draft, id, &limit) {
            continue;
        }
        lost.push(id);
        let headroom =
            headroom.get_or_insert_with(|| Headroom::new(draft.state, memory, frame.now));
        let map = &draft.state.osdmap;
        let has_source = |pg| {
            map.coded_pg(pg).is_none() && map.pg(pg).is_some_and(|place| !place.acting.is_empty())
        };
        let is_awaited =
            || map.pgs().any(|pg| placement::is_short_of(map, pg, id) && has_source(pg));
        if headroom.shortfall(&lost).is_some() && !is_awaited() && !mutant!(OutWithoutRoom) {
            lost.pop();
            continue;
        }
        if let Some(info) = draft.osd_mut(id) {
            info.weight_before_out = info.weight;
            info.weight = WEIGHT_OUT;
            info.auto_out = true;
        }
        let text = format!(
            "{id} {MARKED_OUT}: down for {} s; its data is copied elsewhere",
            interval.as_secs()
        );
        draft.log(LogLevel::Warning, "mon", text);
    }
}

/// Peers report who is silent; this is for an OSD that has no peer left.
fn mark_silent_down(draft: &mut Draft<'_>, memory: &Memory, frame: &Frame<'_>) {
    let timeout =
        Duration::from_secs(mon_number(&draft.state.config, frame.me, "mon_osd_report_timeout"));
    if draft.flags().contains(Flag::NoDown) || frame.now.since(memory.since) < timeout {
        return;
    }
    let silent = |(id, up): (&OsdId, &nacre_types::Instant)| {
        let heard = memory.osds.get(id).map_or(*up, |report| report.at.max(*up));
        (draft.osd(*id).is_some_and(|info| info.up) && frame.now.since(heard) > timeout)
            .then_some(*id)
    };
    let silent: Vec<OsdId> = memory.up_since.iter().filter_map(silent).collect();
    for id in silent {
        let (epoch, at_ms) = (draft.epoch(), draft.at_ms);
        if let Some(info) = draft.osd_mut(id) {
            info.mark_down(epoch, at_ms);
        }
        let text = format!("{id} {MARKED_DOWN}{NO_REPORT} from it for {} s", timeout.as_secs());
        draft.log(LogLevel::Warning, "mon", text);
    }
}

fn watch_quotas(draft: &mut Draft<'_>, memory: &Memory) {
    let with_quota: Vec<(PoolId, u64, u64, bool, u32)> = draft
        .pools()
        .filter(|(_, pool)| pool.quota_bytes_max > 0 || pool.quota_objects_max > 0 || pool.full)
        .filter(|(_, pool)| !pool.has_option(Pool::NO_SPACE))
        .map(|(id, pool)| {
            (id, pool.quota_bytes_max, pool.quota_objects_max, pool.full, pool.pg_num)
        })
        .collect();
    if with_quota.is_empty() {
        return;
    }
    let usage = memory.pool_use();
    for (id, bytes_max, objects_max, was, pg_num) in with_quota {
        let used = usage.get(&id).copied().unwrap_or_default();
        let over = (bytes_max > 0 && used.bytes >= bytes_max)
            || (objects_max > 0 && used.objects >= objects_max);
        let count = |(id, _)| memory.pgs.keys().filter(|pg| pg.pool == id).count() as u32;
        let reported =
            crate::erasure::with_shards(&draft.state.osdmap, id).map(count).min().unwrap_or(0);
        // What has not been reported cannot be taken for empty.
        if over == was || (was && reported < pg_num && (bytes_max > 0 || objects_max > 0)) {
            continue;
        }
        if let Some(pool) = draft.pool_mut(id) {
            pool.full = over;
            let what = if over {
                "has reached its quota: writes get an error"
            } else {
                "is below its quota again"
            };
            let text = format!("pool '{}' {what}", pool.name);
            draft.log(LogLevel::Warning, "mon", text);
        }
    }
}

/// Once all PGs of a pool have been active, none of them is made anew because nobody has a copy.
/// One that was, by order, is like the others again.
fn watch_starts(draft: &mut Draft<'_>, memory: &Memory) {
    let is_active = |pg: PgId, since: u64| {
        memory.pgs.get(&pg).is_some_and(|report| {
            report.stat.reported_epoch >= since
                && report.stat.state.split('+').any(|word| word == "active")
        })
    };
    let mut changed: Vec<(PoolId, Pool)> = Vec::new();
    for (id, pool) in draft.pools().filter(|(_, pool)| !pool.started || !pool.begun_anew.is_empty())
    {
        let mut next = pool.clone();
        next.started |= (0..pool.pg_num).all(|seed| is_active(PgId::new(id, seed), 0));
        next.begun_anew.retain(|&seed, &mut since| !is_active(PgId::new(id, seed), since));
        if next != *pool {
            changed.push((id, next));
        }
    }
    for (id, next) in changed {
        if let Some(pool) = draft.pool_mut(id) {
            *pool = next;
        }
    }
}

fn expire_blocklist(draft: &mut Draft<'_>) {
    let at_ms = draft.at_ms;
    let gone: Vec<Fence> = draft
        .state
        .osdmap
        .blocklist()
        .iter()
        .filter(|&(_, &until)| until <= at_ms)
        .map(|(who, _)| who.clone())
        .collect();
    for who in gone {
        if !draft.step.blocklist.contains_key(&who) {
            draft.blocklist(who, None);
        }
    }
}
