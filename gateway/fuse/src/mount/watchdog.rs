//! A process that aborts a mount's connection when its serving thread dies.
//!
//! A notification can wait, unkillably, for a request that only the serving thread could answer.
//! A killed process would then never close the device, and so never end the mount.

use super::{absolute, table};
use rustix::fs::{Mode, OFlags, open, openat};
use rustix::mount::{FsMountFlags, FsOpenFlags, MountAttrFlags, fsconfig_create, fsmount, fsopen};
use rustix::process::{Signal, set_parent_process_death_signal};
use std::io;
use std::os::fd::OwnedFd;
use std::os::unix::process::CommandExt as _;
use std::path::Path;
use std::process::{Child, Command, Stdio};

/// A shell survives when all processes of this program are killed by name. Its input alone would
/// not do: that stays open as long as any thread is left.
const SCRIPT: &str = "trap '' HUP INT TERM; trap 'echo 1; exit' USR1; read -r line";

/// Watches the thread that has started it, until it is dropped.
pub struct Watchdog(Child);

impl Watchdog {
    /// For the mount on `path`. It sends that mount no request, and does not keep it busy.
    #[expect(unsafe_code, reason = "only the child can request a signal at its parent's death")]
    pub fn start(path: &Path) -> io::Result<Watchdog> {
        let mounted = table::find(&absolute(path)?)?.ok_or(io::ErrorKind::NotFound)?;
        let mut shell = Command::new("/bin/sh");
        shell.args(["-c", SCRIPT, "fuse-watchdog"]).env_clear().current_dir("/").process_group(0);
        shell.stdin(Stdio::piped()).stdout(open_abort(mounted.connection())?).stderr(Stdio::null());
        // SAFETY: the closure makes one system call, and neither allocates nor locks.
        unsafe { shell.pre_exec(|| Ok(set_parent_process_death_signal(Some(Signal::USR1))?)) };
        shell.spawn().map(Watchdog)
    }
}

impl Drop for Watchdog {
    fn drop(&mut self) {
        // They fail only if it has exited.
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

/// The open file stays with its connection, even if a later one gets the same number.
fn open_abort(connection: u32) -> rustix::io::Result<OwnedFd> {
    let (file, flags) = (format!("{connection}/abort"), OFlags::WRONLY | OFlags::CLOEXEC);
    open(format!("/sys/fs/fuse/connections/{file}"), flags, Mode::empty()).or_else(|_| {
        // Root can use fusectl without attaching it anywhere.
        let context = fsopen("fusectl", FsOpenFlags::FSOPEN_CLOEXEC)?;
        fsconfig_create(&context)?;
        let root = fsmount(&context, FsMountFlags::FSMOUNT_CLOEXEC, MountAttrFlags::empty())?;
        openat(root, file, flags, Mode::empty())
    })
}
