//! Whether the cluster can do without a slow OSD. A slow replica is better than none.

use crate::leader::Memory;
use crate::placement::osds_of_rule;
use nacre_maps::Flag::{NoBackfill, NoRecover};
use nacre_maps::{OsdMap, Pool};
use nacre_types::{Instant, OsdId, PgId, mutant};
use std::collections::BTreeSet;

/// The replicas that isolation must leave: never a single one, whatever `min_size` allows.
fn replicas_min(pool: &Pool) -> usize {
    pool.min_size.max(2) as usize
}

/// Whether a PG can have a replica on the OSD: by its rule, by an upmap, or from before a move.
fn may_use(map: &OsdMap, osd: OsdId) -> impl Fn(PgId, &Pool) -> bool {
    let mut rules: BTreeSet<u32> = map.pools().map(|(_, pool)| pool.rule).collect();
    rules.retain(|&rule| osds_of_rule(map.crush(), rule).contains(&osd));
    move |pg, pool| {
        rules.contains(&pool.rule)
            || map.pg_temp().contains_key(&pg)
            || map.pg_upmap().get(&pg).is_some_and(|osds| osds.contains(&osd))
            || map.pg_upmap_items().get(&pg).into_iter().flatten().any(|pair| pair.1 == osd)
    }
}

/// A PG that may need the OSD's replica. The monitors do not know where old replicas are, so one
/// that lacks data counts whatever its rule is.
pub(super) fn endangered_pg(map: &OsdMap, memory: &Memory, osd: OsdId) -> Option<PgId> {
    let may_use = may_use(map, osd);
    map.pgs().find(|&pg| {
        let (Some(place), Some(pool)) = (map.pg(pg), map.pool(pg.pool)) else { return false };
        let is_short = place.acting.len() < replicas_min(pool).min(pool.size as usize);
        let is_stuck = memory.pgs.get(&pg).is_some_and(|report| {
            let states = ["down", "incomplete", "inconsistent"];
            report.stat.unfound > 0 || states.iter().any(|state| report.has_state(state))
        });
        let is_needed = match memory.likely_shards(map, pg) {
            Some(shards) => {
                shards.holders().contains(&osd) && !shards.survive(1, |id| !map.is_up(id))
            }
            None => is_short && may_use(pg, pool),
        };
        is_needed || is_stuck
    })
}

/// A PG whose missing replicas are not being rebuilt. One that only waits for a member other than
/// `isolated`, as during a restart, does not count.
pub(super) fn unrepaired_pg(map: &OsdMap, memory: &Memory, isolated: OsdId) -> Option<PgId> {
    let may_use = may_use(map, isolated);
    let is_paused = map.flags().contains(NoBackfill) || map.flags().contains(NoRecover);
    map.pgs().find(|&pg| {
        let (Some(place), Some(pool)) = (map.pg(pg), map.pool(pg.pool)) else { return false };
        let is_full = memory.pgs.get(&pg).is_some_and(|one| one.stat.state.contains("toofull"));
        let (size, members) = (pool.size as usize, map.pg_members(pg));
        let lacks_target = members.len() < size || members.contains(&isolated);
        let is_blocked = place.acting.len() < place.up.len() && (is_full || is_paused);
        // A shard PG's new targets are acting before they have anything.
        if (is_full || is_paused)
            && memory.likely_shards(map, pg).is_some_and(|it| it.holders().contains(&isolated))
        {
            return true;
        }
        place.acting.len() < size && (lacks_target || is_blocked) && may_use(pg, pool)
    })
}

/// Why one of their PGs cannot spare these OSDs now.
pub(super) fn objection(
    now: Instant,
    map: &OsdMap,
    memory: &Memory,
    osds: &[OsdId],
) -> Option<String> {
    map.pgs().find_map(|pg| {
        let (place, pool) = (map.pg(pg)?, map.pool(pg.pool)?);
        if let Some(shards) = memory.shards(now, map, pg) {
            return shards
                .need(1, |id| osds.contains(&id))
                .then(|| format!("pg {pg} might have no spare shard"));
        }
        let staying: usize = place.acting.iter().filter(|osd| !osds.contains(osd)).count();
        if staying == place.acting.len() || mutant!(SlowOsdNotSpared) {
            return None;
        }
        let least = replicas_min(pool);
        if staying < least {
            return Some(format!("pg {pg} would have fewer than {least} replicas"));
        }
        let is_degraded = memory.pgs.get(&pg).is_some_and(|report| report.has_state("degraded"));
        (is_degraded || !memory.is_active(now, map, pg))
            .then(|| format!("pg {pg} is {}", memory.pg_state(now, map, pg)))
    })
}
