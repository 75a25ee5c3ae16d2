//! How much more a pool can store.

use crate::balancer::Usage;
use crate::leader::Memory;
use crate::placement::osds_of_rule;
use nacre_maps::{OsdMap, Pool};
use nacre_types::{OsdId, PgId, PoolId};
use std::collections::BTreeMap;

/// In a coded pool, writes wait for recoding from this far below the full ratio on.
const CODING_PERMILLE: u32 = 10;

/// What clients can still write, once the pool's conversion and rebuilds have ended.
pub(super) fn free_bytes(
    map: &OsdMap,
    (memory, usage): (&Memory, &Usage<'_>),
    id: PoolId,
    pool: &Pool,
) -> Option<u64> {
    let full = map.ratios().full_permille;
    let Some(shards) = pool.shard_pool() else {
        return free_per_member(map, memory, (id, pool.pg_num), full);
    };
    let free =
        |id| free_per_member(map, memory, (id, pool.pg_num), full.saturating_sub(CODING_PERMILLE));
    let shard_pgs = || (0..pool.pg_num).map(|seed| PgId::new(shards, seed));

    // The data that is there ends up in the pool's form too, and may then take more than it does now.
    let (data_parts, raw_parts) = pool.erasure().map_or((1, pool.size), |it| (it.k, it.width()));
    let up = |pg| map.pg(pg).map_or(0, |it| it.up.len() as u32);
    let (mut data, mut raw) = uncoded(map, usage, id, pool);
    for pg in shard_pgs() {
        let Some(state) = memory.pgs.get(&pg).and_then(|it| it.shards.as_ref()) else { continue };
        data += u128::from(state.data_bytes);

        // A target that is away reports nothing, but has as much as the others.
        let reporting = pool.erasure().map_or(raw_parts, |_| up(pg).clamp(1, raw_parts));
        raw += u128::from(state.raw_bytes) * u128::from(raw_parts) / u128::from(reporting);
    }
    let growth = data.saturating_sub(raw * u128::from(data_parts) / u128::from(raw_parts.max(1)));
    let growth = u64::try_from(growth).unwrap_or(u64::MAX);

    // While a PG lacks a target, its new data stays replicated.
    Some(match (free(id)?, pool.erasure()) {
        (0, _) => 0,
        (replicated, None) => replicated.saturating_sub(growth),
        (replicated, Some(it)) if shard_pgs().any(|pg| up(pg) < raw_parts) => {
            let left = free(shards).unwrap_or(u64::MAX).saturating_sub(growth / u64::from(it.k));
            replicated.min(left)
        }
        (_, Some(it)) => free(shards)?.saturating_mul(it.k.into()).saturating_sub(growth),
    })
}

/// The data that has yet to be coded, and the raw bytes that this frees where its shards go.
fn uncoded(map: &OsdMap, usage: &Usage<'_>, id: PoolId, pool: &Pool) -> (u128, u128) {
    let shards = pool.erasure().and(pool.shard_pool()).and_then(|shards| map.pool(shards));
    let Some(shards) = shards else { return (0, 0) };

    // Shards are not compressed, so they can take more than the replicas did.
    let (mut data, mut replica) = (0, 0);
    for pg in (0..pool.pg_num).map(|seed| PgId::new(id, seed)) {
        let bytes = usage.codable_bytes(pg, pool.erasure_min_bytes());
        data += u128::from(bytes);
        replica += u128::from(bytes.saturating_sub(usage.saved_bytes(pg)));
    }

    // What the replicas free on other disks is no room for shards.
    let osds = |rule| osds_of_rule(map.crush(), rule);
    let copies = if osds(pool.rule) == osds(shards.rule) { pool.size } else { 0 };
    (data, replica * u128::from(copies))
}

/// The bytes after which the first OSD of the pool reaches the limit, if new data spreads
/// evenly over its PGs. OSDs that have not reported do not count; `None` if none has.
fn free_per_member(
    map: &OsdMap,
    memory: &Memory,
    (pool, pg_num): (PoolId, u32),
    limit_permille: u32,
) -> Option<u64> {
    let mut pgs_on: BTreeMap<OsdId, u128> = BTreeMap::new();
    for place in (0..pg_num).filter_map(|seed| map.pg(PgId::new(pool, seed))) {
        place.up.iter().for_each(|&osd| *pgs_on.entry(osd).or_default() += 1);
    }
    let limit = |(osd, pgs): (OsdId, u128)| {
        let stats = &memory.osds.get(&osd)?.stats;
        if stats.used_permille() >= map.ratios().full_permille {
            return Some(0);
        }
        let usable = u128::from(stats.total_bytes) * u128::from(limit_permille) / 1000;
        Some(usable.saturating_sub(stats.used_bytes.into()) * u128::from(pg_num) / pgs)
    };
    let free = pgs_on.into_iter().filter_map(limit).min()?;
    Some(free.try_into().unwrap_or(u64::MAX))
}
