//! The session with a metadata server, on its own connection.
//!
//! An eviction blocklists the whole connection, and calls wait as long as no server is active.
//! Neither may affect the objects and images of the same client.

use super::file::OpenFile;
use crate::client::{Session, program_and_host};
use crate::opening::{Backend, Openings};
use crate::reactor::{Reactor, State};
use crate::{Error, ErrorKind, Result};
use nacre_client::Cluster;
use nacre_client::fs::{Errno, FileSystem, NewNode, layout};
use nacre_client::order::Order;
use rustix::process::{getegid, geteuid};
use std::sync::Arc;
use std::time::Duration;

pub(crate) struct Mount {
    pub files: FileSystem,
    pub open_files: Openings<OpenFile>,
    /// Calls that name a path.
    pub path_calls: Order,
}

impl Mount {
    pub async fn start(
        client: &Reactor<Session>,
        name: &str,
        subvolume: Option<&str>,
    ) -> Result<Arc<Reactor<Mount>>> {
        let (credentials, timeout) = (client.credentials.clone(), client.timeout);
        let (name, subvolume) = (name.to_owned(), subvolume.map(String::from));
        let attach = async move |cluster: Cluster| {
            Mount::attach(&cluster, &name, subvolume.as_deref(), timeout).await
        };
        Ok(Arc::new(Reactor::start(move || Ok(credentials), timeout, attach).await?))
    }

    async fn attach(
        cluster: &Cluster,
        name: &str,
        subvolume: Option<&str>,
        timeout: Duration,
    ) -> Result<Mount> {
        let (program, host) = program_and_host();
        let place = format!("{host}:{program}[{}]", std::process::id());
        let files = match subvolume {
            Some(subvolume) => FileSystem::open_subvolume(cluster, name, subvolume, &place).await?,
            None => FileSystem::open(cluster, name, &place).await?,
        };
        let running = files.clone();
        tokio::task::spawn_local(async move { running.run().await });
        let Ok(root) = tokio::time::timeout(timeout, files.attributes(layout::ROOT)).await else {
            let text = format!("no metadata server of '{name}' responds: see 'nacre fs status'");
            return Err(Error::new(ErrorKind::TimedOut, text));
        };
        root.map_err(|Errno(errno)| match files.refusal() {
            Some(reason) => Error::new(ErrorKind::PermissionDenied, reason),
            None => Error::from_errno(&format!("open the file system '{name}'"), errno),
        })?;
        Ok(Mount { files, open_files: Openings::default(), path_calls: Order::default() })
    }

    /// Waits for the writes that were submitted to any opening of an inode.
    pub async fn wait_for_writes(&self, ino: u64) {
        self.open_files.wait_for_writes(&ino.to_string()).await;
    }
}

impl State for Mount {
    async fn finish(&self) -> Result<()> {
        let closed = self.open_files.close_all().await;
        let unmounted = self.files.unmount().await;
        closed.and(unmounted.map_err(|errno| failure(&self.files, "close the file system", errno)))
    }
}

impl Backend for Mount {
    type Device = OpenFile;

    fn openings(&self) -> &Openings<OpenFile> {
        &self.open_files
    }
}

/// The error of a call. `action` reads like "open /a/b".
pub(super) fn failure(files: &FileSystem, action: &str, Errno(errno): Errno) -> Error {
    if !files.is_lost() {
        return Error::from_errno(action, errno);
    }
    let reason = files.refusal().unwrap_or_else(|| "the file system was removed".into());
    let text = format!(
        "cannot {action}: the session has ended ({reason}). Data that was not flushed is lost; \
         open the file system again"
    );
    Error::new(ErrorKind::Fenced, text)
}

/// A new inode that belongs to this process's user.
pub(super) fn new_node(mode: u32) -> NewNode {
    NewNode { mode, uid: geteuid().as_raw(), gid: getegid().as_raw(), ..NewNode::default() }
}
