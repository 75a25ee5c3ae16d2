//! Each OSD's disk damages its last write, and the OSDs restart. The write must not be undone.

use super::probes;
use crate::cluster::SimCluster;
use crate::network::NodeId;
use crate::run::{POOL, admin};
use nacre_client::{ErrorCode, OpError};
use nacre_types::Level;
use std::time::Duration;

const LIMIT: Duration = Duration::from_secs(60);
/// Too large for the journal.
const BYTES: usize = 256 << 10;
const OSDS: usize = 3;

fn text(error: OpError) -> String {
    format!("last write: {error}")
}

fn damage_and_restart(print: bool, level: Level, end: fn(&mut SimCluster)) -> Result<(), String> {
    let cluster =
        &mut probes::cluster_with(print, |options| (options.osds, options.level) = (OSDS, level))?;
    cluster.run_for(Duration::from_secs(10));
    admin(cluster, LIMIT, "last write: writing", async |handle| {
        let object = handle.pool(POOL).await.map_err(text)?.object("o");
        object.write_full(b"old".to_vec()).await.map_err(text)?;
        object.write_full(vec![7; BYTES]).await.map(drop).map_err(text)
    })?;
    for at in 0..OSDS {
        cluster
            .world
            .with_node(NodeId::Osd(at), |node, _, _, _| node.osd().map(|osd| osd.rot_everything()));
    }
    end(cluster);
    cluster.start_everything();
    admin(cluster, LIMIT, "last write: reading", async |handle| {
        match handle.pool(POOL).await.map_err(text)?.object("o").read(0, BYTES as u64).await {
            Err(error) if error.code == ErrorCode::Io => Ok(()),
            Err(error) => Err(text(error)),
            Ok(data) => {
                Err(format!("last write: a read returns {} bytes, not an error", data.len()))
            }
        }
    })
}

/// They are stopped at once.
pub fn survives_a_stop(print: bool) -> Result<(), String> {
    damage_and_restart(print, Level::NEWEST, |cluster| {
        for at in 0..OSDS {
            cluster.world.with_node(NodeId::Osd(at), |node, now, _, out| {
                node.osd().map(|osd| osd.stop(now, out))
            });
        }
        cluster.run_for(Duration::from_secs(5));
    })
}

/// They are idle for a while, and then lose power. From level 3, the OSD's mark follows the write too.
pub fn survives_a_later_crash(print: bool) -> Result<(), String> {
    [Level::new(2), Level::NEWEST].into_iter().try_for_each(|level| {
        damage_and_restart(print, level, |cluster| {
            cluster.run_for(Duration::from_secs(5));
            (0..OSDS).for_each(|at| cluster.crash_osd(at, true));
        })
    })
}

/// A degraded PG loses power just after a write, and only the OSD that has damaged it returns.
pub fn waits_for_another_replica(print: bool) -> Result<(), String> {
    let read = |cluster: &mut SimCluster| {
        admin(cluster, LIMIT, "last write: reading", async |handle| {
            let object = handle.pool(POOL).await.map_err(text)?.object("o");
            object.read(0, BYTES as u64).await.map_err(text)
        })
    };
    // The OSDs store a mark after the first write, and the next one only half a second later. The
    // second write thus stays in the last record.
    let write = |cluster: &mut SimCluster, data: Vec<u8>| {
        admin(cluster, LIMIT, "last write: writing", async |handle| {
            let object = handle.pool(POOL).await.map_err(text)?.object("o");
            object.write_full(b"first".to_vec()).await.map_err(text)?;
            handle.sleep(Duration::from_millis(50)).await;
            object.write_full(data).await.map(drop).map_err(text)
        })
    };

    let cluster = &mut probes::cluster(print)?;
    write(cluster, b"old".to_vec())?;
    cluster.crash_osd(2, true);
    cluster.run_for(Duration::from_secs(20));
    write(cluster, vec![7; BYTES])?;
    cluster
        .world
        .with_node(NodeId::Osd(0), |node, _, _, _| node.osd().map(|it| it.rot_everything()));
    (0..2).for_each(|at| cluster.crash_osd(at, true));

    // The second start finds an intact journal, and must still know of the dropped record.
    cluster.start_osd(2);
    for _ in 0..2 {
        cluster.crash_osd(0, true);
        cluster.start_osd(0);
        if let Ok(data) = read(cluster) {
            return Err(format!("last write: {} bytes are served without it", data.len()));
        }
    }

    cluster.start_osd(1);
    if read(cluster)? != vec![7; BYTES] {
        return Err("last write: it is lost although a replica had it".into());
    }

    // The doubt has ended with that peering, so the same OSD now answers for a degraded PG.
    cluster.run_for(Duration::from_secs(20));
    cluster.crash_osd(2, true);
    cluster.run_for(Duration::from_secs(20));
    (0..2).for_each(|at| cluster.crash_osd(at, true));
    [0, 2].into_iter().for_each(|at| cluster.start_osd(at));
    read(cluster).map(drop)
}
