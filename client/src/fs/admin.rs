//! Administrative commands for the metadata server of a file system or a subvolume.

use super::subvolume::{Subvolumes, mds_request};
use crate::{Cluster, ErrorCode, OpError, Result};
use futures_util::future::{Either, select};
use nacre_admin::fs_clients::{MdsCommand, decode_reply};
use nacre_admin::fs_scrub::{ScrubMode, ScrubState, ScrubStatus};
use nacre_admin::{Answer, fs};
use std::pin::pin;
use std::time::Duration;

/// How often the status of a running scrub is requested.
const POLL: Duration = Duration::from_millis(250);

/// The ID of a file system or of one of its subvolumes, and its name as `FS` or `FS/SUBVOLUME`.
pub async fn find_tree(
    cluster: &Cluster,
    fs: &str,
    subvolume: Option<&str>,
) -> Result<(u32, String)> {
    if let Some(name) = subvolume {
        let found = Subvolumes::new(cluster, fs).get(name).await?;
        return Ok((found.id, format!("{fs}/{}", found.name)));
    }
    let found = cluster.ask(&fs::Status { name: Some(fs.into()) }).await?.filesystems;
    let text = || format!("there is no file system '{fs}': `nacre fs ls` lists them");
    let found = found.into_iter().find(|one| one.name == fs);
    found.map(|one| (one.id, one.name)).ok_or_else(|| OpError::new(ErrorCode::NotFound, text()))
}

/// Sends a command to the server of the tree `fs`, through failovers, and decodes the reply.
pub async fn ask<T: Answer>(cluster: &Cluster, fs: u32, command: &MdsCommand) -> Result<T> {
    let reply = mds_request(cluster, fs, &command.to_json()).await?;
    decode_reply(&reply.json).map_err(|error| OpError::new(ErrorCode::Internal, error.to_string()))
}

/// Like [`ask`], but fails with `TimedOut` after `timeout` at the latest.
pub async fn ask_within<T: Answer>(
    cluster: &Cluster,
    fs: u32,
    command: &MdsCommand,
    timeout: Duration,
) -> Result<T> {
    match select(pin!(ask(cluster, fs, command)), pin!(cluster.sleep(timeout))).await {
        Either::Left((result, _)) => result,
        Either::Right(_) => Err(OpError::new(ErrorCode::TimedOut, "it does not reply")),
    }
}

/// Scrubs a whole tree and returns the result. It needs the cap `mon=allow rw`.
pub async fn scrub(cluster: &Cluster, fs: u32, repair: bool) -> Result<ScrubStatus> {
    let mode = if repair { ScrubMode::Repair } else { ScrubMode::Check };
    run_scrub(cluster, fs, mode, &|_| ()).await
}

/// Runs a scrub or an undo until it finishes or is aborted, and restarts it after a failover.
pub async fn run_scrub(
    cluster: &Cluster,
    fs: u32,
    mode: ScrubMode,
    progress: &dyn Fn(&ScrubStatus),
) -> Result<ScrubStatus> {
    let start = MdsCommand::ScrubStart { mode, token: cluster.random() };
    loop {
        let status: ScrubStatus = ask(cluster, fs, &start).await?;
        if status.state != ScrubState::Running {
            return Ok(status);
        }
        progress(&status);
        cluster.sleep(POLL).await;
    }
}
