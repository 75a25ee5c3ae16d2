//! A monitor's durable state: few megabytes, every write synced, on a thread of its own so that a
//! slow disk does not keep the monitor from answering heartbeats.
//!
//! Submissions become durable in order, and their ends are reported in order. Those that queue up
//! behind a sync share the next one. After a failure nothing succeeds any more: the monitor must
//! stop.

use super::completeness::{self, Defect};
use super::written_logs::WrittenLogs;
use super::{Cipher, options, wal};
use bytes::Bytes;
use nacre_store::KvError;
use rocksdb::{DB, IteratorMode, WriteBatch, WriteOptions};
use std::path::{Path, PathBuf};
use std::sync::mpsc::RecvTimeoutError;
use std::sync::{Arc, Mutex, OnceLock, PoisonError, mpsc};
use std::thread;
use std::time::Duration;
use tokio::sync::mpsc as reactor;

/// A key with its new value, or none to delete it.
pub type MonWrite = (Vec<u8>, Option<Bytes>);

/// The most submissions that share one sync.
const SHARED_MAX: usize = 256;
/// How soon an idle store notices that its log was deleted.
const LOG_CHECK_PERIOD: Duration = Duration::from_secs(2);
const REMEDY: &str = "This monitor must not start from an earlier state. Replace it: `nacre mon \
    rm` on the other monitors. If no monitor is left, run `nacre recover --from-osds`";

/// The end of one submission.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Persisted {
    pub token: u64,
    pub result: Result<(), KvError>,
}

struct Submission {
    token: u64,
    writes: Vec<MonWrite>,
}

/// A monitor's records in RocksDB. Dropping it waits for what was submitted.
pub struct MonStore {
    database: Arc<Database>,
    submissions: Option<mpsc::Sender<Submission>>,
    ended: reactor::UnboundedReceiver<Persisted>,
    thread: Option<thread::JoinHandle<()>>,
}

struct Database {
    db: DB,
    path: PathBuf,
    cipher: OnceLock<Cipher>,
    /// Locked for the whole of a write.
    logs: Mutex<WrittenLogs>,
}

impl MonStore {
    /// Makes an empty one in a directory that has none.
    pub fn create(path: &Path) -> Result<MonStore, KvError> {
        if completeness::has_database(path) {
            return Err(KvError(format!(
                "{}: there is a monitor's database already",
                path.display()
            )));
        }
        MonStore::open_with(path, true)
    }

    /// Opens the database of an existing monitor. Fails without changing it if a file is missing.
    pub fn open(path: &Path) -> Result<MonStore, KvError> {
        check(path).map_err(|defect| defect.explain(path, REMEDY))?;
        MonStore::open_with(path, false)
    }

    fn open_with(path: &Path, create: bool) -> Result<MonStore, KvError> {
        let failed = |reason: String| KvError(format!("{}: {reason}", path.display()));
        let mut options = options::monitor();
        options.create_if_missing(create);
        let db = DB::open(&options, path).map_err(|error| failed(error.into_string()))?;
        let logs = WrittenLogs::open(path).map_err(|error| failed(error.to_string()))?;
        let database = Arc::new(Database {
            db,
            cipher: OnceLock::new(),
            path: path.into(),
            logs: Mutex::new(logs),
        });
        let (submissions, jobs) = mpsc::channel();
        let (report, ended) = reactor::unbounded_channel();
        let work = {
            let database = database.clone();
            move || database.work(&jobs, &report)
        };
        let thread = thread::Builder::new()
            .name("mon-store".into())
            .spawn(work)
            .map_err(|error| failed(format!("no thread: {error}")))?;
        Ok(MonStore { database, submissions: Some(submissions), ended, thread: Some(thread) })
    }

    /// Encrypts and decrypts all values from now on.
    pub fn sealed_with(self, cipher: Cipher) -> MonStore {
        assert!(self.database.cipher.set(cipher).is_ok(), "a store has one key");
        self
    }

    /// Everything, in key order.
    pub fn scan_all(&self) -> Result<Vec<(Vec<u8>, Bytes)>, KvError> {
        let pairs = self.database.db.iterator(IteratorMode::Start);
        pairs
            .map(|pair| match pair {
                Ok((key, value)) => {
                    let value = match self.database.cipher.get() {
                        Some(cipher) => cipher.open(&key, &value),
                        None => Some(value.into_vec()),
                    };
                    let damaged = || self.database.failed("scan", "a record does not decrypt");
                    Ok((key.into_vec(), Bytes::from(value.ok_or_else(damaged)?)))
                }
                Err(error) => Err(self.database.failed("scan", error)),
            })
            .collect()
    }

    /// Writes atomically, waiting for it; `sync` also for the disk. Only before the monitor runs.
    pub fn write(
        &mut self,
        writes: impl IntoIterator<Item = MonWrite>,
        sync: bool,
    ) -> Result<(), KvError> {
        self.database.write(writes, sync)
    }

    /// Queues an atomic write. [`MonStore::next_done`] reports when it is durable.
    pub fn submit(&mut self, token: u64, writes: Vec<MonWrite>) {
        let submissions = self.submissions.as_ref().expect("there until dropped");
        // If the thread has panicked, the report stays out and the monitor never promises anything
        // again.
        let _ = submissions.send(Submission { token, writes });
    }

    /// Cancel-safe.
    pub async fn next_done(&mut self) -> Persisted {
        match self.ended.recv().await {
            Some(persisted) => persisted,
            None => std::future::pending().await,
        }
    }

    /// The next submission that has ended, if one has; never waits.
    pub fn try_done(&mut self) -> Option<Persisted> {
        self.ended.try_recv().ok()
    }
}

fn check(path: &Path) -> Result<(), Defect> {
    let db = completeness::inspect(path, &options::monitor(), None)?;
    WrittenLogs::check(path, &db)?;
    wal::check(path).map_err(Defect::Damage)
}

impl Drop for MonStore {
    fn drop(&mut self) {
        self.submissions = None;
        if let Some(thread) = self.thread.take() {
            let _ = thread.join();
        }
        self.database.replace_deleted_log();
        // Damage to the log's last record would pass for a torn write, so leave no log. If this
        // fails, the log stays.
        let _ = self.database.db.flush();
    }
}

impl Database {
    fn work(
        &self,
        jobs: &mpsc::Receiver<Submission>,
        report: &reactor::UnboundedSender<Persisted>,
    ) {
        let mut failure: Option<KvError> = None;
        loop {
            let first = match jobs.recv_timeout(LOG_CHECK_PERIOD) {
                Ok(first) => first,
                Err(RecvTimeoutError::Timeout) => {
                    self.replace_deleted_log();
                    continue;
                }
                Err(RecvTimeoutError::Disconnected) => return,
            };
            let more = jobs.try_iter().take(SHARED_MAX - 1);
            let (tokens, writes): (Vec<u64>, Vec<_>) =
                std::iter::once(first).chain(more).map(|s| (s.token, s.writes)).unzip();
            let result = match &failure {
                Some(failure) => Err(failure.clone()),
                None => self.write(writes.into_iter().flatten(), true),
            };
            failure = result.as_ref().err().cloned();
            for token in tokens {
                // Nobody listens any more when the monitor has ended.
                let _ = report.send(Persisted { token, result: result.clone() });
            }
        }
    }

    fn write(&self, writes: impl IntoIterator<Item = MonWrite>, sync: bool) -> Result<(), KvError> {
        let mut batch = WriteBatch::default();
        for (key, value) in writes {
            match value {
                Some(value) if let Some(cipher) = self.cipher.get() => {
                    batch.put(&key, cipher.seal(&key, &value))
                }
                Some(value) => batch.put(key, value),
                None => batch.delete(key),
            }
        }
        let mut options = WriteOptions::default();
        options.set_sync(sync);
        let mut logs = self.logs.lock().unwrap_or_else(PoisonError::into_inner);
        self.db.write_opt(batch, &options).map_err(|error| self.failed("write", error))?;
        logs.follow(&self.db).map_err(|error| self.failed("write-ahead log", error))
    }

    /// After a failure, the next write tries again and reports it.
    fn replace_deleted_log(&self) {
        let _ = self.logs.lock().unwrap_or_else(PoisonError::into_inner).follow(&self.db);
    }

    fn failed(&self, what: &str, error: impl std::fmt::Display) -> KvError {
        KvError(format!("{}: {what}: {error}", self.path.display()))
    }
}
