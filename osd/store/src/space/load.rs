//! Reads the free space and the sums that `space.rs` has stored.

use super::{Keeper, ROW_BYTES, Space, Stage, data_area, unused};
use crate::allocator::Segment;
use crate::block_usage::BlockUsage;
use crate::codec::Reader;
use crate::index::keys;
use crate::index::state::{self, SpaceMarker};
use crate::omap_usage::OmapUsage;
use crate::{Kv, KvError, Superblock};
use bytes::Bytes;
use nacre_types::ObjectId;
use std::ops::Range;

/// `None` if nothing is stored that fits this device. An error says why the rows cannot be trusted.
pub(crate) fn load<K: Kv>(
    kv: &K,
    superblock: &Superblock,
    reserved: &Range<u64>,
) -> Result<Option<Space>, KvError> {
    let Some(value) = kv.get(keys::SPACE_MARKER)? else { return Ok(None) };
    let marker: SpaceMarker = state::decode(&value).ok_or_else(|| damaged("has a bad marker"))?;
    let free = unused(superblock, reserved);
    // Only a small device changes the size of its segments when it grows.
    if marker.segment_blocks != free.segment_blocks() {
        return Ok(None);
    }

    let mut space = Space {
        total: free.total(),
        free,
        blocks: BlockUsage::default(),
        omaps: OmapUsage::default(),
        patched: Vec::new(),
        keeper: Keeper { stage: Stage::Logging, has_marker: true, ..Keeper::default() },
    };
    space.read_segments(kv, &marker)?;
    space.add_growth(marker.end_block..data_area(superblock).end, reserved);
    space.apply_log(kv, data_area(superblock))?;
    space.read_sums(kv)?;

    // The sums and the free map are kept independently, so a wrong row in either shows here.
    let used: i128 = space.blocks.blocks.values().map(|&blocks| i128::from(blocks)).sum();
    if used + i128::from(space.free.total()) != i128::from(space.total) {
        let (free, total) = (space.free.total(), space.total);
        return Err(damaged(&format!("has {free} of {total} blocks free, but {used} are used")));
    }
    Ok(Some(space))
}

fn damaged(what: &str) -> KvError {
    KvError(format!("its map of free space {what}"))
}

/// Visits the rows of a range. `read` returns `None` for one that is malformed.
fn read_rows<K: Kv>(
    kv: &K,
    range: (&[u8], &[u8]),
    mut read: impl FnMut(&[u8], &[u8]) -> Option<()>,
) -> Result<(), KvError> {
    let mut bad = None;
    kv.scan(range.0, range.1, &mut |key, value| {
        bad = read(key, value).is_none().then(|| damaged(&format!("has a bad row {key:02x?}")));
        bad.is_none()
    })?;
    bad.map_or(Ok(()), Err)
}

/// The slices that are charged for temporary objects. A bad row only shifts usage between PGs.
pub(super) fn read_guests<K: Kv>(kv: &K, usage: &mut BlockUsage) -> Result<(), KvError> {
    kv.scan(keys::GUESTS.0, keys::GUESTS.1, &mut |key, value| {
        let slice = value.try_into().ok().map(u64::from_be_bytes);
        usage.guests.extend(ObjectId::from_key(&key[1..]).zip(slice));
        true
    })
}

impl Space {
    fn read_segments<K: Kv>(&mut self, kv: &K, marker: &SpaceMarker) -> Result<(), KvError> {
        let (blocks, expected) =
            (marker.segment_blocks, marker.end_block.div_ceil(marker.segment_blocks));
        let mut found = 0;
        read_rows(kv, keys::SEGMENTS, |key, value| {
            let index =
                keys::parse_number(key).filter(|&n| n < self.free.segments().len() as u64)?;
            self.free.replace(index as usize, Segment::decode(value, blocks as u16)?);
            found += u64::from(index < expected);
            Some(())
        })?;
        if found != expected {
            return Err(damaged(&format!("has {found} of its {expected} segments")));
        }
        Ok(())
    }

    /// Frees what the device has gained since the last lap. The log has all that was allocated there.
    fn add_growth(&mut self, gained: Range<u64>, reserved: &Range<u64>) {
        self.keeper.changed.extend(self.free.parts(gained.clone()).map(|(segment, ..)| segment));
        self.free.set(gained, true);
        self.free.set(reserved.clone(), false);
    }

    fn apply_log<K: Kv>(&mut self, kv: &K, data: Range<u64>) -> Result<(), KvError> {
        read_rows(kv, keys::SPACE_LOG, |_, value| {
            self.keeper.log_bytes += ROW_BYTES + value.len();
            let mut reader = Reader::new(Bytes::copy_from_slice(value));
            while reader.remaining() > 0 {
                let (first, word) = (reader.varint()?, reader.varint()?);
                let (count, is_free) = (word >> 1, word & 1 == 1);
                let end = first
                    .checked_add(count)
                    .filter(|&end| first >= data.start && end <= data.end)?;
                self.free.set(first..end, is_free);
                self.keeper.note(&self.free, &[(first, count)]);
            }
            Some(())
        })
    }

    fn read_sums<K: Kv>(&mut self, kv: &K) -> Result<(), KvError> {
        read_rows(kv, keys::SUMS, |key, value| {
            let mut reader = Reader::new(Bytes::copy_from_slice(value));
            let (slice, blocks, bytes) =
                (keys::parse_number(key)?, reader.varint()?, reader.varint()?);
            self.blocks.add(slice, blocks.cast_signed(), reader.varint()?.cast_signed());
            self.omaps.bytes.extend((bytes > 0).then_some((slice, bytes)));
            (reader.remaining() == 0).then_some(())
        })?;
        read_guests(kv, &mut self.blocks)
    }
}
