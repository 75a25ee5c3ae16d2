//! What a request does to the coded blocks of its object.
//!
//! Shards never change (E1 in `coding.rs`). A write therefore takes its blocks out of the stripe
//! map, in the same transaction that puts their new content into the replicas or a new stripe.

use super::{Executor, Stop};
use crate::objects::ops::ReadWanted;
use crate::objects::stripes::{self, WINDOW_STRIPES_MAX};
use nacre_erasure::StripeMap;
use nacre_store::StoreError;
use nacre_types::{BLOCK_U64, ObjectId, mutant};
use nacre_wire::Data;
use nacre_wire::op::Extent;

/// The start of the block that `at` divides, if that block is coded.
fn divided_block(map: &StripeMap, at: u64) -> Option<u64> {
    let start = at - at % BLOCK_U64;
    map.touching(start, at).next().map(|_| start)
}

impl Executor<'_> {
    /// The head's map, as the transaction has left it so far.
    fn stripes(&mut self) -> Result<&mut StripeMap, StoreError> {
        if self.stripes.is_none() {
            // The request may have truncated or removed the object. Only what is left counts.
            let mut map = StripeMap::default();
            if let Some((_, size)) = self.view.base_range(0, u64::MAX) {
                map = stripes::load(self.store, self.view.base())?;
                map.release(size, u64::MAX);
            }
            self.stripes = Some(map);
        }
        Ok(self.stripes.get_or_insert_default())
    }

    /// Takes a range out of the map before it changes. A block that changes only in part is first
    /// copied to the replicas.
    pub(super) fn uncode(&mut self, start: u64, end: u64) -> Result<(), StoreError> {
        let map = self.stripes()?;
        if start >= end || map.stripes.is_empty() || mutant!(CodedBlockKept) {
            return Ok(());
        }

        let [first, last] = [start, end].map(|at| divided_block(map, at));
        self.stripes_changed |= map.release(start, end);

        // Both ends may be in one block. If a block has not been read yet, `bytes` requests it, and
        // the request is executed again.
        let last = last.filter(|_| last != first);
        for offset in first.into_iter().chain(last) {
            if let Some(block) = self.bytes(offset, BLOCK_U64) {
                self.transaction.write(&self.view.object, offset, block);
                self.extents.push(Extent { offset, length: BLOCK_U64 });
            }
        }
        Ok(())
    }

    /// Writes data to the replicas, except for the parts that have been uploaded as stripes.
    pub(super) fn store_data(&mut self, offset: u64, data: Data) -> Result<(), StoreError> {
        if self.uploaded.is_empty() {
            self.transaction.write(&self.view.object, offset, data);
            return Ok(());
        }

        // A full window takes no more stripes. The blocks are replicated, and the upload is
        // garbage.
        let mut coded = Vec::new();
        for stripe in std::mem::take(&mut self.uploaded) {
            let all = &mut self.stripes()?.stripes;
            if all.iter().filter(|it| it.window == stripe.window).count() < WINDOW_STRIPES_MAX {
                all.push(stripe.clone());
                coded.extend(stripe.used.ranges(stripe.window));
                self.stripes_changed = true;
            }
        }

        let end = offset + data.bytes.len() as u64;
        let mut cutter = data.cutter();
        let mut cut = |start: u64, end: u64| {
            cutter.next(start, (end - start) as usize).expect("stripes are parts of this write")
        };

        // Coded ranges become holes, and what lies before each is written. An empty range at the
        // end stands for the rest.
        let mut at = offset;
        for (start, end) in coded.into_iter().chain([(end, end)]) {
            if at < start {
                self.transaction.write(&self.view.object, at, cut(at, start));
            }
            if !cut(start, end).is_empty() {
                self.transaction.zero(&self.view.object, start, end - start);
            }
            at = end;
        }
        Ok(())
    }

    /// `target` is a copy of the first `end` bytes of `from`, and gets the stripes of those. Both
    /// have one hash, so the check before a deletion sees both maps (E3).
    pub(super) fn copy_stripes(
        &mut self,
        (from, end): (&ObjectId, u64),
        target: &ObjectId,
    ) -> Result<(), Stop> {
        let mut map = stripes::load(self.store, from)?;

        // A stripe serves only whole blocks, so a divided last one goes to the replicas.
        if let Some(offset) = divided_block(&map, end) {
            let length = end - offset;
            match self.reads.get(from, offset, length) {
                Some(tail) => self.transaction.write(target, offset, tail.clone()),
                None => self.wanted.push(ReadWanted { object: from.clone(), offset, length }),
            }
        }

        map.release(end, u64::MAX);
        if !map.stripes.is_empty() && !mutant!(StripesNotInherited) {
            stripes::save(&mut self.transaction, target, &map);
        }
        Ok(())
    }
}
