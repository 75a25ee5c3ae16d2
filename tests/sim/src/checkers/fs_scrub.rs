//! No fault that the simulator injects damages a file system, so its scrub must find nothing.

use crate::cluster::SimCluster;
use crate::run::admin;
use crate::workload::files::NAME;
use nacre_client::Cluster;
use nacre_client::fs::FileSystem;

/// Scrubs the file system's own tree, if the run has one.
pub fn check(cluster: &mut SimCluster) -> Result<(), String> {
    if !cluster.world.options.work.has_file_system() {
        return Ok(());
    }
    let limit = cluster.world.options.liveness;
    admin(cluster, limit, "files", async |handle| {
        scrub(&handle, file_system_id(&handle).await?).await
    })
}

/// The ID of the simulated file system.
pub async fn file_system_id(handle: &Cluster) -> Result<u32, String> {
    let files = FileSystem::open(handle, NAME, "sim").await;
    files.map(|files| files.id()).map_err(|error| error.to_string())
}

/// Scrubs a file system or an open subvolume.
pub async fn scrub(handle: &Cluster, tree: u32) -> Result<(), String> {
    match nacre_client::fs::admin::scrub(handle, tree, false).await {
        Ok(status) if status.found == 0 => Ok(()),
        other => Err(format!("the scrub of tree {tree} returns {other:?}")),
    }
}
