//! Reads rows of the index into RocksDB's cache on a thread of its own.
//!
//! On a fast disk, or with the index in the page cache, the hand-over would cost clients more than the
//! read. So this also times the reads, and says whether one has lately been slow.

use super::busy_time::busy_time;
use super::handle::Handle;
use bytes::Bytes;
use nacre_store::{Fetch, Missing};
use rocksdb::{DB, PerfContext, PerfMetric, ReadOptions, ReadTier};
use std::collections::VecDeque;
use std::sync::atomic::{AtomicBool, AtomicU32, Ordering::Relaxed};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, mpsc};
use std::task::Waker;
use std::thread;
use std::time::{Duration, Instant};

/// A hard disk's seek takes longer than this, and an SSD's read much less.
const SLOW_READ: Duration = Duration::from_millis(4);
/// The index counts as slow for so long after such a read.
const SLOW_PERIOD: Duration = Duration::from_secs(600);
/// After a read that took long, so many more are examined for the cause. Most may come from memory.
const EXAMINED_READS: u32 = 16 << 10;
/// A range is read ahead by a full page of an omap, and stays small beside the cache.
const RANGE_ROWS_MAX: usize = 1024;
const RANGE_BYTES_MAX: usize = 256 << 10;

#[derive(Default)]
struct State {
    ended: VecDeque<u64>,
    waker: Option<Waker>,
    /// Since when the thread waits for its present read.
    reading_since: Option<Instant>,
    last_slow_read: Option<Instant>,
}

/// What the thread, the store and the driver share.
#[derive(Default)]
pub(crate) struct Fetches {
    state: Mutex<State>,
    /// The reactor asks for this with every request, so it needs no lock and no clock.
    is_slow: AtomicBool,
    is_closing: AtomicBool,
    reads_to_examine: AtomicU32,
}

impl Fetches {
    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn timed<T>(&self, read: impl FnOnce() -> T) -> T {
        let examined =
            self.reads_to_examine.try_update(Relaxed, Relaxed, |left| left.checked_sub(1));
        let busy_before = examined.ok().map(|_| busy_time());
        let (began, blocks_before) = (Instant::now(), blocks_read());
        let result = read();

        let took = began.elapsed();
        if took > SLOW_READ && blocks_read() != blocks_before {
            let busy = busy_before.map(|before| busy_time().saturating_sub(before));
            self.note_long_read(began, busy.map(|busy| took.saturating_sub(busy)));
        }
        result
    }

    /// Any read takes long if the thread is preempted, as it is on a busy host. Measuring how long it
    /// has `slept` costs system calls, so the first long read only has the next ones examined.
    fn note_long_read(&self, began: Instant, slept: Option<Duration>) {
        self.reads_to_examine.store(EXAMINED_READS, Relaxed);
        if slept.is_some_and(|slept| slept > SLOW_READ) {
            self.state().last_slow_read = Some(began);
            self.is_slow.store(true, Relaxed);
        }
    }

    /// Whether a fetch has ended. `waker` is woken at the end of each further one.
    pub(crate) fn has_ended(&self, waker: &Waker) -> bool {
        let mut state = self.state();
        state.waker = Some(waker.clone());
        !state.ended.is_empty()
    }

    /// Lets slowness expire, and returns for how long the thread has been waiting for the disk.
    pub(crate) fn watch(&self) -> Duration {
        let mut state = self.state();
        if state.last_slow_read.take_if(|at| at.elapsed() > SLOW_PERIOD).is_some() {
            self.is_slow.store(false, Relaxed);
        }
        state.reading_since.map_or(Duration::ZERO, |since| since.elapsed())
    }

    fn fetch(&self, db: &DB, rows: &Missing) -> Result<(), rocksdb::Error> {
        let (first, end) = match rows {
            Missing::Key(key) => return self.timed(|| db.get_pinned(key).map(drop)),
            Missing::Range { first, end } => (first, end),
        };
        let mut cursor = db.raw_iterator_opt(up_to(end));
        self.timed(|| cursor.seek(first));
        let (mut count, mut bytes) = (0, 0);
        while let Some((key, value)) = cursor.item()
            && count < RANGE_ROWS_MAX
            && bytes < RANGE_BYTES_MAX
        {
            (count, bytes) = (count + 1, bytes + key.len() + value.len());
            cursor.next();
        }
        cursor.status()
    }
}

/// The blocks that RocksDB has read from its files for this thread.
fn blocks_read() -> u64 {
    thread_local!(static COUNTERS: PerfContext = PerfContext::default());
    COUNTERS.with(|counters| counters.metric(PerfMetric::BlockReadCount))
}

fn up_to(end: &[u8]) -> ReadOptions {
    let mut options = ReadOptions::default();
    options.set_iterate_upper_bound(end);
    options
}

/// Dropping it waits for the thread.
pub(super) struct Fetcher {
    db: Arc<Handle>,
    shared: Arc<Fetches>,
    /// Unbounded, but each piece of an OSD's work has at most one fetch under way.
    jobs: Option<mpsc::Sender<(u64, Vec<Missing>)>>,
    thread: Option<thread::JoinHandle<()>>,
}

impl Fetcher {
    pub(super) fn spawn(db: Arc<Handle>, shared: Arc<Fetches>) -> std::io::Result<Fetcher> {
        let (sender, jobs) = mpsc::channel::<(u64, Vec<Missing>)>();
        let (its_db, its_shared) = (db.clone(), shared.clone());
        let work = move || {
            // Fetches take turns row by row, so a client's does not wait for all of a long one.
            let mut open = VecDeque::new();
            while let Some((token, mut all)) = open.pop_front().or_else(|| jobs.recv().ok()) {
                if let Some(rows) = all.pop().filter(|_| !its_shared.is_closing.load(Relaxed)) {
                    its_shared.state().reading_since = Some(Instant::now());
                    // The read that needs these rows meets the same error, and reports it.
                    let _ = its_db.with("fetch", |db| its_shared.fetch(db, &rows));
                }

                open.extend(jobs.try_iter());
                let mut state = its_shared.state();
                state.reading_since = None;
                if all.is_empty() {
                    state.ended.push_back(token);
                    state.waker.iter().for_each(Waker::wake_by_ref);
                } else {
                    open.push_back((token, all));
                }
            }
        };
        let thread = thread::Builder::new().name("kv-fetch".into()).spawn(work)?;
        Ok(Fetcher { db, shared, jobs: Some(sender), thread: Some(thread) })
    }

    /// Runs a read that may wait for the disk, and notes whether it was slow.
    pub(super) fn timed<T>(&self, read: impl FnOnce() -> T) -> T {
        self.shared.timed(read)
    }
}

impl Fetch for Fetcher {
    fn is_slow(&self) -> bool {
        self.shared.is_slow.load(Relaxed)
    }

    fn get_cached(&self, key: &[u8]) -> Option<Option<Bytes>> {
        let mut options = ReadOptions::default();
        options.set_read_tier(ReadTier::BlockCache);
        let get =
            |db: &DB| Ok(db.get_pinned_opt(key, &options)?.as_deref().map(Bytes::copy_from_slice));
        self.db.with("get", get).ok()
    }

    fn scan_cached(
        &self,
        first: &[u8],
        end: &[u8],
        visit: &mut dyn FnMut(&[u8], &[u8]) -> bool,
    ) -> bool {
        let mut options = up_to(end);
        options.set_read_tier(ReadTier::BlockCache);
        let scan = |db: &DB| {
            let mut cursor = db.raw_iterator_opt(options);
            cursor.seek(first);
            while cursor.item().is_some_and(|(key, value)| visit(key, value)) {
                cursor.next();
            }
            cursor.status()
        };
        self.db.with("scan", scan).is_ok()
    }

    fn start(&self, token: u64, rows: Vec<Missing>) {
        let is_sent = self.jobs.as_ref().is_some_and(|jobs| jobs.send((token, rows)).is_ok());
        assert!(is_sent, "the thread runs until the index closes");
    }

    fn take_ended(&self) -> Option<u64> {
        self.shared.state().ended.pop_front()
    }
}

impl Drop for Fetcher {
    fn drop(&mut self) {
        self.shared.is_closing.store(true, Relaxed);
        self.jobs = None;
        if let Some(thread) = self.thread.take() {
            let _ = thread.join();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::{Fetches, Relaxed, SLOW_READ};
    use crate::kv::{KvConfig, RocksKv};
    use nacre_store::{Kv as _, KvOp, Missing};

    fn key(n: u32) -> Vec<u8> {
        n.to_be_bytes().to_vec()
    }

    /// An index that has all its rows in files, and none in memory.
    fn cold_index() -> tempfile::TempDir {
        let dir = tempfile::tempdir().unwrap();
        let (mut kv, _) = RocksKv::create(dir.path(), &KvConfig::default()).unwrap();
        let rows = (0..9000).map(|n| KvOp::Put { key: key(n), value: vec![n as u8; 200].into() });
        kv.write(rows.collect()).unwrap();
        kv.flush_sync().unwrap();
        dir
    }

    #[test]
    fn a_long_read_is_suspect_only_if_it_has_read_a_file() {
        let dir = cold_index();
        let (kv, _flushes) = RocksKv::open(dir.path(), &KvConfig::default()).unwrap();
        let is_suspect = |n| {
            let fetches = Fetches::default();
            fetches.timed(|| (kv.get(&key(n)).unwrap(), std::thread::sleep(SLOW_READ * 2)));
            fetches.reads_to_examine.load(Relaxed) > 0
        };

        // The second row is in the block that the first has brought into the cache.
        assert_eq!([is_suspect(0), is_suspect(1), is_suspect(8000)], [true, false, true]);
    }

    #[test]
    fn a_long_read_counts_as_slow_only_if_it_has_slept() {
        let fetches = Fetches::default();
        let is_slow_after = |slept| {
            fetches.note_long_read(std::time::Instant::now(), slept);
            fetches.is_slow.load(Relaxed)
        };
        let slept = [None, Some(SLOW_READ / 2), Some(SLOW_READ * 2)];
        assert_eq!(slept.map(is_slow_after), [false, false, true]);
    }

    #[test]
    fn rows_on_the_disk_are_missed_until_they_are_fetched() {
        let dir = cold_index();
        let (kv, flushes) = RocksKv::open(dir.path(), &KvConfig::default()).unwrap();
        let cache = kv.fetcher().unwrap();
        let scan = || {
            let mut rows = 0;
            let count = &mut |_: &[u8], _: &[u8]| {
                rows += 1;
                true
            };
            cache.scan_cached(&key(5000), &key(5500), count).then_some(rows)
        };
        assert_eq!((cache.get_cached(&key(7)), scan()), (None, None));

        cache.start(
            3,
            vec![Missing::Key(key(7)), Missing::Range { first: key(5000), end: key(5500) }],
        );
        while !flushes.fetches.has_ended(std::task::Waker::noop()) {
            std::thread::yield_now();
        }
        assert_eq!([cache.take_ended(), cache.take_ended()], [Some(3), None]);
        assert_eq!(
            (cache.get_cached(&key(7)), scan()),
            (Some(Some(vec![7; 200].into())), Some(500))
        );
    }
}
