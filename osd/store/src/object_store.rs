//! The store as its user sees it: what an OSD asks of it, and the events it gives back.
//!
//! Metadata (sizes, xattrs, omap, listings, PG metadata) is answered at once; data reads and
//! commits come back as [`StoreEvent`]s. **Every answer and every read sees all transactions
//! submitted before it**, committed or not: who must not show an uncommitted write keeps track of
//! what is in flight.

use crate::packed::Algorithm;
use crate::{DiskError, KvError};
use bytes::Bytes;
use nacre_types::{Level, ObjectId, PgId, PoolId, RangeSet};
use nacre_wire::transaction::Op;
use nacre_wire::{Data, Transaction};
use std::ops::Range;

/// What the store reports to its user, in order per transaction: commits come in the order of
/// submission.
#[derive(Clone, PartialEq, Debug)]
pub enum StoreEvent {
    /// The transaction submitted under this token is durable here.
    Committed { token: u64 },
    /// A read has ended. The data is exactly as long as what was asked for and lies inside the
    /// object; its checksums are those of the asked offset's chunks, and the bytes have been
    /// verified against what the disk keeps.
    ReadDone { token: u64, result: Result<Data, StoreError> },
    /// The store can promise nothing more (a failed flush, a failed journal write): the daemon must
    /// stop.
    Failed(StoreError),
}

/// Why a read or a look-up failed, or, in `StoreEvent::Failed`, why the store has stopped.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum StoreError {
    #[error("the checksum of block {block} of {object} does not match what the disk returned")]
    Checksum { object: String, block: u64 },
    #[error("disk: {0}")]
    Disk(#[from] DiskError),
    #[error(transparent)]
    Kv(#[from] KvError),
    #[error("the store is corrupt: {0}")]
    Corrupt(String),
    #[error("{object} does not exist")]
    NotFound { object: String },
    #[error("the device is full, and its reserve too; add OSDs, or delete data")]
    NoSpace,
}

/// Most bytes of keys and values in one page of an omap.
pub const OMAP_PAGE_BYTES_MAX: usize = 4 << 20;

/// What is known of an object without reading its data.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct ObjectStat {
    pub size: u64,
    /// Bytes of blocks it occupies, shared ones included.
    pub allocated_bytes: u64,
}

/// How full the device is.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Usage {
    pub total_bytes: u64,
    pub used_bytes: u64,
    /// Neither used nor free: given back, and to be had again after the next checkpoint.
    pub freed_bytes: u64,
}

/// Costs since mount, for status pages and for tests that count.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct StoreStats {
    pub transactions: u64,
    pub journal_writes: u64,
    pub journal_bytes: u64,
    /// Journal records whose writes, and those of their data elsewhere, have ended; their flush
    /// perhaps not.
    pub journal_written: u64,
    pub flushes: u64,
    pub deferred_writes: u64,
    pub deferred_bytes: u64,
    pub checkpoints: u64,
    pub discards: u64,
    pub discarded_bytes: u64,
    /// After one nothing is discarded before the next mount.
    pub discard_errors: u64,
    pub reads: u64,
    pub read_bytes: u64,
    pub checksum_errors: u64,
}

/// What an OSD asks of its store. Metadata is answered at once; commits and reads of data end as
/// events, once whoever drives the store has carried out its disk requests.
pub trait ObjectStore {
    /// Queues an atomic change. `Committed { token }` follows once it is durable. Transactions of
    /// one store commit in the order they were submitted. The checksums of its writes are stored as
    /// they are for whole blocks and are verified where a block is only partly written.
    fn submit(&mut self, token: u64, transaction: Transaction);

    /// Reads `length` bytes at `offset`. What lies beyond the object's end must not be asked for.
    /// Holes read as zeroes.
    fn read(&mut self, token: u64, object: &ObjectId, offset: u64, length: u64);
    /// Reads ascending ranges that begin at the borders of blocks, and joins them in the result. By
    /// default, the result also has all that lies between them.
    #[doc(hidden)]
    fn read_ranges(&mut self, token: u64, object: &ObjectId, ranges: &[Range<u64>]) {
        self.read(token, object, ranges[0].start, ranges[ranges.len() - 1].end - ranges[0].start);
    }
    /// Reads with few disk requests at a time, so that others need not wait behind it. The ranges
    /// begin at the borders of blocks. Returns how many of them it reads, and joins in the result.
    #[doc(hidden)]
    fn read_in_background(
        &mut self,
        token: u64,
        object: &ObjectId,
        ranges: &[Range<u64>],
    ) -> usize {
        self.read(token, object, ranges[0].start, ranges[0].end - ranges[0].start);
        1
    }

    fn stat(&self, object: &ObjectId) -> Result<Option<ObjectStat>, StoreError>;
    fn attr(&self, object: &ObjectId, name: &[u8]) -> Result<Option<Bytes>, StoreError>;
    /// All xattrs in key order; empty if the object does not exist.
    fn attrs(&self, object: &ObjectId) -> Result<Vec<(Bytes, Bytes)>, StoreError>;
    fn omap_get(&self, object: &ObjectId, key: &[u8]) -> Result<Option<Bytes>, StoreError>;
    /// Pairs with keys after `after` (from the beginning if `None`) and with `prefix`, and whether
    /// more follow: at most `entries_max`, and no more than [`OMAP_PAGE_BYTES_MAX`] but for the
    /// first.
    fn omap_list(
        &self,
        object: &ObjectId,
        after: Option<&[u8]>,
        prefix: &[u8],
        entries_max: usize,
    ) -> Result<(Vec<(Bytes, Bytes)>, bool), StoreError>;
    /// The allocated parts of a range, ascending, as (offset, length), cut to the range and the
    /// object's size.
    fn extents(
        &self,
        object: &ObjectId,
        offset: u64,
        length: u64,
    ) -> Result<Vec<(u64, u64)>, StoreError>;
    /// Ranges that are stored once for both objects, and so read the same in both.
    fn shared_ranges(&self, _a: &ObjectId, _b: &ObjectId) -> Result<RangeSet, StoreError> {
        Ok(RangeSet::new())
    }
    /// How many disk blocks fewer these bytes take because they are compressed.
    #[doc(hidden)]
    fn saved_blocks(&self, _object: &ObjectId, _bytes: Range<u64>) -> Result<u64, StoreError> {
        Ok(0)
    }
    /// Whether reads of the index from its disk take so long that even clients' work should be
    /// rehearsed.
    #[doc(hidden)]
    fn has_slow_index(&self) -> bool {
        false
    }
    /// Returns whether all index rows that `work` reads are in memory. It may not be run at all, and
    /// its reads may fail, so its results mean nothing.
    #[doc(hidden)]
    fn rehearse(&mut self, _work: &mut dyn FnMut(&dyn ObjectStore)) -> bool {
        true
    }
    /// In a rehearsal, stands for `read`.
    #[doc(hidden)]
    fn rehearse_read(&self, _object: &ObjectId, _bytes: Range<u64>) {}
    /// In a rehearsal, stands for `submit`.
    #[doc(hidden)]
    fn rehearse_submit(&self, _transaction: &Transaction) {}
    /// In a rehearsal, stands for `begin_rewrite`.
    #[doc(hidden)]
    fn rehearse_rewrite(&self, _head: &ObjectId, _window: Range<u64>) {}
    /// Fetches the rows that the last rehearsal has missed. `poll_fetched` then returns the token.
    #[doc(hidden)]
    fn fetch_missed(&mut self, _token: u64) {}
    #[doc(hidden)]
    fn poll_fetched(&mut self) -> Option<u64> {
        None
    }
    /// The first window of an object from `offset` on whose blocks are scattered over the disk, or
    /// are still to be tried with the algorithm.
    #[doc(hidden)]
    fn find_scattered(
        &self,
        _head: &ObjectId,
        _offset: u64,
        _algorithm: Option<Algorithm>,
    ) -> Result<Option<Range<u64>>, StoreError> {
        Ok(None)
    }
    /// Starts to read such a window for `finish_rewrite`, in place of any other. If this returns
    /// true, `ReadDone { token }` follows.
    #[doc(hidden)]
    fn begin_rewrite(
        &mut self,
        _token: u64,
        _head: &ObjectId,
        _window: Range<u64>,
        _algorithm: Option<Algorithm>,
    ) -> Result<bool, StoreError> {
        Ok(false)
    }
    /// Stores what that read has returned in one run, unless the object has changed. Returns the
    /// number of blocks that move. If any do, `Committed { token }` follows.
    #[doc(hidden)]
    fn finish_rewrite(&mut self, _token: u64, _data: &Data) -> Result<u64, StoreError> {
        Ok(0)
    }
    /// Notes that all windows of an object have been tried with the algorithm, until its next write.
    #[doc(hidden)]
    fn mark_compressed(&mut self, _head: &ObjectId, _with: Algorithm) -> Result<(), StoreError> {
        Ok(())
    }
    /// The bytes that compression saves in a PG.
    #[doc(hidden)]
    fn saved_bytes(&self, _pg: PgId, _pg_num: u32) -> u64 {
        0
    }
    /// The share of the free space that lies in short runs, in permille.
    #[doc(hidden)]
    fn fragmented_permille(&self) -> u32 {
        0
    }
    /// Objects whose `ObjectId::key` lies in `(after, end)`, or `[first, end)` where `after` is not
    /// itself an object; in key order, at most `entries_max`. To start at a PG's first key
    /// inclusively pass it as `after` with `inclusive`.
    fn list(
        &self,
        after: &[u8],
        inclusive: bool,
        end: &[u8],
        entries_max: usize,
    ) -> Result<Vec<ObjectId>, StoreError>;
    /// All heads and clones of one hash, in key order.
    #[doc(hidden)]
    fn list_hash(&self, pool: PoolId, hash: u32) -> Result<Vec<ObjectId>, StoreError> {
        scan_hash(self, pool, hash)
    }

    fn meta_get(&self, pg: PgId, key: &[u8]) -> Result<Option<Bytes>, StoreError>;
    /// Visits the PG's metadata in `[first, end)` in key order until `visit` returns false; an
    /// empty `end` is "to the last".
    fn meta_scan(
        &self,
        pg: PgId,
        first: &[u8],
        end: &[u8],
        visit: &mut dyn FnMut(&[u8], &[u8]) -> bool,
    ) -> Result<(), StoreError>;
    /// Every PG that has metadata.
    fn meta_pgs(&self) -> Result<Vec<PgId>, StoreError>;

    fn usage(&self) -> Usage;
    /// Bytes of the disk blocks of a PG's objects, shared ones counted once, if the store knows.
    fn allocated_bytes(&self, _pg: PgId, _pg_num: u32) -> Option<u64> {
        None
    }
    /// Bytes of omap keys and values in a PG of a pool with `pg_num` PGs; 0 at level 1.
    fn omap_bytes(&self, _pg: PgId, _pg_num: u32) -> u64 {
        0
    }
    /// Brings what is committed to the index soon, so that deletions can free space there.
    fn checkpoint(&mut self) {}
    /// Bytes of submitted transactions that wait for the journal. Grows while the journal is full
    /// or write-back is behind: whoever submits should then take less from its clients.
    fn backlog_bytes(&self) -> u64 {
        0
    }
    /// To be called now and then: makes what has been freed available again, if that is much. It
    /// happens by itself only as the journal fills or space gets short.
    fn reclaim(&mut self) {}
    /// Closes the device to releases that know less than `level`. That is durable before any
    /// transaction that is submitted later. A store without a device has nothing to do.
    fn require_level(&mut self, _level: Level) {}
    fn stats(&self) -> StoreStats;

    /// Takes the next event, if there is one.
    fn poll_event(&mut self) -> Option<StoreEvent>;
    /// Whether [`ObjectStore::poll_disk`] has something to give.
    fn wants_disk(&self) -> bool;
    /// Takes the next disk request to carry out, in order. What has been submitted by then becomes
    /// one journal record, if none is under way: to be called until it returns nothing, once
    /// nothing more is at hand to submit.
    fn poll_disk(&mut self) -> Option<crate::DiskRequest>;
    fn disk_done(&mut self, done: crate::DiskDone);
    /// The end of a flush that the store started on its `Kv`.
    fn kv_flushed(&mut self, token: u64, result: Result<(), KvError>);
}

/// Holds an OSD's own metadata (superblock, maps): no pool has this number.
pub const OSD_META: PgId = PgId::new(nacre_types::PoolId(u32::MAX), 0);
/// Holds the index over the objects of all PGs: what `Op::IndexSet` and `Op::IndexRemove` change,
/// whatever PG their transaction is of. A split of a PG leaves it alone.
pub const OBJECT_INDEX: PgId = PgId::new(nacre_types::PoolId(u32::MAX), 1);

/// Whose metadata an operation of a PG's transaction changes, if any.
pub fn meta_of(op: &Op, pg: PgId) -> PgId {
    match op {
        Op::IndexSet(_) | Op::IndexRemove(_) => OBJECT_INDEX,
        _ => pg,
    }
}

/// [`ObjectStore::list_hash`], read from the index.
pub(crate) fn scan_hash(
    store: &(impl ObjectStore + ?Sized),
    pool: PoolId,
    hash: u32,
) -> Result<Vec<ObjectId>, StoreError> {
    let first: u64 = (u64::from(pool.0) << 32) + u64::from(hash.reverse_bits());
    store.list(&first.to_be_bytes(), true, &(first + 1).to_be_bytes(), usize::MAX)
}
