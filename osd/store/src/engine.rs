//! [`ObjectStore`] for [`Store`]: submission, answers from the index, and the events of disk and
//! index.

use crate::index::keys;
use crate::index::onode::Onode;
use crate::index::overlay::Layer;
use crate::index::shard::{SHARD_BLOCKS, Shard};
use crate::io::Purpose;
use crate::object_store::scan_hash;
use crate::packed::Algorithm;
use crate::store::Store;
use crate::write::locate;
use crate::{
    DiskDone, DiskRequest, Kv, KvError, OMAP_PAGE_BYTES_MAX, ObjectStat, ObjectStore, StoreError,
    StoreEvent, StoreStats, Usage,
};
use bytes::Bytes;
use nacre_types::buggify;
use nacre_types::checksum::BLOCK_U64;
use nacre_types::{Level, ObjectId, PgId, PoolId, RangeSet};
use nacre_wire::{Data, Transaction};
use std::ops::Range;

impl<K: Kv> Store<K> {
    pub(crate) fn with_onode<T>(
        &self,
        id: &ObjectId,
        missing: T,
        f: impl FnOnce(&Onode) -> T,
    ) -> Result<T, StoreError> {
        match self.cache.peek(id) {
            Some(object) => Ok(object.onode.as_ref().map_or(missing, f)),
            None => Ok(self.load_onode(id)?.as_ref().map_or(missing, f)),
        }
    }
}

impl<K: Kv> ObjectStore for Store<K> {
    fn submit(&mut self, token: u64, transaction: Transaction) {
        if self.failed {
            return;
        }
        let full = self.overlay.top().record_bytes() > self.record_bytes_max();
        if full || (self.overlay.top().transactions > 0 && buggify("store: short record")) {
            self.overlay.push_layer();
        }
        self.cancel_rewrite_by(&transaction);
        let result = self.apply(&transaction);
        self.check(result);
        let layer = self.overlay.top();
        layer.transactions += 1;
        layer.tokens.push(token);
        self.stats.transactions += 1;
        self.trim_caches();
        if self.journal.in_flight.is_none() || !self.merges.is_empty() {
            self.maintain();
        }
    }

    fn read(&mut self, token: u64, object: &ObjectId, offset: u64, length: u64) {
        self.start_read(token, object, std::slice::from_ref(&(offset..offset + length)), false);
    }

    fn read_ranges(&mut self, token: u64, object: &ObjectId, ranges: &[Range<u64>]) {
        self.start_read(token, object, ranges, false);
    }

    fn read_in_background(
        &mut self,
        token: u64,
        object: &ObjectId,
        ranges: &[Range<u64>],
    ) -> usize {
        self.start_read(token, object, ranges, true);
        ranges.len()
    }

    fn stat(&self, object: &ObjectId) -> Result<Option<ObjectStat>, StoreError> {
        self.with_onode(object, None, |onode| {
            Some(ObjectStat { size: onode.size, allocated_bytes: onode.blocks * BLOCK_U64 })
        })
    }

    fn attr(&self, object: &ObjectId, name: &[u8]) -> Result<Option<Bytes>, StoreError> {
        self.with_onode(object, None, |onode| onode.attr(name).cloned())
    }

    fn attrs(&self, object: &ObjectId) -> Result<Vec<(Bytes, Bytes)>, StoreError> {
        self.with_onode(object, Vec::new(), |onode| {
            onode.attrs.iter().map(|p| (p.key.clone(), p.value.clone())).collect()
        })
    }

    fn omap_get(&self, object: &ObjectId, key: &[u8]) -> Result<Option<Bytes>, StoreError> {
        match self.with_onode(object, 0, |onode| onode.omap)? {
            0 => Ok(None),
            number => Ok(self.overlay.get(&self.kv, &keys::omap(number, key))?),
        }
    }

    fn omap_list(
        &self,
        object: &ObjectId,
        after: Option<&[u8]>,
        prefix: &[u8],
        entries_max: usize,
    ) -> Result<(Vec<(Bytes, Bytes)>, bool), StoreError> {
        let number = self.with_onode(object, 0, |onode| onode.omap)?;
        let (mut found, mut bytes, mut more) = (Vec::new(), 0, false);
        if number == 0 {
            return Ok((found, more));
        }
        let mut first = keys::omap(number, prefix);
        if let Some(after) = after {
            let mut next = keys::omap(number, after);
            next.push(0);
            first = first.max(next);
        }
        let end = keys::omap_range(number).1;
        self.overlay.scan(&self.kv, &first, &end, &mut |key, value| {
            let name = &key[keys::HEAD_BYTES..];
            if !name.starts_with(prefix) {
                return false;
            }
            bytes += name.len() + value.len();
            if found.len() >= entries_max || bytes > OMAP_PAGE_BYTES_MAX && !found.is_empty() {
                more = true;
                return false;
            }
            found.push((Bytes::copy_from_slice(name), Bytes::copy_from_slice(value)));
            true
        })?;
        Ok((found, more))
    }

    fn extents(
        &self,
        object: &ObjectId,
        offset: u64,
        length: u64,
    ) -> Result<Vec<(u64, u64)>, StoreError> {
        let onode = self.with_onode(object, Onode::default(), Onode::clone)?;
        let end = offset.saturating_add(length).min(onode.size);
        let mut found: Vec<(u64, u64)> = Vec::new();
        let mut at = offset;
        while at < end {
            let (index, _) = locate(at / BLOCK_U64);
            let start = u64::from(index) * SHARD_BLOCKS as u64 * BLOCK_U64;
            let mut add = |shard: &Shard| {
                for (i, _) in shard.blocks.iter().enumerate().filter(|(_, b)| **b != 0) {
                    let from = (start + i as u64 * BLOCK_U64).max(at);
                    let to = (start + (i as u64 + 1) * BLOCK_U64).min(end);
                    match found.last_mut() {
                        _ if from >= to => {}
                        Some((o, l)) if *o + *l == from => *l += to - from,
                        _ => found.push((from, to - from)),
                    }
                }
            };
            if let Some(shard) = self.shard_copy(object, &onode, index)? {
                add(&shard);
            }
            at = start + SHARD_BLOCKS as u64 * BLOCK_U64;
        }
        Ok(found)
    }

    fn saved_blocks(&self, object: &ObjectId, bytes: Range<u64>) -> Result<u64, StoreError> {
        self.saved_in(object, bytes.start / BLOCK_U64..bytes.end.div_ceil(BLOCK_U64))
    }

    fn shared_ranges(&self, a: &ObjectId, b: &ObjectId) -> Result<RangeSet, StoreError> {
        self.find_shared(a, b)
    }

    fn has_slow_index(&self) -> bool {
        self.kv.fetcher().is_some_and(crate::Fetch::is_slow)
    }

    fn rehearse(&mut self, work: &mut dyn FnMut(&dyn ObjectStore)) -> bool {
        self.run_rehearsal(work)
    }

    fn rehearse_read(&self, object: &ObjectId, bytes: Range<u64>) {
        self.touch_for_read(object, bytes);
    }

    fn rehearse_submit(&self, transaction: &Transaction) {
        self.touch_for_transaction(transaction);
    }

    fn rehearse_rewrite(&self, head: &ObjectId, window: Range<u64>) {
        self.touch_for_rewrite(head, window);
    }

    fn fetch_missed(&mut self, token: u64) {
        self.start_fetch(token);
    }

    fn poll_fetched(&mut self) -> Option<u64> {
        self.ended_fetch()
    }

    fn find_scattered(
        &self,
        head: &ObjectId,
        offset: u64,
        algorithm: Option<Algorithm>,
    ) -> Result<Option<Range<u64>>, StoreError> {
        self.scattered_window(head, offset, algorithm)
    }

    fn begin_rewrite(
        &mut self,
        token: u64,
        head: &ObjectId,
        window: Range<u64>,
        algorithm: Option<Algorithm>,
    ) -> Result<bool, StoreError> {
        self.read_for_rewrite(token, head, window, algorithm)
    }

    fn finish_rewrite(&mut self, token: u64, data: &Data) -> Result<u64, StoreError> {
        self.write_rewrite(token, data)
    }

    fn mark_compressed(&mut self, head: &ObjectId, with: Algorithm) -> Result<(), StoreError> {
        self.mark_tried(head, with)
    }

    fn saved_bytes(&self, pg: PgId, pg_num: u32) -> u64 {
        self.block_usage.saved_bytes(pg, pg_num)
    }

    fn fragmented_permille(&self) -> u32 {
        self.allocator.fragmented_permille()
    }

    fn list(
        &self,
        after: &[u8],
        inclusive: bool,
        end: &[u8],
        entries_max: usize,
    ) -> Result<Vec<ObjectId>, StoreError> {
        let mut first = keys::onode_raw(after);
        if !inclusive {
            first.push(0);
        }
        let end = keys::onode_raw(end);
        let mut found = Vec::new();
        let mut bad = None;
        if entries_max == 0 {
            return Ok(found);
        }
        self.overlay.scan(
            &self.kv,
            &first,
            &end,
            &mut |key, _| match ObjectId::from_key(&key[1..]) {
                Some(id) => {
                    found.push(id);
                    found.len() < entries_max
                }
                None => {
                    bad = Some(format!("the object key {key:02x?} does not decode"));
                    false
                }
            },
        )?;
        bad.map_or(Ok(found), |what| Err(StoreError::Corrupt(what)))
    }

    fn list_hash(&self, pool: PoolId, hash: u32) -> Result<Vec<ObjectId>, StoreError> {
        if let Some(objects) = self.listings.get(pool, hash) {
            return Ok(objects);
        }

        // In a rehearsal, a scan that misses rows fails, so no partial listing is kept.
        scan_hash(self, pool, hash).inspect(|objects| self.listings.keep(pool, hash, objects))
    }

    fn meta_get(&self, pg: PgId, key: &[u8]) -> Result<Option<Bytes>, StoreError> {
        Ok(self.overlay.get(&self.kv, &keys::meta(pg, key))?)
    }

    fn meta_scan(
        &self,
        pg: PgId,
        first: &[u8],
        end: &[u8],
        visit: &mut dyn FnMut(&[u8], &[u8]) -> bool,
    ) -> Result<(), StoreError> {
        let first = keys::meta(pg, first);
        let end = if end.is_empty() { keys::meta_end(pg) } else { keys::meta(pg, end) };
        self.overlay.scan(&self.kv, &first, &end, &mut |key, value| {
            visit(&key[keys::HEAD_BYTES..], value)
        })?;
        Ok(())
    }

    fn meta_pgs(&self) -> Result<Vec<PgId>, StoreError> {
        Ok(keys::meta_pgs(|first, end, visit| self.overlay.scan(&self.kv, first, end, visit))?)
    }

    fn usage(&self) -> Usage {
        let (total, used) = self.allocator.usage();
        let freed = self.allocator.withheld_blocks();
        Usage {
            total_bytes: total * BLOCK_U64,
            used_bytes: used * BLOCK_U64,
            freed_bytes: freed * BLOCK_U64,
        }
    }

    fn allocated_bytes(&self, pg: PgId, pg_num: u32) -> Option<u64> {
        Some(self.block_usage.bytes(pg, pg_num))
    }

    fn omap_bytes(&self, pg: PgId, pg_num: u32) -> u64 {
        self.omap_usage.of(pg, pg_num)
    }

    fn checkpoint(&mut self) {
        self.reclaiming = true;
        self.maintain();
    }

    fn backlog_bytes(&self) -> u64 {
        let started = usize::from(self.journal.in_flight.is_some());
        let waiting = self.overlay.layers.iter().skip(started).filter(|layer| !layer.is_empty());
        waiting.map(Layer::record_bytes).sum()
    }

    fn reclaim(&mut self) {
        self.reclaiming = self.allocator.is_worth_reclaiming();
        self.maintain();
    }

    fn require_level(&mut self, level: Level) {
        self.raise_level(level);
    }

    fn stats(&self) -> StoreStats {
        self.stats
    }

    fn poll_event(&mut self) -> Option<StoreEvent> {
        self.end_rehearsed_work();
        self.events.pop_front()
    }

    fn wants_disk(&self) -> bool {
        let idle = !self.failed && self.journal.in_flight.is_none();
        !self.io.is_drained() || idle && (self.may_launch() || self.may_issue())
    }

    fn poll_disk(&mut self) -> Option<DiskRequest> {
        if self.io.is_drained() {
            self.launch();
            if self.journal.in_flight.is_none() {
                // No record to go with; or one that waits for these.
                self.issue_some_writes();
            }
        }
        self.io.next_request()
    }

    fn disk_done(&mut self, done: DiskDone) {
        let Some(purpose) = self.io.ended(done.token) else { return };
        if self.failed {
            return;
        }
        match (purpose, done.result) {
            (Purpose::Read { read, run }, result) => self.read_done(read, run, result),
            (Purpose::Merge { merge }, result) => self.merge_read(merge, result),
            (Purpose::Discard, result) => self.discarded(result.map(|_| ())),
            // A write or flush that failed once may have lost what it was for: no retry can know.
            // The store ends.
            (_, Err(error)) => self.fail(error.into()),
            (Purpose::Journal { at }, Ok(bytes)) => self.journal_written(at, bytes),
            (Purpose::JournalFlush, Ok(_)) => self.journal_done(),
            (Purpose::Direct { seq }, Ok(_)) => self.direct_done(seq),
            (Purpose::WriteBack, Ok(_)) => self.write_back_done(),
            (Purpose::Superblock { copy }, Ok(_)) => {
                self.io.flush(Purpose::SuperblockFlush { copy })
            }
            (Purpose::SuperblockFlush { copy }, Ok(_)) => self.superblock_flushed(copy),
            (Purpose::CheckpointFlush, Ok(_)) => self.checkpoint_flushed(),
        }
    }

    fn kv_flushed(&mut self, token: u64, result: Result<(), KvError>) {
        self.index_flushed(token, result);
    }
}
