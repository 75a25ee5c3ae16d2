//! Brings index rows into memory before they are needed, so that the reactor does not wait for them.
//!
//! ```text
//!   rehearse the work --rows are missing--> another thread fetches them --> rehearse again
//!          | nothing is missing
//!          v
//!     do the work
//! ```
//!
//! A *rehearsal* reads only what is in memory, and its results are thrown away. The work itself reads
//! as it always does. So a fetch changes only how long a read takes, never what it returns.

use crate::apply::shard_count;
use crate::index::keys;
use crate::index::onode::Onode;
use crate::index::references::CHUNK_BLOCKS;
use crate::index::shard::SHARD_BLOCKS;
use crate::packed::disk_blocks;
use crate::store::Store;
use crate::{Kv, KvError};
use bytes::Bytes;
use nacre_types::checksum::BLOCK_U64;
use nacre_types::{Feature, ObjectId};
use nacre_wire::Transaction;
use nacre_wire::transaction::Op;
use std::ops::Range;
use std::sync::{Mutex, PoisonError};

/// One fetch brings at most so many keys or ranges, so that others do not wait long behind it.
const MISSING_MAX: usize = 64;

/// Rows that are not in memory.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Missing {
    Key(Vec<u8>),
    /// The first rows of `[first, end)`.
    Range {
        first: Vec<u8>,
        end: Vec<u8>,
    },
}

/// An index that can read from its disk in the background. No call waits for a disk.
pub trait Fetch {
    /// Whether a read from the disk has lately taken long enough for clients to notice.
    fn is_slow(&self) -> bool;

    /// Like `Kv::get`. `None` if that would need the disk.
    fn get_cached(&self, key: &[u8]) -> Option<Option<Bytes>>;

    /// Like `Kv::scan`. Returns false where that would need the disk.
    fn scan_cached(
        &self,
        first: &[u8],
        end: &[u8],
        visit: &mut dyn FnMut(&[u8], &[u8]) -> bool,
    ) -> bool;

    /// Starts to bring rows into memory. A failure is left for the read that needs them to report.
    fn start(&self, token: u64, rows: Vec<Missing>);

    /// The token of a fetch that has ended.
    fn take_ended(&self) -> Option<u64>;
}

/// Reads for the overlay, and notes what a rehearsal has missed.
#[derive(Debug, Default)]
pub(crate) struct Rehearsal {
    is_on: bool,
    /// One has found all its rows, and the work that relies on that may still be under way.
    is_relied_on: bool,
    missing: Mutex<Vec<Missing>>,
}

impl Rehearsal {
    pub fn get<K: Kv>(&self, kv: &K, key: &[u8]) -> Result<Option<Bytes>, KvError> {
        match kv.fetcher().filter(|_| self.is_on) {
            None => kv.get(key),
            Some(cache) => {
                cache.get_cached(key).ok_or_else(|| self.miss(Missing::Key(key.to_vec())))
            }
        }
    }

    pub fn scan<K: Kv>(
        &self,
        kv: &K,
        (first, end): (&[u8], &[u8]),
        visit: &mut dyn FnMut(&[u8], &[u8]) -> bool,
    ) -> Result<(), KvError> {
        let Some(cache) = kv.fetcher().filter(|_| self.is_on) else {
            return kv.scan(first, end, visit);
        };
        let mut reached = first.to_vec();
        let is_whole = cache.scan_cached(first, end, &mut |key, value| {
            key.clone_into(&mut reached);
            visit(key, value)
        });
        if is_whole {
            Ok(())
        } else {
            Err(self.miss(Missing::Range { first: reached, end: end.to_vec() }))
        }
    }

    fn miss(&self, rows: Missing) -> KvError {
        let mut missing = self.missing.lock().unwrap_or_else(PoisonError::into_inner);
        if missing.len() < MISSING_MAX && !missing.contains(&rows) {
            missing.push(rows);
        }
        KvError("a row is not in memory".into())
    }

    fn missing(&mut self) -> &mut Vec<Missing> {
        self.missing.get_mut().unwrap_or_else(PoisonError::into_inner)
    }
}

/// What is done with the blocks of an object.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Use {
    Read,
    Write,
    /// The clone has made all blocks shared, so the write needs their counts.
    WriteAfterClone,
    /// A removal or a clone, neither of which reads a shard that has other users.
    Whole,
}

impl<K: Kv> Store<K> {
    /// Returns whether `work` has found all that it reads in memory.
    pub(crate) fn run_rehearsal(&mut self, work: &mut dyn FnMut(&dyn crate::ObjectStore)) -> bool {
        if self.kv.fetcher().is_none() || self.failed {
            return true;
        }
        self.overlay.rehearsal.missing().clear();
        self.overlay.rehearsal.is_on = true;
        work(self);
        self.overlay.rehearsal.is_on = false;

        let has_rows = self.overlay.rehearsal.missing().is_empty();
        self.overlay.rehearsal.is_relied_on |= has_rows;
        has_rows
    }

    /// Brings the decoded caches back within their bounds. Rehearsed work can have many transactions,
    /// and the first must not evict what the rehearsal has found there for the last.
    pub(crate) fn trim_caches(&mut self) {
        if !self.overlay.rehearsal.is_relied_on {
            self.cache.evict();
            self.listings.evict();
            self.references.evict();
        }
    }

    /// The caller is back in its loop, so no rehearsed work is under way.
    pub(crate) fn end_rehearsed_work(&mut self) {
        if std::mem::take(&mut self.overlay.rehearsal.is_relied_on) {
            self.trim_caches();
        }
    }

    pub(crate) fn start_fetch(&mut self, token: u64) {
        let missing = std::mem::take(self.overlay.rehearsal.missing());
        assert!(!missing.is_empty(), "a fetch follows a rehearsal that has missed rows");
        self.kv.fetcher().expect("only such an index misses rows").start(token, missing);
        self.fetches += 1;
    }

    pub(crate) fn ended_fetch(&mut self) -> Option<u64> {
        self.fetches.checked_sub(1)?;
        self.kv.fetcher()?.take_ended().inspect(|_| self.fetches -= 1)
    }

    /// A row whose key has this number in it. No rehearsal knows the numbers that a transaction will draw,
    /// so the index must not be asked for the rows of a new object, generation or omap.
    pub(crate) fn numbered_row(&self, number: u64, key: &[u8]) -> Result<Option<Bytes>, KvError> {
        match number >= self.unflushed_number {
            true => Ok(self.overlay.get_unflushed(key)),
            false => self.overlay.get(&self.kv, key),
        }
    }

    pub(crate) fn touch_for_read(&self, id: &ObjectId, bytes: Range<u64>) {
        self.touch_blocks(id, bytes, Use::Read);
    }

    pub(crate) fn touch_for_rewrite(&self, head: &ObjectId, window: Range<u64>) {
        for id in self.family_of(head).unwrap_or_default() {
            self.touch_blocks(&id, window.clone(), Use::Write);
        }
    }

    /// Reads the rows that applying the transaction would, and goes on after a miss to find more.
    pub(crate) fn touch_for_transaction(&self, transaction: &Transaction) {
        let id = |index: u32| transaction.object(index);
        let mut write = Use::Write;
        for op in transaction.ops() {
            match op {
                Op::Write(at) | Op::Zero(at) => {
                    let end = at.offset.saturating_add(at.length);
                    self.touch_blocks(id(at.object), at.offset..end, write);
                }
                Op::Truncate(to) => self.touch_blocks(id(to.object), to.size..u64::MAX, write),
                Op::Remove(of) => self.touch_blocks(id(of.object), 0..u64::MAX, Use::Whole),
                Op::Rename(pair) => self.touch_blocks(id(pair.to), 0..u64::MAX, Use::Whole),
                Op::Clone(pair) | Op::CloneData(pair) => {
                    write = Use::WriteAfterClone;
                    self.touch_blocks(id(pair.from), 0..u64::MAX, Use::Whole);
                    self.touch_blocks(id(pair.to), 0..u64::MAX, Use::Whole);
                }
                Op::OmapSet(set) => {
                    self.touch_omap(id(set.object), set.pairs.iter().map(|pair| &pair.key));
                }
                Op::OmapRemove(names) => self.touch_omap(id(names.object), names.keys.iter()),
                _ => {}
            }
            if let Op::Clone(pair) = op
                && let Ok(omap @ 1..) = self.with_onode(id(pair.from), 0, |onode| onode.omap)
            {
                let (first, end) = keys::omap_range(omap);
                let _ = self.overlay.scan(&self.kv, &first, &end, &mut |_, _| true);
            }
        }
        for share in transaction.shares() {
            for object in [share.from, share.to] {
                self.touch_blocks(id(object), 0..u64::MAX, Use::WriteAfterClone);
            }
        }
        transaction.objects().iter().for_each(|id| _ = self.with_onode(id, (), |_| ()));
    }

    fn touch_omap<'k>(&self, id: &ObjectId, names: impl Iterator<Item = &'k Bytes>) {
        let found = self.with_onode(id, (0, None), |onode| (onode.omap, onode.omap_bytes));
        let Ok((omap @ 1.., bytes)) = found else { return };

        if bytes.is_none() && self.superblock.level().has(Feature::OmapUsage) {
            let _ = self.count_omap(omap);
        }
        names.for_each(|name| _ = self.numbered_row(omap, &keys::omap(omap, name)));
    }

    fn touch_blocks(&self, id: &ObjectId, bytes: Range<u64>, what: Use) {
        let Ok(onode) = self.with_onode(id, Onode::default(), Onode::clone) else { return };
        if onode.number == 0 {
            return;
        }
        // A write looks for a shard even beyond the object's end.
        let end = if bytes.end == u64::MAX { onode.size } else { bytes.end };
        let first =
            u32::try_from(bytes.start / (SHARD_BLOCKS as u64 * BLOCK_U64)).unwrap_or(u32::MAX);

        for index in first..shard_count(end.min(nacre_wire::transaction::OBJECT_BYTES_MAX)) {
            let key = onode.shard_key(index).filter(|_| onode.family != 0 && what != Use::Read);
            let others = key.map_or(Ok(0), |key| self.others(key));
            if what == Use::Whole && others != Ok(0) {
                continue;
            }
            let Ok(Some(shard)) = self.shard_copy(id, &onode, index) else { continue };
            let needs_counts = match what {
                Use::Read => false,
                Use::WriteAfterClone => true,
                // Without shared shards, a clone counts the references of all blocks.
                Use::Whole if !self.superblock.level().has(Feature::SharedShards) => true,
                Use::Write | Use::Whole => (0..SHARD_BLOCKS).any(|at| shard.is_shared(at)),
            };
            if !needs_counts {
                continue;
            }

            let mapped = shard.blocks.iter().filter(|&&block| block != 0);
            let mut chunks: Vec<u64> =
                mapped.map(|&block| disk_blocks(block).start / CHUNK_BLOCKS).collect();
            chunks.dedup();
            for chunk in chunks.into_iter().filter(|&chunk| self.references.get(chunk).is_none()) {
                let _ = self.overlay.get(&self.kv, &keys::references(chunk));
            }
        }
    }
}
