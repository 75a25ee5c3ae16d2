//! Moves the index of clones from where release 869d5aa kept it, in each PG's metadata. A clone
//! that the present index lacks would never be trimmed.

use super::index_key;
use crate::objects::ops::load_info;
use bytes::Bytes;
use nacre_store::{ObjectStore, StoreError};
use nacre_types::{ObjectId, PgId, SnapId};
use nacre_wire::Transaction;
use nacre_wire::transaction::Pair;

/// The snapshot's number and the clone's key follow it.
const PREFIX: &[u8] = b"snap/";
const END: &[u8] = b"snap0";
const KEYS_AT_ONCE: usize = 1000;

/// The transaction that moves the next entries of a PG; `None` if there are no more.
pub(crate) fn move_first_index(
    store: &dyn ObjectStore,
    pg: PgId,
) -> Result<Option<Transaction>, StoreError> {
    let mut keys: Vec<Bytes> = Vec::new();
    store.meta_scan(pg, PREFIX, END, &mut |key, _| {
        keys.push(Bytes::copy_from_slice(key));
        keys.len() < KEYS_AT_ONCE
    })?;
    if keys.is_empty() {
        return Ok(None);
    }
    let mut transaction = Transaction::new(pg);
    for (snap, clone) in keys.iter().filter_map(|key| parse(key)) {
        // Release c0c32f6 may have removed the clone since.
        if load_info(store, &clone)?.is_some_and(|info| info.snaps.contains(&snap.0)) {
            let key = index_key(snap, &clone).into();
            transaction.index_set(vec![Pair { key, value: Bytes::new() }]);
        }
    }
    transaction.meta_remove(keys);
    Ok(Some(transaction))
}

fn parse(key: &[u8]) -> Option<(SnapId, ObjectId)> {
    let (snap, clone) = key.strip_prefix(PREFIX)?.split_first_chunk::<8>()?;
    Some((SnapId(u64::from_be_bytes(*snap)), ObjectId::from_key(clone)?))
}
