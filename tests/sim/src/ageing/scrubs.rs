//! Deep scrubs on slow disks that are interrupted by a power cut, or meet writes.

use super::guest::Guest;
use super::{NIGHT, OSDS, options};
use crate::cluster::SimCluster;
use crate::network::NodeId;
use crate::options::Options;
use crate::run::{POOL, admin, ask, start};
use crate::trace::Trace;
use crate::world::Node as _;
use nacre_admin::pg;
use nacre_store::ObjectStore as _;
use nacre_types::{PgId, PoolId};
use std::time::Duration;

pub(super) const PG: PgId = PgId::new(PoolId(1), 0);
const OBJECTS: u64 = 480;
const OBJECT_BYTES: usize = 40 << 10;

pub(super) fn cluster(print: bool) -> Result<SimCluster, String> {
    let mut cluster = SimCluster::new(Options { pg_num: 1, ..options(1) }, Trace::new(print));
    start(&mut cluster)?;
    Ok(cluster)
}

fn slow_down(cluster: &mut SimCluster, times: u32) {
    let osds = cluster.world.nodes.values_mut().filter_map(|slot| slot.node.osd());
    osds.for_each(|node| node.slow(times));
}

pub(super) fn order_scrub(cluster: &mut SimCluster) -> Result<(), String> {
    admin(cluster, NIGHT, "ordering a scrub", async |handle| {
        handle.pg_admin(PG, "deep-scrub", "{}").await.map(drop).map_err(|error| error.to_string())
    })
}

/// Waits for the end of the PG's first deep scrub, and returns the number of its errors.
pub(super) fn await_errors(cluster: &mut SimCluster) -> Result<u64, String> {
    for _ in 0..600 {
        cluster.run_for(Duration::from_secs(1));
        let pgs = ask(cluster, pg::Ls::default())?.pg_stats;
        if let Some(pg) = pgs.first().filter(|pg| pg.last_deep_scrub_ms > 0) {
            return Ok(pg.stat_sum.num_scrub_errors);
        }
    }
    Err("ageing: the scrub does not end".into())
}

/// The objects that an intact OSD has read since it started.
fn objects_read(cluster: &SimCluster) -> u64 {
    let osd = cluster.world.nodes.get(&NodeId::Osd(1)).and_then(|slot| slot.node.machine());
    osd.map_or(0, |osd| osd.store().stats().read_bytes / OBJECT_BYTES as u64)
}

fn slow_cluster_with_objects(print: bool) -> Result<SimCluster, String> {
    let mut cluster = cluster(print)?;
    admin(&mut cluster, NIGHT, "writing", async |handle| {
        let pool = handle.pool(POOL).await.map_err(|error| error.to_string())?;
        for name in 0..OBJECTS {
            let written = pool.object(name.to_string()).write_full(vec![7; OBJECT_BYTES]).await;
            written.map_err(|error| error.to_string())?;
        }
        Ok(())
    })?;
    // Damage in the last journal records would be taken for a torn write.
    cluster.run_for(Duration::from_secs(60));
    slow_down(&mut cluster, 1500);
    Ok(cluster)
}

/// All OSDs lose their power before a requested scrub has stored any progress. It must still run.
pub fn order_outlasts_power_cut(print: bool) -> Result<(), String> {
    let mut cluster = slow_cluster_with_objects(print)?;
    order_scrub(&mut cluster)?;
    cluster.run_for(Duration::from_secs(3));
    (0..OSDS).for_each(|at| cluster.crash_osd(at, true));
    cluster.start_everything();

    match await_errors(&mut cluster)? {
        0 if objects_read(&cluster) >= OBJECTS => Ok(()),
        errors => Err(format!("ageing: the scrub has skipped objects, or has {errors} errors")),
    }
}

/// All OSDs lose their power near the end of a scrub. It must go on by itself, read no more than what
/// follows the first damage, and report all damage.
pub fn resume_after_power_cut(print: bool) -> Result<(), String> {
    let mut cluster = slow_cluster_with_objects(print)?;
    order_scrub(&mut cluster)?;

    let reach = |cluster: &mut SimCluster, objects: u64| {
        cluster.run_while(NIGHT / 8, |cluster| objects_read(cluster) < objects)
    };
    reach(&mut cluster, OBJECTS / 2);
    cluster
        .world
        .with_node(NodeId::Osd(0), |node, _, _, _| node.osd().map(|it| it.rot_everything()));
    reach(&mut cluster, OBJECTS * 9 / 10);
    (0..OSDS).for_each(|at| cluster.crash_osd(at, true));
    cluster.start_everything();

    let errors = await_errors(&mut cluster)?;
    match objects_read(&cluster) {
        _ if errors < OBJECTS / 2 - 8 => {
            Err(format!("ageing: a resumed scrub has {errors} errors"))
        }
        read if read > OBJECTS * 3 / 4 => Err(format!("ageing: it has read {read} objects again")),
        _ => Ok(()),
    }
}

/// Writes reach the members at different points of their reading, and must not count as damage.
pub fn beside_writes(print: bool) -> Result<(), String> {
    for round in 1..=4 {
        let mut cluster = cluster(print)?;
        let guest = Guest::start(&mut cluster, POOL);
        cluster.run_for(Duration::from_secs(5 + round));
        guest.resume();
        slow_down(&mut cluster, 1000);
        order_scrub(&mut cluster)?;
        if let errors @ 1.. = await_errors(&mut cluster)? {
            return Err(format!("ageing: a scrub beside writes has {errors} errors"));
        }
        guest.pause()?;
    }
    Ok(())
}
