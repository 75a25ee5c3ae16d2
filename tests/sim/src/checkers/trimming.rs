//! Whether trimming comes to its end in a clean cluster: no OSD keeps a clone for a removed snapshot.
//! This runs before the last scrub, which would begin another pass.

use crate::cluster::SimCluster;
use crate::network::NodeId;
use nacre_maps::OsdMap;
use nacre_osd::objects::ops::{INFO_ATTR, ObjectInfo};
use nacre_store::ObjectStore;
use nacre_types::{ObjectId, PgId, SnapId};
use prost::Message as _;
use std::time::Duration;

/// Waits for the time that the run allows for progress. The error names a clone that has stayed.
pub fn check(cluster: &mut SimCluster) -> Result<(), String> {
    let end = cluster.world.now + cluster.world.options.liveness;
    while let Some(left) = leftover(cluster) {
        if cluster.world.now > end {
            return Err(format!("trimming: {left}"));
        }
        cluster.run_for(Duration::from_secs(1));
    }
    Ok(())
}

fn leftover(cluster: &mut SimCluster) -> Option<String> {
    let map = cluster.newest_map()?;
    map.pgs().find_map(|pg| {
        map.pg(pg)?.acting.iter().find_map(|osd| {
            let node = cluster.world.nodes.get_mut(&NodeId::Osd(osd.0 as usize))?.node.osd()?;
            let (clone, snap) = stale_clone(node.osd().store(), &map, pg)?;
            Some(format!("{osd} keeps {clone} for the removed snapshot {snap}"))
        })
    })
}

/// Reads the objects themselves, so that it does not rely on the index that trimming uses.
fn stale_clone(store: &dyn ObjectStore, map: &OsdMap, pg: PgId) -> Option<(ObjectId, u64)> {
    let pool = map.pool(pg.pool).filter(|pool| !pool.removed_snaps.is_empty())?;
    let (first, end) = ObjectId::pg_key_range(pg, pool.pg_num);
    let objects = store.list(&first, true, &end, usize::MAX).ok()?;
    objects.into_iter().filter(|object| !object.snap.is_head()).find_map(|clone| {
        let info = store.attr(&clone, INFO_ATTR.as_bytes()).ok()??;
        let snaps = ObjectInfo::decode(info).ok()?.snaps;
        Some((clone, snaps.into_iter().find(|&snap| pool.snap_is_removed(SnapId(snap)))?))
    })
}
