//! A read-only view of a writable raw device: a read-only loop device on top of it.
//!
//! A read-only bind mount does not stop writes to a device node. A volume has at most one such
//! view, which stays until the volume is unstaged. It is found again through sysfs, so a daemon
//! that dies leaks none.

use super::file_system::path;
use crate::kernel::BlockDevice;
use crate::program::run;
use crate::{Device, Refusal};
use std::fs;
use std::path::{Path, PathBuf};

/// The view of a device, if it has one.
pub(super) fn find(device: &Device) -> Result<Option<BlockDevice>, Refusal> {
    view_of(&device.path)
}

/// The same by the device's path.
pub(crate) fn view_of(device: &Path) -> Result<Option<BlockDevice>, Refusal> {
    let failed = |error| Refusal::internal("cannot list /sys/block", error);
    let name: &Path = device.strip_prefix("/dev").unwrap_or(device);
    // For a dm-crypt mapping, losetup prefers the node in /dev/mapper.
    let mapped = fs::read_to_string(Path::new("/sys/block").join(name).join("dm/name"));
    let mapped: Option<PathBuf> = mapped.ok().map(|it| Path::new("mapper").join(it.trim_end()));
    for entry in fs::read_dir("/sys/block").map_err(failed)? {
        let entry: fs::DirEntry = entry.map_err(failed)?;
        let read = |file: &str| fs::read_to_string(entry.path().join(file)).unwrap_or_default();
        let backing: PathBuf = read("loop/backing_file").trim_end().into();
        // Without "/dev" if the container that created the view has ended.
        let is_on_top: bool = backing == device
            || backing == Path::new("/").join(name)
            || mapped.as_ref().is_some_and(|node| backing.ends_with(node));
        if is_on_top && read("ro").trim_end() == "1" {
            return Ok(Some(BlockDevice::now(&entry.file_name().to_string_lossy())));
        }
    }
    Ok(None)
}

/// A node through which the device cannot be written. Creates the view if it is needed.
pub(super) async fn node(device: &Device) -> Result<PathBuf, Refusal> {
    if device.read_only {
        return Ok(device.path.clone());
    }
    match find(device)? {
        Some(view) => Ok(view.path()),
        None => Ok(BlockDevice::of_file(&device.path, true).await?.path()),
    }
}

/// Gives the view the size of its device.
pub(super) async fn grow(device: &Device) -> Result<(), Refusal> {
    let Some(view) = find(device)? else { return Ok(()) };
    run("losetup", ["--set-capacity", path(&view.path())?]).await?.success().map(drop)
}

/// Removes the view. `InUse` while it is open or bound to a path.
pub(super) async fn remove(device: &Device) -> Result<(), Refusal> {
    match find(device)? {
        Some(view) => view.detach().await,
        None => Ok(()),
    }
}
