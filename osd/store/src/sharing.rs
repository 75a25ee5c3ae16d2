//! Which parts of two objects are the same blocks on the disk.

use crate::index::onode::Onode;
use crate::index::shard::{SHARD_BLOCKS, Shard};
use crate::store::Store;
use crate::{Kv, StoreError};
use nacre_types::checksum::BLOCK_U64;
use nacre_types::{ObjectId, RangeSet};

impl<K: Kv> Store<K> {
    pub(crate) fn find_shared(&self, a: &ObjectId, b: &ObjectId) -> Result<RangeSet, StoreError> {
        let onode = |id| self.with_onode(id, Onode::default(), Onode::clone);
        let (a_onode, b_onode) = (onode(a)?, onode(b)?);
        let (blocks, mut shared) = (a_onode.size.min(b_onode.size) / BLOCK_U64, RangeSet::new());
        for (index, first) in (0..).zip((0..blocks).step_by(SHARD_BLOCKS)) {
            let Some(ours) = self.shard_copy(a, &a_onode, index)? else { continue };
            let Some(theirs) = self.shard_copy(b, &b_onode, index)? else { continue };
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
        onode: &Onode,
        index: u32,
    ) -> Result<Option<Box<Shard>>, StoreError> {
        match self.cache.peek(id).and_then(|object| object.shards.get(&index)) {
            Some(shard) => Ok(Some(shard.clone())),
            None => onode.shard_key(index).map_or(Ok(None), |key| self.load_shard(key)),
        }
    }
}
