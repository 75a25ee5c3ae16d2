//! Rebuilds the free space and the sums from all extent maps and onodes.

use super::load::read_guests;
use super::{Keeper, Space, data_area, is_in_data, unused};
use crate::block_usage::BlockUsage;
use crate::index::keys::{self, ShardKey};
use crate::index::overlay::push_run;
use crate::index::shard::{SHARD_BLOCKS, Shard};
use crate::omap_usage::{OmapUsage, slice_of};
use crate::packed::{Unit, disk_blocks};
use crate::shards::decode_users;
use crate::{Kv, OpenError, Superblock};
use bytes::Bytes;
use nacre_types::ObjectId;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

pub(crate) fn scan<K: Kv>(
    kv: &mut K,
    superblock: &Superblock,
    reserved: &Range<u64>,
) -> Result<Space, OpenError> {
    let (mut free, data) = (unused(superblock, reserved), data_area(superblock));
    let total = free.total();
    // By the number in a shard's key, the blocks that the onodes count although they take no space
    // of their own, and those that compression saves.
    let mut repeated: BTreeMap<u64, i64> = BTreeMap::new();
    let mut saved: BTreeMap<u64, i64> = BTreeMap::new();
    let mut patches: BTreeSet<(ShardKey, u8)> = BTreeSet::new();

    each_row(kv, keys::SHARDS, |key, value| {
        let shard = Shard::decode(value).ok_or_else(|| format!("{key} does not decode"))?;
        let (mut runs, mut new) = (Vec::new(), 0);
        for &address in shard.blocks.iter().filter(|&&address| address != 0) {
            let blocks = disk_blocks(address);
            if !is_in_data(&blocks, &data, reserved) {
                return Err(format!("{key} maps block {}, outside the data", blocks.start));
            }
            match Unit::of(address) {
                None => push_run(&mut runs, address, 1),
                Some((unit, _)) if free.set(blocks, false) > 0 => {
                    new += unit.stored;
                    *saved.entry(key.number).or_default() += unit.saved_blocks();
                }
                Some(_) => {}
            }
        }

        new +=
            runs.iter().map(|&(first, count)| free.set(first..first + count, false)).sum::<u64>();
        let seen = i64::from(shard.mapped().count_ones()) - new as i64;
        if seen != 0 {
            *repeated.entry(key.number).or_default() += seen;
        }
        patches.extend(shard.patches.iter().map(|patch| (key, patch.block)));
        Ok(())
    })?;

    each_row(kv, keys::USERS, |key, value| {
        let shard = kv.get(&key.shard()).map_err(|error| error.0)?.and_then(Shard::decode);
        let (shard, others) = shard
            .zip(decode_users(value))
            .ok_or_else(|| format!("the users of {key} are wrong"))?;
        *repeated.entry(key.number).or_default() +=
            others as i64 * i64::from(shard.mapped().count_ones());
        Ok(())
    })?;

    let (mut blocks, mut patched) = (BlockUsage::default(), Vec::new());
    read_guests(kv, &mut blocks)?;
    let guests: BTreeMap<Vec<u8>, u64> =
        blocks.guests.iter().map(|(id, &slice)| (id.key(), slice)).collect();
    let omaps = OmapUsage::load(kv, superblock.level(), |object_key, onode| {
        // All members of a family are charged to one slice, so the first may take the correction.
        let number = onode.shard_number();
        let own = onode.blocks.cast_signed().wrapping_sub(repeated.remove(&number).unwrap_or(0));
        let slice = guests.get(object_key).copied().unwrap_or_else(|| slice_of(object_key));
        blocks.add(slice, own, saved.remove(&number).unwrap_or(0));

        let first = (ShardKey { number, index: 0, generation: 0 }, 0);
        for &(key, at) in patches.range(first..).take_while(|patch| patch.0.number == number) {
            let block = u64::from(key.index) * SHARD_BLOCKS as u64 + u64::from(at);
            let id =
                ObjectId::from_key(object_key).filter(|_| onode.shard_key(key.index) == Some(key));
            patched.extend(id.map(|id| (id, onode.number, block)));
        }
    })?;

    Ok(Space { free, total, blocks, omaps, patched, keeper: Keeper::default() })
}

/// Visits the rows of a range whose keys name shards, until `read` says what is wrong with one.
fn each_row<K: Kv>(
    kv: &K,
    range: (&[u8], &[u8]),
    mut read: impl FnMut(ShardKey, Bytes) -> Result<(), String>,
) -> Result<(), OpenError> {
    let mut result = Ok(());
    kv.scan(range.0, range.1, &mut |key, value| {
        let key = ShardKey::parse(key).ok_or_else(|| format!("the key {key:02x?} does not decode"));
        result = key.and_then(|key| read(key, Bytes::copy_from_slice(value)));
        result.is_ok()
    })?;
    result.map_err(OpenError::IndexCorrupt)
}
