//! A real store with its RocksDB on a file, driven by the test's thread as by a reactor.

use crate::disk::{FileDisk, create_file};
use crate::kv::spill::{FORCE_FILE, STUB, numbers_in};
use crate::kv::{KvConfig, KvFlushes, RocksKv};
use bytes::Bytes;
use nacre_store::{
    DiskDone, DiskRequest, DiskSync as _, FormatOptions, ObjectStore as _, Store, StoreConfig,
    StoreEvent,
};
use nacre_types::{Feature, ObjectId, OsdId, PgId, PoolId, Rng};
use nacre_wire::transaction::Pair;
use nacre_wire::{Data, Transaction};
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

pub(super) const PG: PgId = PgId::new(PoolId(1), 0);
pub(super) const VALUE_BYTES: usize = 16 << 10;
/// It only ends a test that hangs. Compaction has the lowest priority, so beside other tests, rewriting
/// an index takes minutes.
const TIMEOUT: Duration = Duration::from_secs(600);
/// Every so many objects have data beside their value, so both compete for blocks.
const DATA_PERIOD: u64 = 8;

pub(super) struct Rig {
    pub store: Store<RocksKv>,
    pub flushes: KvFlushes,
    disk: FileDisk,
    pub kv_dir: PathBuf,
    uncommitted: u64,
    read: Option<Data>,
}

pub(super) fn kv_dir(dir: &Path) -> PathBuf {
    dir.join("osd/kv")
}

pub(super) fn object(number: u64) -> ObjectId {
    ObjectId::new(PoolId(1), "", &format!("object-{number}")).unwrap()
}

/// It does not compress.
fn noise(seed: u64) -> Bytes {
    let mut bytes = vec![0; VALUE_BYTES];
    Rng::new(seed).fill(&mut bytes);
    bytes.into()
}

impl Rig {
    pub fn format(dir: &Path, disk_bytes: u64) {
        create_file(&dir.join("data"), disk_bytes).unwrap();
        std::fs::create_dir_all(kv_dir(dir)).unwrap();
        let (mut kv, _) = RocksKv::create(&kv_dir(dir), &KvConfig::default()).unwrap();

        let options = FormatOptions {
            fsid: "fsid".into(),
            osd_uuid: "uuid".into(),
            osd: OsdId(0),
            journal_bytes: 8 << 20,
            discard: false,
        };
        let mut disk = FileDisk::open(&dir.join("data")).unwrap();
        nacre_store::format(&mut disk, &mut kv, options).unwrap();
    }

    /// A new store of the first level, whose index wants to spill every table.
    pub fn forced(dir: &Path) -> Rig {
        Rig::format(dir, 256 << 20);
        std::fs::write(kv_dir(dir).join(FORCE_FILE), "").unwrap();
        Rig::mount(dir)
    }

    pub fn mount(dir: &Path) -> Rig {
        let (mut disk, kv_dir) = (FileDisk::open(&dir.join("data")).unwrap(), kv_dir(dir));
        let (kv, flushes) = RocksKv::open_on(&disk, &kv_dir, &KvConfig::default()).unwrap();

        let config = StoreConfig { settled_bytes_max: 1 << 20, ..StoreConfig::default() };
        let store = Store::mount(&mut disk, kv, config).unwrap();
        Rig { store, flushes, disk, kv_dir, uncommitted: 0, read: None }
    }

    pub fn allow_spilling(mut self) -> Rig {
        self.store.require_level(Feature::IndexSpill.level());
        self.turn();
        self.store.reclaim();
        self
    }

    /// Carries out all that the store asks for now.
    pub fn turn(&mut self) {
        while let Some(flushed) = self.flushes.try_flushed() {
            self.store.kv_flushed(flushed.token, flushed.result);
        }
        while let Some(request) = self.store.poll_disk() {
            let empty = |()| Bytes::new();
            let (token, result) = match request {
                DiskRequest::Write { token, offset, segments } => {
                    (token, self.disk.write_at(offset, &segments.concat()).map(empty))
                }
                DiskRequest::Read { token, offset, length } => {
                    (token, self.disk.read_at(offset, length))
                }
                DiskRequest::Flush { token } => (token, self.disk.flush().map(empty)),
                DiskRequest::Discard { .. } => unreachable!("a file discards nothing"),
            };
            self.store.disk_done(DiskDone { token, result });
        }
        while let Some(event) = self.store.poll_event() {
            match event {
                StoreEvent::Committed { .. } => self.uncommitted -= 1,
                StoreEvent::ReadDone { result, .. } => self.read = Some(result.unwrap()),
                StoreEvent::Failed(error) => panic!("the store has failed: {error}"),
            }
        }
    }

    pub fn run_until(&mut self, what: &str, is_done: impl Fn(&Rig) -> bool) {
        let deadline = Instant::now() + TIMEOUT;
        self.turn();
        while !is_done(self) {
            assert!(Instant::now() < deadline, "no {what}, with {:?}", self.store.usage());
            std::thread::sleep(Duration::from_millis(1));
            self.turn();
        }
    }

    fn commit(&mut self, transaction: Transaction) {
        self.uncommitted += 1;
        self.store.submit(0, transaction);
        self.run_until("commit", |rig| rig.uncommitted == 0);
    }

    /// Stores these objects in one transaction.
    pub fn put(&mut self, numbers: Range<u64>) {
        let mut transaction = Transaction::new(PG);
        for number in numbers {
            let pair = Pair { key: "value".into(), value: noise(number) };
            transaction.omap_set(&object(number), vec![pair]);
            if number.is_multiple_of(DATA_PERIOD) {
                transaction.write(&object(number), 0, Data::checksummed(0, noise(!number)));
            }
        }
        self.commit(transaction);
    }

    /// Stores these objects in transactions of half a MiB.
    pub fn put_many(&mut self, numbers: Range<u64>) {
        for first in numbers.clone().step_by(32) {
            self.put(first..numbers.end.min(first + 32));
        }
    }

    pub fn remove(&mut self, numbers: impl Iterator<Item = u64>) {
        for batch in numbers.collect::<Vec<_>>().chunks(256) {
            let mut transaction = Transaction::new(PG);
            batch.iter().for_each(|&number| transaction.remove(&object(number)));
            self.commit(transaction);
        }
    }

    /// Waits until the index has all that is committed.
    pub fn checkpoint(&mut self) {
        // The first may have been under way already.
        for _ in 0..2 {
            let mut transaction = Transaction::new(PG);
            transaction.meta_set("key", "value");
            self.commit(transaction);

            let before = self.store.stats().checkpoints;
            self.store.checkpoint();
            self.run_until("checkpoint", |rig| rig.store.stats().checkpoints > before);
        }
    }

    pub fn verify(&mut self, numbers: Range<u64>) {
        for number in numbers {
            let value = self.store.omap_get(&object(number), b"value").unwrap();
            assert!(value == Some(noise(number)), "the value of object {number} differs");

            if number.is_multiple_of(DATA_PERIOD) {
                self.store.read(0, &object(number), 0, VALUE_BYTES as u64);
                self.run_until("read", |rig| rig.read.is_some());
                assert!(self.read.take().unwrap().bytes == noise(!number), "object {number}");
            }
        }
    }

    pub fn stubs(&self) -> Vec<u64> {
        numbers_in(&self.kv_dir, STUB).unwrap()
    }

    pub fn used_permille(&self) -> u64 {
        let usage = self.store.usage();
        usage.used_bytes * 1000 / usage.total_bytes
    }

    /// Unmounts the store, and checks all of it.
    pub fn fsck(mut self) {
        let mut kv = self.store.unmount(&mut self.disk).unwrap();
        let report = nacre_store::fsck(&mut self.disk, &mut kv, true);
        assert!(report.is_clean(), "{:#?}", report.errors);
    }
}
