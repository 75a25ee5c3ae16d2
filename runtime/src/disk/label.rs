//! The label of a whole disk: a device that holds an OSD's index and keys as well as its store.
//!
//! ```text
//! 0        16 KiB   64 KiB   80 KiB   128 KiB         index_offset
//! super-   label    super-   label    journal, data   ext4: the OSD's    1 MiB
//! block    copy 0   block    copy 1                   directory          unused
//! ```
//!
//! The labels lie in gaps of the store's layout, at a fixed distance from the start, so a device may
//! grow. So do the signature (8 KiB), the owner (72 KiB) and the heartbeat (76 KiB). The end stays
//! unused, so that no stored bytes can look like a signature there.

use super::{FileDisk, OpenDiskError};
use nacre_store::{DiskError, DiskSync as _, OpenError, inspect};
use nacre_types::checksum::BLOCK;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use std::io::{Seek as _, SeekFrom};
use std::os::unix::fs::FileExt as _;
use std::path::Path;

const MAGIC: &[u8; 8] = b"NACREWD1";
const COPIES: [u64; 2] = [16 << 10, 80 << 10];
const MIB: u64 = 1 << 20;

/// The smallest index file system. RocksDB needs room for a checkpoint and a compaction.
pub const INDEX_BYTES_MIN: u64 = 256 * MIB;
/// By default the index gets one part in so many. Extent maps take a thousandth of the data's size;
/// the rest is for omap and compaction.
const INDEX_SHARE: u64 = 25;

/// The default size of the index file system on a device of this size.
pub fn default_index_bytes(capacity_bytes: u64) -> u64 {
    (capacity_bytes / INDEX_SHARE).max(INDEX_BYTES_MIN)
}

/// Says which OSD a whole disk holds, and where its index file system is.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Label {
    pub fsid: String,
    pub osd: u32,
    pub uuid: String,
    /// Also the end of the store, until the device grows.
    pub index_offset: u64,
    pub index_bytes: u64,
    /// False while the disk is being formatted. Such a disk has never held data.
    pub ready: bool,
}

impl Label {
    /// Offset and size of an index of about `index_bytes`; `None` unless the store gets as much.
    pub fn divide(capacity_bytes: u64, index_bytes: u64) -> Option<(u64, u64)> {
        let index_bytes = index_bytes / MIB * MIB;
        let offset = (capacity_bytes / MIB * MIB).checked_sub(index_bytes.checked_add(MIB)?)?;
        (index_bytes >= INDEX_BYTES_MIN && offset + MIB >= index_bytes)
            .then_some((offset, index_bytes))
    }

    /// The OSD whose index is still in its default place, on a disk whose start was erased.
    pub fn erased_osd(path: &Path) -> Option<u32> {
        /// Where ext4 has its label.
        const NAME_OFFSET: u64 = 1024 + 120;
        let (mut file, mut name) = (std::fs::File::open(path).ok()?, [0; 16]);
        let capacity_bytes = file.seek(SeekFrom::End(0)).ok()?;
        let (offset, _) = Label::divide(capacity_bytes, default_index_bytes(capacity_bytes))?;
        file.read_exact_at(&mut name, offset + NAME_OFFSET).ok()?;
        str::from_utf8(&name).ok()?.trim_end_matches('\0').strip_prefix("nacre-osd.")?.parse().ok()
    }

    /// The bytes of the index file system.
    pub(crate) fn index_region(&self) -> std::ops::Range<u64> {
        self.index_offset..self.index_offset.saturating_add(self.index_bytes)
    }

    /// How far the store may reach. On a device that has grown, it continues after the index.
    pub(crate) fn store_end(&self, capacity_bytes: u64) -> u64 {
        let end = (capacity_bytes / MIB * MIB).saturating_sub(MIB);
        if end > self.index_region().end { end } else { self.index_offset }
    }

    /// Reads the label of a device, beside whoever uses it.
    pub fn of(path: &Path) -> Result<Option<Label>, OpenDiskError> {
        Ok(Label::read(&mut FileDisk::look(path)?))
    }

    /// The label of a device that can be read and is completely formatted.
    pub fn of_ready(path: &Path) -> Option<Label> {
        Label::of(path).ok().flatten().filter(|label| label.ready)
    }

    /// A label that an earlier use of the device has left beside another store does not count.
    pub(crate) fn read(disk: &mut FileDisk) -> Option<Label> {
        let copies = COPIES.map(|at| decode_block::<Label>(MAGIC, &disk.read_at(at, BLOCK).ok()?));
        let label = copies.into_iter().flatten().max_by_key(|label| label.ready)?;
        match inspect(disk) {
            Ok(store) if store.osd_uuid != label.uuid => None,
            Err(OpenError::NotNacre { .. }) if label.ready => None,
            _ => Some(label),
        }
    }

    /// Writes the copies that differ from this label, one after the other.
    pub(crate) fn write(&self, disk: &mut FileDisk) -> Result<(), DiskError> {
        let block = encode_block(MAGIC, self);
        for offset in COPIES {
            if !disk.read_at(offset, BLOCK).is_ok_and(|old| old == block) {
                disk.write_at(offset, &block)?;
                disk.flush()?;
            }
        }
        Ok(())
    }
}

/// Magic, CRC-32 of the rest of the block, JSON padded with spaces.
pub(super) fn encode_block(magic: &[u8; 8], value: &impl Serialize) -> Vec<u8> {
    let mut body = serde_json::to_vec(value).expect("a record has only strings and numbers");
    assert!(body.len() <= BLOCK - 12, "a record fits into one block");
    body.resize(BLOCK - 12, b' ');
    [&magic[..], &crc32fast::hash(&body).to_le_bytes(), &body].concat()
}

pub(super) fn decode_block<T: DeserializeOwned>(magic: &[u8; 8], block: &[u8]) -> Option<T> {
    let (crc, body) = block.strip_prefix(magic)?.split_first_chunk::<4>()?;
    let is_intact = crc32fast::hash(body) == u32::from_le_bytes(*crc);
    serde_json::from_slice(body).ok().filter(|_| is_intact)
}
