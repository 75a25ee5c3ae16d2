//! Ends the session of a server's previous instance, so that its clients can reclaim their locks.
//!
//! The server's UUID is part of the mount point that `nacre fs client ls` shows.

use super::mount::TreeName;
use nacre_admin::fs_clients::{Client, Clients, MdsCommand};
use nacre_ceph::{Error, Result};
use nacre_client::fs::{admin, locks::UUID_MARK, subvolume::mds_request};
use nacre_client::{Cluster, ErrorCode};
use std::time::Duration;

/// The MDS shows 256 characters of a mount point, and the host's name takes up to 64.
const UUID_BYTES_MAX: usize = 160;
/// The MDS has evicted a fenced client long before this.
const FENCE_TIME: Duration = Duration::from_secs(3600);
const POLL: Duration = Duration::from_millis(500);
/// An eviction takes about 30 s. After four times as long, the result is `ETIMEDOUT`.
const POLLS_MAX: usize = 240;

fn suffix(uuid: &str) -> Result<String> {
    if uuid.len() > UUID_BYTES_MAX || !uuid.bytes().all(|byte| byte.is_ascii_graphic()) {
        return Err(Error::invalid(format!(
            "a UUID has at most {UUID_BYTES_MAX} visible ASCII characters"
        )));
    }
    Ok(format!("{UUID_MARK}{uuid}"))
}

/// The mount point to report to the MDS.
pub fn place(uuid: Option<&str>) -> Result<String> {
    let suffix = uuid.map_or(Ok("]".into()), suffix)?;
    Ok(format!("{}:libcephfs[{}{suffix}", nacre_net::host::host_name(), std::process::id()))
}

/// Evicts the other sessions of this credential that have the UUID. `ENOENT` if there are none.
pub async fn evict(cluster: &Cluster, name: TreeName, uuid: &str) -> Result<()> {
    let (tree, suffix) = (name.open(cluster, "").await?.id(), suffix(uuid)?);
    let (entity, own) = (cluster.entity().to_string(), cluster.run_name().to_string());
    let predecessors = async || -> Result<Vec<Client>> {
        let mut all =
            admin::ask::<Clients>(cluster, tree, &MdsCommand::ListClients {}).await?.clients;
        all.retain(|one| {
            one.entity == entity && one.instance != own && one.mount.ends_with(&suffix)
        });
        Ok(all)
    };
    let found = predecessors().await?;
    if found.is_empty() {
        return Err(libc::ENOENT.into());
    }
    for Client { id, instance, .. } in found {
        match mds_request(cluster, tree, &MdsCommand::EvictClient { id }.to_json()).await {
            // Any client may fence another instance of itself. The MDS then evicts it in time.
            Err(error) if error.code == ErrorCode::NotPermitted => {
                cluster
                    .blocklist_add(&instance.parse().map_err(|_| libc::EIO)?, FENCE_TIME)
                    .await?;
            }
            Err(error) if error.code != ErrorCode::NotFound => return Err(error.into()),
            _ => {}
        }
    }
    for _ in 0..POLLS_MAX {
        if predecessors().await?.is_empty() {
            return Ok(());
        }
        cluster.sleep(POLL).await;
    }
    Err(Error::new(libc::ETIMEDOUT, format!("the previous session of {uuid} has not ended")))
}
