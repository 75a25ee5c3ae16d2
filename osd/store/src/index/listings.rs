//! Remembers which objects have a hash. Coding asks that several times for each stripe that it makes
//! or frees, and each time would otherwise cost a seek in the index.

use nacre_types::{ObjectId, PoolId};
use std::collections::HashMap;
use std::sync::{Mutex, MutexGuard, PoisonError};

/// The memory of all listings, with their names.
const BYTES_MAX: usize = 1 << 20;
/// A longer listing is not kept. Its seek is a small part of its cost, and reads its onodes ahead.
const OBJECTS_MAX: usize = 8;

#[derive(Debug, Default)]
struct Kept {
    by_hash: HashMap<(PoolId, u32), Vec<ObjectId>>,
    bytes: usize,
}

/// Each listing is as all submitted transactions leave it. Readers share the store, hence the lock.
#[derive(Debug, Default)]
pub(crate) struct Listings(Mutex<Kept>);

fn bytes_of(objects: &[ObjectId]) -> usize {
    let names: usize = objects.iter().map(|it| it.namespace.len() + it.name.len()).sum();
    size_of::<((PoolId, u32), Vec<ObjectId>)>() + size_of_val(objects) + names
}

impl Listings {
    fn shared(&self) -> MutexGuard<'_, Kept> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn owned(&mut self) -> &mut Kept {
        self.0.get_mut().unwrap_or_else(PoisonError::into_inner)
    }

    pub fn get(&self, pool: PoolId, hash: u32) -> Option<Vec<ObjectId>> {
        self.shared().by_hash.get(&(pool, hash)).cloned()
    }

    /// Keeps the listing of a hash that has none, if there is room. It never evicts another, on which
    /// a rehearsal may rely.
    pub fn keep(&self, pool: PoolId, hash: u32, objects: &[ObjectId]) {
        let mut kept = self.shared();
        if objects.len() <= OBJECTS_MAX && kept.bytes < BYTES_MAX {
            kept.bytes += bytes_of(objects);
            kept.by_hash.insert((pool, hash), objects.to_vec());
        }
    }

    /// An object's onode has been stored or removed. Drops the listing that this makes wrong.
    pub fn note(&mut self, id: &ObjectId, exists: bool) {
        let (kept, key) = (self.owned(), (id.pool, id.hash));
        if let Some(objects) = kept.by_hash.get(&key)
            && objects.contains(id) != exists
        {
            kept.bytes -= bytes_of(objects);
            kept.by_hash.remove(&key);
        }
    }

    /// Starts over once there is no room. Called between transactions.
    pub fn evict(&mut self) {
        let kept = self.owned();
        if kept.bytes >= BYTES_MAX {
            *kept = Kept::default();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn listings_are_bounded_and_leave_only_between_transactions() {
        let (mut listings, pool) = (Listings::default(), PoolId(1));
        let object = ObjectId::new(pool, "", &"n".repeat(1000)).unwrap();
        listings.keep(pool, 0, &vec![object.clone(); OBJECTS_MAX + 1]);
        assert_eq!(listings.get(pool, 0), None);

        (0..2000).for_each(|hash| listings.keep(pool, hash, std::slice::from_ref(&object)));
        assert_eq!([0, 1100].map(|hash| listings.get(pool, hash).is_some()), [true, false]);

        listings.evict();
        listings.keep(pool, 1100, &[]);
        assert_eq!([0, 1100].map(|hash| listings.get(pool, hash).is_some()), [false, true]);
    }
}
