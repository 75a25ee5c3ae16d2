//! Brings back an OSD's logical volume after the disk below it was unplugged.
//!
//! LVM leaves such a volume mapped to the device that is gone, also once the disk has returned. It
//! cannot be read to find out whose it is, so each start notes the volume for the rest of this boot.

use crate::disk::{BlockDevice, Region};
use crate::host::system_program;
use std::path::Path;

/// Has a file for each OSD on a logical volume. Its name is the OSD's UUID, and its text the volume's.
const NOTES: &str = "/run/nacre-volumes";
const REFRESH_TIMEOUT: &str = "30s";

fn volume_id(device: &BlockDevice) -> Option<String> {
    match device.attribute("dm/uuid")? {
        id if id.starts_with("CRYPT-") => device.below().iter().find_map(volume_id),
        id => id.starts_with("LVM-").then_some(id),
    }
}

/// Notes the volume that `device` is or decrypts, if any.
pub(super) fn note_volume(osd_uuid: &str, device: &BlockDevice) {
    let Some(id) = volume_id(device) else { return };

    // A pod cannot write there, and has no LVM either.
    let _ = std::fs::create_dir_all(NOTES);
    let _ = std::fs::write(Path::new(NOTES).join(osd_uuid), id);
}

/// Maps the OSD's volume to its disks again if it has lost one. Its index must not be mounted.
pub fn refresh_volume(osd_uuid: &str) {
    let Ok(id) = std::fs::read_to_string(Path::new(NOTES).join(osd_uuid)) else { return };
    let is_stale = |device: &BlockDevice| {
        device.attribute("dm/uuid").as_ref() == Some(&id) && !device.is_attached()
    };
    let stale: Option<BlockDevice> = BlockDevice::all().into_iter().find(is_stale);
    let Some(name) = stale.and_then(|device| device.attribute("dm/name")) else { return };

    // An old mount of the index can outlive its directory, and another host may own the disk by now.
    let path = format!("/dev/mapper/{name}");
    if let Err(error) = Region::fence_all(|disk| volume_id(disk).as_ref() == Some(&id)) {
        tracing::warn!("{path} has lost its disk, and its old index cannot be detached: {error}");
        return;
    }

    // LVM refuses this while the disk is away.
    let arguments = [REFRESH_TIMEOUT, "lvchange", "--refresh", "--activationmode=complete", &path];
    let reason: String = match system_program("timeout").args(arguments).output() {
        Ok(output) if output.status.success() => return,
        Ok(output) => String::from_utf8_lossy(&output.stderr).trim().replace('\n', " "),
        Err(error) => error.to_string(),
    };
    tracing::warn!("{path} has lost its disk, and `lvchange --refresh` fails: {reason}");
}
