//! A model of an index that keeps tables in data blocks. It checks that no block is the index's
//! and an object's at once.
//!
//! A flush may ask for a new table, and a later flush makes that durable and may remove an old one.
//! A crash forgets a table that is not durable. The tables have no contents.

use super::{Keys, SimKv};
use crate::index::keys;
use crate::index::shard::Shard;
use crate::{KvOp, Spill};
use bytes::Bytes;
use nacre_types::{RangeSet, Rng};
use std::cell::RefMut;

/// The model holds at most so many durable tables, each of at most so many blocks.
const TABLES_MAX: usize = 4;
const TABLE_BLOCKS_MAX: u64 = 16;

type Runs = Vec<(u64, u64)>;

#[derive(Clone, Debug)]
pub(super) struct Tables {
    rng: Rng,
    wanted: u64,
    /// The table that is being written.
    unfinished: Runs,
    durable: Vec<Runs>,
    returned: Runs,
}

impl Tables {
    pub(super) fn new(seed: u64) -> Tables {
        let (unfinished, durable, returned) = Default::default();
        Tables { rng: Rng::new(seed), wanted: 0, unfinished, durable, returned }
    }

    fn held(&self) -> RangeSet {
        let mut held = RangeSet::new();
        for &(first, count) in self.durable.iter().flatten().chain(&self.unfinished) {
            assert!(!held.intersects(first, first + count), "block {first} is in two tables");
            held.insert(first, first + count);
        }
        held
    }

    pub(super) fn flush_started(&mut self) {
        if self.unfinished.is_empty() && self.rng.chance(1, 2) {
            self.wanted = 1 + self.rng.below(TABLE_BLOCKS_MAX);
        }
    }

    pub(super) fn flush_ended(&mut self) {
        if self.durable.len() == TABLES_MAX || (!self.durable.is_empty() && self.rng.chance(1, 4)) {
            let old = self.rng.below(self.durable.len() as u64) as usize;
            self.returned.extend(self.durable.swap_remove(old));
        }
        if !self.unfinished.is_empty() {
            self.durable.push(std::mem::take(&mut self.unfinished));
        }
    }

    /// Forgets what only the process knew.
    pub(super) fn crash(&mut self) {
        (self.wanted, self.unfinished, self.returned) = Default::default();
    }

    /// Forgets all tables, because the index returns to a time when their blocks had other owners.
    pub(super) fn roll_back(&mut self) {
        self.crash();
        self.durable.clear();
    }

    /// Panics if these changes give an object a block of a table.
    pub(super) fn check_changes(&self, ops: &[KvOp]) {
        let held = self.held();
        for op in ops {
            match op {
                KvOp::Put { key, value } if key.starts_with(keys::SHARDS.0) => check(&held, value),
                _ => {}
            }
        }
    }

    fn check_all(&self, index: &Keys) {
        let held = self.held();
        let shards = index.range(keys::SHARDS.0.to_vec()..keys::SHARDS.1.to_vec());
        shards.for_each(|(_, shard)| check(&held, shard));
    }
}

fn check(held: &RangeSet, shard: &Bytes) {
    // A test may have damaged the shard, which is for the store to report.
    for block in Shard::decode(shard.clone()).iter().flat_map(|shard| shard.blocks) {
        assert!(!held.contains(block, block + 1), "block {block} is the index's and an object's");
    }
}

impl SimKv {
    /// From now on the index asks for data blocks, as one does whose file system is full.
    #[doc(hidden)]
    pub fn enable_spilling(&self, seed: u64) {
        self.inner.borrow_mut().tables = Some(Tables::new(seed));
    }

    /// The number of data blocks that the index holds.
    #[doc(hidden)]
    pub fn spilled_blocks(&self) -> u64 {
        self.tables().held().total()
    }

    fn tables(&self) -> RefMut<'_, Tables> {
        RefMut::map(self.inner.borrow_mut(), |inner| inner.tables.as_mut().expect("it spills"))
    }
}

impl Spill for SimKv {
    fn claim(&self) -> Runs {
        let mut tables = self.tables();
        tables.returned.clear();
        tables.held().iter().map(|(first, end)| (first, end - first)).collect()
    }

    fn wanted(&self, spare: u64) -> u64 {
        let mut tables = self.tables();
        // A table that does not fit goes to the index's file system.
        Some(std::mem::take(&mut tables.wanted)).filter(|&wanted| wanted <= spare).unwrap_or(0)
    }

    fn supply(&self, runs: Runs) {
        self.tables().unfinished.extend(runs);

        let inner = self.inner.borrow();
        inner.tables.iter().for_each(|tables| tables.check_all(&inner.now));
    }

    fn take_returned(&self) -> Runs {
        std::mem::take(&mut self.tables().returned)
    }

    fn is_behind(&self) -> bool {
        self.is_flushing() && self.tables().durable.len() == TABLES_MAX
    }
}
