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
        Mount::start_at(machines, "mnt", "", timeout)
    }

    /// The same at another folder, and with more options of `fs mount`.
    pub fn start_at(
        machines: &mut Machines,
        dir: &str,
        options: &str,
        timeout: Duration,
    ) -> Result<Mount> {
        machines.types("1", &format!("mkdir -p {dir}"))?;
        let line =
            format!("exec nacre --cluster files.nacre fs mount files {dir} --foreground {options}");
        let process = Process::start(&mut machines.shell("1", &line), &machines.path("mount.log"))?;
        let mount = Mount { dir: machines.path(dir), _process: process };
        let is_mounted = format!("mountpoint {dir}");
        wait_for("the mount", timeout, || machines.types("1", &is_mounted).map(|_| true))?;
        Ok(mount)
    }
}

impl Drop for Mount {
    fn drop(&mut self) {
        unmount_below(&self.dir);
    }
}
