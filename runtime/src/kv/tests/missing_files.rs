//! A store that lacks a file is refused and left as it is. One that only crashed opens.

use super::crash_copy;
use crate::kv::handle::Handle;
use crate::kv::written_logs::{self, WrittenLogs};
use crate::kv::{KvConfig, MonStore, RocksKv, options};
use nacre_store::KvError;
use rocksdb::DB;
use std::collections::BTreeMap;
use std::fs;
use std::path::Path;

fn contents(folder: &Path) -> BTreeMap<String, Vec<u8>> {
    let files = fs::read_dir(folder).unwrap().map(Result::unwrap);
    files
        .map(|file| (file.file_name().into_string().unwrap(), fs::read(file.path()).unwrap()))
        .collect()
}

fn names(folder: &Path, part: &str) -> Vec<String> {
    contents(folder).into_keys().filter(|name| name.contains(part)).collect()
}

fn remove(folder: &Path, part: &str) {
    for name in names(folder, part) {
        fs::remove_file(folder.join(name)).unwrap();
    }
}

fn put(store: &mut MonStore, key: &str) {
    store.write([(key.into(), Some("value".into()))], true).unwrap();
}

fn open_monitor(folder: &Path) -> Result<usize, KvError> {
    Ok(MonStore::open(folder)?.scan_all()?.len())
}

fn open_index(folder: &Path) -> Result<(), KvError> {
    RocksKv::open(folder, &KvConfig::default()).map(drop)
}

fn assert_refused<T>(folder: &Path, open: fn(&Path) -> Result<T, KvError>, words: &[&str]) {
    let before = contents(folder);
    let Err(KvError(error)) = open(folder) else { panic!("it opens despite {words:?}") };
    assert!(error.contains("The store is damaged"), "{error}");
    assert!(words.iter().all(|word| error.contains(word)), "{error}");
    assert!(contents(folder) == before, "the store was changed: {error}");
}

/// Removes or empties each file with one of `parts` in its name, in a copy of its own.
fn assert_each_is_needed<T>(
    folder: &Path,
    parts: &[&str],
    open: fn(&Path) -> Result<T, KvError>,
    remedy: &str,
) {
    for part in parts {
        let files = names(folder, part);
        assert!(!files.is_empty(), "there is no {part}");
        for name in files {
            let copy = crash_copy(folder);
            fs::write(copy.path().join(&name), "").unwrap();
            assert_refused(copy.path(), open, &[remedy]);
            fs::remove_file(copy.path().join(&name)).unwrap();
            assert_refused(copy.path(), open, &[&name, remedy]);
        }
    }
}

#[test]
fn a_killed_monitor_needs_each_of_its_files() {
    let dir = tempfile::tempdir().unwrap();
    let mut store = MonStore::create(dir.path()).unwrap();
    put(&mut store, "first");
    assert_each_is_needed(dir.path(), &[".log"], open_monitor, "nacre mon rm");
    drop(store);
    let mut store = MonStore::open(dir.path()).unwrap();
    put(&mut store, "second");
    let parts = [".log", ".sst", "MANIFEST", "CURRENT"];
    assert_each_is_needed(dir.path(), &parts, open_monitor, "nacre mon rm");

    let copy = crash_copy(dir.path());
    for part in ["LOG", "LOCK", "OPTIONS", "IDENTITY", written_logs::FILE] {
        remove(copy.path(), part);
    }
    assert_eq!(open_monitor(copy.path()), Ok(2));
}

#[test]
fn an_index_needs_each_of_many_table_files_but_no_log() {
    let dir = tempfile::tempdir().unwrap();
    let handle = Handle::open(dir.path(), &KvConfig::default(), true, None).unwrap();
    for key in 0..20 {
        handle.with("put", |db| db.put([key], "value").and_then(|()| db.flush())).unwrap();
    }
    drop(handle);
    let parts = [".sst", "MANIFEST", "CURRENT"];
    assert_each_is_needed(dir.path(), &parts, open_index, "nacre osd replace");
    remove(dir.path(), ".log");
    open_index(dir.path()).unwrap();
}

#[test]
fn a_store_is_not_created_over_remains_or_by_opening() {
    let dir = tempfile::tempdir().unwrap();
    let folder = dir.path().join("store");
    for error in [open_monitor(&folder).unwrap_err(), open_index(&folder).unwrap_err()] {
        assert!(error.0.contains("the directory is missing"), "{error}");
    }
    assert!(!folder.exists());
    put(&mut MonStore::create(&folder).unwrap(), "key");
    remove(&folder, "CURRENT");
    let before = contents(&folder);
    assert!(MonStore::create(&folder).is_err());
    assert!(RocksKv::create(&folder, &KvConfig::default()).is_err());
    assert!(contents(&folder) == before);
}

#[test]
fn both_logs_are_needed_during_a_rotation() {
    let dir = tempfile::tempdir().unwrap();
    let mut options = options::monitor();
    options.create_if_missing(true);
    options.set_write_buffer_size(1 << 20);
    // The flush of the first log never starts.
    options.set_min_write_buffer_number_to_merge(2);
    let db = DB::open(&options, dir.path()).unwrap();
    let mut logs = WrittenLogs::open(dir.path()).unwrap();
    let mut keys = 0_usize;
    while names(dir.path(), ".log").len() < 2 {
        logs.follow(&db).unwrap();
        db.put(keys.to_be_bytes(), vec![7; 100_000]).unwrap();
        keys += 1;
    }
    // The write that began the new log is not acknowledged yet, and a power cut may take the log.
    let copy = crash_copy(dir.path());
    assert_eq!(open_monitor(copy.path()), Ok(keys));
    let copy = crash_copy(dir.path());
    remove(copy.path(), &names(dir.path(), ".log")[1]);
    assert_eq!(open_monitor(copy.path()), Ok(keys - 1));

    logs.follow(&db).unwrap();
    assert_eq!(open_monitor(crash_copy(dir.path()).path()), Ok(keys));
    assert_each_is_needed(dir.path(), &[".log"], open_monitor, "nacre mon rm");
}

#[test]
fn a_log_that_is_deleted_under_a_running_monitor_is_replaced() {
    let dir = tempfile::tempdir().unwrap();
    let mut store = MonStore::create(dir.path()).unwrap();
    put(&mut store, "before");
    remove(dir.path(), ".log");
    put(&mut store, "after");
    assert_eq!(open_monitor(crash_copy(dir.path()).path()), Ok(2));
    remove(dir.path(), ".log");
    drop(store);
    assert_eq!(open_monitor(dir.path()), Ok(2));
    remove(dir.path(), ".log");
    assert_refused(dir.path(), open_monitor, &["write-ahead log"]);
}

#[test]
fn a_monitor_acknowledges_nothing_without_its_directory() {
    let dir = tempfile::tempdir().unwrap();
    let folder = dir.path().join("store");
    let mut store = MonStore::create(&folder).unwrap();
    put(&mut store, "before");
    fs::remove_dir_all(&folder).unwrap();
    assert!(store.write([(b"after".to_vec(), None)], true).is_err());
}

#[test]
fn a_store_opens_after_an_interrupted_creation_and_after_an_earlier_release() {
    let dir = tempfile::tempdir().unwrap();
    drop(MonStore::create(dir.path()).unwrap());
    remove(dir.path(), ".log");
    let mut store = MonStore::open(dir.path()).unwrap();
    put(&mut store, "new");
    let dir = crash_copy(dir.path());
    // An earlier release uses RocksDB alone, and leaves the list of logs as it is.
    DB::open(&options::monitor(), dir.path()).unwrap().put("old", "value").unwrap();
    assert_eq!(open_monitor(crash_copy(dir.path()).path()), Ok(2));
    remove(dir.path(), ".log");
    assert_refused(dir.path(), open_monitor, &["write-ahead log"]);
}
