//! Grows an unmounted ext4 file system where a mounted one cannot grow.
//!
//! An online resize is journaled, and therefore preferred, but needs `CAP_SYS_RESOURCE`. An offline
//! resize is not journaled. It is done only if it moves no inode and no data, so that `e2fsck` can
//! repair an interrupted one.

use super::file_system::path;
use super::superblock::Ext4Size;
use crate::program::run;
use crate::{Device, Kind, Refusal, Volumes};

const CAP_SYS_RESOURCE: u64 = 1 << 24;

/// Does nothing if the file system fills its device, or can grow once it is mounted. It must have
/// passed [`super::file_system::check`].
pub(super) async fn grow_ext4(volumes: &dyn Volumes, device: &Device) -> Result<(), Refusal> {
    if can_resize_online() {
        return Ok(());
    }
    let Some(size) = Ext4Size::read(&device.path).await? else { return Ok(()) };
    if device.bytes <= size.bytes {
        return Ok(());
    }
    if device.bytes > size.reserved_bytes {
        // An expansion reports its own failure. Nothing else would report that a clone stays small.
        let is_clone: bool = volumes.find(&device.volume).await?.source.is_some();
        let refusal: Refusal = Refusal::new(Kind::OutOfRange, too_large(device, &size));
        return if is_clone { Err(refusal) } else { Ok(()) };
    }
    // Without `-f`, resize2fs demands a full check. That creates `lost+found`, and marks the file
    // system as damaged if no inode is free for it.
    run("resize2fs", ["-f", path(&device.path)?]).await?.success().map(drop)
}

/// What to do about an online resize that the kernel has denied.
pub(super) async fn advice(device: &Device) -> Result<String, Refusal> {
    Ok(match Ext4Size::read(&device.path).await? {
        Some(size) if device.bytes > size.reserved_bytes => too_large(device, &size),
        _ => format!(
            "volume '{}' cannot grow while it is mounted, because ext4 needs CAP_SYS_RESOURCE for \
             that: stop everything that uses it, and mount it again",
            device.name
        ),
    })
}

fn too_large(device: &Device, size: &Ext4Size) -> String {
    format!(
        "ext4 on volume '{}' cannot safely grow beyond {} MiB, because this node lacks \
         CAP_SYS_RESOURCE: use a node that has it. Or take a snapshot, map the \
         image with 'nacre image map', and run resize2fs on its device",
        device.name,
        size.reserved_bytes >> 20
    )
}

fn can_resize_online() -> bool {
    let status: String = std::fs::read_to_string("/proc/self/status").unwrap_or_default();
    let effective: Option<&str> = status.lines().find_map(|line| line.strip_prefix("CapEff:"));
    let bits: Option<u64> = effective.and_then(|hex| u64::from_str_radix(hex.trim(), 16).ok());
    bits.is_none_or(|bits| bits & CAP_SYS_RESOURCE != 0)
}
