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
