//! How many disk blocks the objects of each PG occupy. A shared block counts once.
//!
//! Blocks are charged when they are allocated or freed. Objects that share blocks have the same
//! hash, so it does not matter which of them is charged. The sums are kept in memory.
//! `space.rs` stores them, or rebuilds them at mount.

use crate::apply::Change;
use crate::omap_usage::{slice_of, slices_of};
use nacre_types::checksum::BLOCK_U64;
use nacre_types::{ObjectId, PgId};
use std::collections::BTreeMap;

#[derive(Debug, Default)]
pub(crate) struct BlockUsage {
    /// By slice of the key space.
    pub blocks: BTreeMap<u64, i64>,
    /// By slice, the blocks that compression saves.
    pub saved: BTreeMap<u64, i64>,
    /// Temporary objects that recovery has cloned from another slice, which is charged for them.
    pub guests: BTreeMap<ObjectId, u64>,
    /// The slices and guests that the transaction under way has changed.
    pub changed: Vec<u64>,
    pub changed_guests: Vec<ObjectId>,
}

impl BlockUsage {
    pub fn add(&mut self, slice: u64, blocks: i64, saved: i64) {
        for (sums, change) in [(&mut self.blocks, blocks), (&mut self.saved, saved)] {
            if change != 0 {
                let sum = sums.entry(slice).or_default();
                *sum = sum.saturating_add(change);
                if *sum == 0 {
                    sums.remove(&slice);
                }
            }
        }
    }

    fn account(&self, id: &ObjectId) -> u64 {
        self.guests.get(id).copied().unwrap_or_else(|| slice_of(&id.key()))
    }

    /// Charges the object for what a change has allocated and freed so far.
    pub fn settle(&mut self, id: &ObjectId, change: &mut Change) {
        self.charge(id, std::mem::take(&mut change.blocks), std::mem::take(&mut change.saved));
    }

    fn charge(&mut self, id: &ObjectId, blocks: i64, saved: i64) {
        if blocks != 0 || saved != 0 {
            let slice = self.account(id);
            self.add(slice, blocks, saved);
            self.changed.push(slice);
        }
    }

    pub fn removed(&mut self, id: &ObjectId, blocks: i64) {
        self.charge(id, blocks, 0);
        self.changed_guests.extend(self.guests.remove_entry(id).map(|(id, _)| id));
    }

    pub fn cloned(&mut self, from: &ObjectId, to: &ObjectId) {
        let account = self.account(from);
        if account != self.account(to) {
            self.guests.insert(to.clone(), account);
            self.changed_guests.push(to.clone());
        }
    }

    pub fn renamed(&mut self, from: &ObjectId, to: &ObjectId, blocks: i64) {
        self.removed(from, blocks.saturating_neg());
        self.charge(to, blocks, 0);
    }

    pub fn bytes(&self, pg: PgId, pg_num: u32) -> u64 {
        bytes_of(&self.blocks, pg, pg_num)
    }

    pub fn saved_bytes(&self, pg: PgId, pg_num: u32) -> u64 {
        bytes_of(&self.saved, pg, pg_num)
    }
}

fn bytes_of(sums: &BTreeMap<u64, i64>, pg: PgId, pg_num: u32) -> u64 {
    let slices = sums.range(slices_of(pg, pg_num));
    let blocks = slices.fold(0_i64, |sum, (_, &blocks)| sum.saturating_add(blocks));
    u64::try_from(blocks).unwrap_or(0).saturating_mul(BLOCK_U64)
}
