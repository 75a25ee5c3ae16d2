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
const EXT4_BLOCKS_LOW: usize = 0x4;
const EXT4_LOG_BLOCK_SIZE: usize = 0x18;
const EXT4_BLOCKS_PER_GROUP: usize = 0x20;
const EXT4_STATE: usize = 0x3a;
const EXT4_STATE_CLEAN: u8 = 0x1;
const EXT4_INCOMPAT: usize = 0x60;
const EXT4_INCOMPAT_RECOVER: u8 = 0x4;
const EXT4_RESERVED_DESCRIPTOR_BLOCKS: usize = 0xce;
const EXT4_DESCRIPTOR_SIZE: usize = 0xfe;
const EXT4_BLOCKS_HIGH: usize = 0x150;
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

/// How large an ext4 file system is, and may become.
pub(super) struct Ext4Size {
    pub bytes: u64,
    /// Up to this size, new group descriptors fit into the blocks that are reserved for them.
    pub reserved_bytes: u64,
}

impl Ext4Size {
    /// `None` if the superblock is invalid.
    pub async fn read(device: &Path) -> Result<Option<Ext4Size>, Refusal> {
        Ok(Ext4Size::parse(&read(device, EXT4_OFFSET).await?))
    }

    fn parse(block: &[u8; 1024]) -> Option<Ext4Size> {
        let field = |offset: usize, length: usize| -> u64 {
            block[offset..][..length].iter().rfold(0, |high, byte| high << 8 | u64::from(*byte))
        };
        let blocks: u64 = field(EXT4_BLOCKS_HIGH, 4) << 32 | field(EXT4_BLOCKS_LOW, 4);
        let block_bytes: u64 = 1024 << Some(field(EXT4_LOG_BLOCK_SIZE, 4)).filter(|n| *n <= 6)?;
        let descriptors: u64 = block_bytes / field(EXT4_DESCRIPTOR_SIZE, 2).max(32);
        // What one block of descriptors covers.
        let step: u64 = descriptors * field(EXT4_BLOCKS_PER_GROUP, 4) * block_bytes;
        let bytes: u64 = blocks.checked_mul(block_bytes)?;
        let reserve: u64 = step.checked_mul(field(EXT4_RESERVED_DESCRIPTOR_BLOCKS, 2))?;
        let reserved_bytes: u64 = bytes.checked_next_multiple_of(step)?.checked_add(reserve)?;
        Some(Ext4Size { bytes, reserved_bytes })
    }
}
