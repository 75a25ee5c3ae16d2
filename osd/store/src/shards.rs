//! Which objects use a shard of an extent map.
//!
//! An object and its clones are a *family*, and use the same shards until one of them writes:
//!
//! ```text
//!   exclusive --clone--> shared --a user writes--> that user has a copy of a new generation
//!       ^                  |
//!       +------------------+ all other users have written or are gone
//! ```
//!
//! A clone therefore costs index space only for the shards that change afterwards. The reference
//! count of a block counts shards, not objects. These rules hold between two operations:
//!
//! - No transaction changes a shard that has other users. So a dirty shard is exclusive.
//! - In a shared shard, all mapped blocks are marked as shared, because a copy will map them too.

use crate::apply::{Change, onode, shard_count};
use crate::codec::{Reader, put_varint};
use crate::index::cache::Object;
use crate::index::keys::ShardKey;
use crate::index::shard::{SHARD_BLOCKS, Shard};
use crate::packed::disk_blocks;
use crate::space::{data_area, is_in_data};
use crate::store::Store;
use crate::{Kv, KvError, StoreError};
use bytes::Bytes;
use nacre_types::{mutant, reached};
use std::collections::btree_map::Entry;

/// Reads a count of the users beyond the first. A count of zero is never stored.
pub(crate) fn decode_users(value: Bytes) -> Option<u64> {
    let mut reader = Reader::new(value);
    reader.varint().filter(|&others| others > 0 && others < 1 << 32 && reader.remaining() == 0)
}

fn key_of(object: &Object, index: u32) -> Option<ShardKey> {
    object.onode.as_ref()?.shard_key(index)
}

fn has_family(object: &Object) -> bool {
    object.onode.as_ref().is_some_and(|onode| onode.family != 0)
}

fn positions(object: &Object) -> std::ops::Range<u32> {
    0..shard_count(object.onode.as_ref().map_or(0, |onode| onode.size))
}

impl<K: Kv> Store<K> {
    fn row_of(&self, shard: ShardKey, key: &[u8]) -> Result<Option<Bytes>, KvError> {
        self.numbered_row(shard.number.max(shard.generation), key)
    }

    pub(crate) fn load_shard(&self, key: ShardKey) -> Result<Option<Box<Shard>>, StoreError> {
        let Some(value) = self.row_of(key, &key.shard())? else { return Ok(None) };
        let corrupt = |why: &str| StoreError::Corrupt(format!("{key} {why}"));
        let shard = Shard::decode(value).ok_or_else(|| corrupt("does not decode"))?;

        // A mount does not read the shards, and a write or a removal would trust their addresses.
        let data = data_area(&self.superblock);
        let is_inside = |&address: &u64| {
            address == 0 || is_in_data(&disk_blocks(address), &data, &self.reserved)
        };
        match shard.blocks.iter().all(is_inside) {
            true => Ok(Some(shard)),
            false => Err(corrupt("maps a block outside the data area")),
        }
    }

    /// A shard of an existing object, empty if there is none. To change it, use `own_shard`.
    pub(crate) fn shard<'a>(
        &self,
        object: &'a mut Object,
        index: u32,
    ) -> Result<&'a mut Shard, StoreError> {
        match object.shards.entry(index) {
            Entry::Occupied(shard) => Ok(shard.into_mut()),
            Entry::Vacant(vacant) => {
                let key = object.onode.as_ref().and_then(|onode| onode.shard_key(index));
                let shard = key.map(|key| self.load_shard(key)).transpose()?.flatten();
                Ok(vacant.insert(shard.unwrap_or_else(Shard::new)))
            }
        }
    }

    /// A shard that the object is about to change, and that it alone uses from now on.
    pub(crate) fn own_shard<'a>(
        &mut self,
        change: &mut Change,
        object: &'a mut Object,
        index: u32,
    ) -> Result<&'a mut Shard, StoreError> {
        if object.dirty_shards.insert(index) {
            if object.onode.as_ref().is_some_and(|onode| onode.compression != 0) {
                onode(object).compression = 0;
            }
            if has_family(object) {
                self.unshare(change, object, index)?;
            }
        }
        self.shard(object, index)
    }

    fn unshare(
        &mut self,
        change: &mut Change,
        object: &mut Object,
        index: u32,
    ) -> Result<(), StoreError> {
        let key = key_of(object, index);
        // This also brings the shard into the cache, from which it is written under its new key.
        let shard = self.shard(object, index)?;

        if let Some(key) = key {
            // An unmarked block proves that the shard is exclusive, and saves a look-up.
            let others = if shard.mapped() & !shard.shared == 0 { self.others(key)? } else { 0 };
            if others == 0 || mutant!(SharedShardChanged) {
                return Ok(());
            }
            reached("store: a shared shard is copied");
            self.set_others(key, others - 1);
            self.count_blocks_of(change, shard)?;
        }

        let generation = self.number();
        assert!(generation > ShardKey::FIRST, "the members of a family have the lower numbers");
        onode(object).set_generation(index, generation);
        Ok(())
    }

    /// The users of a shard beyond the first.
    pub(crate) fn others(&self, key: ShardKey) -> Result<u64, StoreError> {
        let Some(value) = self.row_of(key, &key.users())? else { return Ok(0) };
        decode_users(value)
            .ok_or_else(|| StoreError::Corrupt(format!("the users of {key} do not decode")))
    }

    fn set_others(&mut self, key: ShardKey, others: u64) {
        let mut value = Vec::new();
        put_varint(&mut value, others);
        self.overlay.top().put(key.users(), (others > 0).then(|| value.into()));
    }

    /// Counts the references of one more shard that maps these blocks.
    fn count_blocks_of(&self, change: &mut Change, shard: &Shard) -> Result<(), StoreError> {
        for &block in shard.blocks.iter().filter(|&&block| block != 0 && !mutant!(CloneUncounted)) {
            let extra = self.extra(change, block)?;
            let too_many = || StoreError::Corrupt(format!("block {block} has 2^32 references"));
            *extra = extra.checked_add(1).ok_or_else(too_many)?;
        }
        Ok(())
    }

    /// Encodes the shards that have changed into the gathering layer.
    pub(crate) fn put_shards(&mut self, object: &mut Object) {
        // This keeps the set's memory for the next write.
        while let Some(index) = object.dirty_shards.pop_first() {
            let Some(key) = key_of(object, index) else { continue };
            let shard = &object.shards[&index];
            let value = (!shard.is_empty()).then(|| shard.encode());
            if value.is_none() && has_family(object) {
                onode(object).set_generation(index, 0);
            }
            self.overlay.top().put(key.shard(), value);
        }
    }

    /// Marks all blocks of an exclusive shard as shared. Returns whether it has any.
    fn mark_shared(&self, object: &mut Object, index: u32) -> Result<bool, StoreError> {
        let shard = self.shard(object, index)?;
        let mapped = shard.mapped();
        if std::mem::replace(&mut shard.shared, mapped) != mapped {
            object.dirty_shards.insert(index);
        }
        Ok(mapped != 0)
    }

    /// Makes a new clone another user of its source's shards.
    pub(crate) fn share_shards(
        &mut self,
        source: &mut Object,
        target: &mut Object,
    ) -> Result<(), StoreError> {
        let mut generations = Vec::new();
        for index in positions(source) {
            let mut generation = 0;
            if let Some(key) = key_of(source, index) {
                let others = if has_family(source) { self.others(key)? } else { 0 };
                if others > 0 || self.mark_shared(source, index)? {
                    self.set_others(key, others + u64::from(!mutant!(ShardUserUncounted)));
                    generation = key.generation;
                }
            }
            generations.push(generation);
        }

        // From here on the shards are shared, so what has changed in them must be written first.
        self.put_shards(source);

        if generations.iter().any(|&generation| generation != 0) {
            let family = onode(source).shard_number();
            for member in [onode(source), onode(target)] {
                (member.family, member.generations) = (family, generations.clone());
            }
        }
        Ok(())
    }

    /// Gives a new clone copies of its source's shards, as the earlier levels do.
    pub(crate) fn copy_shards(
        &mut self,
        change: &mut Change,
        source: &mut Object,
        target: &mut Object,
    ) -> Result<(), StoreError> {
        for index in positions(source) {
            if self.mark_shared(source, index)? {
                self.count_blocks_of(change, &source.shards[&index])?;
                target.shards.insert(index, source.shards[&index].clone());
                target.dirty_shards.insert(index);
            }
        }
        Ok(())
    }

    /// Gives up the shards of an object that is being removed. The last user releases the blocks.
    pub(crate) fn drop_shards(
        &mut self,
        change: &mut Change,
        object: &mut Object,
    ) -> Result<(), StoreError> {
        for index in positions(object) {
            let Some(key) = key_of(object, index) else { continue };
            let others = if has_family(object) { self.others(key)? } else { 0 };
            if others > 0 {
                self.set_others(key, others - 1);
                continue;
            }

            let shard = self.shard(object, index)?;
            for at in (0..SHARD_BLOCKS).filter(|&at| shard.blocks[at] != 0) {
                self.release(change, shard.blocks[at], shard.is_shared(at))?;
            }
            if !shard.is_empty() {
                self.overlay.top().put(key.shard(), None);
            }
        }

        // Shards that this transaction emptied before are still in the index.
        for key in object.dirty_shards.iter().filter_map(|&index| key_of(object, index)) {
            self.overlay.top().put(key.shard(), None);
        }
        Ok(())
    }
}
