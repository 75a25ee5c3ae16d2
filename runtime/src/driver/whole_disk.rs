//! OSDs whose directory is a file system on their own disk (see [`Label`]).
//!
//! The system disk keeps only the mount point, with a copy of `osd.toml` that says which disk to
//! look for. Both copies have layout 2, which release 0.1.0 refuses.

use super::claim::{self, UnmountedOsd};
use super::directory::{self, DirLock, DirectoryError};
use super::osd_dir::{self, FormatOsd, OpenOsdError, OsdIdentity, WHOLE_DISK_VERSION};
use crate::disk::{FileDisk, INDEX_BYTES_MIN, Label, Region, has_unregistered_path, search_free};
use crate::host::system_program;
use crate::kv::KvConfig;
use nacre_store::DiskSync as _;
use rustix::fs::StatVfsMountFlags;
use rustix::io::Errno;
use rustix::mount::{MountFlags, UnmountFlags};
use std::fmt::Display;
use std::fs::{DirBuilder, File, Permissions};
use std::os::unix::fs::{DirBuilderExt as _, MetadataExt as _, PermissionsExt as _};
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

/// How long a process that is ending may keep the file system busy.
const UNMOUNT_TIMEOUT: Duration = Duration::from_secs(10);
const POLL_PERIOD: Duration = Duration::from_millis(50);
/// One inode for so many bytes of the index. RocksDB's files have up to 16 MiB.
const BYTES_PER_INODE: u64 = 1 << 20;
const INODES_MIN: u64 = 4096;

pub(super) fn failed<E: Display>(path: &Path, what: &str) -> impl FnOnce(E) -> OpenOsdError {
    move |error| OpenOsdError::Invalid { path: path.into(), reason: format!("{what}: {error}") }
}

/// A whole disk that is being formatted. Until [`NewWholeDisk::finish`], it counts as empty.
pub struct NewWholeDisk {
    disk: FileDisk,
    label: Label,
    dir: PathBuf,
}

impl NewWholeDisk {
    /// Formats the device of `options`, and mounts its file system at the new directory `dir`, for
    /// the caller to add the credential and settings.
    pub fn format(
        dir: &Path,
        options: &FormatOsd,
        index_bytes: u64,
        kv: &KvConfig,
    ) -> Result<NewWholeDisk, OpenOsdError> {
        let device = options.device.as_ref().ok_or("none was named");
        let device = device.map_err(failed(dir, "a whole disk needs a block device"))?;
        let device = device.canonicalize().map_err(DirectoryError::io(device))?;
        let mut disk = FileDisk::open(&device)?;
        let (index_offset, index_bytes) = Label::divide(disk.capacity_bytes(), index_bytes)
            .ok_or(format!("it needs from {} MiB to half of the disk", INDEX_BYTES_MIN >> 20))
            .map_err(failed(&device, "cannot place the index"))?;
        disk.clear(options.wipe.as_deref())?;
        let (fsid, osd, uuid) = (options.fsid.clone(), options.osd.0, options.uuid.clone());
        let label = Label { fsid, osd, uuid, index_offset, index_bytes, ready: false };
        label.write(&mut disk).map_err(failed(&device, "cannot write its label"))?;
        let region = attach(&disk, &label)?;
        make_file_system(&region.path(), &label)
            .map_err(failed(&device, "cannot create the file system of its index"))?;
        DirBuilder::new().mode(0o700).create(dir).map_err(DirectoryError::io(dir))?;
        mount(&region, &device, dir)?;
        drop(region);
        disk.limit(index_offset);
        let mut new = NewWholeDisk { disk, label, dir: dir.into() };
        std::fs::set_permissions(dir, Permissions::from_mode(0o700))
            .map_err(DirectoryError::io(dir))?;
        osd_dir::link_disk(dir, &device)?;
        osd_dir::write_store(dir, &mut new.disk, options, kv)?;
        osd_dir::write_identity(dir, &identity(&new.label, &device))?;
        Ok(new)
    }

    /// Makes the directory durable, marks the disk as complete, and unmounts it.
    pub fn finish(mut self) -> Result<Label, OpenOsdError> {
        let synced = File::open(&self.dir).and_then(|dir| Ok(rustix::fs::syncfs(dir)?));
        synced.map_err(DirectoryError::io(&self.dir))?;
        if Label::read(&mut self.disk).as_ref() != Some(&self.label) {
            let cause = "another machine that reaches this disk has begun to format it too";
            return Err(failed(self.disk.path(), "cannot format it")(cause));
        }
        self.label.ready = true;
        let written = self.label.write(&mut self.disk);
        written.map_err(failed(self.disk.path(), "cannot write its label"))?;
        osd_dir::sign(&mut self.disk, self.label.osd);
        Ok(self.label.clone())
    }
}

impl Drop for NewWholeDisk {
    fn drop(&mut self) {
        // What fails here is done by the next command that needs the directory.
        if unmount_osd(&self.dir).is_ok() {
            let _ = std::fs::remove_dir(&self.dir);
        }
    }
}

fn identity(label: &Label, device: &Path) -> OsdIdentity {
    OsdIdentity {
        version: WHOLE_DISK_VERSION,
        fsid: label.fsid.clone(),
        osd: label.osd,
        uuid: label.uuid.clone(),
        device: Some(device.into()),
    }
}

fn make_file_system(device: &Path, label: &Label) -> Result<(), String> {
    let inodes = (label.index_bytes / BYTES_PER_INODE).max(INODES_MIN);
    let output = system_program("mkfs.ext4")
        .args(["-q", "-F", "-b", "4096", "-I", "256", "-m", "0", "-N", &inodes.to_string()])
        .args(["-E", "nodiscard,lazy_itable_init=0,lazy_journal_init=0"])
        .args(["-L", &format!("nacre-osd.{}", label.osd)])
        .arg(device)
        .output()
        .map_err(|error| format!("cannot run mkfs.ext4 of the package e2fsprogs: {error}"))?;
    let said = || String::from_utf8_lossy(&output.stderr).trim().to_string();
    output.status.success().then_some(()).ok_or_else(said)
}

pub(super) fn attach(disk: &FileDisk, label: &Label) -> Result<Region, OpenOsdError> {
    let what = "cannot attach its index as a loop device, which needs root and Linux 5.8";
    Region::attach(disk, label).map_err(failed(disk.path(), what))
}

pub(super) fn mount(region: &Region, device: &Path, dir: &Path) -> Result<(), OpenOsdError> {
    let flags = MountFlags::NOATIME | MountFlags::NODEV | MountFlags::NOSUID | MountFlags::NOEXEC;
    let what = format!("cannot mount its index at {} (see `dmesg`)", dir.display());
    rustix::mount::mount(region.path(), dir, "ext4", flags, c"errors=remount-ro")
        .map_err(failed(device, &what))
}

/// Creates the mount point `dir` for a whole disk, completely or not at all.
pub fn create_mount_point(dir: &Path, device: &Path, label: &Label) -> Result<(), OpenOsdError> {
    if !dir.exists() {
        claim::forget_owner_id(dir)?;
    }
    let new = dir.with_added_extension("new");
    DirBuilder::new().recursive(true).mode(0o700).create(&new).map_err(DirectoryError::io(&new))?;
    osd_dir::write_identity(&new, &identity(label, device))?;
    std::fs::rename(&new, dir).map_err(DirectoryError::io(dir))?;
    Ok(directory::sync_dir(dir.parent().unwrap_or(Path::new(".")))?)
}

/// Unmounts a whole disk and removes its mount point. A disk that was mounted has no owner then.
pub fn remove_mount_point(dir: &Path) -> Result<(), OpenOsdError> {
    unmount(dir, true)?;
    if !directory::is_empty(dir, &[osd_dir::IDENTITY_FILE])? {
        return Err(failed(dir, "cannot remove it")("it has more files than a mount point has"));
    }
    let old = dir.with_added_extension("new");
    let _ = std::fs::remove_dir_all(&old);
    std::fs::rename(dir, &old).map_err(DirectoryError::io(dir))?;
    directory::sync_dir(dir.parent().unwrap_or(Path::new(".")))?;
    claim::forget_owner_id(dir)?;
    Ok(std::fs::remove_dir_all(&old).map_err(DirectoryError::io(&old))?)
}

/// The device of this machine that has the whole disk `uuid`. Fails if there are several.
/// A mapped image is not considered, unless it is the device that was `named`.
pub fn find_whole_disk(
    osd: u32,
    uuid: &str,
    named: Option<&Path>,
) -> Result<Option<PathBuf>, OpenOsdError> {
    let wanted = uuid.to_string();
    let mut found = search_free(named, move |path| {
        Label::of_ready(path).is_some_and(|label| label.uuid == wanted)
    });
    if found.len() > 1 {
        return Err(osd_dir::several_disks(format!("osd.{osd}").into(), uuid, &found));
    }
    Ok(found.pop())
}

/// Makes an OSD's directory available: if it is the mount point of a whole disk, finds that disk
/// under its present name and mounts it. Returns whether this call mounted it. Needs no monitor.
/// Refuses a disk that another host has taken over.
pub fn mount_osd(dir: &Path) -> Result<bool, OpenOsdError> {
    let Some(disk) = UnmountedOsd::find(dir)? else { return Ok(false) };
    disk.check_owner()?;
    disk.claim().map(|()| true)
}

/// Unmounts a whole disk that was unplugged, erased or taken over, or whose file system has stopped
/// after an error.
pub fn unmount_if_failed(dir: &Path) -> Result<(), OpenOsdError> {
    let Some(region) = Region::mounted_at(dir) else { return Ok(()) };
    let is_lost = claim::is_lost(&region);
    if !is_lost && works(dir, &region) {
        return Ok(());
    }
    // An open loop device stays attached.
    drop(region);
    match unmount_osd(dir) {
        // An OSD of an earlier release runs without having claimed its disk.
        Err(OpenOsdError::Directory(DirectoryError::InUse { .. })) if is_lost => Ok(()),
        unmounted => unmounted,
    }
}

fn works(dir: &Path, region: &Region) -> bool {
    let is_writable =
        rustix::fs::statvfs(dir).is_ok_and(|stat| !stat.f_flag.contains(StatVfsMountFlags::RDONLY));
    is_writable
        && region
            .disk()
            .is_some_and(|disk| disk.is_attached() && Label::of_ready(&disk.path()).is_some())
        && !region.disk().as_ref().is_some_and(has_unregistered_path)
        && directory::sync_dir(dir).is_ok()
}

/// Unmounts the whole disk at `dir`, if there is one. Fails while its OSD runs.
pub fn unmount_osd(dir: &Path) -> Result<(), OpenOsdError> {
    unmount(dir, false)
}

fn unmount(dir: &Path, is_ejected: bool) -> Result<(), OpenOsdError> {
    let Some(region) = Region::mounted_at(dir) else { return Ok(()) };
    if let Err(in_use @ DirectoryError::InUse { .. }) = DirLock::take(dir) {
        return Err(in_use.into());
    }
    let is_lost = claim::is_lost(&region);
    if is_lost {
        region.fence().map_err(failed(dir, "cannot detach it from a disk that has a new owner"))?;
    }
    let deadline = Instant::now() + UNMOUNT_TIMEOUT;
    let unmounted = loop {
        match rustix::mount::unmount(dir, UnmountFlags::empty()) {
            Err(Errno::BUSY) if Instant::now() < deadline => std::thread::sleep(POLL_PERIOD),
            Err(Errno::BUSY) if is_lost || !works(dir, &region) => {
                break rustix::mount::unmount(dir, UnmountFlags::DETACH);
            }
            result => break result,
        }
    };
    unmounted.map_err(failed(dir, "cannot unmount it"))?;
    if let Some(disk) = region.disk().filter(|_| !is_lost) {
        claim::record_unmount(&disk.path(), is_ejected);
    }
    region.release();
    Ok(())
}

/// The directories at which the index of a whole disk is mounted.
pub fn mount_points_of(device: &Path) -> Vec<PathBuf> {
    let region = || {
        let number = std::fs::metadata(device).ok()?.rdev();
        Region::find(number, &Label::of(device).ok()??).ok()?
    };
    region().map(|region| region.mount_points()).unwrap_or_default()
}

/// Opens the store's part of the disk that is mounted at `dir`, and points `data` at that disk.
pub(super) fn open_store(dir: &Path, identity: &OsdIdentity) -> Result<FileDisk, OpenOsdError> {
    let missing = || OpenOsdError::DiskMissing { osd: identity.osd, uuid: identity.uuid.clone() };
    let region = Region::mounted_at(dir).ok_or("it is not mounted");
    let region = region.map_err(failed(dir, "cannot use the OSD's disk"))?;
    let (device, data) = (region.disk().ok_or_else(missing)?.path(), dir.join("data"));
    if !std::fs::read_link(&data).is_ok_and(|old| old == device) {
        osd_dir::link_disk(dir, &device)?;
    }
    let mut disk = FileDisk::open(&data)?;
    let label = Label::read(&mut disk).ok_or_else(missing)?;
    disk.check_intact(identity.osd)?;
    disk.limit(label.store_end(disk.capacity_bytes()));
    Ok(disk)
}
