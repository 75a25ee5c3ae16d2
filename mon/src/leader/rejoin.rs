//! Takes back an OSD whose history was discarded.
//!
//! Two histories give the same versions to different writes, so their copies of a PG must never
//! meet. The OSD therefore deletes each PG that peers without it, and keeps those that do not.

use super::Memory;
use super::osd_work::mark_down;
use crate::draft::Draft;
use crate::service::Service;
use nacre_maps::OsdMap;
use nacre_types::{OsdId, PgId, mutant};

/// Snapshot IDs that one batch skips in a pool.
const SNAPS_AT_ONCE: u64 = 1 << 20;

/// Whether the map is past every epoch and snapshot ID that the OSD's copies can name.
pub(crate) fn is_prepared(map: &OsdMap, osd: OsdId, theirs: &OsdMap) -> bool {
    let is_past = |id, seq| map.pool(id).is_none_or(|pool| pool.snap_seq() >= seq);
    map.osd(osd).is_some_and(|info| info.is_discarded() || !info.booted)
        && map.epoch() > theirs.epoch()
        && theirs.pools().all(|(id, pool)| is_past(id, pool.snap_seq()))
}

/// Goes one epoch towards [`is_prepared`]. Returns whether anything was left to do.
pub(super) fn prepare(draft: &mut Draft<'_>, osd: OsdId, theirs: &OsdMap) -> bool {
    let Some(info) = draft.osd(osd) else { return false };
    if is_prepared(&draft.state.osdmap, osd, theirs) {
        return false;
    }
    if info.up {
        mark_down(draft, osd, &format!("{osd} is down, because its history was discarded"));
    }
    if let Some(info) = draft.osd_mut(osd) {
        info.instance = 0;
    }
    for (id, pool) in theirs.pools() {
        let own = draft.pool(id).map_or(u64::MAX, |own| own.snap_seq().0);
        for _ in 0..pool.snap_seq().0.saturating_sub(own).min(SNAPS_AT_ONCE) {
            draft.pool_mut(id).map(|own| own.create_snap());
        }
    }
    true
}

/// The PGs that the OSD keeps, or why that cannot be said yet.
pub(crate) fn pgs_to_keep(
    state: &Service,
    memory: &Memory,
    theirs: &OsdMap,
) -> Result<Vec<PgId>, String> {
    let (map, mut keep) = (&state.osdmap, Vec::new());
    let is_ancestor = state.osdmap_hash(theirs.epoch()) == Some(theirs.hash());
    for pg in map.pgs() {
        let (Some(pool), Some(their_pool)) = (map.pool(pg.pool), theirs.pool(pg.pool)) else {
            continue;
        };
        // Shards never change, and their IDs are random, so those of two histories can meet.
        if pool.shards_of().is_some() {
            continue;
        }
        if pool.created() != their_pool.created()
            || has_copy(map, memory, pg, is_ancestor)?
            || mutant!(NeededCopyDeleted)
        {
            continue;
        }
        if let Some((osd, _)) = map.osds().find(|(_, one)| one.may_return() && !one.is_discarded())
        {
            return Err(format!("PG {pg} may be on {osd}: start that, or mark it lost"));
        }
        if pool.pg_num != their_pool.pg_num {
            let (name, count) = (&pool.name, their_pool.pg_num);
            return Err(format!("PG {pg} needs its copy, in which pool '{name}' has {count} PGs"));
        }
        if their_pool.shard_pool().is_some_and(|shards| pool.shard_pool() != Some(shards)) {
            return Err(format!("PG {pg} needs its copy, in which pool '{}' is coded", pool.name));
        }
        keep.push(pg);
    }
    Ok(keep)
}

/// The IDs of their shard pools that are no shard pools here. In the others, surveys find the garbage.
pub(crate) fn foreign_shard_pools(map: &OsdMap, theirs: &OsdMap) -> Vec<u32> {
    let has_shards = |map: &OsdMap, id| map.pool(id).is_some_and(|it| it.shards_of().is_some());
    let ids = theirs.pools().map(|(id, _)| id);
    ids.filter(|&id| has_shards(theirs, id) && !has_shards(map, id)).map(|id| id.0).collect()
}

fn has_copy(map: &OsdMap, memory: &Memory, pg: PgId, is_ancestor: bool) -> Result<bool, String> {
    let Some(primary) = map.pg(pg).and_then(|place| place.primary()) else { return Ok(false) };
    let report = memory.pgs.get(&pg);
    match report.filter(|one| one.from == primary && one.stat.reported_epoch == map.epoch().0) {
        // Below `min_size` it can neither find these objects nor give them up. A copy that has seen
        // no other osdmaps cannot outrank it.
        Some(one) if one.stat.unfound > 0 && one.has_state("peered") && is_ancestor => Ok(false),
        Some(one) if one.stat.unfound > 0 => Err(format!(
            "PG {pg} has unfound objects: give them up, with a lower min_size if it is not active"
        )),
        // An object counts as unfound only once recovery has looked for it.
        Some(one)
            if ["recovering", "recovery_wait", "recovery_toofull"]
                .iter()
                .any(|it| one.has_state(it)) =>
        {
            Err(format!("PG {pg} has not recovered without it yet"))
        }
        Some(one) if one.has_state("active") || one.has_state("peered") => Ok(true),
        Some(one) if one.has_state("down") || one.has_state("incomplete") => Ok(false),
        _ => Err(format!("PG {pg} has not peered without it yet")),
    }
}
