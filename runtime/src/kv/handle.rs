//! A store's RocksDB, shared by the reactor and the flusher, and how it copes with little space.
//!
//! RocksDB stops after a write has failed for lack of space. Opening it again is the recovery: that
//! drops what was not flushed, as a crash would, and the flusher still has those changes.
#![allow(unsafe_code)]

use super::spill::Tables;
use super::{KvConfig, compaction, options};
use crate::reserve;
use nacre_store::KvError;
use rocksdb::{AsRawPtr as _, DB, ErrorKind};
use std::collections::BTreeSet;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::sync::{Arc, PoisonError, RwLock, TryLockError};

pub(super) struct Handle {
    /// `None` after a failure to open it again.
    db: RwLock<Option<DB>>,
    pub(super) path: PathBuf,
    config: KvConfig,
    /// It follows `db`, which uses it until it has closed. `None` for an index without a disk.
    pub(super) spilled: Option<Arc<Tables>>,
}

impl Handle {
    pub(super) fn open(
        path: &Path,
        config: &KvConfig,
        create: bool,
        spilled: Option<Arc<Tables>>,
    ) -> Result<Handle, KvError> {
        let handle =
            Handle { db: RwLock::new(None), path: path.into(), config: config.clone(), spilled };
        reserve::release_if_full(handle.osd_dir());
        let db = handle.open_db(create)?;
        Ok(Handle { db: RwLock::new(Some(db)), ..handle })
    }

    /// Compaction is off at first, so that it cannot take the space of the first flush.
    fn open_db(&self, create: bool) -> Result<DB, KvError> {
        let open = |config: &KvConfig| {
            let mut options = options::store(config, self.spilled.is_some());
            options.create_if_missing(create);
            options.set_disable_auto_compactions(true);
            DB::open(&options, &self.path)
        };
        let db = match open(&self.config) {
            // Some file systems know no O_DIRECT. Any other invalid argument fails again.
            Err(error) if self.config.direct_io && error.kind() == ErrorKind::InvalidArgument => {
                open(&KvConfig { direct_io: false, ..self.config.clone() })
            }
            opened => opened,
        };
        db.map_err(|error| KvError(format!("{}: {}", self.path.display(), error.into_string())))
    }

    fn osd_dir(&self) -> &Path {
        self.path.parent().unwrap_or(&self.path)
    }

    /// Runs `work` on the database. `what` names it in an error.
    pub(super) fn with<T>(
        &self,
        what: &str,
        work: impl FnOnce(&DB) -> Result<T, rocksdb::Error>,
    ) -> Result<T, KvError> {
        let failed = |reason: String| KvError(format!("{}: {what}: {reason}", self.path.display()));
        let db = self.db.read().unwrap_or_else(PoisonError::into_inner);
        let db =
            db.as_ref().ok_or_else(|| failed("the database is closed after an error".into()))?;
        work(db).map_err(|error| failed(error.into_string()))
    }

    /// Announces the most that the table of a flush can take, or 0 after the flush.
    pub(super) fn expect_flush(&self, bytes: u64) {
        if let Some(tables) = &self.spilled {
            tables.expect_flush(bytes);
        }
    }

    pub(super) fn lacks_room(&self, bytes: u64) -> bool {
        reserve::is_short(&self.path, bytes)
    }

    /// The size of table files that are not part of the database: unfinished output of a compaction,
    /// or its replaced input.
    pub(super) fn scratch_bytes(&self) -> u64 {
        let Ok(live) = self.with("list files", DB::live_files) else { return 0 };
        let live: BTreeSet<&str> =
            live.iter().map(|file| file.name.trim_start_matches('/')).collect();
        let files = std::fs::read_dir(&self.path).into_iter().flatten().flatten();
        let scratch = files.filter(|file| {
            file.path().extension().is_some_and(|end| end == "sst")
                && !live.contains(&*file.file_name().to_string_lossy())
        });
        scratch.filter_map(|file| file.metadata().ok()).map(|file| file.blocks() * 512).sum()
    }

    /// Releases the OSD's reserve unless `bytes` are free.
    pub(super) fn make_room(&self, bytes: u64) {
        reserve::release_for(self.osd_dir(), bytes);
    }

    /// Closes the database and opens it again. Reads wait meanwhile. After an error it is open
    /// read-only, which needs no space.
    pub(super) fn reopen(&self) -> Result<(), KvError> {
        self.with("close", |db| {
            db.cancel_all_background_work(true);
            Ok(())
        })?;
        // A writer that queued would block a lookup made from within a scan, and so itself.
        let mut db = loop {
            match self.db.try_write() {
                Ok(db) => break db,
                Err(TryLockError::Poisoned(poisoned)) => break poisoned.into_inner(),
                Err(TryLockError::WouldBlock) => std::thread::yield_now(),
            }
        };
        *db = None;
        self.open_db(false).map(|opened| *db = Some(opened)).inspect_err(|_| {
            let config = KvConfig { direct_io: false, ..self.config.clone() };
            let options = options::store(&config, self.spilled.is_some());
            *db = DB::open_for_read_only(&options, &self.path, false).ok();
        })
    }

    /// Unless a compaction is under way, has all files move one level down, in the background.
    /// Returns whether it did. A manual compaction would flush what no checkpoint has covered.
    pub(super) fn push_down(&self) -> bool {
        let push = |db: &DB| {
            if !compaction::is_idle(db) {
                return Ok(false);
            }
            let (all, mut error) = (std::ptr::null(), std::ptr::null_mut());
            // SAFETY: the database is open, null keys mean no bounds, and an error text is ours to
            // free.
            unsafe {
                let db = db.as_raw_ptr();
                librocksdb_sys::rocksdb_suggest_compact_range(db, all, 0, all, 0, &raw mut error);
                librocksdb_sys::rocksdb_free(error.cast());
            }
            Ok(true)
        };
        self.with("compact", push).unwrap_or(false)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn compaction_has_the_usual_cpu_and_io_priority() {
        // From <linux/ioprio.h>.
        const WHO_PROCESS: libc::c_long = 1;
        const CLASS_SHIFT: u32 = 13;
        // SAFETY: the calls take and return only integers.
        let class = |thread: libc::c_long| unsafe {
            let io = libc::syscall(libc::SYS_ioprio_get, WHO_PROCESS, thread) >> CLASS_SHIFT;
            (io, libc::getpriority(libc::PRIO_PROCESS, thread as libc::id_t))
        };
        let dir = tempfile::tempdir().unwrap();
        let handle = Handle::open(dir.path(), &KvConfig::default(), true, None).unwrap();
        let compact = |db: &DB| db.put("key", "").map(|()| db.compact_range(Some("a"), Some("z")));
        handle.with("compact", compact).unwrap();
        let threads = std::fs::read_dir("/proc/self/task").unwrap().flatten();
        let classes: BTreeSet<_> = threads
            .filter(|thread| {
                let name = std::fs::read_to_string(thread.path().join("comm"));
                name.is_ok_and(|name| name.starts_with("rocksdb:low"))
            })
            .map(|thread| class(thread.file_name().to_string_lossy().parse().unwrap()))
            .collect();
        assert_eq!(classes, BTreeSet::from([class(0)]));
    }

    #[test]
    fn a_database_that_does_not_reopen_stays_readable_and_reopens_later() {
        let dir = tempfile::tempdir().unwrap();
        let handle =
            Handle::open(&dir.path().join("kv"), &KvConfig::default(), true, None).unwrap();
        let write = |value: &str| handle.with("put", |db| db.put("key", value).and(db.flush()));
        let read = || handle.with("get", |db| db.get("key")).unwrap().unwrap();
        write("old").unwrap();
        let lock = handle.path.join("LOCK");
        std::fs::remove_file(&lock).unwrap();
        std::fs::create_dir(&lock).unwrap();
        for _ in 0..2 {
            assert!(handle.reopen().is_err());
            assert_eq!(read(), b"old");
        }
        std::fs::remove_dir(&lock).unwrap();
        handle.reopen().unwrap();
        write("new").unwrap();
        assert_eq!(read(), b"new");
    }
}
