//! What holds on each OSD at any instant while PGs split: every stored object belongs to one of its
//! copies, no copy logs or misses another's object, and counts are exact unless marked otherwise.

use crate::cluster::SimCluster;
use nacre_maps::{Flag, Pool};
use nacre_osd::Osd;
use nacre_osd::pg::{Pg, State};
use nacre_store::ObjectStore;
use nacre_types::PgId;
use std::collections::BTreeMap;

pub fn check(cluster: &mut SimCluster) -> Result<(), String> {
    if !cluster.world.options.faults.split {
        return Ok(());
    }
    for node in cluster.world.nodes.values_mut().filter_map(|slot| slot.node.osd()) {
        let is_flaky = node.has_flaky_index();
        let osd = node.osd();
        // One that has stopped may have taken a map without applying it.
        if !is_flaky && osd.is_up() {
            check_osd(osd).map_err(|why| format!("splits: {}: {why}", osd.config().id))?;
        }
    }
    Ok(())
}

fn check_osd(osd: &Osd<impl ObjectStore>) -> Result<(), String> {
    let (map, store) = (osd.map(), osd.store());
    let mut stored: BTreeMap<PgId, (u64, u64)> = BTreeMap::new();
    for object in store.list(&[], true, &[0xff; 9], usize::MAX).map_err(|e| e.to_string())? {
        let Some(pg) = map.object_pg(&object).filter(|&pg| map.coded_pg(pg).is_none()) else {
            continue;
        };
        if !osd.pg(pg).is_some_and(|copy| copy.info.exists || *copy.state() == State::Removing) {
            return Err(format!("{object} is stored without a copy of {pg}"));
        }
        let (objects, bytes) = stored.entry(pg).or_default();
        *objects += 1;
        *bytes += store.stat(&object).map_err(|e| e.to_string())?.map_or(0, |stat| stat.size);
    }
    for pg in osd.pgs().filter(|pg| *pg.state() != State::Removing && map.pg_exists(pg.id)) {
        let logged = pg.log.entries().filter(|entry| !entry.is_error()).map(|entry| &entry.object);
        let mut named = logged.chain(pg.missing.iter().map(|(object, _)| object));
        if let Some(object) = named.find(|object| map.object_pg(object) != Some(pg.id)) {
            return Err(format!("{} logs or misses {object}, which is outside its range", pg.id));
        }
        let (counted, found) =
            ((pg.info.objects, pg.info.bytes), stored.remove(&pg.id).unwrap_or_default());
        if counted != found && !pg.has_estimated_counts() {
            return Err(format!(
                "{} counts {counted:?} objects and bytes, and has {found:?}",
                pg.id
            ));
        }
    }
    Ok(())
}

/// Whether all pools have the PGs that were requested, and all recounts are done.
pub fn are_done(cluster: &mut SimCluster) -> bool {
    let Some(map) = cluster.newest_map() else { return false };
    let is_grown = |pool: &Pool| {
        let target = pool.options.get("pg_num_target").and_then(|target| target.parse().ok());
        pool.pgp_num == pool.pg_num && target <= Some(pool.pg_num)
    };
    let mut osds = cluster.world.nodes.values_mut().filter_map(|slot| slot.node.osd());
    // A full cluster splits nothing.
    (map.flags().contains(Flag::Full) || map.pools().all(|(_, pool)| is_grown(pool)))
        && osds.all(|node| !node.osd().pgs().any(Pg::has_estimated_counts))
}
