//! Which parts of two objects are the same blocks on the disk.

use crate::index::keys;
use crate::index::shard::{SHARD_BLOCKS, Shard};
use crate::store::Store;
use crate::{Kv, StoreError};
use nacre_types::checksum::BLOCK_U64;
use nacre_types::{ObjectId, RangeSet};

impl<K: Kv> Store<K> {
    pub(crate) fn find_shared(&self, a: &ObjectId, b: &ObjectId) -> Result<RangeSet, StoreError> {
        let onode = |id| self.with_onode(id, (0, 0), |onode| (onode.number, onode.size));
        let ((a_number, a_size), (b_number, b_size)) = (onode(a)?, onode(b)?);
        let (blocks, mut shared) = (a_size.min(b_size) / BLOCK_U64, RangeSet::new());
        for (index, first) in (0..).zip((0..blocks).step_by(SHARD_BLOCKS)) {
            let Some(ours) = self.shard_copy(a, a_number, index)? else { continue };
            let Some(theirs) = self.shard_copy(b, b_number, index)? else { continue };
            for (at, block) in (first..blocks).take(SHARD_BLOCKS).enumerate() {
                if ours.blocks[at] != 0
                    && ours.blocks[at] == theirs.blocks[at]
                    && ours.crcs[at] == theirs.crcs[at]
                    && ours.patches_of(at).eq(theirs.patches_of(at))
                {
                    shared.insert(block * BLOCK_U64, (block + 1) * BLOCK_U64);
                }
            }
        }
        Ok(shared)
    }

    pub(crate) fn shard_copy(
        &self,
        id: &ObjectId,
        number: u64,
        index: u32,
    ) -> Result<Option<Shard>, StoreError> {
        if let Some(shard) = self.cache.peek(id).and_then(|object| object.shards.get(&index)) {
            return Ok(Some(Shard::clone(shard)));
        }
        let Some(value) = self.overlay.get(&self.kv, &keys::shard(number, index))? else {
            return Ok(None);
        };
        let corrupt = || StoreError::Corrupt(format!("shard {index} of {id} does not decode"));
        Shard::decode(value).map(|shard| Some(*shard)).ok_or_else(corrupt)
    }
}
