//! The way from a whole disk that was found to one that is mounted. Nothing is written before the
//! claim, and every mount passes it.
//!
//! ```text
//! find --> intact? --> caller's checks, on a read-only --> no heartbeat? --> reserve --> claim --> mount
//!                      preview; is it the owner?
//! ```
//!
//! A host proves that it is the owner by a random ID, which it keeps in the link `.osd.N.owner`
//! beside the mount point. A link needs no block of a full system disk, and scripts that list
//! `osd.*` do not see this one.

use super::directory::{self, DirectoryError};
use super::osd_dir::{self, OpenOsdError};
use super::volume::refresh_volume;
use super::whole_disk::{attach, failed, find_whole_disk, mount, unmount_if_failed};
use crate::disk::{FileDisk, Heartbeat, Label, Owner, Record as _, Refusal, Region};
use crate::host::host_name;
use nacre_store::DiskSync as _;
use nacre_types::checksum::BLOCK;
use std::os::fd::{AsRawFd as _, OwnedFd};
use std::path::{Path, PathBuf};
use std::time::Duration;

/// Of two machines that claim a disk at the same moment, the first sees the second's claim by then.
const CLAIM_DELAY: Duration = Duration::from_millis(200);
/// Offsets in the first block of an ext4 file system.
const EXT4_MAGIC_AT: usize = 0x438;
const EXT4_INCOMPAT_AT: usize = 0x460;
const EXT4_MAGIC: [u8; 2] = [0x53, 0xef];
const EXT4_NEEDS_RECOVERY: u8 = 4;

/// An intact whole disk that is not mounted at its directory. No other process of this machine can
/// open it meanwhile.
pub struct UnmountedOsd {
    dir: PathBuf,
    disk: FileDisk,
    label: Label,
    owner: Option<Owner>,
    instances: Vec<u64>,
    may_hide_start: bool,
}

/// The files of an OSD's directory, read without a write to the disk. After a crash, they can lack
/// the changes of its last half minute.
pub struct Preview(OwnedFd);

impl Preview {
    /// The directory, valid in this process while this value exists.
    pub fn path(&self) -> PathBuf {
        format!("/proc/self/fd/{}", self.0.as_raw_fd()).into()
    }
}

impl UnmountedOsd {
    /// Finds the disk of the mount point `dir` under its present name. `None` if the directory is
    /// available already.
    pub fn find(dir: &Path) -> Result<Option<UnmountedOsd>, OpenOsdError> {
        unmount_if_failed(dir)?;
        let identity = osd_dir::osd_identity(dir)?;
        if !identity.is_whole_disk() || Region::mounted_at(dir).is_some() {
            return Ok(None);
        }
        let (osd, uuid) = (identity.osd, &identity.uuid);
        refresh_volume(uuid);
        let missing = || OpenOsdError::DiskMissing { osd, uuid: uuid.clone() };
        let device = find_whole_disk(osd, uuid, identity.device.as_deref())?.ok_or_else(missing)?;
        let mut disk = FileDisk::open(&device)?;
        // Another process may have mounted it during the search.
        if Region::mounted_at(dir).is_some() {
            return Ok(None);
        }
        let label = Label::read(&mut disk).filter(|label| label.uuid == *uuid);
        let label = label.ok_or_else(missing)?;
        let (capacity, needed) = (disk.capacity_bytes(), label.index_region().end);
        if needed > capacity {
            let source = nacre_store::OpenError::DeviceShrank { capacity, needed };
            return Err(OpenOsdError::Store { path: device, source });
        }
        disk.check_intact(osd)?;
        let ext4 = disk.read_at(label.index_offset, BLOCK);
        let ext4 = ext4.map_err(failed(&device, "cannot read its index"))?;
        if !ext4[EXT4_MAGIC_AT..].starts_with(&EXT4_MAGIC) {
            let reason = format!(
                "it is a half-erased disk of osd.{osd}: its index was overwritten. Nothing was \
                 changed. Replace the OSD as if its disk had failed"
            );
            return Err(Refusal(reason).of(&device).into());
        }
        let needs_replay = ext4[EXT4_INCOMPAT_AT] & EXT4_NEEDS_RECOVERY != 0;
        let owner = Owner::try_read(&mut disk)?;
        let Heartbeat { instances, is_active, .. } =
            Heartbeat::try_read(&mut disk)?.unwrap_or_default();
        // A release that keeps no heartbeat runs only before the first one, or after an orderly stop.
        let may_hide_start = needs_replay && (!is_active || instances.is_empty());
        Ok(Some(UnmountedOsd { dir: dir.into(), disk, label, owner, instances, may_hide_start }))
    }

    /// The latest starts of its OSD, except those by releases that keep no owner.
    pub fn instances(&self) -> &[u64] {
        &self.instances
    }

    /// Whether its OSD's last start may be neither among these nor in a [`Preview`].
    pub fn may_hide_start(&self) -> bool {
        self.may_hide_start
    }

    /// `None` where the files cannot be read without a repair.
    pub fn preview(&self) -> Option<Preview> {
        let files = Region::preview(&self.disk, &self.label);
        let warn = |error: &std::io::Error| {
            tracing::warn!("{}: cannot read its index: {error}", self.disk.path().display());
        };
        files.inspect_err(warn).ok().map(Preview)
    }

    /// Whether this directory has claimed the disk last.
    pub fn is_own(&self) -> bool {
        self.owner.as_ref().is_some_and(|owner| Some(&owner.id) == owner_id(&self.dir).as_ref())
    }

    /// Refuses a disk that was claimed elsewhere. One of an earlier release has no owner yet.
    pub fn check_owner(&self) -> Result<(), OpenOsdError> {
        let Some(owner) = self.owner.as_ref().filter(|_| !self.is_own()) else { return Ok(()) };
        let reason = format!(
            "osd.{osd} was taken over by {}, so it does not start from {}. Nothing was changed. To \
             forget it here, run `nacre device eject osd.{osd}`. To take it back, run `nacre join \
             TOKEN --disk {}`",
            owner.host,
            self.dir.display(),
            self.disk.shell_name(),
            osd = self.label.osd,
        );
        Err(Refusal(reason).of(self.disk.path()).into())
    }

    /// Makes this directory the disk's owner, whoever was before, and mounts it. Refuses a disk
    /// whose OSD runs on another machine.
    pub fn claim(self) -> Result<(), OpenOsdError> {
        self.take_over(false).map(drop)
    }

    /// The host that has claimed the disk and not ejected it, unless that is this directory.
    #[doc(hidden)]
    pub fn other_owner(&self) -> Option<&str> {
        let owner = self.owner.as_ref().filter(|owner| !owner.id.is_empty() && !self.is_own());
        owner.map(|owner| owner.host.as_str())
    }

    /// Like [`UnmountedOsd::claim`]. With `may_reserve`, it also has the disk refuse the writes of
    /// its [other owner](UnmountedOsd::other_owner), and returns a warning if the disk cannot.
    #[doc(hidden)]
    pub fn take_over(mut self, may_reserve: bool) -> Result<Option<String>, OpenOsdError> {
        let (device, attachment) = (self.disk.path().to_owned(), self.disk.attachment()?);
        self.disk.check_no_heartbeat()?;
        if self.owner.as_ref().is_some_and(|owner| owner.attachment != attachment) {
            // Another mount namespace may still have the index from before that owner wrote to it.
            let stale = Region::of(&self.disk, &self.label);
            let fenced = stale.and_then(|stale| stale.map_or(Ok(()), |stale| stale.fence()));
            fenced.map_err(failed(&device, "cannot detach an outdated mount of it"))?;
        }

        // A host that has lost the disk during the wait must not take the winner's reservation.
        expect_owner(&mut self.disk, self.owner.as_ref())?;
        let mut warning: Option<String> = None;
        match self.other_owner().filter(|_| may_reserve).map(|host| (host, self.disk.reserve())) {
            Some((_, Ok(()))) => {}
            Some((host, Err(error))) => {
                warning = Some(format!(
                    "cannot reserve {}: {error}. If {host} still reaches this disk and is only \
                     paused, power it off, or it writes for a moment when it continues",
                    device.display()
                ));
                self.disk.follow_reservation()?;
            }
            None => self.disk.follow_reservation()?,
        }

        write_claim(&self.dir, &mut self.disk, self.owner.as_ref())?;
        if let Err(error) = self.label.write(&mut self.disk) {
            tracing::warn!("{}: cannot repair a copy of its label: {error}", device.display());
        }
        mount(&attach(&self.disk, &self.label)?, &device, &self.dir).map(|()| warning)
    }
}

fn expect_owner(disk: &mut FileDisk, expected: Option<&Owner>) -> Result<(), OpenOsdError> {
    if Owner::try_read(disk)?.as_ref() == expected {
        return Ok(());
    }
    Err(Refusal("another machine has just claimed this disk".into()).of(disk.path()).into())
}

/// Replaces the owner `seen` by `dir`. Fails if another machine does the same meanwhile.
pub(super) fn write_claim(
    dir: &Path,
    disk: &mut FileDisk,
    seen: Option<&Owner>,
) -> Result<(), OpenOsdError> {
    let id = match owner_id(dir) {
        Some(id) => id,
        None => {
            let random = std::fs::read_to_string("/proc/sys/kernel/random/uuid");
            let id = random.map_err(failed(dir, "cannot get a random ID"))?.trim().to_string();
            set_owner_id(dir, &id).map(|()| id)?
        }
    };
    let (path, own) =
        (disk.path().to_owned(), Owner { id, host: host_name(), attachment: disk.attachment()? });
    expect_owner(disk, seen)?;
    let written = Heartbeat::set_active(disk, true).and_then(|()| own.write(disk));
    written.and_then(|()| disk.flush()).map_err(failed(&path, "cannot record its owner"))?;
    if seen.is_none_or(|seen| seen.attachment != own.attachment) {
        std::thread::sleep(CLAIM_DELAY);
    }
    expect_owner(disk, Some(&own))
}

fn owner_link(dir: &Path) -> PathBuf {
    let dir = dir.canonicalize().unwrap_or_else(|_| dir.into());
    dir.with_file_name(format!(".{}.owner", dir.file_name().unwrap_or_default().display()))
}

pub(super) fn owner_id(dir: &Path) -> Option<String> {
    std::fs::read_link(owner_link(dir)).ok()?.into_os_string().into_string().ok()
}

/// Gives a mount point an ID of the caller's choice, for directories that do not outlast a restart.
pub fn set_owner_id(dir: &Path, id: &str) -> Result<(), OpenOsdError> {
    let link = owner_link(dir);
    forget_owner_id(dir)?;
    std::os::unix::fs::symlink(id, &link).map_err(DirectoryError::io(&link))?;
    Ok(directory::sync_dir(link.parent().unwrap_or(Path::new(".")))?)
}

pub(super) fn forget_owner_id(dir: &Path) -> Result<(), DirectoryError> {
    let link = owner_link(dir);
    match std::fs::remove_file(&link) {
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => Ok(()),
        removed => removed.map_err(DirectoryError::io(&link)),
    }
}

/// The host name of a whole disk's owner. `None` if it was ejected, or never claimed.
pub fn owner_of(device: &Path) -> Option<String> {
    let owner = Owner::read(&mut FileDisk::share(device).ok()?)?;
    (!owner.id.is_empty()).then_some(owner.host)
}

/// Whether a mounted disk was erased, reused or claimed elsewhere since. The kernel's view of its
/// index is outdated then, and even an unmount would write to it.
pub(super) fn is_lost(region: &Region) -> bool {
    let Some(mut disk) = region.disk().and_then(|disk| FileDisk::share(&disk.path()).ok()) else {
        return false;
    };
    let attachments = Owner::read(&mut disk).zip(disk.attachment().ok());
    region.is_fenced()
        || attachments.is_some_and(|(owner, own)| owner.attachment != own)
        || match nacre_store::inspect(&mut disk) {
            Ok(store) => disk.check_intact(store.osd).is_err_and(|error| error.is_refusal()),
            Err(error) => matches!(error, nacre_store::OpenError::NotNacre { .. }),
        }
}

/// Records that this machine has unmounted a disk, and with `is_ejected` that it is not its owner.
/// A failure only makes the next owner wait, or name the disk.
pub(super) fn record_unmount(device: &Path, is_ejected: bool) {
    // If another mount namespace runs the OSD, this fails.
    let Ok(mut disk) = FileDisk::open(device) else { return };
    let owner = Owner::read(&mut disk);
    let is_own = |owner: &Owner| disk.attachment().is_ok_and(|own| own == owner.attachment);
    let Some(owner) = owner.filter(is_own) else { return };
    let _ = Heartbeat::set_active(&mut disk, false);
    if is_ejected {
        let _ = Owner { id: String::new(), ..owner }.write(&mut disk);
    }
    let _ = disk.flush();
}
