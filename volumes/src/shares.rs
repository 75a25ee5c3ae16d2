//! Shared volumes in the node daemon: each is a FUSE mount with a client instance of its own.
//!
//! They have their own thread, so that they do not delay block devices. The keeper holds each
//! mount's `/dev/fuse` and its memory file, from which the next daemon continues.

mod record;
mod serving;
mod table;

use nacre_node::keeper::Keeper;
use nacre_node::mounts::Statistics;
use nacre_node::{Call, Local, Share, ShareMount, Shares};
use nacre_runtime::driver::block_on;
use nacre_runtime::tls::Credentials;
use std::collections::BTreeMap;
use std::io;
use std::os::fd::OwnedFd;
use std::path::{Path, PathBuf};
use std::rc::Rc;
use std::time::Duration;
use table::Table;

/// What all shares of a daemon have in common.
pub struct SharesConfig {
    /// Has one entry for each share. A reboot must clear it.
    pub folder: PathBuf,
    pub credentials: Credentials,
    /// For mounting and unmounting. I/O waits without a limit.
    pub timeout: Duration,
    /// The name of this host in the list of a subvolume's clients.
    pub host: String,
}

/// The shares of this host. Cheap to clone.
#[derive(Clone)]
pub struct ClusterShares(Local<Table>);

impl ClusterShares {
    /// Starts to adopt the previous daemon's shares, and takes their descriptors out of `found`.
    pub fn start(
        config: SharesConfig,
        keeper: Keeper,
        found: &mut BTreeMap<String, OwnedFd>,
    ) -> io::Result<ClusterShares> {
        let own = found.extract_if(.., |name, _| name.starts_with(record::KEY_PREFIX)).collect();
        let (sender, started) = std::sync::mpsc::channel();
        let serve = async move || {
            // The receiver waits just below.
            let _ = sender.send(Table::start(config, keeper, own).map(Local::new));
            std::future::pending::<()>().await;
        };
        std::thread::Builder::new().name("shares".into()).spawn(move || block_on(serve()))?;
        let failed = |_| io::Error::other("cannot start the thread for shared volumes");
        started.recv().map_err(failed)?.map(ClusterShares)
    }

    /// Writes buffers back and stops serving. The mounts stay, for the next daemon.
    pub async fn stop(&self) {
        let stopped = self.0.call(async |table: Rc<Table>| {
            table.stop().await;
            Ok(())
        });
        // If the thread is gone, it serves nothing.
        let _ = stopped.await;
    }
}

impl Shares for ClusterShares {
    fn mount(&self, request: ShareMount) -> Call<'_, Share> {
        self.0.call(async move |table: Rc<Table>| table.mount(request).await)
    }

    fn unmount(&self, path: &Path) -> Call<'_, ()> {
        let path = path.to_owned();
        self.0.call(async move |table: Rc<Table>| table.unmount(&path).await)
    }

    fn statistics(&self, path: &Path) -> Call<'_, Statistics> {
        let path = path.to_owned();
        self.0.call(async move |table: Rc<Table>| table.statistics(&path).await)
    }

    fn list(&self) -> Call<'_, Vec<Share>> {
        self.0.call(async |table: Rc<Table>| Ok(table.list()))
    }
}
