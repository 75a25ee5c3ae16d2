//! The cache of an index on a slow disk: which rows are in memory, and who has waited for others.

use super::SimKv;
use crate::index::keys::{self, ShardKey};
use crate::{Fetch, Missing};
use bytes::Bytes;
use std::collections::{BTreeMap, VecDeque};
use std::ops::Bound;

/// The model forgets all when a fetch finds more ranges, so rows also vanish before they are used. A
/// blocking read evicts nothing, because no real cache drops the rows that the same step has just read.
const RANGES_MAX: usize = 600;

/// The part of a [`SimKv`] that models its cache.
#[derive(Clone, Debug, Default)]
pub(super) struct Cache {
    pub is_modelled: bool,
    /// The first and the last key of each range that is in memory. No two overlap.
    ranges: BTreeMap<Vec<u8>, Vec<u8>>,
    ranges_max: usize,
    fetches: VecDeque<(u64, Vec<Missing>)>,
    ended: VecDeque<u64>,
    /// The first keys of the reads that have blocked their caller.
    waits: Vec<Vec<u8>>,
}

impl Cache {
    /// The last range that begins at or before the key.
    fn before(&self, key: &[u8]) -> Option<(&Vec<u8>, &Vec<u8>)> {
        self.ranges.range::<[u8], _>((Bound::Unbounded, Bound::Included(key))).next_back()
    }

    fn has(&self, first: &[u8], last: &[u8]) -> bool {
        self.before(first).is_some_and(|(_, end)| *last <= end[..])
    }

    /// Notes a read that would have waited for the disk.
    pub fn read(&mut self, first: &[u8], last: &[u8]) {
        if self.is_modelled && !self.has(first, last) {
            self.waits.truncate(RANGES_MAX);
            self.waits.push(first.to_vec());
            self.add(first.to_vec(), last.to_vec());
        }
    }

    fn add(&mut self, mut first: Vec<u8>, mut last: Vec<u8>) {
        while let Some((start, end)) = self.before(&last).filter(|(_, end)| **end >= first) {
            let (start, end) = (start.clone(), end.clone());
            self.ranges.remove(&start);
            (first, last) = (first.min(start), last.max(end));
        }
        self.ranges.insert(first, last);
    }

    fn add_fetched(&mut self, missing: Missing) {
        if self.ranges.len() >= self.ranges_max {
            self.ranges.clear();
        }
        match missing {
            // The counts of one shard's generations lie in one block of a real index.
            Missing::Key(key) if key.starts_with(keys::USERS.0) => {
                let first = ShardKey::parse(&key)
                    .map(|key| ShardKey { generation: ShardKey::FIRST, ..key });
                let first = first.map_or(key, ShardKey::users);
                self.add(first.clone(), [&first[..], &[0xff]].concat());
            }
            Missing::Key(key) => self.add(key.clone(), key),
            Missing::Range { first, end } => self.add(first, end),
        }
    }
}

/// Rows of one kind and number lie together, and take one seek. So do the counts of 16 neighbouring
/// chunks, which take about one block of a real index.
fn place_of(missing: &Missing) -> Vec<u8> {
    let (Missing::Key(key) | Missing::Range { first: key, .. }) = missing;
    match keys::parse_number(key).filter(|_| key.starts_with(keys::REFERENCES.0)) {
        Some(chunk) => keys::references(chunk / 16),
        None => key[..key.len().min(keys::HEAD_BYTES)].to_vec(),
    }
}

impl SimKv {
    /// Forgets what is in memory, as on a hard disk with a large index.
    #[doc(hidden)]
    pub fn make_cold(&self) {
        self.make_cold_with(RANGES_MAX);
    }

    /// The same, with room for so many ranges.
    #[doc(hidden)]
    pub fn make_cold_with(&self, ranges_max: usize) {
        let mut cache = self.cache();
        (cache.is_modelled, cache.ranges, cache.ranges_max) = (true, BTreeMap::new(), ranges_max);
    }

    /// For a new process, which has no fetches and has everything in memory until `make_cold`.
    #[doc(hidden)]
    pub fn reset_cache(&self) {
        *self.cache() = Cache::default();
    }

    #[doc(hidden)]
    pub fn is_fetching(&self) -> bool {
        !self.cache().fetches.is_empty()
    }

    /// Has everything in memory again. Fetches that are under way end as usual.
    #[doc(hidden)]
    pub fn make_warm(&self) {
        self.cache().ranges = [(Vec::new(), vec![0xff; 2])].into();
    }

    /// Reads what one seek brings for the fetch whose turn it is. If that ends the fetch, the store learns
    /// of it at its next step.
    #[doc(hidden)]
    pub fn advance_fetch(&self) {
        let mut cache = self.cache();
        let Some((token, mut rows)) = cache.fetches.pop_front() else { return };
        let place = rows.first().map(place_of).unwrap_or_default();
        rows.extract_if(.., |it| place_of(it) == place).for_each(|it| cache.add_fetched(it));
        match rows.is_empty() {
            true => cache.ended.push_back(token),
            false => cache.fetches.push_back((token, rows)),
        }
    }

    /// Ends the oldest fetch at once.
    #[doc(hidden)]
    pub fn complete_fetch(&self) {
        let mut cache = self.cache();
        let Some((token, rows)) = cache.fetches.pop_front() else { return };
        rows.into_iter().for_each(|missing| cache.add_fetched(missing));
        cache.ended.push_back(token);
    }

    /// Runs a checker's reads, which neither count as waits nor bring rows into memory.
    #[doc(hidden)]
    pub fn unobserved<T>(&self, look: impl FnOnce() -> T) -> T {
        let is_modelled = std::mem::take(&mut self.cache().is_modelled);
        let seen = look();
        self.cache().is_modelled = is_modelled;
        seen
    }

    /// The keys for which a caller has had to wait since the last call.
    #[doc(hidden)]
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
