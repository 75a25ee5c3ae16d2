//! `nacre fs client`: asks the metadata servers who has mounted and who holds which lock, and has
//! them evict a client.

use crate::admin::Context;
use crate::output;
use anyhow::{Context as _, bail};
use clap::Subcommand;
use nacre_admin::fs_clients::{Clients, LOSSES_CLEARED, MdsCommand};
use nacre_admin::{Answer as _, fs, status};
use nacre_client::fs::Link;
use nacre_client::{Cluster, ErrorCode, OpError};
use nacre_maps::Fence;
use nacre_types::Epoch;
use nacre_wire::Message;
use nacre_wire::messages::{FsAdmin, FsAdminReply};
use serde_json::json;
use std::future::poll_fn;
use std::time::Duration;

/// Pause before a command is repeated while a file system has no active server.
const RETRY: Duration = Duration::from_millis(200);
/// A command without a reply is sent again after this time. An eviction takes about 3 s.
const RESEND_AFTER: Duration = Duration::from_secs(10);
/// As long as a metadata server's own fence.
const FENCE_DURATION: Duration = Duration::from_secs(24 * 3600);

#[derive(Subcommand)]
pub enum ClientCommand {
    /// List mounts, the files they write, and the locks they hold or wait for.
    Ls {
        /// List only the mounts of this file system.
        fs: Option<String>,
    },
    /// Fence a mount and release its locks and files. Its buffered writes are lost.
    Evict {
        /// File system name.
        fs: String,
        /// Client ID from `nacre fs client ls`.
        id: u64,
    },
    /// Clear the health warning FS_DATA_LOST. The reports stay in the cluster log.
    ClearLosses,
}

impl ClientCommand {
    pub fn run(self, context: &Context) -> anyhow::Result<()> {
        match self {
            ClientCommand::Ls { fs } => {
                let (list, errors) =
                    context.with_cluster(async |cluster: Cluster| list_all(&cluster, fs).await)?;
                if errors.is_empty() || !list.clients.is_empty() {
                    output::print(context.format, &serde_json::to_value(&list)?, |_| list.text());
                }
                anyhow::ensure!(errors.is_empty(), "{}", errors.join("; "));
            }
            ClientCommand::Evict { fs, id } => {
                let message = context
                    .with_cluster(async |cluster: Cluster| evict(&cluster, &fs, id).await)?;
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

/// The file system of that name, or all of them.
async fn file_systems(cluster: &Cluster, name: Option<String>) -> anyhow::Result<Vec<fs::Served>> {
    Ok(cluster.ask(&fs::Status { name }).await?.filesystems)
}

/// The clients of the file systems that reply, and the errors of the others.
async fn list_all(
    cluster: &Cluster,
    name: Option<String>,
) -> anyhow::Result<(Clients, Vec<String>)> {
    let (mut all, mut errors) = (Clients::default(), Vec::new());
    for fs in file_systems(cluster, name).await? {
        match list(cluster, &fs).await {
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

async fn list(cluster: &Cluster, fs: &fs::Served) -> anyhow::Result<Clients> {
    let reply = request(cluster, fs, MdsCommand::ListClients {}).await?;
    serde_json::from_str(&reply.json).context("the metadata server's reply is malformed")
}

async fn evict(cluster: &Cluster, name: &str, id: u64) -> anyhow::Result<String> {
    let Some(fs) = file_systems(cluster, Some(name.into())).await?.pop() else {
        bail!("there is no file system '{name}': `nacre fs ls` lists them");
    };
    let command = MdsCommand::EvictClient { id };
    match request(cluster, &fs, command).await {
        Err(error) if error.code == ErrorCode::Busy => {}
        result => return Ok(result?.message),
    }
    // The monitors refused the server's fence. They may accept an administrator's.
    let clients = list(cluster, &fs).await?.clients;
    if let Some(client) = clients.iter().find(|client| client.id == id) {
        let instance: Fence = client.instance.parse()?;
        cluster.blocklist_add(&instance, FENCE_DURATION).await?;
    }
    for _ in 0..25 {
        match request(cluster, &fs, command).await {
            // The server has not received the osdmap with that fence yet.
            Err(error) if error.code == ErrorCode::Busy => cluster.sleep(RETRY).await,
            Err(error) if error.code == ErrorCode::NotFound => {
                return Ok(format!("evicted client {id} of '{name}'"));
            }
            result => return Ok(result?.message),
        }
    }
    bail!(
        "client {id} is fenced, but its session has not ended yet: see `nacre fs client ls {name}`"
    )
}

/// Sends a command to the file system's server, through failovers, until the timeout.
async fn request(
    cluster: &Cluster,
    fs: &fs::Served,
    command: MdsCommand,
) -> Result<FsAdminReply, OpError> {
    let mut last = String::from("its metadata server does not reply");
    let attempts = async {
        loop {
            match attempt(cluster, fs.id, command).await {
                Err(error) if error.code == ErrorCode::TryAgain => last = error.message,
                result => return result,
            }
            cluster.sleep(RETRY).await;
        }
    };
    tokio::select! {
        result = attempts => return result,
        () = cluster.sleep(cluster.timeout().unwrap_or(FENCE_DURATION)) => {}
    }
    let text = format!("timed out on file system '{}': {last}; see `nacre health`", fs.name);
    Err(OpError::new(ErrorCode::TimedOut, text))
}

async fn attempt(cluster: &Cluster, fs: u32, command: MdsCommand) -> Result<FsAdminReply, OpError> {
    let again = |text: &str| OpError::new(ErrorCode::TryAgain, text);
    let map = cluster.fsmap_after(Epoch::ZERO, None).await?;
    let (name, info) = map.server_of(fs).ok_or_else(|| again("it has no metadata server"))?;
    let link = Link::open(cluster, name, &info.address);
    link.send(1, FsAdmin { fs, json: command.to_json() });
    let packet = tokio::select! {
        packet = poll_fn(|cx| link.poll_next(cx)) => packet,
        () = cluster.sleep(RESEND_AFTER) => None,
        result = failover(cluster, fs, map.epoch, info.instance) => result.map(|()| None)?,
    };
    match packet.map(|packet| packet.message) {
        Some(Message::FsAdminReply(reply)) => match ErrorCode::from_raw(reply.code) {
            ErrorCode::Ok => Ok(reply),
            code => Err(OpError::new(code, reply.message)),
        },
        Some(Message::Refused(_)) => {
            let text = format!("mds.{name} is too old for `nacre fs client`: upgrade it");
            Err(OpError::new(ErrorCode::NotSupported, text))
        }
        _ => Err(again(&format!("mds.{name} cannot be reached"))),
    }
}

/// Returns once that server instance no longer has the file system.
async fn failover(
    cluster: &Cluster,
    fs: u32,
    mut epoch: Epoch,
    instance: u64,
) -> Result<(), OpError> {
    loop {
        let map = cluster.fsmap_after(epoch, None).await?;
        if map.server_of(fs).is_none_or(|(_, info)| info.instance != instance) {
            return Ok(());
        }
        epoch = map.epoch;
    }
}
