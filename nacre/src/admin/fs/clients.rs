//! `nacre fs client`: asks the metadata servers who has mounted and who holds which lock, and has
//! them evict a client.

use crate::admin::Context;
use crate::output;
use anyhow::{Context as _, bail};
use clap::Subcommand;
use nacre_admin::fs_clients::{Clients, LOSSES_CLEARED, MdsCommand};
use nacre_admin::{Answer as _, fs, status};
use nacre_client::fs::Subvolumes;
use nacre_client::fs::admin::find_tree;
use nacre_client::fs::subvolume::mds_request;
use nacre_client::{Cluster, ErrorCode};
use nacre_maps::Fence;
use serde_json::json;
use std::time::Duration;

/// Pause before an eviction is repeated.
const RETRY: Duration = Duration::from_millis(200);
/// As long as a metadata server's own fence.
const FENCE_DURATION: Duration = Duration::from_secs(24 * 3600);

#[derive(Subcommand)]
pub enum ClientCommand {
    /// List mounts, the files they write, and the locks they hold or wait for.
    Ls {
        /// List only the mounts of this file system and its subvolumes, or of the subvolume
        /// FS/NAME.
        fs: Option<String>,
        /// List only the mounts of this subvolume.
        #[arg(long, value_name = "NAME", requires = "fs")]
        subvolume: Option<String>,
    },
    /// Fence a mount and release its locks and files. Its buffered writes are lost.
    Evict {
        /// File system name, or FS/NAME for a subvolume.
        fs: String,
        /// Client ID from `nacre fs client ls`.
        id: u64,
        /// Subvolume that the client has mounted. Each has client IDs of its own.
        #[arg(long, value_name = "NAME")]
        subvolume: Option<String>,
    },
    /// Clear the health warning FS_DATA_LOST. The reports stay in the cluster log.
    ClearLosses,
}

impl ClientCommand {
    pub fn run(self, context: &Context) -> anyhow::Result<()> {
        match self {
            ClientCommand::Ls { fs, subvolume } => {
                let (list, errors) = context.with_cluster(async |cluster: Cluster| {
                    list_all(&cluster, fs, subvolume).await
                })?;
                if errors.is_empty() || !list.clients.is_empty() {
                    output::print(context.format, &serde_json::to_value(&list)?, |_| list.text());
                }
                anyhow::ensure!(errors.is_empty(), "{}", errors.join("; "));
            }
            ClientCommand::Evict { fs, id, subvolume } => {
                let message = context.with_cluster(async |cluster: Cluster| {
                    evict(&cluster, &fs, subvolume.as_deref(), id).await
                })?;
                output::print(context.format, &json!({"filesystem": fs, "id": id}), |_| message);
            }
            ClientCommand::ClearLosses => {
                context.ask(&status::Log { text: LOSSES_CLEARED.into() })?;
                output::print(context.format, &json!({}), |_| LOSSES_CLEARED.into());
            }
        }
        Ok(())
    }
}

/// The IDs of the selected file systems, and of their open subvolumes that this client may read.
async fn trees(
    cluster: &Cluster,
    name: Option<String>,
    subvolume: Option<String>,
) -> anyhow::Result<Vec<u32>> {
    if let (Some(fs), Some(subvolume)) = (&name, &subvolume) {
        let found = Subvolumes::new(cluster, fs).get(subvolume).await?;
        return Ok(found.open.then_some(found.id).into_iter().collect());
    }
    let (served, mut ids) = (cluster.ask(&fs::Status { name }).await?.filesystems, Vec::new());
    for fs in served.iter().filter(|fs| !fs.name.contains('/')) {
        ids.push(fs.id);
        let prefix = format!("{}/", fs.name);
        if served.iter().any(|one| one.name.starts_with(&prefix)) {
            let subvolumes = Subvolumes::new(cluster, &fs.name).list().await?;
            ids.extend(subvolumes.iter().filter(|one| one.open).map(|one| one.id));
        }
    }
    Ok(ids)
}

/// The clients of the file systems that reply, and the errors of the others.
async fn list_all(
    cluster: &Cluster,
    name: Option<String>,
    subvolume: Option<String>,
) -> anyhow::Result<(Clients, Vec<String>)> {
    let (mut all, mut errors) = (Clients::default(), Vec::new());
    for fs in trees(cluster, name, subvolume).await? {
        match list(cluster, fs).await {
            Ok(mut one) => {
                all.clients.append(&mut one.clients);
                all.locks.append(&mut one.locks);
                all.locks_omitted += one.locks_omitted;
            }
            Err(error) => errors.push(format!("{error:#}")),
        }
    }
    Ok((all, errors))
}

async fn list(cluster: &Cluster, fs: u32) -> anyhow::Result<Clients> {
    let reply = mds_request(cluster, fs, &MdsCommand::ListClients {}.to_json()).await?;
    serde_json::from_str(&reply.json).context("the metadata server's reply is malformed")
}

async fn evict(
    cluster: &Cluster,
    name: &str,
    subvolume: Option<&str>,
    id: u64,
) -> anyhow::Result<String> {
    let (fs, tree) = find_tree(cluster, name, subvolume).await?;
    let command = MdsCommand::EvictClient { id }.to_json();
    match mds_request(cluster, fs, &command).await {
        Err(error) if error.code == ErrorCode::Busy => {}
        result => return Ok(result?.message),
    }
    // The monitors refused the server's fence. They may accept an administrator's.
    let clients = list(cluster, fs).await?.clients;
    if let Some(client) = clients.iter().find(|client| client.id == id) {
        let instance: Fence = client.instance.parse()?;
        cluster.blocklist_add(&instance, FENCE_DURATION).await?;
    }
    for _ in 0..25 {
        match mds_request(cluster, fs, &command).await {
            // The server has not received the osdmap with that fence yet.
            Err(error) if error.code == ErrorCode::Busy => cluster.sleep(RETRY).await,
            Err(error) if error.code == ErrorCode::NotFound => {
                return Ok(format!("evicted client {id} of '{tree}'"));
            }
            result => return Ok(result?.message),
        }
    }
    bail!(
        "client {id} is fenced, but its session has not ended yet: see `nacre fs client ls {name}`"
    )
}
