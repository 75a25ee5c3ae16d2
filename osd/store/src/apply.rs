//! Applying a transaction: to the cache and the gathering layer at once, to the disk and the index
//! when it commits.
//!
//! An object is taken out of the cache at its first operation, changed in memory, and encoded once
//! at the end, whatever the number of operations. A transaction cannot be refused half-way, so what
//! may fail is either foreseen (space) or ends the store (an index that cannot be read).

use crate::index::cache::Object;
use crate::index::keys;
use crate::index::onode::Onode;
use crate::index::overlay::push_run;
use crate::index::references::{CHUNK_BLOCKS, References};
use crate::index::shard::SHARD_BLOCKS;
use crate::packed::{Unit, disk_blocks, is_packed};
use crate::store::Store;
use crate::{Kv, StoreError, meta_of};
use bytes::Bytes;
use nacre_types::checksum::BLOCK_U64;
use nacre_types::{Feature, ObjectId, mutant};
use nacre_wire::Transaction;
use nacre_wire::transaction::{Op, Pair};
use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::ops::Range;

/// What a transaction under way has changed apart from its objects.
#[derive(Default)]
pub(crate) struct Change {
    pub references: BTreeMap<u64, References>,
    /// Space is short: data overwrites its own blocks through the journal instead of going to fresh
    /// ones.
    pub tight: bool,
    /// Data bytes this transaction has put into the journal.
    pub payload_bytes: usize,
    /// Blocks allocated less blocks freed, until an object is charged for them.
    pub blocks: i64,
    /// The same for the blocks that compression saves.
    pub saved: i64,
}

impl<K: Kv> Store<K> {
    pub(crate) fn apply(&mut self, transaction: &Transaction) -> Result<(), StoreError> {
        let blocks: u64 =
            transaction.writes().iter().map(|d| d.bytes.len() as u64 / BLOCK_U64 + 2).sum();
        let mut change =
            Change { tight: blocks > self.allocator.free_blocks(), ..Change::default() };
        let slots = slots(transaction.objects());
        let mut objects: Vec<Option<Box<Object>>> = Vec::new();
        objects.resize_with(transaction.objects().len(), || None);
        let mut writes = transaction.writes().iter();
        for op in transaction.ops() {
            self.apply_op(&mut change, transaction, op, &slots, &mut objects, &mut writes)?;
        }
        for share in transaction.shares() {
            let (from, to) = (slots[share.from as usize], slots[share.to as usize]);
            if from != to {
                let mut source = self.open(transaction, &mut objects, from)?;
                let mut target = self.open(transaction, &mut objects, to)?;
                let id = transaction.object(share.to);
                self.share(&mut change, &mut source, (id, &mut target), &share.extents)?;
                (objects[from], objects[to]) = (Some(source), Some(target));
            }
        }
        for (at, object) in objects.into_iter().enumerate() {
            if let Some(object) = object {
                self.omap_usage.put_back(transaction.object(at as u32), &object);
                self.close(transaction.object(at as u32), object);
            }
        }
        self.finish(change);
        Ok(())
    }

    /// Encodes the reference counts and sums of usage that a transaction has changed.
    pub(crate) fn finish(&mut self, change: Change) {
        self.put_changed_sums();
        for (chunk, references) in change.references {
            self.overlay.top().put(keys::references(chunk), references.encode());
            self.references.put(chunk, references);
        }
    }

    fn apply_op<'t>(
        &mut self,
        change: &mut Change,
        transaction: &'t Transaction,
        op: &Op,
        slots: &[usize],
        objects: &mut [Option<Box<Object>>],
        writes: &mut impl Iterator<Item = &'t nacre_wire::Data>,
    ) -> Result<(), StoreError> {
        let pg = meta_of(op, transaction.pg());
        let index = match op {
            Op::Create(o) | Op::Remove(o) | Op::OmapClear(o) => o.object,
            Op::Write(o) | Op::Zero(o) => o.object,
            Op::Truncate(o) => o.object,
            Op::SetAttrs(o) | Op::OmapSet(o) => o.object,
            Op::RemoveAttrs(o) | Op::OmapRemove(o) => o.object,
            Op::Clone(o) | Op::CloneData(o) | Op::OmapMove(o) | Op::Rename(o) => {
                let (from, to) = (slots[o.from as usize], slots[o.to as usize]);
                if from == to {
                    return Ok(());
                }
                let mut source = self.open(transaction, objects, from)?;
                let mut target = self.open(transaction, objects, to)?;
                if !matches!(op, Op::OmapMove(_)) {
                    let (from, to) = (transaction.object(o.from), transaction.object(o.to));
                    self.remove(change, to, &mut target)?;
                    match (&source.onode, op) {
                        (None, _) => {}
                        (Some(onode), Op::Rename(_)) => {
                            self.block_usage.renamed(from, to, onode.blocks as i64)
                        }
                        (Some(_), _) => self.block_usage.cloned(from, to),
                    }
                }
                match op {
                    Op::Clone(_) => {
                        self.clone_into(change, &mut source, &mut target)?;
                        self.copy_omap(&source, &mut target)?;
                    }
                    Op::CloneData(_) => self.clone_into(change, &mut source, &mut target)?,
                    Op::OmapMove(_) => self.omap_move(&mut source, &mut target)?,
                    _ => rename_into(&mut source, &mut target),
                }
                (objects[from], objects[to]) = (Some(source), Some(target));
                return Ok(());
            }
            Op::MetaSet(pairs) | Op::IndexSet(pairs) => {
                let layer = self.overlay.top();
                for pair in &pairs.pairs {
                    // A copy: until a checkpoint it must not keep the frame that brought it.
                    layer.put(keys::meta(pg, &pair.key), Some(Bytes::copy_from_slice(&pair.value)));
                }
                return Ok(());
            }
            Op::MetaRemove(names) | Op::IndexRemove(names) => {
                let layer = self.overlay.top();
                names.keys.iter().for_each(|key| layer.put(keys::meta(pg, key), None));
                return Ok(());
            }
            Op::MetaRemoveRange(range) => {
                let (first, end) = (keys::meta(pg, &range.first), keys::meta(pg, &range.end));
                self.overlay.top().remove_range(first, end);
                return Ok(());
            }
        };
        let slot = slots[index as usize];
        let mut object = self.open(transaction, objects, slot)?;
        match op {
            Op::Create(_) => self.ensure(&mut object),
            Op::Write(extent) => {
                let data = writes.next().expect("a transaction has data for each write");
                self.write(change, transaction.object(index), &mut object, extent.offset, data)?;
            }
            Op::Zero(extent) => {
                self.zero(
                    change,
                    transaction.object(index),
                    &mut object,
                    extent.offset,
                    extent.length,
                )?;
            }
            Op::Truncate(to) => {
                self.truncate(change, transaction.object(index), &mut object, to.size)?
            }
            Op::Remove(_) => self.remove(change, transaction.object(index), &mut object)?,
            Op::SetAttrs(set) => {
                self.ensure(&mut object);
                for Pair { key, value } in &set.pairs {
                    onode(&mut object).copy_attr(key, value);
                }
            }
            Op::RemoveAttrs(names) if object.onode.is_some() => {
                names.keys.iter().for_each(|key| onode(&mut object).remove_attr(key));
            }
            Op::OmapSet(set) => {
                self.ensure(&mut object);
                let is_new: bool = onode(&mut object).omap == 0;
                if is_new {
                    onode(&mut object).omap = self.number();
                }
                for pair in &set.pairs {
                    self.put_omap(&mut object, &pair.key, Some(&pair.value), is_new)?;
                }
            }
            Op::OmapRemove(names) if object.onode.as_ref().is_some_and(|o| o.omap != 0) => {
                for key in &names.keys {
                    self.put_omap(&mut object, key, None, false)?;
                }
            }
            Op::OmapClear(_) if mutant!(OmapClearForgotten) => {}
            Op::OmapClear(_) => self.omap_clear(&mut object)?,
            _ => {}
        }
        self.block_usage.settle(transaction.object(index), change);
        objects[slot] = Some(object);
        Ok(())
    }

    /// Takes an object to work on: from this transaction, the cache, or the index.
    fn open(
        &mut self,
        transaction: &Transaction,
        objects: &mut [Option<Box<Object>>],
        slot: usize,
    ) -> Result<Box<Object>, StoreError> {
        if let Some(object) = objects[slot].take() {
            return Ok(object);
        }
        let id = transaction.object(slot as u32);
        let object = self.load(id)?;
        self.omap_usage.take(id, &object);
        Ok(object)
    }

    pub(crate) fn load(&mut self, id: &ObjectId) -> Result<Box<Object>, StoreError> {
        if let Some(object) = self.cache.take(id) {
            return Ok(object);
        }
        Ok(Box::new(Object { onode: self.load_onode(id)?, ..Object::default() }))
    }

    pub(crate) fn load_onode(&self, id: &ObjectId) -> Result<Option<Onode>, StoreError> {
        let Some(value) = self.overlay.get(&self.kv, &keys::onode(id))? else { return Ok(None) };
        match Onode::load(&value) {
            Some(onode) => Ok(Some(onode)),
            None => Err(StoreError::Corrupt(format!("the onode of {id} does not decode"))),
        }
    }

    /// Encodes what has changed into the gathering layer and gives the object back to the cache.
    pub(crate) fn close(&mut self, id: &ObjectId, mut object: Box<Object>) {
        self.put_shards(&mut object);
        if std::mem::take(&mut object.dirty) {
            self.overlay.top().put(keys::onode(id), object.onode.as_ref().map(Onode::store));
            self.listings.note(id, object.onode.is_some());
        }
        self.cache.put(id, object);
    }

    pub(crate) fn number(&mut self) -> u64 {
        self.next_number += 1;
        self.next_number - 1
    }

    /// Makes the object exist.
    pub(crate) fn ensure(&mut self, object: &mut Object) {
        if object.onode.is_none() {
            object.onode = Some(Onode { number: self.number(), ..Onode::default() });
            object.dirty = true;
        }
    }

    fn remove(
        &mut self,
        change: &mut Change,
        id: &ObjectId,
        object: &mut Object,
    ) -> Result<(), StoreError> {
        if object.onode.is_none() {
            return Ok(());
        }
        self.drop_shards(change, object)?;
        self.omap_clear(object)?;
        self.block_usage.settle(id, change);
        self.block_usage.removed(id, 0);
        *object = Object { dirty: true, ..Object::default() };
        Ok(())
    }

    fn omap_clear(&mut self, object: &mut Object) -> Result<(), StoreError> {
        let Some(number) = object.onode.as_ref().map(|o| o.omap).filter(|&n| n != 0) else {
            return Ok(());
        };
        onode(object).omap = 0;
        onode(object).omap_bytes = None;
        let (first, end) = keys::omap_range(number);
        self.overlay.top().remove_range(first, end);
        Ok(())
    }

    fn omap_move(&mut self, source: &mut Object, target: &mut Object) -> Result<(), StoreError> {
        self.ensure(target);
        self.omap_clear(target)?;
        if source.onode.as_ref().is_some_and(|from| from.omap != 0) {
            onode(target).omap = std::mem::take(&mut onode(source).omap);
            onode(target).omap_bytes = onode(source).omap_bytes.take();
        }
        Ok(())
    }

    fn copy_omap(&mut self, source: &Object, target: &mut Object) -> Result<(), StoreError> {
        let Some(from) = source.onode.as_ref().map(|from| from.omap).filter(|&from| from != 0)
        else {
            return Ok(());
        };
        let to = self.number();
        onode(target).omap = to;
        onode(target).omap_bytes = source.onode.as_ref().and_then(|from| from.omap_bytes);
        let (first, end) = keys::omap_range(from);
        let mut pairs = Vec::new();
        self.overlay.scan(&self.kv, &first, &end, &mut |key, value| {
            let key = keys::omap(to, &key[keys::HEAD_BYTES..]);
            pairs.push((key, Bytes::copy_from_slice(value)));
            true
        })?;
        let layer = self.overlay.top();
        pairs.into_iter().for_each(|(key, value)| layer.put(key, Some(value)));
        Ok(())
    }

    /// Without the omap.
    fn clone_into(
        &mut self,
        change: &mut Change,
        source: &mut Object,
        target: &mut Object,
    ) -> Result<(), StoreError> {
        let Some(from) = source.onode.clone() else { return Ok(()) };
        let (number, generations) = (self.number(), Vec::new());
        target.onode =
            Some(Onode { number, omap: 0, omap_bytes: None, family: 0, generations, ..from });
        target.dirty = true;
        match self.superblock.level().has(Feature::SharedShards) {
            true => self.share_shards(source, target),
            false => self.copy_shards(change, source, target),
        }
    }

    /// The count of a block's extra references, to be changed.
    pub(crate) fn extra<'c>(
        &self,
        change: &'c mut Change,
        block: u64,
    ) -> Result<&'c mut u32, StoreError> {
        let block = disk_blocks(block).start;
        let chunk = block / CHUNK_BLOCKS;
        let references = match change.references.entry(chunk) {
            Entry::Occupied(references) => references.into_mut(),
            Entry::Vacant(vacant) => {
                let known = self.references.get(chunk).cloned();
                vacant.insert(known.map_or_else(|| self.load_references(chunk), Ok)?)
            }
        };
        Ok(&mut references.extra[(block % CHUNK_BLOCKS) as usize])
    }

    fn load_references(&self, chunk: u64) -> Result<References, StoreError> {
        match self.overlay.get(&self.kv, &keys::references(chunk))? {
            None => Ok(References::new()),
            Some(value) => References::decode(value).ok_or_else(|| {
                StoreError::Corrupt(format!("the reference counts of chunk {chunk} do not decode"))
            }),
        }
    }

    /// Whether others refer to the block too, or it is packed.
    pub(crate) fn is_shared(
        &self,
        change: &mut Change,
        block: u64,
        flag: bool,
    ) -> Result<bool, StoreError> {
        Ok(flag && (is_packed(block) || *self.extra(change, block)? > 0))
    }

    /// Gives up one reference to a block; frees it if that was the last.
    pub(crate) fn release(
        &mut self,
        change: &mut Change,
        block: u64,
        flag: bool,
    ) -> Result<(), StoreError> {
        if flag {
            let extra = self.extra(change, block)?;
            if *extra > 0 {
                *extra -= 1;
                return Ok(());
            }
        }
        let Range { start, end } = disk_blocks(block);
        change.blocks -= (end - start) as i64;
        change.saved -= Unit::of(block).map_or(0, |(unit, _)| unit.saved_blocks());
        push_run(&mut self.overlay.top().freed, start, end - start);
        Ok(())
    }
}

/// The onode of an object that exists, to be changed.
pub(crate) fn onode(object: &mut Object) -> &mut Onode {
    object.dirty = true;
    object.onode.as_mut().expect("the object was made to exist")
}

fn rename_into(source: &mut Object, target: &mut Object) {
    if source.onode.is_none() {
        return;
    }
    *target = std::mem::take(source);
    (source.dirty, target.dirty) = (true, true);
}

pub(crate) fn shard_count(size: u64) -> u32 {
    size.div_ceil(BLOCK_U64 * SHARD_BLOCKS as u64) as u32
}

/// For each index of the object table the first that names the same object.
fn slots(objects: &[ObjectId]) -> Vec<usize> {
    if objects.len() <= 4 {
        let first = |at: usize| objects[..at].iter().position(|o| *o == objects[at]).unwrap_or(at);
        return (0..objects.len()).map(first).collect();
    }
    let mut seen = BTreeMap::new();
    objects.iter().enumerate().map(|(at, object)| *seen.entry(object).or_insert(at)).collect()
}
