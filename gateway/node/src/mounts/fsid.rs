//! Gives a btrfs clone a UUID of its own.
//!
//! Before Linux 6.7 the kernel takes two devices with one UUID for the same file system, and does
//! not mount a clone beside its source. The change is that of `btrfstune -m`: the old UUID moves to
//! `metadata_uuid`, so only the superblocks change. `btrfstune` itself cannot be used, because it
//! commits a transaction, which invalidates the unreplayed log of a snapshot.
//!
//! The new UUID is derived from the volume's id, so the change may be repeated on any machine. A
//! machine that has the file system mounted read-only is not affected.

use super::superblock::{self, BTRFS_OFFSET};
use crate::{Refusal, Volume, aside};
use crc_fast::{CrcAlgorithm, checksum};
use siphasher::sip128::SipHasher;
use std::fs::File;
use std::io;
use std::ops::Range;
use std::os::unix::fs::FileExt as _;
use std::path::{Path, PathBuf};

const BYTES: usize = 4096;
/// The kernel reads only the last of these, so it is written last.
const COPIES: [u64; 3] = [256 << 30, 64 << 20, BTRFS_OFFSET];
const CHECKSUM: Range<usize> = 0..4;
const CHECKSUMMED: Range<usize> = 0x20..BYTES;
const FSID: Range<usize> = 0x20..0x30;
/// The upper half of the flags: seed device, unfinished `btrfstune`, and the like.
const SPECIAL_FLAGS: Range<usize> = 0x3c..0x40;
const MAGIC: Range<usize> = 0x40..0x48;
const DEVICE_COUNT: Range<usize> = 0x88..0x90;
/// The byte and the bit of `BTRFS_FEATURE_INCOMPAT_METADATA_UUID`.
const METADATA_UUID_FLAG: (usize, u8) = (0xbd, 0x4);
const METADATA_UUID: usize = 0x23b;

type Superblock = [u8; BYTES];

fn fsid_of(volume: &Volume) -> [u8; 16] {
    SipHasher::new().hash(volume.id.as_bytes()).as_bytes()
}

fn checksum_of(block: &Superblock) -> [u8; 4] {
    (checksum(CrcAlgorithm::Crc32Iscsi, &block[CHECKSUMMED]) as u32).to_le_bytes()
}

/// Whether this is an intact superblock as the driver's mkfs writes it: one device, CRC-32C.
fn is_ordinary(block: &Superblock) -> bool {
    block[MAGIC] == *b"_BHRfS_M"
        && block[CHECKSUM] == checksum_of(block)
        && block[SPECIAL_FLAGS] == [0; 4]
        && block[DEVICE_COUNT] == 1u64.to_le_bytes()
}

/// Whether the btrfs on a device is a clone that still has the UUID of its source.
pub(super) async fn is_inherited(volume: &Volume, device: &Path) -> Result<bool, Refusal> {
    if volume.source.is_none() {
        return Ok(false);
    }
    let block: Superblock = superblock::read(device, BTRFS_OFFSET).await?;
    Ok(is_ordinary(&block) && block[FSID] != fsid_of(volume))
}

/// Replaces an inherited UUID. The device must be writable and not mounted.
pub(super) async fn make_unique(volume: &Volume, device: &Path) -> Result<(), Refusal> {
    if !is_inherited(volume, device).await? {
        return Ok(());
    }
    let (device, fsid): (PathBuf, [u8; 16]) = (device.to_owned(), fsid_of(volume));
    aside(move || {
        let what: String = format!("cannot change the btrfs UUID of {}", device.display());
        rewrite(&device, fsid).map_err(|error| Refusal::internal(&what, error))
    })
    .await
}

fn rewrite(device: &Path, fsid: [u8; 16]) -> io::Result<()> {
    let file: File = File::options().read(true).write(true).open(device)?;
    for offset in COPIES {
        let mut block: Superblock = [0; BYTES];
        match file.read_exact_at(&mut block, offset) {
            Err(error) if error.kind() == io::ErrorKind::UnexpectedEof => continue,
            read => read?,
        }
        if !is_ordinary(&block) {
            continue;
        }
        let (byte, bit): (usize, u8) = METADATA_UUID_FLAG;
        if block[byte] & bit == 0 {
            block.copy_within(FSID, METADATA_UUID);
            block[byte] |= bit;
        }
        block[FSID].copy_from_slice(&fsid);
        let sum: [u8; 4] = checksum_of(&block);
        block[CHECKSUM].copy_from_slice(&sum);
        file.write_all_at(&block, offset)?;
        file.sync_all()?;
    }
    Ok(())
}
