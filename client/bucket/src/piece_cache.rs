//! A bounded cache of extents of blobs, as they are stored: encrypted content stays encrypted.
//!
//! A blob never changes and its ID is never reused (s3 B5), so nothing is ever invalidated. An extent
//! is admitted on its second read, and evicts only extents that were not used since its previous
//! one. A scan, or a loop over more than fits, therefore does not flush the cache.

use bytes::Bytes;
use nacre_index::ID_BYTES;
use std::collections::{BTreeMap, HashMap};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

/// Misses that are remembered, in about 3 MiB. With more, all are forgotten.
const MISSES_MAX: usize = 50_000;
/// What an entry counts beside its content.
const ENTRY_BYTES: usize = 256;

/// Bytes of a blob that one read returns.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
pub(crate) struct CacheKey {
    pub blob: [u8; ID_BYTES],
    pub start: u64,
    pub end: u64,
}

impl CacheKey {
    fn cost(&self) -> usize {
        (self.end - self.start) as usize + ENTRY_BYTES
    }
}

#[derive(Default)]
struct State {
    free: usize,
    /// Counts accesses. Uses and misses are dated by it.
    tick: u64,
    entries: HashMap<CacheKey, (Bytes, u64)>,
    by_last_use: BTreeMap<u64, CacheKey>,
    misses: HashMap<CacheKey, u64>,
}

/// Object content in memory. Clones share it, also between threads.
#[derive(Clone)]
pub struct PieceCache(Arc<Mutex<State>>);

impl PieceCache {
    /// An empty cache for at most `bytes`.
    pub fn new(bytes: usize) -> PieceCache {
        PieceCache(Arc::new(Mutex::new(State { free: bytes, ..State::default() })))
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        let mut state = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        state.tick += 1;
        state
    }

    pub(crate) fn get(&self, key: CacheKey) -> Option<Bytes> {
        let state = &mut *self.lock();
        let (bytes, used) = state.entries.get_mut(&key)?;
        state.by_last_use.remove(&std::mem::replace(used, state.tick));
        state.by_last_use.insert(state.tick, key);
        Some(bytes.clone())
    }

    /// Notes a miss, and keeps a copy of what was read if it is admitted.
    pub(crate) fn offer(&self, key: CacheKey, bytes: &[u8]) {
        assert_eq!(bytes.len() as u64, key.end - key.start, "only complete reads are cached");
        if !self.lock().reserve(key) {
            return;
        }
        // Copied without the lock. The reply's own buffer may be larger than what is counted.
        let bytes = Bytes::copy_from_slice(bytes);
        let state = &mut *self.lock();
        state.remove(key);
        state.entries.insert(key, (bytes, state.tick));
        state.by_last_use.insert(state.tick, key);
    }
}

impl State {
    fn reserve(&mut self, key: CacheKey) -> bool {
        if self.entries.contains_key(&key) {
            return false;
        }
        if self.misses.len() >= MISSES_MAX {
            self.misses.clear();
        }
        let Some(missed) = self.misses.insert(key, self.tick) else { return false };
        while self.free < key.cost() {
            match self.by_last_use.first_key_value() {
                Some((&used, &oldest)) if used < missed => self.remove(oldest),
                _ => return false,
            }
        }
        self.free -= key.cost();
        true
    }

    fn remove(&mut self, key: CacheKey) {
        if let Some((_, used)) = self.entries.remove(&key) {
            self.by_last_use.remove(&used);
            self.free += key.cost();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Reads each of these blobs, and counts the hits.
    fn hits(cache: &PieceCache, blobs: std::ops::Range<u8>) -> usize {
        let is_hit = |blob: &u8| {
            let key = CacheKey { blob: [*blob; ID_BYTES], start: 0, end: 1000 };
            let found = cache.get(key);
            match &found {
                Some(bytes) => assert_eq!(bytes[..], [*blob; 1000]),
                None => cache.offer(key, &[*blob; 1000]),
            }
            found.is_some()
        };
        blobs.filter(is_hit).count()
    }

    #[test]
    fn it_keeps_what_fits_through_loops_and_scans_and_follows_the_load() {
        let cache = PieceCache::new(10 * (1000 + ENTRY_BYTES));
        assert_eq!([(); 4].map(|()| hits(&cache, 0..30)), [0, 0, 10, 10]);
        assert_eq!((hits(&cache, 100..200), hits(&cache, 0..10)), (0, 10));
        assert_eq!([(); 3].map(|()| hits(&cache, 50..60)), [0, 0, 10]);
        assert_eq!(hits(&cache, 0..10), 0);
    }
}
