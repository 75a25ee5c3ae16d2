//! Grows an unmounted ext4 file system where a mounted one cannot grow.
//!
//! An online resize is journaled, and therefore preferred, but needs `CAP_SYS_RESOURCE`. An offline
//! resize is not journaled. It is done only if it moves no inode and no data, so that `e2fsck` can
//! repair an interrupted one.

use super::file_system::path;
use super::superblock::Ext4Size;
use crate::program::run;
use crate::{Device, Refusal};

const CAP_SYS_RESOURCE: u64 = 1 << 24;

/// Does nothing if the file system fills its device, or can grow once it is mounted. It must have
/// passed [`super::file_system::check`].
pub(super) async fn grow_ext4(device: &Device) -> Result<(), Refusal> {
    if can_resize_online() {
        return Ok(());
    }
    let Some(size) = Ext4Size::read(&device.path).await? else { return Ok(()) };
    if device.bytes <= size.bytes || device.bytes > size.reserved_bytes {
        return Ok(());
    }
    // Without `-f`, resize2fs demands a full check. That creates `lost+found`, and marks the file
    // system as damaged if no inode is free for it.
    run("resize2fs", ["-f", path(&device.path)?]).await?.success().map(drop)
}

fn can_resize_online() -> bool {
    let status: String = std::fs::read_to_string("/proc/self/status").unwrap_or_default();
    let effective: Option<&str> = status.lines().find_map(|line| line.strip_prefix("CapEff:"));
    let bits: Option<u64> = effective.and_then(|hex| u64::from_str_radix(hex.trim(), 16).ok());
    bits.is_none_or(|bits| bits & CAP_SYS_RESOURCE != 0)
}
