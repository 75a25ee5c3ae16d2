//! Recording the cluster's level in the superblock, so that an older release refuses the device.
//!
//! The copies are written and flushed one after the other: a torn write leaves the other one whole.
//! No journal record starts meanwhile, so nothing of the new level is stored before both have it.

use crate::io::Purpose;
use crate::superblock::{COPIES, Superblock};
use crate::{DiskError, DiskSync, Kv, Store};
use nacre_types::checksum::BLOCK;
use nacre_types::{Level, mutant};

/// The feature bits of a level: bit 0 for level 2, bits 0 and 1 for level 3, and so on.
pub(crate) fn features_of(level: Level) -> u64 {
    (1 << (level.get() - 1).min(63)) - 1
}

impl Superblock {
    /// The least that a release must know to use the device.
    pub fn level(&self) -> Level {
        Level::new(u64::from(1 + u64::BITS - self.features_required.leading_zeros()))
    }

    /// Completes a change of level that a crash has interrupted between the two copies.
    pub(crate) fn rewrite_stale_copy(&self, disk: &mut dyn DiskSync) -> Result<(), DiskError> {
        if self.features_required == 0 {
            return Ok(());
        }
        let block = self.encode_block();
        for offset in COPIES {
            if disk.read_at(offset, BLOCK).is_ok_and(|found| found != block) {
                // The other copy may be only in the device's cache so far.
                disk.flush()?;
                disk.write_at(offset, &block)?;
            }
        }
        Ok(())
    }
}

impl<K: Kv> Store<K> {
    pub(crate) fn raise_level(&mut self, level: Level) {
        if level <= self.superblock.level() || self.failed || mutant!(SuperblockUnmarked) {
            return;
        }
        self.superblock.features_required = features_of(level);
        self.superblock.generation += 1;
        if self.raising.is_none() {
            self.write_superblock(0);
        }
    }

    fn write_superblock(&mut self, copy: usize) {
        if copy == 0 {
            self.raising = Some(self.superblock.generation);
        }
        let block = self.superblock.encode_block().into();
        self.io.write(Purpose::Superblock { copy }, COPIES[copy], vec![block]);
    }

    pub(crate) fn superblock_flushed(&mut self, copy: usize) {
        if copy + 1 < COPIES.len() {
            self.write_superblock(copy + 1);
        } else if self.raising.take() != Some(self.superblock.generation) {
            self.write_superblock(0);
        } else {
            // The level may allow new formats, to which the store converts in the background.
            self.maintain();
        }
    }
}
