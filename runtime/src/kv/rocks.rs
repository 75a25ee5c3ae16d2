//! The store's index in RocksDB, without its write-ahead log.
//!
//! Writes go to the memtable and are lost with the process; a flush makes all of them durable,
//! atomically, because only flushes that were asked for ever happen (see `options`). While a store
//! runs nothing is written but by flushes.

use super::completeness::Defect;
use super::fetcher::Fetcher;
use super::flusher::{self, Flusher, KvFlushes};
use super::handle::Handle;
use super::row_cache::RowCache;
use super::spill::{self, Tables};
use super::{KvConfig, completeness, options};
use crate::disk::FileDisk;
use bytes::Bytes;
use nacre_store::{Changes, Kv, KvError, KvOp, Spill};
use rocksdb::{ReadOptions, WriteBatch, properties};
use std::path::Path;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

/// What a batch keeps of a change besides its bytes, at most.
const OP_BYTES: usize = 16;
const REMEDY: &str = "Replace this OSD as if its disk had failed: `nacre device eject`, then \
    `nacre osd replace`";

/// The `Kv` of real OSDs: one RocksDB, and the thread that flushes it.
pub struct RocksKv {
    // Before `db`: its thread ends before the database closes.
    flusher: Flusher,
    fetcher: Fetcher,
    db: Arc<Handle>,
    rows: Mutex<RowCache>,
}

impl RocksKv {
    /// Makes a new, empty database in a directory that has none.
    pub fn create(path: &Path, config: &KvConfig) -> Result<(RocksKv, KvFlushes), KvError> {
        if completeness::has_database(path) {
            return Err(KvError(format!("{}: there is a database already", path.display())));
        }
        RocksKv::open_with(path, config, true, None)
    }

    /// Opens the database of an existing store. Fails without changing it if a file is missing,
    /// or if a part of it is in the data blocks of its disk.
    pub fn open(path: &Path, config: &KvConfig) -> Result<(RocksKv, KvFlushes), KvError> {
        if spill::has_stubs(path) {
            let why = "a part of this index is in data blocks, so it opens only with its disk";
            return Err(Defect::Unreadable(why.into()).explain(path, REMEDY));
        }
        RocksKv::open_complete(path, config, None)
    }

    /// Opens the database of the store on `disk`, whose data blocks it may use.
    #[doc(hidden)]
    pub fn open_on(
        disk: &FileDisk,
        path: &Path,
        config: &KvConfig,
    ) -> Result<(RocksKv, KvFlushes), KvError> {
        let tables = Tables::load(path, disk).map_err(|defect| defect.explain(path, REMEDY))?;
        RocksKv::open_complete(path, config, Some(tables))
    }

    fn open_complete(
        path: &Path,
        config: &KvConfig,
        spilled: Option<Arc<Tables>>,
    ) -> Result<(RocksKv, KvFlushes), KvError> {
        let buffered = KvConfig { direct_io: false, ..config.clone() };
        completeness::inspect(
            path,
            &options::store(&buffered, spilled.is_some()),
            spilled.as_deref(),
        )
        .map_err(|defect| defect.explain(path, REMEDY))?;

        if let Some(tables) = &spilled {
            tables.remove_unfinished();
        }
        RocksKv::open_with(path, config, false, spilled)
    }

    fn open_with(
        path: &Path,
        config: &KvConfig,
        create: bool,
        spilled: Option<Arc<Tables>>,
    ) -> Result<(RocksKv, KvFlushes), KvError> {
        let db = Arc::new(Handle::open(path, config, create, spilled)?);
        let (flusher, flushes) = Flusher::start(db.clone())
            .map_err(|error| KvError(format!("{}: no thread: {error}", path.display())))?;
        let fetcher = Fetcher::spawn(db.clone(), flushes.fetches.clone())
            .map_err(|error| KvError(format!("{}: no thread: {error}", path.display())))?;
        Ok((RocksKv { flusher, fetcher, db, rows: Mutex::default() }, flushes))
    }

    fn rows(&self) -> MutexGuard<'_, RowCache> {
        self.rows.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Precedes a wait for RocksDB's threads, which could otherwise wait for blocks from this one.
    fn stop_serving(&self) {
        if let Some(tables) = &self.db.spilled {
            tables.stop_serving();
        }
    }

    /// Memory of what has not been flushed. It grows until the store asks for a flush.
    pub fn unflushed_bytes(&self) -> u64 {
        let size =
            self.db.with("size", |db| db.property_int_value(properties::SIZE_ALL_MEM_TABLES));
        size.ok().flatten().unwrap_or(0)
    }
}

impl Drop for RocksKv {
    fn drop(&mut self) {
        self.stop_serving();
    }
}

impl std::fmt::Debug for RocksKv {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("RocksKv").field("path", &self.db.path).finish_non_exhaustive()
    }
}

impl Kv for RocksKv {
    fn get(&self, key: &[u8]) -> Result<Option<Bytes>, KvError> {
        self.rows().get_or_read(key, || {
            let get =
                |db: &rocksdb::DB| Ok(db.get_pinned(key)?.as_deref().map(Bytes::copy_from_slice));
            self.fetcher.timed(|| self.db.with("get", get))
        })
    }

    fn scan(
        &self,
        first: &[u8],
        end: &[u8],
        visit: &mut dyn FnMut(&[u8], &[u8]) -> bool,
    ) -> Result<(), KvError> {
        if first >= end {
            return Ok(());
        }
        self.db.with("scan", |db| {
            let mut options = ReadOptions::default();
            options.set_iterate_upper_bound(end);
            let mut cursor = db.raw_iterator_opt(options);
            self.fetcher.timed(|| cursor.seek(first));
            while let Some((key, value)) = cursor.item() {
                if !visit(key, value) {
                    return Ok(());
                }
                cursor.next();
            }
            cursor.status()
        })
    }

    fn fetcher(&self) -> Option<&dyn nacre_store::Fetch> {
        Some(&self.fetcher)
    }

    fn write(&mut self, ops: Vec<KvOp>) -> Result<(), KvError> {
        self.rows().clear();
        let bytes = |op: &KvOp| match op {
            KvOp::Put { key, value } => key.len() + value.len() + OP_BYTES,
            KvOp::Delete { key } => key.len() + OP_BYTES,
            KvOp::DeleteRange { first, end } => first.len() + end.len() + OP_BYTES,
        };
        // Grown step by step, a large batch would be copied again and again.
        let mut batch = WriteBatch::with_capacity_bytes(ops.iter().map(bytes).sum());
        for (index, op) in ops.iter().enumerate() {
            match op {
                KvOp::Put { key, value } => batch.put(key, value),
                KvOp::Delete { key } => batch.delete(key),
                KvOp::DeleteRange { first, end } if first < end => {
                    self.db.with("scan", |db| flusher::delete_range(db, &mut batch, first, end))?;
                    // What this very batch has put there before is not in the database yet.
                    for op in &ops[..index] {
                        match op {
                            KvOp::Put { key, .. } if first <= key && key < end => batch.delete(key),
                            _ => {}
                        }
                    }
                }
                KvOp::DeleteRange { .. } => {}
            }
        }
        self.db.with("write", |db| db.write_opt(batch, &flusher::write_options()))
    }

    fn start_flush(&mut self, token: u64, changes: Arc<Changes>) {
        self.rows().set_flushing(true);
        self.flusher.flush(token, changes);
    }

    fn release(&mut self, changes: Arc<Changes>) {
        self.rows().set_flushing(false);
        self.flusher.release(changes);
    }

    fn flush_sync(&mut self) -> Result<(), KvError> {
        // A failed flush drops what was written.
        self.rows().clear();
        self.stop_serving();
        self.flusher.sync()
    }

    fn spill(&self) -> Option<&dyn Spill> {
        self.db.spilled.as_deref().map(Tables::spill)
    }
}
