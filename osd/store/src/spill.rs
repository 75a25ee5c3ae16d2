//! Lends data blocks to an index that has outgrown its own file system.
//!
//! Only the index records which blocks it holds. The store's map of free space has them as free, and
//! a mount takes them out again. So lending needs no journal record and no checkpoint.

use crate::store::Store;
use crate::{Kv, OpenError};
use nacre_types::{Feature, mutant};

/// An index reports a flush with this token, which no checkpoint has, to make an idle store lend
/// blocks or take them back.
pub const SPILL_TOKEN: u64 = u64::MAX;

/// Beside what the allocator keeps back, one part in so many of the device is never lent. One
/// compaction could otherwise take the space of writes that were admitted below the full ratio.
const UNLENT_SHARE: u64 = 40;

/// The store's view of an index that can keep files in data blocks. Runs are (first, count), in
/// blocks of the device. No call may wait for a disk.
pub trait Spill {
    /// All blocks that the index holds, before the store has supplied any. Blocks that it has given
    /// up until now are not reported by `take_returned`.
    fn claim(&self) -> Vec<(u64, u64)>;

    /// The number of blocks that the index wants now, of the `spare` ones that it could get. The
    /// store asks only if its level allows spilling.
    fn wanted(&self, spare: u64) -> u64;

    /// Hands those blocks over.
    fn supply(&self, runs: Vec<(u64, u64)>);

    /// The blocks that nothing durable refers to any more, and that nobody reads or writes.
    fn take_returned(&self) -> Vec<(u64, u64)>;

    /// Whether the flush under way is waiting until the index has compacted what it got before.
    fn is_behind(&self) -> bool;
}

impl<K: Kv> Store<K> {
    /// Takes the index's blocks out of the free space of a store that is being mounted.
    pub(crate) fn claim_spilled(&mut self) -> Result<(), OpenError> {
        if mutant!(SpillUnclaimed) {
            return Ok(());
        }
        for (first, count) in self.kv.spill().map(Spill::claim).unwrap_or_default() {
            if !self.allocator.adopt_spilled(first, count) {
                let text = format!("its file in {count} blocks from {first} overlaps other data");
                return Err(OpenError::IndexCorrupt(text));
            }
        }
        Ok(())
    }

    /// Whether new records must wait for the checkpoint under way. They would only make the next one
    /// larger, and the blocks that it will take do not count as used yet.
    pub(crate) fn is_index_behind(&self) -> bool {
        self.overlay.settled.bytes() > self.config.settled_bytes_max
            && self.kv.spill().is_some_and(Spill::is_behind)
    }

    /// Takes back what the index has returned, and supplies what it wants.
    pub(crate) fn serve_spill(&mut self) {
        // An older release must refuse the device before the first file goes there.
        let is_allowed = self.superblock.level().has(Feature::IndexSpill) && self.raising.is_none();
        let Some(spill) = self.kv.spill().filter(|_| is_allowed) else { return };

        let returned = spill.take_returned();
        returned.iter().for_each(|&(first, count)| self.allocator.unspill(first, count));

        let unlent = self.allocator.total_blocks() / UNLENT_SHARE;
        let spare = self.allocator.spare_for_index().saturating_sub(unlent);
        let wanted = spill.wanted(spare).min(spare);
        if wanted > 0 {
            spill.supply(self.allocator.spill(wanted).expect("spare blocks are free"));
        }
        if !returned.is_empty() {
            self.discard(returned);
        }
    }
}
