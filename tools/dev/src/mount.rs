//! The demo's mount of the file system, at `D/files`.

use super::layout::Layout;
use super::service::{MOUNT, nacre, wait_until};
use super::up::FILE_SYSTEM;
use anyhow::Context as _;
use nacre_client::Cluster;
use nacre_client::fs::{Changes, Errno, FileSystem, layout::ROOT};
use nacre_console::Context;
use nacre_fuse::{Unmount, unmount};
use nacre_os::mountinfo;
use rustix::process::{getegid, geteuid};
use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::time::Duration;

/// An unmount writes cached data back, which never ends while the cluster cannot serve.
const UNMOUNT_TIMEOUT: Duration = Duration::from_secs(30);

/// Does not touch the mount, which may not respond.
fn is_mounted(dir: &Path) -> bool {
    let mounts = mountinfo::read().unwrap_or_default();
    mounts.iter().any(|mount| mount.target == dir && mount.file_system.ends_with(".nacre"))
}

/// Gives this user the top directory. In a new file system, only root can write to it.
async fn take_ownership(cluster: Cluster, timeout: Duration) -> anyhow::Result<()> {
    let files = FileSystem::open(&cluster, FILE_SYSTEM, "nacre dev up").await?;
    let session = files.clone();
    tokio::task::spawn_local(async move { session.run().await });
    let change = async {
        if files.attributes(ROOT).await?.uid == 0 {
            let (uid, gid) = (Some(geteuid().as_raw()), Some(getegid().as_raw()));
            files.change(ROOT, Changes { uid, gid, ..Changes::default() }).await?;
        }
        files.unmount().await
    };
    let changed = tokio::time::timeout(timeout, change).await;
    changed
        .context("no metadata server responds: see 'nacre fs status'")?
        .map_err(|Errno(errno)| std::io::Error::from_raw_os_error(errno.cast_signed()))
        .context("cannot change the owner of the file system")
}

pub fn start(layout: &Layout, context: &Context) -> anyhow::Result<PathBuf> {
    let dir = layout.root.join(FILE_SYSTEM);
    if is_mounted(&dir) {
        match rustix::fs::statfs(&dir) {
            Ok(_) => return Ok(dir),
            Err(_) => unmount(&dir, Unmount::Detach).context("cannot remove the stale mount")?,
        }
    }
    anyhow::ensure!(Path::new("/dev/fuse").exists(), "this machine has no /dev/fuse");
    if !geteuid().is_root() {
        context.with_cluster(|cluster| take_ownership(cluster, context.timeout))?;
    }
    fs::create_dir_all(&dir).with_context(|| format!("cannot create {}", dir.display()))?;
    let mut command = MOUNT.command(layout)?;
    command.arg(FILE_SYSTEM).arg(&dir).arg("--foreground");
    MOUNT.start_until(layout, &mut command, || is_mounted(&dir)).inspect_err(|_| {
        // Files that are put there would seem to be in the cluster.
        let _ = fs::remove_dir(&dir);
    })?;
    Ok(dir)
}

/// Unmounts. A mount that is in use is only detached, because its process may have unwritten data.
pub fn stop(layout: &Layout) -> anyhow::Result<()> {
    let (dir, log) = (layout.root.join(FILE_SYSTEM), MOUNT.log(layout));
    if is_mounted(&dir) {
        let stderr = File::options().create(true).append(true).open(&log)?;
        let mut child = nacre(layout)?.args(["fs", "umount"]).arg(&dir).stderr(stderr).spawn()?;
        wait_until(UNMOUNT_TIMEOUT, || !matches!(child.try_wait(), Ok(None)));
        if is_mounted(&dir) {
            let detached = unmount(&dir, Unmount::Detach);
            // It would otherwise go on to unmount the next mount at this path.
            let _ = child.kill();
            detached.with_context(|| format!("cannot unmount {}", dir.display()))?;
            eprintln!(
                "{} is in use or does not respond, and was detached. Its process, and programs \
                 that use it, wait until the cluster runs again",
                dir.display()
            );
            return Ok(());
        }
        if !child.try_wait()?.is_some_and(|status| status.success()) {
            eprintln!(
                "warning: {} was not unmounted cleanly: see {}",
                dir.display(),
                log.display()
            );
        }
        // The process closes its session with the metadata server, and exits.
        wait_until(UNMOUNT_TIMEOUT, || MOUNT.running(layout).is_none());
    }
    // The next mount would hide files that are put there. This fails unless it is empty.
    let _ = fs::remove_dir(&dir);
    match MOUNT.running(layout) {
        Some(pid) => eprintln!("process {pid} still serves a detached mount, and was left running"),
        None => MOUNT.stop(layout)?,
    }
    Ok(())
}
