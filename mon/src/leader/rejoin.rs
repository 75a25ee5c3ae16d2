//! Takes back an OSD whose history was discarded.
//!
//! Two histories give the same versions to different writes, so their copies of a PG must never
//! meet. The OSD therefore deletes each PG that peers without it, and keeps those that do not.
//! It stays down, and repeats its request to rejoin, until both stages here are passed:
//!
//! ```text
//!  discarded --> 1. `prepare` ---------> 2. `pgs_to_keep` ---------> the OSD deletes its other
//!                the osdmap moves past   each PG has peered without  PGs, and boots
//!                the OSD's own           the OSD, or needs its copy
//! ```
//!
//! Throughout, `theirs` is the last osdmap of the discarded history, which the OSD has sent.

use super::osd_work::mark_down;
use super::{Memory, PgReport};
use crate::draft::Draft;
use crate::service::Service;
use nacre_maps::OsdMap;
use nacre_types::{OsdId, PgId, mutant};

/// Snapshot IDs that one batch skips in a pool.
const SNAPS_AT_ONCE: u64 = 1 << 20;

/// Whether the map is past every epoch and snapshot ID that the OSD's copies can name. Otherwise
/// the chosen history would later issue them again, with another meaning.
pub(crate) fn is_prepared(map: &OsdMap, osd: OsdId, theirs: &OsdMap) -> bool {
    let is_set_aside = map.osd(osd).is_some_and(|info| info.is_discarded() || !info.booted);
    let is_past_snapshots = theirs.pools().all(|(id, their_pool)| {
        map.pool(id).is_none_or(|pool| pool.snap_seq() >= their_pool.snap_seq())
    });
    is_set_aside && map.epoch() > theirs.epoch() && is_past_snapshots
}

/// Stage 1. Goes one epoch towards [`is_prepared`]. Returns whether anything was left to do.
pub(super) fn prepare(draft: &mut Draft<'_>, osd: OsdId, theirs: &OsdMap) -> bool {
    let Some(info) = draft.osd(osd) else { return false };
    if is_prepared(&draft.state.osdmap, osd, theirs) {
        return false;
    }

    // An OSD that is down with instance 0 counts as discarded.
    if info.up {
        mark_down(draft, osd, &format!("{osd} is down, because its history was discarded"));
    }
    if let Some(info) = draft.osd_mut(osd) {
        info.instance = 0;
    }

    for (id, their_pool) in theirs.pools() {
        let Some(pool) = draft.pool(id) else { continue };
        let lag = their_pool.snap_seq().0.saturating_sub(pool.snap_seq().0);
        for _ in 0..lag.min(SNAPS_AT_ONCE) {
            draft.pool_mut(id).map(|pool| pool.create_snap());
        }
    }
    true
}

/// Stage 2. The PGs that the OSD keeps, or why that cannot be said yet. It deletes all others, so
/// any doubt is an error, which leaves it down with its data.
pub(crate) fn pgs_to_keep(
    state: &Service,
    memory: &Memory,
    theirs: &OsdMap,
) -> Result<Vec<PgId>, String> {
    let map = &state.osdmap;
    let is_ancestor = state.osdmap_hash(theirs.epoch()) == Some(theirs.hash());

    let mut keep = Vec::new();
    for pg in map.pgs() {
        let (Some(pool), Some(their_pool)) = (map.pool(pg.pool), theirs.pool(pg.pool)) else {
            continue;
        };
        // Shards never change, and their IDs are random, so those of two histories can meet.
        if pool.shards_of().is_some() {
            continue;
        }
        // Each history may have created a pool of its own under this ID.
        if pool.created() != their_pool.created() {
            continue;
        }
        if !needs_discarded_copy(map, memory, pg, is_ancestor)? || mutant!(NeededCopyDeleted) {
            continue;
        }

        // An OSD of the chosen history that returns with a copy would meet the one that is kept.
        let absent = map.osds().find(|(_, info)| info.may_return() && !info.is_discarded());
        if let Some((osd, _)) = absent {
            return Err(format!("PG {pg} may be on {osd}: start that, or mark it lost"));
        }

        // The copy is of use only if it covers the same objects, and its stripes have their pool.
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

/// The IDs of the shard pools that only the discarded history has. The OSD deletes their shards at
/// once. In the other shard pools, garbage collection finds those that nothing names.
pub(crate) fn foreign_shard_pools(map: &OsdMap, theirs: &OsdMap) -> Vec<u32> {
    let has_shards = |map: &OsdMap, id| map.pool(id).is_some_and(|it| it.shards_of().is_some());
    let ids = theirs.pools().map(|(id, _)| id);
    ids.filter(|&id| has_shards(theirs, id) && !has_shards(map, id)).map(|id| id.0).collect()
}

/// Whether the chosen history lacks a usable copy of the PG. Fails while that is still open.
/// `is_ancestor` says that the OSD has seen only osdmaps which the chosen history has too.
fn needs_discarded_copy(
    map: &OsdMap,
    memory: &Memory,
    pg: PgId,
    is_ancestor: bool,
) -> Result<bool, String> {
    let Some(primary) = map.pg(pg).and_then(|place| place.primary()) else { return Ok(true) };

    // Only a report of this very epoch shows how the PG does without the OSD.
    let unpeered = || format!("PG {pg} has not peered without it yet");
    let is_current =
        |report: &&PgReport| report.from == primary && report.stat.reported_epoch == map.epoch().0;
    let report = memory.pgs.get(&pg).filter(is_current).ok_or_else(unpeered)?;
    let is_in = |states: &[&str]| states.iter().any(|state| report.has_state(state));

    if report.stat.unfound > 0 {
        // Below `min_size`, the PG can neither find these objects nor give them up. The copy may
        // supply them if it cannot win peering, which would rewind the chosen history's writes.
        // Without an osdmap of its own, it has no later interval with which to win.
        if is_in(&["peered"]) && is_ancestor {
            return Ok(true);
        }
        return Err(format!(
            "PG {pg} has unfound objects: give them up, with a lower min_size if it is not active"
        ));
    }

    // An object counts as unfound only once recovery has looked for it.
    if is_in(&["recovering", "recovery_wait", "recovery_toofull"]) {
        return Err(format!("PG {pg} has not recovered without it yet"));
    }

    if is_in(&["active", "peered"]) {
        Ok(false)
    } else if is_in(&["down", "incomplete"]) {
        Ok(true)
    } else {
        Err(unpeered())
    }
}
