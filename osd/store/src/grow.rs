//! Extends a store over a device that has become larger.
//!
//! Only the superblock changes, and the mount frees what is new. A region that the store must skip is
//! durable in the index before a superblock includes it.

use crate::index::keys;
use crate::index::state::{self, Identity};
use crate::mount::read_identity;
use crate::{DiskSync, Kv, KvOp, OpenError, Store, Superblock, inspect};
use nacre_types::Feature;
use nacre_types::checksum::BLOCK_U64;
use std::ops::Range;

/// Extends an unmounted store to the end of its device, and returns whether it grew. The store
/// never uses the bytes `reserved`, which must lie beyond its original end. A store of the first
/// level stays as it is.
pub fn grow<K: Kv>(
    disk: &mut dyn DiskSync,
    kv: &mut K,
    reserved: Option<Range<u64>>,
) -> Result<bool, OpenError> {
    let old = inspect(disk)?;
    let (first, end) = (old.data_offset / BLOCK_U64, disk.capacity_bytes() / BLOCK_U64);
    let old_end = first + old.data_blocks;
    let reserved = reserved.map(|bytes| bytes.start / BLOCK_U64..bytes.end.div_ceil(BLOCK_U64));
    let taken_to = reserved.as_ref().map_or(0, |blocks| blocks.end).max(old_end);
    if !old.level().has(Feature::DiskGrowth) || end <= taken_to {
        return Ok(false);
    }
    let identity = read_identity(kv, &old)?;
    if let Some(blocks) = reserved {
        let known = identity.reserved();
        if blocks != known && (blocks.start < old_end || !known.is_empty()) {
            let text = format!("it reserves the blocks {known:?}, but the device needs {blocks:?}");
            return Err(OpenError::IndexCorrupt(text));
        }
        let identity =
            Identity { reserved_start: blocks.start, reserved_end: blocks.end, ..identity };
        kv.write(vec![KvOp::Put {
            key: keys::IDENTITY.to_vec(),
            value: state::encode(&identity),
        }])?;
        kv.flush_sync()?;
    }
    // A torn write of one copy must leave the other one intact.
    old.rewrite_stale_copy(disk)?;
    disk.flush()?;
    Superblock { data_blocks: end - first, generation: old.generation + 1, ..old }.write(disk)?;
    Ok(true)
}

impl<K: Kv> Store<K> {
    /// The bytes of the device that belong to the store, with superblocks and journal.
    pub fn capacity_bytes(&self) -> u64 {
        self.superblock.data_offset + self.allocator.total_blocks() * BLOCK_U64
    }
}
