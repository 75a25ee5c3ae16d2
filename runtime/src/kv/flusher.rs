//! Brings changes to RocksDB on a thread of its own, flushes them, and tells the reactor.
//!
//! The reactor hands changes over as they are and goes on. Nothing else writes or flushes
//! meanwhile, so a flush covers exactly what was handed over before. After a flush that failed
//! every later one fails: RocksDB may try again by itself, and the store must not take a late
//! success for what it asked. A flush that finds the file system full does not fail: it waits for
//! space, and is repeated on a database that was opened again.

use super::compaction::{Compaction, Rewrite};
use super::handle::Handle;
use super::spill::Tables;
use nacre_store::{Changes, KvError, SPILL_TOKEN};
use rocksdb::{DB, FlushOptions, WriteBatch, WriteOptions, properties};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Weak, mpsc};
use std::thread;
use std::time::{Duration, Instant};
use tokio::sync::mpsc as reactor;

/// Ranges with more keys than this are deleted by one range tombstone, which slows down later reads
/// of its neighbourhood; smaller ones key by key.
const DELETED_SINGLY_MAX: usize = 64;

const NICE: i32 = 10;

/// How often a flush is repeated although the file system shows enough space, and how long it waits before.
const SPACE_RETRIES: u32 = 5;
const SPACE_PAUSE: Duration = Duration::from_secs(1);
/// A flush needs this much beside twice the size of its changes.
const FLUSH_OVERHEAD_BYTES: u64 = 4 << 20;
/// Enough for a new manifest and options file.
const REOPEN_BYTES: u64 = 1 << 20;
/// A deletion frees space once compaction has carried it through RocksDB's levels.
const LEVELS: u32 = 7;
const COMPACTION_CHECK_PERIOD: Duration = Duration::from_secs(1);
const BACKLOG_CHECK_PERIOD: Duration = Duration::from_millis(20);

/// The end of one flush.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct KvFlushed {
    pub token: u64,
    pub result: Result<(), KvError>,
}

/// The reactor's end: which flushes have ended.
pub struct KvFlushes {
    ended: reactor::UnboundedReceiver<KvFlushed>,
    db: Weak<Handle>,
    pub(crate) fetches: Arc<super::fetcher::Fetches>,
}

impl KvFlushes {
    /// Returns a function that measures the space which compaction takes only for a moment. It reads
    /// the file system, so it is not for a reactor.
    pub fn scratch_meter(&self) -> impl Fn() -> u64 + Send + use<> {
        let db = self.db.clone();
        move || db.upgrade().map_or(0, |db| db.scratch_bytes())
    }

    /// Returns a function that measures how many bytes of its file system the index needs, and how
    /// many of those are free. It returns `None` unless the index can spill into data blocks. It
    /// reads the file system, so it is not for a reactor.
    #[doc(hidden)]
    pub fn needed_space_meter(&self) -> impl Fn() -> Option<(u64, u64)> + Send + use<> {
        let db = self.db.clone();
        move || db.upgrade()?.spilled.as_ref()?.needed_space()
    }

    /// Waits for the end of a flush; for ever if the database is gone. Cancel-safe.
    pub async fn next_flushed(&mut self) -> KvFlushed {
        match self.ended.recv().await {
            Some(flushed) => flushed,
            None => std::future::pending().await,
        }
    }

    /// The next flush that has ended, if one has; never waits.
    pub fn try_flushed(&mut self) -> Option<KvFlushed> {
        self.ended.try_recv().ok()
    }
}

enum Job {
    Flush {
        token: u64,
        changes: Arc<Changes>,
    },
    /// Frees what was flushed: tens of thousands of keys.
    Release(Arc<Changes>),
    /// Flushes what was written, and answers here.
    Sync(mpsc::SyncSender<Result<(), KvError>>),
}

/// The database's end. Dropping it waits for the thread.
pub(super) struct Flusher {
    jobs: Option<mpsc::Sender<Job>>,
    thread: Option<thread::JoinHandle<()>>,
    is_closing: Arc<AtomicBool>,
}

impl Flusher {
    pub(super) fn start(db: Arc<Handle>) -> std::io::Result<(Flusher, KvFlushes)> {
        let (sender, jobs) = mpsc::channel::<Job>();
        // Unbounded, but the store has at most one flush under way, and answers each request for
        // blocks before the next is made.
        let (report, ended) = reactor::unbounded_channel();
        if let Some(tables) = &db.spilled {
            let report = report.clone();
            tables.wake_with(move || {
                let _ = report.send(KvFlushed { token: SPILL_TOKEN, result: Ok(()) });
            });
        }
        let flushes = KvFlushes { ended, db: Arc::downgrade(&db), fetches: Arc::default() };
        let is_closing = Arc::<AtomicBool>::default();
        let mut database = Database {
            db,
            failure: None,
            compaction: None,
            pushes_left: LEVELS,
            deletions: 0,
            pushes_due: 0,
            rewrite: Rewrite::new(Instant::now()),
            is_closing: is_closing.clone(),
        };
        let work = move || {
            // Behind the reactors where processors are short. Without the right to do that it works
            // as well.
            let _ = rustix::process::setpriority_process(None, NICE);
            loop {
                let job = match jobs.recv_timeout(COMPACTION_CHECK_PERIOD) {
                    Ok(job) => job,
                    Err(mpsc::RecvTimeoutError::Timeout) => {
                        database.reclaim_space();
                        continue;
                    }
                    Err(mpsc::RecvTimeoutError::Disconnected) => return,
                };
                match job {
                    Job::Flush { token, changes } => {
                        let result = database.flush(Some(&changes));
                        // The reactor has its own, and gives it back when it looks nothing up there
                        // any more.
                        drop(changes);
                        // Nobody listens any more when the reactor has ended.
                        let _ = report.send(KvFlushed { token, result });
                    }
                    Job::Release(changes) => drop(changes),
                    Job::Sync(answer) => drop(answer.send(database.flush(None))),
                }
            }
        };
        let thread = thread::Builder::new().name("kv-flush".into()).spawn(work)?;
        Ok((Flusher { jobs: Some(sender), thread: Some(thread), is_closing }, flushes))
    }

    pub(super) fn flush(&self, token: u64, changes: Arc<Changes>) {
        self.send(Job::Flush { token, changes });
    }

    pub(super) fn release(&self, changes: Arc<Changes>) {
        self.send(Job::Release(changes));
    }

    /// Waits for what was asked before, flushes, and waits for that.
    pub(super) fn sync(&self) -> Result<(), KvError> {
        let (answer, result) = mpsc::sync_channel(1);
        self.send(Job::Sync(answer));
        result.recv().unwrap_or_else(|_| Err(KvError("the thread that flushes has died".into())))
    }

    fn send(&self, job: Job) {
        // The thread ends only after `self` or by a panic, which the missing report turns into a
        // dead store.
        let _ = self.jobs.as_ref().expect("there until dropped").send(job);
    }
}

impl Drop for Flusher {
    fn drop(&mut self) {
        self.is_closing.store(true, Ordering::Relaxed);
        self.jobs = None;
        if let Some(thread) = self.thread.take() {
            let _ = thread.join();
        }
    }
}

/// No write-ahead log: what is not flushed is lost with the process.
pub(super) fn write_options() -> WriteOptions {
    let mut options = WriteOptions::default();
    options.disable_wal(true);
    options
}

/// Deletes the keys of `[first, end)`, one by one if they are few.
pub(super) fn delete_range(
    db: &DB,
    batch: &mut WriteBatch,
    first: &[u8],
    end: &[u8],
) -> Result<(), rocksdb::Error> {
    let mut options = rocksdb::ReadOptions::default();
    options.set_iterate_upper_bound(end);
    let mut cursor = db.raw_iterator_opt(options);
    cursor.seek(first);
    let mut keys = Vec::new();
    while let Some(key) = cursor.key() {
        if keys.len() == DELETED_SINGLY_MAX {
            batch.delete_range(first, end);
            return Ok(());
        }
        keys.push(key.to_vec());
        cursor.next();
    }
    cursor.status()?;
    keys.iter().for_each(|key| batch.delete(key));
    Ok(())
}

struct Database {
    db: Arc<Handle>,
    failure: Option<KvError>,
    /// How compaction is set; `None` while it is off, from an opening until the next flush.
    compaction: Option<Compaction>,
    /// Levels that the last deletions may still have to pass.
    pushes_left: u32,
    /// Keys and ranges deleted since pushes last became due.
    deletions: u64,
    /// Pushes that are made even if space is not low.
    pushes_due: u32,
    /// The last time that they became due.
    rewrite: Rewrite,
    /// Ends a wait for space.
    is_closing: Arc<AtomicBool>,
}

impl Database {
    fn flush(&mut self, changes: Option<&Changes>) -> Result<(), KvError> {
        if let Some(failure) = &self.failure {
            return Err(failure.clone());
        }
        self.await_compaction();
        let result = self.flush_with_retries(changes);
        self.db.expect_flush(0);
        self.failure = result.as_ref().err().cloned();

        let deletions = changes.map(|changes| {
            let keys = changes.pairs().filter(|(_, value)| value.is_none());
            (changes.ranges().iter().count() + keys.count()) as u64
        });
        self.deletions += deletions.unwrap_or(0);
        if deletions != Some(0) {
            self.pushes_left = LEVELS;
        }

        if result.is_ok() {
            self.adjust_compaction();
        }
        result
    }

    /// Keeps a spilled index from taking more than it can compact. The store holds its writes back
    /// meanwhile. The wait ends early when the store stops lending blocks.
    fn await_compaction(&self) {
        let is_on = self.compaction.is_some_and(|compaction| compaction.table_bytes.is_some());
        let Some(tables) = self.db.spilled.as_ref().filter(|_| is_on) else { return };

        while self.db.is_behind(tables) {
            tables.set_behind(true);
            thread::sleep(BACKLOG_CHECK_PERIOD);
        }
        tables.set_behind(false);
    }

    fn flush_with_retries(&mut self, changes: Option<&Changes>) -> Result<(), KvError> {
        let count = |name| self.db.with("flush", |db| db.property_int_value(name));
        let bytes = match changes {
            Some(changes) => changes.bytes() as u64,
            None => count(properties::CUR_SIZE_ACTIVE_MEM_TABLE)?.unwrap_or(0),
        };
        // Opening the database again would lose what was written to it directly.
        let is_repeatable = changes.is_some()
            && count(properties::NUM_ENTRIES_ACTIVE_MEM_TABLE)? == Some(0)
            && count(properties::NUM_IMMUTABLE_MEM_TABLE)? == Some(0);
        let mut retries = if is_repeatable { SPACE_RETRIES } else { 0 };
        let (needed, mut has_warned) = (2 * bytes + FLUSH_OVERHEAD_BYTES, false);
        self.db.expect_flush(needed);
        loop {
            self.db.make_room(needed);
            let (error, may_pass) = match self.flush_once(changes) {
                Ok(true) => {
                    if has_warned {
                        tracing::info!("the repeated flush has succeeded");
                    }
                    return Ok(());
                }
                // A compaction has failed at some time, perhaps for space that is free again. Only
                // opening the database resets that count, and damage would fail the flush itself.
                Ok(false) => {
                    let path = self.db.path.display();
                    let text =
                        format!("{path}: flush: a background error; see LOG in that directory");
                    (KvError(text), true)
                }
                Err(error) => {
                    let may_pass = is_for_space(&error);
                    (error, may_pass)
                }
            };
            if !may_pass || retries == 0 {
                return Err(error);
            }
            retries -= u32::from(!self.db.lacks_room(needed));
            if !std::mem::replace(&mut has_warned, true) {
                tracing::warn!("{error}; the flush is repeated when there is space");
            }
            // Reads go on meanwhile. Without space, the database would not open again.
            loop {
                self.db.make_room(needed);
                thread::sleep(SPACE_PAUSE);
                if self.is_closing.load(Ordering::Relaxed) {
                    return Err(error);
                }
                if self.db.lacks_room(REOPEN_BYTES) {
                    continue;
                }
                match self.db.reopen() {
                    Ok(()) => break,
                    // Another process has taken the space again.
                    Err(error) if is_for_space(&error) && retries > 0 => {
                        retries -= u32::from(!self.db.lacks_room(needed));
                    }
                    Err(error) => return Err(error),
                }
            }
            self.compaction = None;
        }
    }

    /// Returns whether RocksDB is free of background errors as well.
    fn flush_once(&self, changes: Option<&Changes>) -> Result<bool, KvError> {
        self.db.with("flush", |db| {
            changes.map_or(Ok(()), |changes| write(db, changes))?;
            let mut options = FlushOptions::default();
            options.set_wait(true);
            db.flush_opt(&options)?;
            Ok(db.property_int_value(properties::BACKGROUND_ERRORS)? == Some(0))
        })
    }

    /// Compacts eagerly while space is low. Returns whether it is.
    fn adjust_compaction(&mut self) -> bool {
        let Some(wanted) = self.db.wanted_compaction() else { return false };
        if self.compaction != Some(wanted) {
            match self.db.set_compaction(wanted) {
                Ok(()) => self.compaction = Some(wanted),
                Err(error) => tracing::debug!("{error}; this is repeated"),
            }
        }
        wanted.is_eager
    }

    /// Has deleted keys release their space: while space is low, or if they take many data blocks.
    fn reclaim_space(&mut self) {
        let has_work = self.pushes_left > 0 || self.deletions > 0;
        let Some(compaction) = self.compaction.filter(|_| has_work) else { return };

        let now = Instant::now();
        if compaction.table_bytes.is_some() && self.has_many_deletions(now) {
            (self.deletions, self.pushes_due, self.rewrite) = (0, LEVELS, Rewrite::new(now));
            self.pushes_left = LEVELS;
        }

        let is_wanted = self.pushes_left > 0 && (self.adjust_compaction() || self.pushes_due > 0);
        if is_wanted && self.db.push_down() {
            self.pushes_left -= 1;
            if self.pushes_due > 0 {
                self.pushes_due -= 1;
                self.rewrite.ended = now;
            }
        }
    }

    fn has_many_deletions(&self, now: Instant) -> bool {
        let is_low = self.db.spilled.as_deref().is_some_and(Tables::is_disk_low);
        let may_hurry = is_low && self.pushes_due == 0;

        let keys = self.db.with("count", |db| db.property_int_value(properties::ESTIMATE_NUM_KEYS));
        keys.is_ok_and(|keys| {
            self.rewrite.is_due_again(now, self.deletions, keys.unwrap_or(0), may_hurry)
        })
    }
}

fn is_for_space(error: &KvError) -> bool {
    ["No space left", "quota"].iter().any(|words| error.0.contains(words))
}

/// In the order of the keys: into an empty memtable that costs least. As one batch: after an error,
/// RocksDB may flush its memtable by itself, and that must not hold a part of a checkpoint.
fn write(db: &DB, changes: &Changes) -> Result<(), rocksdb::Error> {
    let mut batch = WriteBatch::with_capacity_bytes(changes.bytes());
    for (first, end) in changes.ranges().iter() {
        delete_range(db, &mut batch, first, end)?;
    }
    for (key, value) in changes.pairs() {
        match value {
            Some(value) => batch.put(key, value),
            None => batch.delete(key),
        }
    }
    db.write_opt(batch, &write_options())
}
