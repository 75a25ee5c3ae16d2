//! Mounts of a cluster's file system, with the credential that the manual prescribes.

use crate::cluster::{Cluster, alone, fails, says, send_signal, wait_for};
use crate::mounts::can_mount;
use crate::tool::run;
use anyhow::Context as _;
use std::fs;
use std::os::unix::fs::symlink;
use std::path::PathBuf;
use std::process::Command;
use std::time::Duration;

/// How long a test waits for something that must happen.
pub const TIMEOUT: Duration = Duration::from_secs(120);
/// The administrator's credential, for [`Mounted::with_credential`].
pub const ADMIN: &str = "cluster/admin.nacre";
const MANUAL_CAPS: &str = "allow rw pool=files.data";

/// Runs a test on a cluster with a file system, where this machine lets us mount.
pub fn with_files(test: impl FnOnce(&Cluster) -> anyhow::Result<()>) -> anyhow::Result<()> {
    with_options(&[], test)
}

/// Like [`with_files`], with more options for `nacre dev up`.
pub fn with_options(
    options: &[&str],
    test: impl FnOnce(&Cluster) -> anyhow::Result<()>,
) -> anyhow::Result<()> {
    let _alone = alone();
    if !can_mount() {
        return Ok(());
    }
    let cluster = Cluster::up(&[&["--size", "1G", "--fs"], options].concat())?;
    test(&cluster)?;
    cluster.assert_no_panic()
}

/// Kills every MDS and starts it again, so that its successor replays the journal.
pub fn restart_mds(cluster: &Cluster) -> anyhow::Result<()> {
    let mut servers = cluster.daemons()?;
    servers.retain(|daemon| daemon.starts_with("mds."));
    servers.iter().try_for_each(|server| cluster.dev("kill", server))?;
    servers.iter().try_for_each(|server| cluster.dev("start", server))
}

/// A file system of a cluster, mounted here. It is unmounted by force when this is dropped.
pub struct Mounted<'a> {
    pub cluster: &'a Cluster,
    pub dir: PathBuf,
}

/// Creates the directory `name`, and a credential to mount on it.
fn prepare(cluster: &Cluster, name: &str, osd_caps: &str) -> anyhow::Result<(PathBuf, String)> {
    let dir = cluster.path(name);
    // It may exist, with a dead mount on it.
    let _ = fs::create_dir(&dir);
    let credential = cluster.path(&format!("{name}.nacre"));
    let file = credential.to_string_lossy().into_owned();
    if !credential.exists() {
        let (entity, caps) = (format!("client.{name}"), format!("osd={osd_caps}"));
        cluster.nacre(&[
            "auth",
            "get",
            &entity,
            "--cap",
            "mon=allow r",
            "--cap",
            &caps,
            "-o",
            &file,
        ])?;
    }
    Ok((dir, file))
}

/// The processes that serve a mount point whose path begins with `prefix`.
pub(crate) fn mount_processes(prefix: &str) -> impl Iterator<Item = i32> {
    let wanted = format!("\0fs\0mount\0files\0{prefix}");
    let serves = move |pid: &i32| {
        fs::read_to_string(format!("/proc/{pid}/cmdline")).is_ok_and(|line| line.contains(&wanted))
    };
    let entries = fs::read_dir("/proc").into_iter().flatten().flatten();
    entries.filter_map(|entry| entry.file_name().to_str()?.parse().ok()).filter(serves)
}

impl<'a> Mounted<'a> {
    /// Mounts on the directory `name` of the cluster, with the log `name.log`.
    pub fn new(cluster: &'a Cluster, name: &str) -> anyhow::Result<Mounted<'a>> {
        Mounted::with_caps(cluster, name, MANUAL_CAPS)
    }

    pub fn with_caps(cluster: &'a Cluster, name: &str, osd: &str) -> anyhow::Result<Mounted<'a>> {
        let (_, credential) = prepare(cluster, name, osd)?;
        Mounted::with_credential(cluster, name, &credential, &[])
    }

    /// Mounts a subvolume as its tenant `client.NAME`, whose credential is `NAME.nacre`.
    pub fn subvolume(
        cluster: &'a Cluster,
        name: &str,
        subvolume: &str,
    ) -> anyhow::Result<Mounted<'a>> {
        let file = format!("{name}.nacre");
        if !cluster.path(&file).exists() {
            cluster.line(&format!(
                "fs subvolume authorize files {subvolume} client.{name} -o {file}"
            ))?;
        }
        Mounted::with_credential(cluster, name, &file, &["--subvolume", subvolume])
    }

    /// Mounts with a credential file of the test's folder and more options for `nacre fs mount`.
    pub fn with_credential(
        cluster: &'a Cluster,
        name: &str,
        credential: &str,
        options: &[&str],
    ) -> anyhow::Result<Mounted<'a>> {
        let (dir, log) = (cluster.path(name), cluster.path(&format!("{name}.log")));
        // It may exist, with a dead mount on it.
        let _ = fs::create_dir(&dir);
        let mut mount = Command::new(cluster.command(&[]).get_program());
        mount.arg("--cluster").arg(cluster.path(credential)).args(["fs", "mount", "files"]);
        run(mount.arg(&dir).arg("--log").arg(log).args(options))?;
        Ok(Mounted { cluster, dir })
    }

    /// As `mount(8)` does it for a line of `/etc/fstab`.
    pub fn by_helper(cluster: &'a Cluster, name: &str) -> anyhow::Result<Mounted<'a>> {
        let (dir, credential) = prepare(cluster, name, MANUAL_CAPS)?;
        let helper = cluster.path("mount.nacre");
        symlink(cluster.command(&[]).get_program(), &helper)?;
        let options = format!("rw,_netdev,credential={credential}");
        run(Command::new(helper).arg("files").arg(&dir).args(["-o", &options]))?;
        Ok(Mounted { cluster, dir })
    }

    pub fn path(&self, name: &str) -> PathBuf {
        self.dir.join(name)
    }

    /// Runs a bash script in the mount's root. Every command of it must succeed.
    pub fn sh(&self, script: &str) -> anyhow::Result<String> {
        run(&mut self.shell(script))
    }

    /// Runs a bash script that must fail and print all of these words.
    pub fn sh_fails(&self, script: &str, words: &[&str]) -> anyhow::Result<()> {
        says(&fails(&mut self.shell(script))?, words).with_context(|| script.to_owned())
    }

    fn shell(&self, script: &str) -> Command {
        let mut shell = Command::new("bash");
        shell.args(["-eo", "pipefail", "-c", script]).current_dir(&self.dir).env("LC_ALL", "C");
        shell
    }

    /// Reads an extended attribute that holds a number, such as `ceph.dir.rbytes`.
    pub fn number(&self, name: &str, xattr: &str) -> anyhow::Result<u64> {
        let mut value = [0; 32];
        let length = rustix::fs::getxattr(self.path(name), xattr, &mut value[..])
            .with_context(|| format!("cannot read {xattr} of '{name}'"))?;
        Ok(std::str::from_utf8(&value[..length])?.parse()?)
    }

    /// The process that serves this mount: its command line has this test's own directory.
    pub fn process(&self) -> Option<i32> {
        mount_processes(&format!("{}\0", self.dir.display())).next()
    }

    pub fn is_running(&self) -> bool {
        self.process().is_some()
    }

    pub fn signal(&self, signal: i32) -> anyhow::Result<()> {
        send_signal(self.process().context("no process serves the mount")?, signal)
    }

    /// Kills the process that serves the mount, which stays in the mount table.
    pub fn kill(&self) -> anyhow::Result<()> {
        self.signal(libc::SIGKILL)?;
        wait_for("the mount to die", Duration::from_secs(30), || {
            Ok(fs::File::open(&self.dir).is_err())
        })
    }

    pub fn unmount(self) -> anyhow::Result<()> {
        self.cluster.nacre(&["fs", "umount", &self.dir.to_string_lossy()])?;
        std::mem::forget(self);
        Ok(())
    }
}

impl Drop for Mounted<'_> {
    fn drop(&mut self) {
        let _ = self.cluster.nacre(&["fs", "umount", "--force", &self.dir.to_string_lossy()]);
    }
}
