//! Docker's volume plugin: volumes of the cluster for dockerd and podman, over their protocol of
//! HTTP and JSON on a UNIX socket.
//!
//! - **`Get` fails only for a volume that does not exist.** Docker reads every error as "no such
//!   volume". If neither the cluster nor the catalog can tell, the plugin closes the connection.
//! - **Counts heal.** An engine that was killed never says that its containers have ended. The
//!   kernel does: a use counts as long as any mount namespace but this machine's own shows the
//!   volume.
//! - **Every call ends before Docker's timeout:** `Mount` within 2 min, `Get` and `Path` within
//!   1 min, the others within 10 s. Unfinished work goes on, and the next call joins it.
//!
//! The crate knows neither the cluster nor how devices are made: it stands on the traits of
//! `nacre-node`.

mod catalog;
mod driver;
mod ledger;
mod options;
mod server;
mod upkeep;

pub use server::{ServeError, serve};

use std::path::{Path, PathBuf};
use std::time::Duration;

/// Where the plugin has its things.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Config {
    /// Engines look for plugins in `/run/docker/plugins`; the file's name is the driver's.
    pub socket: PathBuf,
    /// The folder in which volumes are mounted.
    pub mounts: PathBuf,
    /// The file that keeps the uses of volumes while this process is away.
    pub ledger: PathBuf,
    /// How old a use must be to be dropped when no container shows the volume: the time between a
    /// mount and the start of its container. So often all uses are looked at.
    pub use_age: Duration,
}

impl Config {
    /// The file of the volume catalog, which must survive a reboot: beside the ledger, or, if the
    /// ledger is in `/run`, in `/var/cache`.
    pub fn catalog(&self) -> PathBuf {
        let file: PathBuf = self.ledger.with_extension("catalog");
        file.strip_prefix("/run").map_or(file.clone(), |rest| Path::new("/var/cache").join(rest))
    }
}

impl Default for Config {
    fn default() -> Config {
        Config {
            socket: "/run/docker/plugins/nacre.sock".into(),
            mounts: "/run/nacre/docker".into(),
            ledger: "/run/nacre/docker.json".into(),
            use_age: Duration::from_secs(60),
        }
    }
}
