//! Starts queued moves, within limits for each OSD and for the cluster. What is under way is read
//! from the osdmap and the reports, so it includes recovery and survives a change of leader.

use super::records::{Move, Reason};
use super::{Usage, setting, trigger};
use crate::draft::Draft;
use nacre_maps::{Flag, Flags, OsdMap};
use nacre_types::{OsdId, PgId};
use std::collections::BTreeMap;

/// A PG of this size or more counts as a whole move. A smaller one is copied sooner than the
/// monitors learn of it, and counts in proportion.
const WHOLE_MOVE_BYTES: u64 = 128 << 20;
/// Each move costs peering, however small the PG.
const LEAST_MOVE_BYTES: u64 = WHOLE_MOVE_BYTES / 16;
/// This much may be under way in any cluster.
const MOVING_BYTES_MIN: f64 = (256 << 20) as f64;
/// A small PG is copied before its OSDs can react to client latency. While clients are busy, small
/// PGs therefore get only this part of the cluster's limit.
const SMALL_MOVES_SHARE: f64 = 0.1;
const BUSY_OPS_PER_SECOND: u64 = 100;

/// The flag that keeps queued moves from starting.
pub(super) fn paused_by(flags: Flags) -> Option<Flag> {
    [Flag::NoRebalance, Flag::NoBackfill, Flag::NoRecover]
        .into_iter()
        .find(|&flag| flags.contains(flag))
}

/// Sets a PG's upmap, or removes it if `upmap` is empty. The stored value makes no epoch.
pub(super) fn set_upmap(draft: &mut Draft<'_>, pg: PgId, upmap: Vec<OsdId>) {
    if draft.state.osdmap.pg_upmap().get(&pg).map_or(&[][..], Vec::as_slice) == upmap {
        draft.step.pg_upmap.remove(&pg);
    } else {
        draft.step.pg_upmap.insert(pg, upmap);
    }
}

pub(super) fn without(osds: &[OsdId], others: &[OsdId]) -> Vec<OsdId> {
    osds.iter().copied().filter(|osd| !others.contains(osd)).collect()
}

/// The moves under way.
#[derive(Default)]
pub(super) struct Traffic {
    pub pgs: u64,
    /// The part of `pgs` whose destinations are too full.
    pub refused_pgs: u64,
    pub bytes: f64,
    /// The part of `bytes` that counts against the limit.
    flowing_bytes: f64,
    /// The part of `flowing_bytes` in PGs that are less than a whole move.
    small_bytes: f64,
    /// Of all replicas, moving or not.
    stored_bytes: f64,
    osds: BTreeMap<OsdId, OsdTraffic>,
}

#[derive(Clone, Copy, Default)]
struct OsdTraffic {
    /// Sums of [`cost`].
    incoming: u64,
    outgoing: u64,
    incoming_bytes: f64,
}

fn cost(bytes: u64) -> u64 {
    bytes.clamp(LEAST_MOVE_BYTES, WHOLE_MOVE_BYTES)
}

impl Traffic {
    pub fn of(map: &OsdMap, usage: &Usage<'_>) -> Traffic {
        let mut traffic = Traffic::default();
        for pg in map.pgs() {
            let (members, bytes) = (map.pg_members(pg), usage.copied_bytes(pg));
            traffic.stored_bytes += bytes as f64 * members.len() as f64;
            if usage.is_at_rest(map, pg) {
                continue;
            }
            let holders = usage.holders(map, pg);
            let joining = without(members, &holders);
            traffic.reserve(&joining, usage.bytes(pg));
            if usage.is_in_state(pg, super::usage::TOO_FULL) {
                // It must not hold up the moves that make room for it.
                traffic.pgs += 1;
                traffic.refused_pgs += 1;
                traffic.bytes += bytes as f64 * joining.len() as f64;
            } else if !joining.is_empty() {
                traffic.add(&without(&holders, members), &joining, bytes, joining.len());
            } else if usage
                .is_in_state(pg, &["peering", "activating", "recovering", "recovery_wait"])
            {
                // The report does not say which member lacks data.
                traffic.add(members, members, bytes, 1);
                traffic.reserve(members, usage.bytes(pg));
            }
        }
        traffic
    }

    fn add(&mut self, leaving: &[OsdId], joining: &[OsdId], bytes: u64, copies: usize) {
        self.pgs += 1;
        self.bytes += bytes as f64 * copies as f64;
        self.flowing_bytes += bytes as f64 * copies as f64;
        if bytes < WHOLE_MOVE_BYTES {
            self.small_bytes += bytes as f64 * copies as f64;
        }
        leaving.iter().for_each(|&osd| self.osds.entry(osd).or_default().outgoing += cost(bytes));
        joining.iter().for_each(|&osd| self.osds.entry(osd).or_default().incoming += cost(bytes));
    }

    /// Counts the space that a PG will take on these devices.
    fn reserve(&mut self, joining: &[OsdId], bytes: u64) {
        for &osd in joining {
            self.osds.entry(osd).or_default().incoming_bytes += bytes as f64;
        }
    }

    fn osd(&self, osd: OsdId) -> OsdTraffic {
        self.osds.get(&osd).copied().unwrap_or_default()
    }
}

/// How full a move may make its destinations, in permille.
pub(super) fn room_limit(
    map: &OsdMap,
    usage: &Usage<'_>,
    reason: Reason,
    leaving: &[OsdId],
) -> u32 {
    let backfillfull = map.ratios().backfillfull_permille;
    let is_backfillfull =
        |osd: &OsdId| usage.used_permille(*osd).is_some_and(|permille| permille >= backfillfull);
    match reason {
        Reason::Drain => backfillfull,
        _ if leaving.iter().any(is_backfillfull) => backfillfull,
        Reason::Change | Reason::Balance => map.ratios().nearfull_permille,
    }
}

/// `None` if the OSD has not reported.
pub(super) fn has_room(
    map: &OsdMap,
    usage: &Usage<'_>,
    osd: OsdId,
    permille: u32,
    bytes: f64,
) -> Option<bool> {
    Some(!usage.is_index_full(map, osd) && usage.room(osd, permille)? >= bytes)
}

/// Such a move waits neither for its turn nor for a healthy PG.
pub(super) fn restores_redundancy(map: &OsdMap, reason: Reason, leaving: &[OsdId]) -> bool {
    reason == Reason::Drain && leaving.iter().any(|&osd| !map.is_up(osd))
}

/// Writes the upmaps of the queued moves that may start, and returns their number.
pub(super) fn start_moves(draft: &mut Draft<'_>, usage: &Usage<'_>) -> usize {
    let mut queue = Vec::from_iter(draft.records::<Move>());
    let is_paused = paused_by(draft.flags()).is_some() || trigger::splits(draft);
    if queue.is_empty() || is_paused || !usage.is_complete() {
        return 0;
    }
    let Ok(map) = draft.state.osdmap.apply(&draft.step) else { return 0 };
    let (mut traffic, mut crush, mut started) = (Traffic::of(&map, usage), map.crush_mapper(), 0);
    let cost_max = setting(draft.state, "mon_balancer_max_moves_per_osd") * WHOLE_MOVE_BYTES;
    let ratio = setting(draft.state, "mon_balancer_max_moving_ratio") as f64 / 1000.0;
    let bytes_max = (traffic.stored_bytes * ratio).max(MOVING_BYTES_MIN);
    let are_clients_busy = usage.client_ops_per_second() >= BUSY_OPS_PER_SECOND;
    queue.sort_by_key(|(_, queued)| queued.reason());
    for (key, queued) in queue {
        let (pg, target) = (PgId::from_u64(key), queued.target());
        let (members, bytes) = (map.pg_members(pg), usage.copied_bytes(pg));
        let (leaving, joining) = (without(members, &target), without(&target, members));
        let permille = room_limit(&map, usage, queued.reason(), &leaving);
        let can_receive = |&osd: &OsdId| {
            let Some(info) = map.osd(osd).filter(|info| info.up) else { return false };
            // An OSD that boots for the first time has not reported, and is empty.
            let is_new = draft.state.osdmap.osd(osd).is_none_or(|old| !old.booted);
            let needed = traffic.osd(osd).incoming_bytes + usage.bytes(pg) as f64;
            has_room(&map, usage, osd, permille, needed)
                .unwrap_or(is_new && Usage::room_in((0, info.capacity_bytes), permille) >= needed)
        };
        let is_within_limits =
            joining.iter().all(|&osd| traffic.osd(osd).incoming + cost(bytes) <= cost_max)
                && leaving.iter().all(|&osd| traffic.osd(osd).outgoing + cost(bytes) <= cost_max)
                && (traffic.flowing_bytes == 0.0
                    || traffic.flowing_bytes + bytes as f64 * joining.len() as f64 <= bytes_max)
                && (!are_clients_busy
                    || bytes >= WHOLE_MOVE_BYTES
                    || traffic.small_bytes < bytes_max * SMALL_MOVES_SHARE);
        let is_healthy = || {
            members.iter().all(|&osd| map.is_up(osd))
                && usage.is_at_rest(&map, pg)
                // The replica that leaves may be the only good one.
                && usage.stat(pg).is_some_and(|stat| stat.scrub_errors == 0)
        };
        if (restores_redundancy(&map, queued.reason(), &leaving)
            || (is_within_limits && is_healthy()))
            && joining.iter().all(can_receive)
        {
            traffic.add(&leaving, &joining, bytes, joining.len());
            traffic.reserve(&joining, usage.bytes(pg));
            set_upmap(draft, pg, if target == crush(pg) { Vec::new() } else { target });
            draft.set_record::<Move>(key, None);
            started += 1;
        }
    }
    started
}
