//! Reads the few superblock fields that decide how a file system may be mounted.
//!
//! Layouts: `struct ext4_super_block`, `struct xfs_dsb` and `struct btrfs_super_block` in Linux.

use super::file_system::{FileSystem, Found, path};
use crate::program::{Output, run};
use crate::{Refusal, aside};
use std::fs::File;
use std::os::unix::fs::FileExt as _;
use std::path::{Path, PathBuf};

const EXT4_OFFSET: u64 = 1024;
const EXT4_STATE: usize = 0x3a;
const EXT4_STATE_CLEAN: u8 = 0x1;
const EXT4_INCOMPAT: usize = 0x60;
const EXT4_INCOMPAT_RECOVER: u8 = 0x4;
const XFS_MAGIC: &[u8] = b"XFSB";
const XFS_IN_PROGRESS: usize = 0x7e;
pub(super) const BTRFS_OFFSET: u64 = 64 << 10;
const BTRFS_LOG_ROOT: usize = 0x60;

/// Reads `N` bytes of a device.
pub(super) async fn read<const N: usize>(device: &Path, offset: u64) -> Result<[u8; N], Refusal> {
    let device: PathBuf = device.to_owned();
    aside(move || {
        let mut bytes: [u8; N] = [0; N];
        let read = File::open(&device).and_then(|file| file.read_exact_at(&mut bytes, offset));
        let what: String = format!("cannot read {}", device.display());
        read.map(|()| bytes).map_err(|error| Refusal::internal(&what, error))
    })
    .await
}

/// Whether a device looks as an interrupted mkfs leaves it. `mkfs.ext4` and `mkfs.btrfs` write
/// their signature last and leave the first sector zero; `mkfs.xfs` clears a flag last.
pub(super) async fn is_unfinished(found: &Found, device: &Path) -> Result<bool, Refusal> {
    let sector: [u8; 512] = read(device, 0).await?;
    Ok(match found {
        Found::Nothing | Found::FileSystem(FileSystem::Xfs) if sector.starts_with(XFS_MAGIC) => {
            sector[XFS_IN_PROGRESS] != 0
        }
        Found::Nothing => sector == [0; 512],
        Found::FileSystem(_) | Found::Other(_) => false,
    })
}

/// Whether an unmounted file system has changes in its journal that must be replayed.
pub(super) async fn is_dirty(kind: FileSystem, device: &Path) -> Result<bool, Refusal> {
    match kind {
        FileSystem::Ext4 => {
            let block: [u8; 1024] = read(device, EXT4_OFFSET).await?;
            // Without a journal only the state shows a missing unmount.
            Ok(block[EXT4_INCOMPAT] & EXT4_INCOMPAT_RECOVER != 0
                || block[EXT4_STATE] & EXT4_STATE_CLEAN == 0)
        }
        FileSystem::Btrfs => {
            let block: [u8; 1024] = read(device, BTRFS_OFFSET).await?;
            Ok(block[BTRFS_LOG_ROOT..][..8] != [0; 8])
        }
        // The superblock does not say: the log has to be searched for its head.
        FileSystem::Xfs => {
            let output: Output = run("xfs_logprint", ["-t", path(device)?]).await?;
            let state = output.out.lines().find_map(|line| line.split_once("state: "));
            match state.map(|(_, state)| state.trim()) {
                Some("<CLEAN>") => Ok(false),
                Some("<DIRTY>") => Ok(true),
                _ => Err(output.refusal()),
            }
        }
    }
}
