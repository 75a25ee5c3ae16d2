//! How many bytes the omaps of each PG have.
//!
//! From level 2, an onode records the bytes of its omap's keys and values. The sums are kept in
//! memory, and `space.rs` stores them or rebuilds them at mount. An omap of level 1 is counted at its
//! first change, or at the next mount.

use crate::index::cache::Object;
use crate::index::keys;
use crate::index::onode::Onode;
use crate::store::Store;
use crate::{Kv, KvError, KvOp, StoreError};
use nacre_types::{Feature, Level, ObjectId, PgId};
use std::collections::BTreeMap;

/// Bytes by pool and by the 16 bits of the hash that select among the most PGs a pool can have.
#[derive(Debug, Default)]
pub(crate) struct OmapUsage {
    pub bytes: BTreeMap<u64, u64>,
    /// The slices that the transaction under way has changed.
    pub changed: Vec<u64>,
    /// An omap of level 1 may be missing from the sums, until a mount counts it.
    pub is_partial: bool,
}

pub(crate) fn slice_of(object_key: &[u8]) -> u64 {
    object_key.first_chunk().map_or(0, |head| u64::from_be_bytes(*head) >> 16)
}

pub(crate) fn slices_of(pg: PgId, pg_num: u32) -> std::ops::Range<u64> {
    let (first, end) = ObjectId::pg_key_range(pg, pg_num);
    slice_of(&first)..slice_of(&end)
}

fn counted(object: &Object) -> Option<u64> {
    object.onode.as_ref()?.omap_bytes
}

pub(crate) fn pair_bytes(key: &[u8], value: &[u8]) -> u64 {
    (key.len() - keys::HEAD_BYTES + value.len()) as u64
}

impl OmapUsage {
    /// Sums the onodes, after counting the omaps of level 1. `visit` gets each onode with its
    /// object's key, so that a mount scans them only once.
    pub fn load<K: Kv>(
        kv: &mut K,
        level: Level,
        mut visit: impl FnMut(&[u8], &Onode),
    ) -> Result<OmapUsage, KvError> {
        let (mut usage, mut uncounted) = (OmapUsage::default(), Vec::new());
        kv.scan(keys::ONODES.0, keys::ONODES.1, &mut |key, value| {
            // A damaged onode is reported by whoever uses its object.
            let Some(onode) = Onode::load(value) else { return true };
            visit(&key[1..], &onode);
            usage.is_partial |= onode.omap != 0 && !level.has(Feature::OmapUsage);
            if onode.omap != 0 && level.has(Feature::OmapUsage) {
                match onode.omap_bytes {
                    Some(bytes) => usage.add(&key[1..], bytes),
                    None => uncounted.push((key.to_vec(), onode)),
                }
            }
            true
        })?;
        let mut writes = Vec::new();
        for (key, onode) in uncounted {
            let ((first, end), mut bytes) = (keys::omap_range(onode.omap), 0);
            kv.scan(&first, &end, &mut |key, value| {
                bytes += pair_bytes(key, value);
                true
            })?;
            usage.add(&key[1..], bytes);
            let value = Onode { omap_bytes: Some(bytes), ..onode }.store();
            writes.push(KvOp::Put { key, value });
        }
        if !writes.is_empty() {
            kv.write(writes)?;
            kv.flush_sync()?;
        }
        Ok(usage)
    }

    fn add(&mut self, object_key: &[u8], bytes: u64) {
        if bytes > 0 {
            let sum = self.bytes.entry(slice_of(object_key)).or_default();
            *sum = sum.saturating_add(bytes);
        }
    }

    /// A transaction has begun to change the object.
    pub fn take(&mut self, id: &ObjectId, object: &Object) {
        let Some(bytes) = counted(object) else { return };
        let slice = slice_of(&id.key());
        self.changed.push(slice);
        let left = self.bytes.remove(&slice).unwrap_or(0).saturating_sub(bytes);
        if left > 0 {
            self.bytes.insert(slice, left);
        }
    }

    /// The transaction has finished with the object.
    pub fn put_back(&mut self, id: &ObjectId, object: &Object) {
        if let Some(bytes) = counted(object) {
            let key = id.key();
            self.add(&key, bytes);
            self.changed.push(slice_of(&key));
        }
    }

    pub fn of(&self, pg: PgId, pg_num: u32) -> u64 {
        let slices = self.bytes.range(slices_of(pg, pg_num));
        slices.fold(0, |sum, (_, &bytes)| sum.saturating_add(bytes))
    }
}

impl<K: Kv> Store<K> {
    /// Sets a key of an object's omap, which exists, or removes it. `is_new` says that this
    /// transaction has begun the omap, so that the index need not be asked for the old value.
    pub(crate) fn put_omap(
        &mut self,
        object: &mut Object,
        key: &[u8],
        value: Option<&[u8]>,
        is_new: bool,
    ) -> Result<(), StoreError> {
        let Some(onode) = &mut object.onode else { return Ok(()) };
        let key = keys::omap(onode.omap, key);
        if self.superblock.level().has(Feature::OmapUsage) {
            let (before, old) = if is_new {
                let old = self.overlay.top().changes.get(&key).flatten().cloned();
                (onode.omap_bytes.unwrap_or(0), old)
            } else {
                let before = onode.omap_bytes.map_or_else(|| self.count_omap(onode.omap), Ok)?;
                (before, self.numbered_row(onode.omap, &key)?)
            };
            let bytes = |value: Option<&[u8]>| value.map_or(0, |value| pair_bytes(&key, value));
            let kept = before.saturating_sub(bytes(old.as_deref()));
            onode.omap_bytes = Some(kept.saturating_add(bytes(value)));
            object.dirty = true;
        } else {
            self.omap_usage.is_partial = true;
        }
        // A copy: until a checkpoint it must not keep the frame that brought it.
        self.overlay.top().put(key, value.map(bytes::Bytes::copy_from_slice));
        Ok(())
    }

    pub(crate) fn count_omap(&self, number: u64) -> Result<u64, KvError> {
        let ((first, end), mut bytes) = (keys::omap_range(number), 0);
        self.overlay.scan(&self.kv, &first, &end, &mut |key, value| {
            bytes += pair_bytes(key, value);
            true
        })?;
        Ok(bytes)
    }
}
