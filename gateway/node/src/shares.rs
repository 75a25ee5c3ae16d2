//! Shared volumes: subvolumes that this host mounts over FUSE.
//!
//! A mount outlives the node daemon. Programs wait while no daemon runs, and the next one adopts
//! the mount when it starts. The daemon must never access a share through the kernel: if it were
//! killed meanwhile, that thread would wait for a reply forever, and the process could not exit.

use crate::mounts::Statistics;
use crate::{Call, Condition};
use std::path::{Path, PathBuf};

/// Mounts shared volumes. Every call may be repeated.
pub trait Shares: Send + Sync {
    /// Mounts a subvolume on an existing directory, or finds it mounted there. `Exists` if the
    /// directory has another share, or this one with other flags. A share that is `Lost` is
    /// replaced.
    fn mount(&self, request: ShareMount) -> Call<'_, Share>;

    /// Makes all writes durable and unmounts. A path without a share counts as done. `InUse` while
    /// a program has a file open through this path. Bind mounts are served until they are gone.
    fn unmount(&self, path: &Path) -> Call<'_, ()>;

    /// What statfs(2) shows for the share that was mounted on `path`.
    fn statistics(&self, path: &Path) -> Call<'_, Statistics>;

    /// The mounted shares, from memory: never waits for the cluster.
    fn list(&self) -> Call<'_, Vec<Share>>;
}

/// What to mount, and where.
#[derive(Clone, PartialEq, Eq, Debug, Default, serde::Serialize, serde::Deserialize)]
pub struct ShareMount {
    /// The caller's id for the volume.
    pub volume: String,
    pub file_system: String,
    /// Empty for the file system itself.
    pub subvolume: String,
    /// The id that the subvolume must have, so that a newer one of the same name is `NotFound`.
    pub subvolume_id: Option<u32>,
    /// An absolute path.
    pub path: PathBuf,
    pub read_only: bool,
    /// Changes of names and attributes are durable when their calls return.
    pub dirsync: bool,
    pub no_suid: bool,
    pub no_devices: bool,
    pub no_programs: bool,
}

impl ShareMount {
    /// The name of the subvolume or file system, for messages.
    pub(crate) fn name(&self) -> &str {
        if self.subvolume.is_empty() { &self.file_system } else { &self.subvolume }
    }
}

/// A mounted share.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Share {
    pub mount: ShareMount,
    /// Major and minor number, as the mount table shows them.
    pub number: (u32, u32),
    pub condition: Condition,
}
