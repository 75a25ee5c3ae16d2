//! What a host's commands do differently for encrypted disks.

use super::machine::{Disk, IndexPlace, check_whole_disk_support};
use anyhow::{Context as _, Result, ensure};
use nacre_admin::keys::{Status, disk_id};
use nacre_admin::osd::Osd;
use nacre_admin::status::Versions;
use nacre_client::ErrorCode;
use nacre_console::Context;
use nacre_keys::disk::{Encrypted, lock};
use nacre_keys::unlock::{credential_file, has_code};
use nacre_mon::RecoveryKey;
use nacre_process::background::{Folder, daemons};
use nacre_runtime::disk::BlockDevice;
use nacre_runtime::driver::osd_identity;
use nacre_types::{Feature, Level};
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

/// How long the cluster gets to notice that the previous host of a disk is gone.
const DOWN_TIMEOUT: Duration = Duration::from_secs(30);

/// Whether new disks are encrypted: as `asked`, or else if any OSD of the cluster is.
pub fn is_wanted(context: &Context, asked: Option<bool>) -> Result<bool> {
    let is_allowed = Level::new(context.ask(&Versions {})?.level.into()).has(Feature::Encryption);
    ensure!(
        is_allowed || asked != Some(true),
        "disks can be encrypted only after `nacre upgrade finish`"
    );
    asked.map_or_else(|| Ok(is_allowed && !context.ask(&Status {})?.disks.is_empty()), Ok)
}

/// Fails unless all of these disks can be encrypted here.
pub fn check(disks: &[Disk], index: IndexPlace) -> Result<()> {
    ensure!(
        index != IndexPlace::Directory,
        "an encrypted OSD keeps its index on its disk: leave out --index-in-dir"
    );
    for Disk { device, .. } in disks {
        let is_device = BlockDevice::at(device).is_some();
        ensure!(is_device, "{} is not a block device, so it cannot be encrypted", device.display());
    }
    check_whole_disk_support().and_then(|()| nacre_keys::check_support())
}

/// Unlocks a disk that holds an encrypted member of the cluster, and returns its plaintext.
pub fn unlock_member(context: &Context, disk: &Disk, osds: &[Osd]) -> Result<Option<Disk>> {
    let is_member =
        |found: &Encrypted| osds.iter().any(|osd| disk_id(&osd.uuid) == found.label.disk);
    let Some(found) = Encrypted::at(&disk.device).filter(is_member) else { return Ok(None) };
    ensure!(
        !disk.is_to_be_wiped() || found.plaintext().is_some(),
        "{0} holds osd.{1}, which is a member of this cluster and may have the last copy of data. \
         Nothing was changed. To take it over, give --disk {0}. To overwrite it, run `nacre osd rm \
         osd.{1}` first",
        disk.device.display(),
        found.label.osd
    );
    let deadline = Instant::now() + DOWN_TIMEOUT;
    loop {
        match found.unlock(&context.credentials()?) {
            Err(error) if has_code(&error, &[ErrorCode::Busy]) && Instant::now() < deadline => {
                std::thread::sleep(Duration::from_secs(1));
            }
            unlocked => return Ok(Some(Disk { device: unlocked?, holds: None })),
        }
    }
}

/// Removes a whole disk's mount point. An encrypted one is locked, and this host loses its key.
pub fn release(dir: &Path) -> Result<()> {
    let identity = osd_identity(dir);
    nacre_runtime::driver::remove_mount_point(dir)?;
    if credential_file(dir).exists() {
        nacre_keys::shred(&credential_file(dir))?;
    }
    identity.map_or(Ok(()), |identity| lock(&identity.uuid))
}

pub fn read_keys(path: &Path) -> Result<Vec<RecoveryKey>> {
    let text = std::fs::read(path)
        .and_then(|bytes| nacre_os::text::normalize(&bytes))
        .with_context(|| format!("cannot read {}", path.display()))?;
    let keys = RecoveryKey::find_all(&String::from_utf8_lossy(&text));
    ensure!(!keys.is_empty(), "{} contains no recovery key", path.display());
    Ok(keys)
}

/// Unlocks the disks of the folder's OSDs and `named`, or else all hardware, without the monitors.
pub fn recover_all(folder: &Folder, named: &[PathBuf], keys: &[RecoveryKey]) -> Result<()> {
    let devices: Vec<BlockDevice> = match named {
        [] => BlockDevice::all().into_iter().filter(BlockDevice::is_disk).collect(),
        _ => named.iter().filter_map(|path| BlockDevice::at(path)).collect(),
    };
    let parts = devices.iter().flat_map(BlockDevice::partitions).chain(devices.clone());
    let mut disks = Vec::from_iter(parts.filter_map(|device| Encrypted::at(&device.path())));
    for daemon in daemons(folder)? {
        let dir = folder.dir(&daemon);
        if credential_file(&dir).exists()
            && let Some(disk) = Encrypted::find(&osd_identity(&dir)?.uuid)?
        {
            // An OSD that waits for its key would pass for one that runs and does not answer.
            if disk.plaintext().is_none() {
                crate::services::stop(folder, &[daemon])?;
            }
            disks.push(disk);
        }
    }
    let locked = disks.iter().filter(|disk| disk.plaintext().is_none());
    let mut errors = Vec::from_iter(locked.filter_map(|disk| disk.recover(keys).err()));
    if disks.iter().all(|disk| disk.plaintext().is_none())
        && let Some(error) = errors.pop()
    {
        return Err(error);
    }
    errors.iter().for_each(|error| eprintln!("warning: {error:#}"));
    Ok(())
}
