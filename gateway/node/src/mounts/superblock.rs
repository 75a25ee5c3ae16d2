//! Reads the few superblock fields that decide how a file system may be mounted.
//!
//! Layouts: `struct ext4_super_block`, `struct xfs_dsb` and `struct btrfs_super_block` in Linux.

use super::file_system::{FileSystem, path};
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
