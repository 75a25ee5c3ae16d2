//! The cache of an index on a slow disk: which rows are in memory, and who has waited for others.

use super::SimKv;
use crate::index::keys::{self, ShardKey};
use crate::{Fetch, Missing};
use bytes::Bytes;
use std::collections::{BTreeSet, VecDeque};

/// The model forgets all when it has more ranges, so rows also vanish between a fetch and their use.
const RANGES_MAX: usize = 600;

/// The part of a [`SimKv`] that models its cache.
#[derive(Clone, Debug, Default)]
pub(super) struct Cache {
    pub is_modelled: bool,
    /// Ranges of keys that are in memory, each with both of its ends.
    ranges: Vec<(Vec<u8>, Vec<u8>)>,
    fetches: VecDeque<(u64, Vec<Missing>)>,
    ended: VecDeque<u64>,
    /// The first keys of the reads that have blocked their caller.
    waits: Vec<Vec<u8>>,
}

impl Cache {
    fn has(&self, first: &[u8], last: &[u8]) -> bool {
        self.ranges.iter().any(|range| range.0[..] <= *first && *last <= range.1[..])
    }

    /// Notes a read that would have waited for the disk.
    pub fn read(&mut self, first: &[u8], last: &[u8]) {
        if self.is_modelled && !self.has(first, last) {
            self.waits.truncate(RANGES_MAX);
            self.waits.push(first.to_vec());
            self.add(first.to_vec(), last.to_vec());
        }
    }

    fn add(&mut self, first: Vec<u8>, last: Vec<u8>) {
        if self.has(&first, &last) {
            return;
        }
        if self.ranges.len() >= RANGES_MAX {
            self.ranges.clear();
        }
        self.ranges.push((first, last));
    }
}

#[doc(hidden)]
impl SimKv {
    /// Forgets what is in memory, as on a hard disk with a large index.
    pub fn make_cold(&self) {
        let mut cache = self.cache();
        (cache.is_modelled, cache.ranges) = (true, Vec::new());
    }

    /// For a new process, which has no fetches and has everything in memory until `make_cold`.
    pub fn reset_cache(&self) {
        *self.cache() = Cache::default();
    }

    pub fn is_fetching(&self) -> bool {
        !self.cache().fetches.is_empty()
    }

    /// The seeks that the oldest fetch takes. Rows of one kind and number lie together.
    pub fn fetch_seeks(&self) -> usize {
        let cache = self.cache();
        let places = cache.fetches.iter().take(1).flat_map(|(_, rows)| rows).map(|missing| {
            let (Missing::Key(key) | Missing::Range { first: key, .. }) = missing;
            &key[..key.len().min(keys::HEAD_BYTES)]
        });
        places.collect::<BTreeSet<_>>().len()
    }

    /// Has everything in memory again. Fetches that are under way end as usual.
    pub fn make_warm(&self) {
        self.cache().ranges = vec![(Vec::new(), vec![0xff; 2])];
    }

    /// Ends the oldest fetch. The store learns of that at its next step.
    pub fn complete_fetch(&self) {
        let mut cache = self.cache();
        let Some((token, rows)) = cache.fetches.pop_front() else { return };
        for missing in rows {
            match missing {
                // The counts of one shard's generations lie in one block of a real index.
                Missing::Key(key) if key.starts_with(keys::USERS.0) => {
                    let first = ShardKey::parse(&key)
                        .map(|key| ShardKey { generation: ShardKey::FIRST, ..key });
                    let first = first.map_or(key, ShardKey::users);
                    cache.add(first.clone(), [&first[..], &[0xff]].concat());
                }
                Missing::Key(key) => cache.add(key.clone(), key),
                Missing::Range { first, end } => cache.add(first, end),
            }
        }
        cache.ended.push_back(token);
    }

    /// The keys for which a caller has had to wait since the last call.
    pub fn take_waits(&self) -> Vec<Vec<u8>> {
        std::mem::take(&mut self.cache().waits)
    }
}

impl Fetch for SimKv {
    fn is_slow(&self) -> bool {
        true
    }

    fn get_cached(&self, key: &[u8]) -> Option<Option<Bytes>> {
        let is_cached = self.cache().has(key, key);
        is_cached.then(|| crate::Kv::get(self, key).ok())?
    }

    fn scan_cached(
        &self,
        first: &[u8],
        end: &[u8],
        visit: &mut dyn FnMut(&[u8], &[u8]) -> bool,
    ) -> bool {
        let is_cached = self.cache().has(first, end);
        is_cached && crate::Kv::scan(self, first, end, visit).is_ok()
    }

    fn start(&self, token: u64, rows: Vec<Missing>) {
        self.cache().fetches.push_back((token, rows));
    }

    fn take_ended(&self) -> Option<u64> {
        self.cache().ended.pop_front()
    }
}
