//! `nacre fs mount` and `umount`: a file system as a directory of this machine.
//!
//! ```text
//!  nacre fs mount NAME DIR --starts--> the same with --foreground --> mounted --> serves until
//!        `------------ waits for one line ------------------------------'         unmounted
//! ```

mod subvolumes;

use crate::{boot, gateways};
use anyhow::{Context as _, bail, ensure};
use clap::Args;
use futures_util::future::{FutureExt as _, maybe_done};
use nacre_client::fs::layout::{NAME_BYTES_MAX, ROOT, Scope, is_directory};
use nacre_client::fs::{Errno, FileSystem};
use nacre_console::Context;
use nacre_files::Served;
use nacre_fuse::{
    Ended, Invalidator, MountOptions, Notifier, Unmount, Watchdog, is_read_only, mount_with_syncfs,
    unmount,
};
use nacre_net::host::host_name;
use nacre_net::reactor::block_on;
use nacre_process::{log, shutdown};
use nacre_volumes::fs_session::{FsSession, FsTarget, serve};
use rustix::process::geteuid;
use std::fs::File;
use std::io::{BufRead as _, BufReader, Write as _};
use std::os::fd::AsFd as _;
use std::os::unix::process::CommandExt as _;
use std::path::{Component, Path, PathBuf};
use std::process::{Command, Stdio};
use std::rc::Rc;
use std::time::Duration;
use tokio::task::{spawn_blocking, spawn_local};

/// What the process in the background says once the file system is there.
const MOUNTED: &str = "mounted";
const RETRY_PERIOD: Duration = Duration::from_secs(1);

#[derive(Args, Clone)]
#[command(args_override_self = true)]
pub struct MountArgs {
    /// File system name, or FS/NAME for a subvolume.
    name: String,
    /// Mount point.
    dir: PathBuf,
    /// Mount this subvolume instead of the file system's own tree.
    #[arg(long, value_name = "NAME")]
    subvolume: Option<String>,
    /// Mount each subvolume that the credential may read on DIR/NAME. Repeat it to add new ones.
    #[arg(long, conflicts_with_all = ["subvolume", "path", "write_behind"])]
    all_subvolumes: bool,
    /// The one of all subvolumes that this background process serves.
    #[arg(long, hide = true, requires = "all_subvolumes")]
    member: Option<String>,
    /// Mount only this directory of the file system or subvolume. This does not restrict the
    /// credential: use a subvolume for that.
    #[arg(long, value_name = "/SUB/DIR")]
    path: Option<PathBuf>,
    /// Name of the hidden directory that shows snapshots.
    #[arg(long, value_name = "NAME", default_value = ".snap", value_parser = parse_entry_name)]
    snapdirname: String,
    /// Mount read-only.
    #[arg(long)]
    read_only: bool,
    /// Make each change of names or attributes durable before its call returns, instead of about 10
    /// ms later.
    #[arg(long)]
    dirsync: bool,
    /// Return from creations, removals, attribute changes and close(2) before they are stored.
    /// If the mount's process is killed, its last changes since a sync are lost.
    #[arg(long, conflicts_with = "dirsync")]
    write_behind: bool,
    /// Do not let the kernel cache names, attributes and listings. Repeated lookups are much slower.
    #[arg(long)]
    no_metadata_cache: bool,
    /// Let the kernel cache neither data nor metadata, and refuse shared mappings. Small reads and
    /// writes are much slower.
    #[arg(long, conflicts_with = "write_behind")]
    strict: bool,
    /// Honour setuid and setgid bits and device files. The default is nosuid,nodev.
    #[arg(long)]
    suid_dev: bool,
    /// Ignore setuid and setgid bits, even with --suid-dev.
    #[arg(long)]
    nosuid: bool,
    /// Refuse to open device files, even with --suid-dev.
    #[arg(long)]
    nodev: bool,
    /// Refuse to execute programs from this mount.
    #[arg(long)]
    noexec: bool,
    /// Do not mount, but wait without a time limit until that is possible. At boot, users can log in
    /// meanwhile.
    #[arg(long, conflicts_with = "all_subvolumes")]
    wait_only: bool,
    /// Stay in the foreground until the file system is unmounted, logging to stderr.
    #[arg(long)]
    foreground: bool,
    /// File to which the background process appends its log. Without it, the log is discarded.
    #[arg(long, value_name = "FILE")]
    log: Option<PathBuf>,
}

#[derive(Args)]
pub struct UmountArgs {
    /// Mount point.
    dir: PathBuf,
    /// Detach the mount now even if it is in use. It ends when its last open file is closed.
    #[arg(long, conflicts_with = "force")]
    lazy: bool,
    /// Unmount even if the cluster is unreachable. Pending calls fail, and data that was not yet
    /// written back is lost.
    #[arg(long)]
    force: bool,
    /// Unmount every Nacre mount directly below DIR, and remove its empty mount point.
    #[arg(long)]
    all_subvolumes: bool,
}

impl MountArgs {
    pub fn run(mut self, context: &Context) -> anyhow::Result<()> {
        if let Some(name) = self.member.take() {
            self.dir.push(&name);
            (self.subvolume, self.all_subvolumes) = (Some(name), false);
        }
        // A mount whose process has died is replaced.
        let found = self.dir.metadata();
        ensure!(
            !found.as_ref().is_err_and(is_stale),
            "{} is a mount of a removed directory or snapshot: unmount it first",
            self.dir.display()
        );
        let is_usable = found.map_or_else(|error| is_dead(&error), |of| of.is_dir());
        ensure!(is_usable, "the mount point {} is not a directory", self.dir.display());
        if self.all_subvolumes {
            return subvolumes::mount(&self, context);
        }

        if self.wait_only {
            return self.wait(context);
        }
        if self.foreground { self.serve(context) } else { self.start(None) }
    }

    /// Returns once a mount would succeed, or fails if waiting would not help.
    fn wait(self, context: &Context) -> anyhow::Result<()> {
        boot::allow_logins_soon();
        let target: FsTarget = self.target(context)?;
        block_on(async move {
            let mut last_reason: String = String::new();
            loop {
                let reason: String = match self.try_root(&target).await {
                    Err(error) if boot::is_cluster_away(&error) => format!("{error:#}"),
                    Err(error) => return Err(error),
                    Ok(()) => break,
                };
                if reason != last_reason {
                    eprintln!("waiting for {}: {reason}", target.file_system);
                    last_reason = reason;
                }
                tokio::time::sleep(RETRY_PERIOD).await;
            }

            // In /etc/fstab the option would otherwise look like a mount that has succeeded.
            eprintln!("{} can be mounted now. It was not, because of wait_only", self.name);
            Ok(())
        })?
    }

    /// Opens the directory that would be mounted, in a session of its own.
    async fn try_root(&self, target: &FsTarget) -> anyhow::Result<()> {
        let session: FsSession = target.attach().await?;
        session.files.set_snap_dir_name(&self.snapdirname);
        let root = tokio::time::timeout(target.timeout, self.open_root(&session.files)).await;

        // A session that is left open would be reported as a client that lost writes.
        let _ = tokio::time::timeout(target.timeout, session.files.unmount()).await;
        session.connection.shutdown().await;
        root.context("the directory of --path does not open")?.map(drop)
    }

    fn target(&self, context: &Context) -> anyhow::Result<FsTarget> {
        Ok(FsTarget {
            credentials: context.credentials()?,
            timeout: context.timeout,
            file_system: self.name.clone(),
            subvolume: self.subvolume.clone(),
            place: format!("{}:{}", host_name(), self.dir.display()),
            dirsync: self.dirsync,
            write_behind: self.write_behind,
        })
    }

    /// Starts this very command in the background and waits until it has mounted.
    fn start(&self, member: Option<&str>) -> anyhow::Result<()> {
        if let Some(path) = &self.log {
            let log = File::options().create(true).append(true).open(path);
            log.with_context(|| format!("cannot write to {}", path.display()))?;
        }
        let program = std::env::current_exe().context("cannot find this program")?;
        let mut command = Command::new(program);
        command.args(std::env::args_os().skip(1)).arg("--foreground").process_group(0);
        command.args(member.map(|name| format!("--member={name}")));
        // Until it is mounted, its errors are this command's.
        command.env("NACRE_MOUNT_LOG", log_path(&self.log)).stdin(Stdio::null());
        command.stdout(Stdio::piped());
        let mut child = command.spawn().context("cannot start the mount's background process")?;
        let mut line = String::new();
        let output = child.stdout.take().context("the process has no output")?;
        BufReader::new(output).read_line(&mut line)?;
        if line.trim() != MOUNTED {
            let status = child.wait()?;
            bail!("{} was not mounted ({status})", self.name);
        }
        Ok(())
    }

    fn serve(self, context: &Context) -> anyhow::Result<()> {
        log::start();
        let (target, timeout) = (self.target(context)?, context.timeout);
        // The working directory is left below, and may then be removed.
        let shown = std::path::absolute(&self.dir)?;
        let dir = self.dir.canonicalize().unwrap_or_else(|_| shown.clone());
        block_on(async move {
            let mut session = target.attach().await?;
            session.files.set_snap_dir_name(&self.snapdirname);
            let root = tokio::time::timeout(timeout, self.open_root(&session.files)).await;
            let root = root.context("no metadata server responds: see 'nacre fs status'").flatten();
            // The first poll installs the handlers. Without them, a signal would leave a dead mount.
            let mut stop = Box::pin(maybe_done(shutdown()));
            let _ = stop.as_mut().now_or_never();
            let mut options = self.options(&session.files);
            options.read_only |=
                root.as_ref().is_ok_and(|&root| matches!(Scope::split(root).0, Scope::Snapshot(_)));
            let mounted = root.and_then(|root| Ok((root, mount_with_syncfs(&self.dir, &options)?)));
            if mounted.is_err() {
                // A session that is left open would be reported as a client that lost writes.
                let _ = tokio::time::timeout(timeout, session.files.unmount()).await;
            }
            let (root, device) =
                mounted.with_context(|| format!("cannot mount on {}", self.dir.display()))?;
            let served = Rc::new(Served::subdirectory(session.files.clone(), root));
            if self.strict {
                served.bypass_page_cache();
            }
            let pages = served.page_cache(Notifier::new(device.as_fd())?);
            session.files.set_page_cache(pages.clone());
            let watchdog = Watchdog::start(&self.dir);
            tell_mounted()?;
            if let Err(error) = &watchdog {
                tracing::warn!(
                    "cannot start the watchdog, which needs /bin/sh and fusectl: {error}. If this \
                     process is killed, it may hang until 'nacre fs umount --force'"
                );
            }
            spawn_local(async move {
                stop.await;
                // Whoever has files open may go on until they are closed.
                // The kernel may wait for this thread to serve the end of the mount.
                spawn_blocking(move || {
                    if let Err(error) = unmount(&dir, Unmount::Detach) {
                        tracing::warn!("cannot unmount {}: {error}", dir.display());
                    }
                });
            });
            let names = Notifier::new(device.as_fd())?;
            if !(self.no_metadata_cache || self.strict)
                && let Some(kernel) = Invalidator::new(device.as_fd(), names, root)?
            {
                served.cache_metadata(kernel);
            }
            let never = std::future::pending();
            let push = |session: &FsSession, evictions| {
                gateways::mount(session.connection.cluster(), &shown, &self.name, evictions)
            };
            let (mut pusher, mut evictions) = (push(&session, 0), 0);
            let resuming = async {
                loop {
                    session.evicted().await;
                    session = target.attach_again(session.files.id()).await;
                    session.files.set_snap_dir_name(&self.snapdirname);
                    session.files.set_page_cache(pages.clone());
                    served.resume(session.files.clone());
                    evictions += 1;
                    pusher = push(&session, evictions);
                }
            };
            let ended = tokio::select! {
                ended = serve(device, served.clone(), None, Box::pin(never)) => ended,
                never = resuming => never,
            };
            // Buffered data is written back even if serving has failed.
            let may_lose = !options.read_only || !session.files.unsynced().is_empty();
            if let Err(Errno(errno)) = session.files.unmount().await
                && may_lose
            {
                let error = std::io::Error::from_raw_os_error(errno as i32);
                tracing::error!("written data was lost: {error}");
            }
            pusher.finish().await;
            session.connection.shutdown().await;
            ensure!(ended? == Ended::Unmounted, "the FUSE session ended without an unmount");
            Ok(())
        })?
    }

    /// Opens the directory that `--path` names. It stays open, so that it can be unmounted after
    /// another host has removed it.
    async fn open_root(&self, files: &FileSystem) -> anyhow::Result<u64> {
        let Some(path) = &self.path else { return Ok(ROOT) };
        let failed = |Errno(errno)| std::io::Error::from_raw_os_error(errno as i32);
        let (mut ino, mut walked) = (ROOT, PathBuf::from("/"));
        for component in path.components() {
            ensure!(component != Component::ParentDir, "--path must not contain '..'");
            let Component::Normal(name) = component else { continue };
            walked.push(name);
            let found = files.lookup(ino, &name.as_encoded_bytes().to_vec().into()).await;
            let shown = walked.display();
            let found =
                found.map_err(failed)?.with_context(|| format!("{shown} does not exist"))?;
            ensure!(
                is_directory(&found),
                "{shown} is not a directory (--path follows no symlinks)"
            );
            ino = found.ino;
        }
        files.open_node(ino).await.map_err(failed)?;
        Ok(ino)
    }

    fn options(&self, files: &FileSystem) -> MountOptions {
        MountOptions {
            source: self.name.clone(),
            read_only: self.read_only || files.is_read_only(),
            allow_other: geteuid().is_root(),
            no_suid: !self.suid_dev || self.nosuid,
            no_devices: !self.suid_dev || self.nodev,
            no_programs: self.noexec,
            ..MountOptions::default()
        }
    }
}

fn parse_entry_name(name: &str) -> Result<String, String> {
    if matches!(name, "" | "." | "..") || name.contains('/') || name.len() > NAME_BYTES_MAX {
        return Err(format!("give a file name of at most {NAME_BYTES_MAX} bytes, without '/'"));
    }
    Ok(name.into())
}

/// Whether this is the error of a mount whose process has ended.
fn is_dead(error: &std::io::Error) -> bool {
    matches!(error.kind(), std::io::ErrorKind::NotConnected | std::io::ErrorKind::ConnectionAborted)
}

/// Whether the directory that is mounted has been removed, and with it all that was written there.
fn is_stale(error: &std::io::Error) -> bool {
    error.kind() == std::io::ErrorKind::StaleNetworkFileHandle
}

fn log_path(path: &Option<PathBuf>) -> &Path {
    path.as_deref().unwrap_or(Path::new("/dev/null"))
}

/// Whoever waits for this mount need not any longer, and its terminal is its own again.
fn tell_mounted() -> anyhow::Result<()> {
    let open = |path| File::options().create(true).append(true).open(path);
    let log = std::env::var_os("NACRE_MOUNT_LOG").map(open).transpose()?;
    // The caller's working directory would stay busy.
    std::env::set_current_dir("/")?;
    let mut output = std::io::stdout();
    writeln!(output, "{MOUNTED}")?;
    output.flush()?;
    if let Some(log) = log {
        rustix::stdio::dup2_stdout(&log)?;
        rustix::stdio::dup2_stderr(&log)?;
    }
    Ok(())
}

/// Waits briefly for a busy mount. Programs such as `df` and `mkfs` look at every mount, which is
/// busy until it has answered them. Returns whether everything was written.
fn unmount_when_idle(dir: &Path, how: Unmount) -> std::io::Result<std::io::Result<()>> {
    const ATTEMPTS: u32 = 40;
    const PAUSE: Duration = Duration::from_millis(50);
    let (mut written, mut attempts) = (Ok(()), 1);
    loop {
        // The kernel does not wait for the process that serves it, which may have more to write.
        if matches!(how, Unmount::Unused) && !is_read_only(dir)? {
            written = written.and(match File::open(dir) {
                Err(error) if is_stale(&error) => Ok(()),
                dir => dir.and_then(|dir| dir.sync_all()),
            });
        }
        match unmount(dir, how) {
            Err(error)
                if error.kind() == std::io::ErrorKind::ResourceBusy && attempts < ATTEMPTS =>
            {
                attempts += 1;
                std::thread::sleep(PAUSE);
            }
            // A loss is reported only once, so it must not be dropped here.
            Err(error)
                if written.as_ref().is_err_and(|lost| lost.raw_os_error() == Some(libc::EIO)) =>
            {
                eprintln!("nacre: written data may be lost: see 'nacre health detail'");
                return Err(error);
            }
            result => return result.map(|()| written),
        }
    }
}

impl UmountArgs {
    pub fn run(self) -> anyhow::Result<()> {
        if self.all_subvolumes {
            return subvolumes::unmount(&self);
        }
        let how = match (self.lazy, self.force) {
            (true, _) => Unmount::Detach,
            (_, true) => Unmount::Force,
            _ => Unmount::Unused,
        };
        let written = unmount_when_idle(&self.dir, how).map_err(|error| match error.kind() {
            std::io::ErrorKind::ResourceBusy => anyhow::anyhow!(
                "{} is in use: close its open files ('fuser -m' lists the processes), or add \
                 --lazy",
                self.dir.display()
            ),
            _ => error.into(),
        })?;
        written.context(
            "the file system is unmounted, but written data may be lost: 'nacre health detail' \
             and the mount's log name the files",
        )
    }
}
