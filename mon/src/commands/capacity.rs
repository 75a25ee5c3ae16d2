//! How much more a pool can store.

use crate::leader::Memory;
use nacre_maps::OsdMap;
use nacre_types::{OsdId, PgId, PoolId};
use std::collections::BTreeMap;

/// The bytes after which the first OSD of the pool reaches the full ratio, if new data spreads
/// evenly over its PGs. OSDs that have not reported do not count; `None` if none has.
pub(super) fn free_bytes(map: &OsdMap, memory: &Memory, pool: PoolId, pg_num: u32) -> Option<u64> {
    let mut pgs_on: BTreeMap<OsdId, u128> = BTreeMap::new();
    for place in (0..pg_num).filter_map(|seed| map.pg(PgId::new(pool, seed))) {
        place.up.iter().for_each(|&osd| *pgs_on.entry(osd).or_default() += 1);
    }
    let limit = |(osd, pgs): (OsdId, u128)| {
        let stats = &memory.osds.get(&osd)?.stats;
        if stats.used_permille() >= map.ratios().full_permille {
            return Some(0);
        }
        let usable = u128::from(stats.total_bytes) * u128::from(map.ratios().full_permille) / 1000;
        Some(usable.saturating_sub(stats.used_bytes.into()) * u128::from(pg_num) / pgs)
    };
    let free = pgs_on.into_iter().filter_map(limit).min()?;
    Some(free.try_into().unwrap_or(u64::MAX))
}
