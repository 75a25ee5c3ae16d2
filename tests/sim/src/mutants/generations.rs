//! All hosts are restored from snapshots, so no daemon has seen what they have lost.

use super::probes;
use crate::cluster::SimCluster;
use crate::network::NodeId;
use crate::run::{POOL, admin, ask};
use bytes::Bytes;
use nacre_admin::history::{Keep, Side};
use nacre_admin::status::Health;
use nacre_client::OpError;
use std::time::Duration;

const LIMIT: Duration = Duration::from_secs(60);
const OSDS: usize = 3;

fn text(error: OpError) -> String {
    error.to_string()
}

fn set_generation(cluster: &mut SimCluster, id: &'static [u8]) {
    for osd in cluster.world.nodes.values_mut().filter_map(|slot| slot.node.osd()) {
        osd.set_vm_generation(Bytes::from_static(id));
    }
}

fn write(cluster: &mut SimCluster, data: &'static [u8]) -> Result<(), String> {
    admin(cluster, LIMIT, "generations: writing", async move |handle| {
        let object = handle.pool(POOL).await.map_err(text)?.object("o");
        object.write_full(data).await.map(drop).map_err(text)
    })
}

fn read(cluster: &mut SimCluster) -> Result<Bytes, String> {
    admin(cluster, LIMIT, "generations: reading", async |handle| {
        handle.pool(POOL).await.map_err(text)?.object("o").read(0, 8).await.map_err(text)
    })
}

/// A client that has seen the newer state would expose the restore by itself.
fn restart_clients(cluster: &mut SimCluster) {
    let all = cluster.world.nodes.keys().copied();
    for client in Vec::from_iter(all.filter(|node| matches!(node, NodeId::Client(_)))) {
        cluster.world.kill(client, true);
        cluster.start_client(client);
    }
}

/// The old data is not served until the operator accepts the loss. A power cut needs no operator.
pub fn restore_is_noticed(print: bool) -> Result<(), String> {
    let cluster = &mut probes::cluster(print)?;
    set_generation(cluster, b"first");
    cluster.run_for(Duration::from_secs(10));

    // Stage 1: the ID stays the same across a power cut.
    (0..OSDS).for_each(|at| cluster.crash_osd(at, true));
    cluster.start_everything();
    set_generation(cluster, b"first");
    write(cluster, b"old")?;
    cluster.run_for(Duration::from_secs(5));

    // Stage 2: every daemon loses an acknowledged write.
    let nodes = (0..OSDS).map(NodeId::Osd).chain([NodeId::Mon(0)]);
    let snapshots = Vec::from_iter(nodes.filter_map(|node| cluster.snapshot(node, false)));
    write(cluster, b"new")?;
    (0..OSDS).for_each(|at| cluster.crash_osd(at, true));
    cluster.crash_mon(0);
    restart_clients(cluster);
    cluster.run_for(Duration::from_secs(5));
    snapshots.into_iter().for_each(|snapshot| cluster.restore(snapshot));
    set_generation(cluster, b"second");

    // Stage 3: health says so, and nothing is served.
    if let Ok(data) = read(cluster) {
        return Err(format!("generations: {data:?} is served after the restore"));
    }
    if !ask(cluster, Health::default())?.checks.contains_key("OSD_ROLLED_BACK") {
        return Err("generations: health does not show the restore".into());
    }

    ask(cluster, Keep::new(Side::Current, true))?;
    match read(cluster)? {
        data if data == "old" => Ok(()),
        data => Err(format!("generations: {data:?} is served after the choice")),
    }
}
