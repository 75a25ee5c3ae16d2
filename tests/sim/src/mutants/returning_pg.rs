//! A PG returns to an OSD that is still removing its old copy.

use super::probes;
use crate::checkers::splits;
use crate::cluster::SimCluster;
use crate::network::NodeId;
use crate::run::{POOL, admin, ask};
use nacre_admin::osd;
use nacre_client::{Cluster, OpError};
use nacre_store::ObjectStore as _;
use nacre_types::{ObjectId, OsdId};
use std::time::Duration;

const OBJECTS: u32 = 1800;
const LIMIT: Duration = Duration::from_secs(300);
const FAST_DISK: Duration = Duration::from_micros(100);
/// Makes the removal take about twice as long as a client may wait.
const SLOW_DISK: Duration = Duration::from_millis(100);
const WAIT_MAX: Duration = Duration::from_secs(3);

/// Gives the objects this size, or removes them.
fn set(
    cluster: &mut SimCluster,
    numbers: impl Iterator<Item = u32> + 'static,
    size: Option<usize>,
) -> Result<(), String> {
    let work = async move |handle: Cluster| -> Result<(), OpError> {
        let pool = handle.pool(POOL).await?;
        for object in numbers.map(|number| pool.object(format!("o{number}"))) {
            match size {
                Some(size) => object.write_full(vec![1; size]).await?,
                None => object.remove().await?,
            }
        }
        Ok(())
    };
    admin(cluster, LIMIT, "writes", async |handle| work(handle).await.map_err(|e| e.to_string()))
}

/// The objects in an OSD's store, with their sizes.
fn stored(cluster: &mut SimCluster, osd: OsdId) -> Vec<(ObjectId, u64)> {
    let slot = cluster.world.nodes.get_mut(&NodeId::Osd(osd.0 as usize));
    let Some(node) = slot.and_then(|slot| slot.node.osd()) else { return Vec::new() };
    let store = node.osd().store();
    let objects = store.list(&[], true, &[0xff; 9], usize::MAX).unwrap_or_default();
    let sized = |object: ObjectId| store.stat(&object).ok()?.map(|stat| (object, stat.size));
    objects.into_iter().filter_map(sized).collect()
}

fn set_latency(cluster: &mut SimCluster, osd: OsdId, mean: Duration) {
    let slot = cluster.world.nodes.get_mut(&NodeId::Osd(osd.0 as usize));
    if let Some(node) = slot.and_then(|slot| slot.node.osd()) {
        node.set_disk_latency(mean);
    }
}

/// Clients do not wait for the removal, and the copy ends equal to the others.
pub fn serves_at_once(print: bool) -> Result<(), String> {
    for rank in [0, 1] {
        let cluster = &mut probes::cluster_with(print, |options| {
            (options.osds, options.disk_latency_mean) = (4, FAST_DISK);
            // Turns on the checker of object counts.
            options.faults.split = true;
        })?;
        set(cluster, 0..OBJECTS, Some(0))?;
        let map = cluster.newest_map().ok_or("no osdmap")?;
        let members = map.pg_members(map.pgs().next().ok_or("no PG")?);
        let (leaving, staying) = (members[rank], members[2]);
        let ids = vec![leaving.into()];
        set_latency(cluster, leaving, SLOW_DISK);
        ask(cluster, osd::Out { ids: ids.clone() })?;
        cluster.run_while(LIMIT, |cluster| stored(cluster, leaving).len() == OBJECTS as usize);
        set(cluster, 0..4, None)?;
        set(cluster, 4..8, Some(1))?;
        ask(cluster, osd::In { ids })?;
        let (began, left) = (cluster.world.now, stored(cluster, leaving).len() as u32);
        if !(OBJECTS / 2..OBJECTS).contains(&left) {
            return Err(format!("removal: {left} objects are left when the PG returns"));
        }
        cluster.run_for(Duration::from_millis(200));
        set(cluster, 8..9, Some(2))?;
        let waited = cluster.world.now.since(began);
        if waited > WAIT_MAX {
            return Err(format!("removal: a write to the returning PG waited {waited:?}"));
        }
        set_latency(cluster, leaving, FAST_DISK);
        let is_clean =
            cluster.run_while(LIMIT, |cluster| !(cluster.is_clean() && splits::are_done(cluster)));
        if !is_clean || stored(cluster, leaving) != stored(cluster, staying) {
            return Err(format!("removal: the copy that returned to {leaving} is not complete"));
        }
        splits::check(cluster)?;
    }
    Ok(())
}
