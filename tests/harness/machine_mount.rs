//! The file system `files`, mounted on the first of several machines.

use crate::cluster::wait_for;
use crate::machines::Machines;
use crate::node::{Process, unmount_below};
use anyhow::Result;
use std::path::PathBuf;
use std::time::Duration;

/// Creates `block.nacre` for the pool `rbd`, and `files.nacre` for [`Mount`].
pub const CREDENTIALS: &str = "
    nacre auth get client.block --cap 'mon=allow r' --cap 'osd=allow rwx pool=rbd' -o block.nacre
    nacre auth get client.files --cap 'mon=allow r' --cap 'osd=allow rw pool=files.data' -o files.nacre";

/// Unmounts when it is dropped.
pub struct Mount {
    pub dir: PathBuf,
    _process: Process,
}

impl Mount {
    /// Mounts at `mnt`, and logs to `mount.log`.
    pub fn start(machines: &mut Machines, timeout: Duration) -> Result<Mount> {
        machines.types("1", "mkdir -p mnt")?;
        let line = "exec nacre --cluster files.nacre fs mount files mnt --foreground";
        let process = Process::start(&mut machines.shell("1", line), &machines.path("mount.log"))?;
        let mount = Mount { dir: machines.path("mnt"), _process: process };
        wait_for("the mount", timeout, || machines.types("1", "mountpoint mnt").map(|_| true))?;
        Ok(mount)
    }
}

impl Drop for Mount {
    fn drop(&mut self) {
        unmount_below(&self.dir);
    }
}
