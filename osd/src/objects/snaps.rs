//! Snapshots of objects: the set of clones a head carries, which of them serves a snapshot, and
//! their end.
//!
//! A write whose context names snapshots that the object has not seen first clones the head: the
//! clone serves those snapshots. A head that is removed while it has clones stays as a whiteout.
//! [`trim`] is the way back.
//!
//! The OSD keeps an index of clones by snapshot: key [`index_key`], in the same transaction as the
//! clone. Whoever brings a clone to a replica by other means (recovery) keeps it
//! by [`add_to_index`].

mod common;
mod first_index;
mod set;
mod trim;

pub use common::{COMMON_ATTR, Common, load_common};
pub(crate) use first_index::move_first_index;
pub use set::SnapSet;
pub(crate) use set::seq_of;
pub(crate) use trim::next_in_index;
pub use trim::{first_clone, trim};

use crate::objects::ops::{ObjectInfo, SNAPSET_ATTR};
use bytes::Bytes;
use nacre_store::{ObjectStore, StoreError};
use nacre_types::{ObjectId, SnapId};
use nacre_wire::Transaction;
use nacre_wire::transaction::Pair;

/// Of the index's keys that say which clones serve a snapshot.
const INDEX_PREFIX: &[u8] = b"s";

/// Where the index says that `clone` serves `snap`. Sorts by snapshot, then object, so that what a
/// PG has of a snapshot lies together, also after a split.
pub fn index_key(snap: SnapId, clone: &ObjectId) -> Vec<u8> {
    [&index_prefix(snap)[..], &clone.key()].concat()
}

fn index_prefix(snap: SnapId) -> Vec<u8> {
    [INDEX_PREFIX, &snap.0.to_be_bytes()].concat()
}

/// Enters a clone into the index, from its object info. Does nothing for heads.
pub fn add_to_index(transaction: &mut Transaction, object: &ObjectId, info: &ObjectInfo) {
    if !object.snap.is_head() && !info.snaps.is_empty() {
        let pair =
            |&snap| Pair { key: index_key(SnapId(snap), object).into(), value: Bytes::new() };
        transaction.index_set(info.snaps.iter().map(pair).collect());
    }
}

/// Takes a clone out of the index, before it is removed or replaced.
pub fn remove_from_index(transaction: &mut Transaction, object: &ObjectId, info: &ObjectInfo) {
    if !object.snap.is_head() && !info.snaps.is_empty() {
        let keys = info.snaps.iter().map(|&snap| index_key(SnapId(snap), object).into()).collect();
        transaction.index_remove(keys);
    }
}

/// The snapshot set of a head.
pub fn load(
    store: &dyn ObjectStore,
    head: &ObjectId,
    info: &ObjectInfo,
) -> Result<SnapSet, StoreError> {
    if !info.snapped {
        return Ok(SnapSet::default());
    }
    decoded(store, head, SnapSet::from_attr)
}

/// The newest snapshot that a write to the head has known of.
pub(crate) fn load_seq(
    store: &dyn ObjectStore,
    head: &ObjectId,
    info: &ObjectInfo,
) -> Result<u64, StoreError> {
    if info.snapped { decoded(store, head, seq_of) } else { Ok(0) }
}

fn decoded<T>(
    store: &dyn ObjectStore,
    head: &ObjectId,
    decode: impl FnOnce(&[u8]) -> Option<T>,
) -> Result<T, StoreError> {
    let value = store.attr(head, SNAPSET_ATTR.as_bytes())?;
    value.as_deref().and_then(decode).ok_or_else(|| {
        StoreError::Corrupt(format!("the snapshot set of {head} is missing or does not decode"))
    })
}

#[cfg(test)]
mod tests;
