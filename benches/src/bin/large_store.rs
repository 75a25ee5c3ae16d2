//! What the start of a 20 TB store costs after a crash, and how much memory the store takes.
//!
//!     large_store DIR [TB]      DIR: an empty directory with 1.5 GB for each TB, on an idle disk
//!
//! The store and RocksDB are real. The device keeps only the journal, and objects have random
//! checksums, so the index has its true size. One process fills the device to 70 %, frees 1 % of each
//! object's blocks, and is killed. A second one mounts the store with an empty page cache.

use anyhow::{Context as _, Result, bail, ensure};
use bytes::Bytes;
use nacre_runtime::kv::{KvConfig, KvFlushes, RocksKv};
use nacre_store::{
    DiskDone, DiskError, DiskRequest, DiskSync, FormatOptions, ObjectStore as _, Store,
    StoreConfig, StoreEvent,
};
use nacre_types::{BLOCK_U64, Level, ObjectId, OsdId, PgId, PoolId, Rng};
use nacre_wire::{Data, Transaction};
use rustix::fs::{Advice, fadvise, major, minor};
use std::fs::File;
use std::os::unix::fs::{FileExt as _, MetadataExt as _};
use std::path::Path;
use std::process::Command;
use std::time::{Duration, Instant};

#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

const PG: PgId = PgId::new(PoolId(1), 0);
const OBJECT_BLOCKS: u64 = 1024;
const OBJECT_BYTES: u64 = OBJECT_BLOCKS * BLOCK_U64;
const JOURNAL_BYTES: u64 = 1 << 30;
/// The superblocks and the journal lie below this.
const KEPT_BYTES: u64 = JOURNAL_BYTES + (128 << 10);
const IN_FLIGHT_MAX: u64 = 256;
/// The hard disk that the reads of the start are charged to.
const SEEK_SECONDS: f64 = 0.008;
const BYTES_PER_SECOND: f64 = 150e6;
/// The limits of the exit status. The rest of an OSD takes up to 300 MiB.
const START_SECONDS_MAX: f64 = 30.0;
const MEMORY_MIB_MAX: u64 = 1024 - 300;

struct Device {
    file: File,
    capacity: u64,
    journal_read_bytes: u64,
}

impl Device {
    fn open(dir: &Path, capacity: u64) -> Result<Device> {
        let mut options = File::options();
        let file = options.read(true).write(true).create(true).open(dir.join("journal"))?;
        file.set_len(KEPT_BYTES)?;
        Ok(Device { file, capacity, journal_read_bytes: 0 })
    }
}

fn failed(offset: u64, error: &std::io::Error) -> DiskError {
    DiskError::Io { offset, reason: error.to_string() }
}

impl DiskSync for Device {
    fn capacity_bytes(&self) -> u64 {
        self.capacity
    }

    fn read_at(&mut self, offset: u64, length: usize) -> Result<Bytes, DiskError> {
        let mut bytes = vec![0; length];
        if offset < KEPT_BYTES {
            self.file.read_exact_at(&mut bytes, offset).map_err(|error| failed(offset, &error))?;
            self.journal_read_bytes += length as u64;
        }
        Ok(bytes.into())
    }

    fn write_at(&mut self, offset: u64, data: &[u8]) -> Result<(), DiskError> {
        if offset < KEPT_BYTES {
            self.file.write_all_at(data, offset).map_err(|error| failed(offset, &error))?;
        }
        Ok(())
    }

    fn flush(&mut self) -> Result<(), DiskError> {
        Ok(())
    }
}

/// Drives a store as an OSD's reactor does.
struct Rig {
    store: Store<RocksKv>,
    flushes: KvFlushes,
    device: Device,
    in_flight: u64,
    rng: Rng,
    filler: Bytes,
}

fn object(number: u64) -> ObjectId {
    ObjectId::new(PoolId(1), "", &format!("data.5f3a9c1e77d2.{number:016x}")).expect("a valid name")
}

impl Rig {
    fn mount(dir: &Path, capacity: u64) -> Result<Rig> {
        let mut device = Device::open(dir, capacity)?;
        let (kv, flushes) = RocksKv::open(&dir.join("kv"), &KvConfig::default())?;
        let store = Store::mount(&mut device, kv, StoreConfig::default())?;
        let filler = vec![1; OBJECT_BYTES as usize].into();
        Ok(Rig { store, flushes, device, in_flight: 0, rng: Rng::new(1), filler })
    }

    fn turn(&mut self) -> Result<()> {
        while let Some(flushed) = self.flushes.try_flushed() {
            self.store.kv_flushed(flushed.token, flushed.result);
        }
        while let Some(request) = self.store.poll_disk() {
            let (token, result) = match request {
                DiskRequest::Write { token, offset, segments } if offset < KEPT_BYTES => {
                    (token, self.device.write_at(offset, &segments.concat()).map(|()| Bytes::new()))
                }
                DiskRequest::Read { token, offset, length } => {
                    (token, self.device.read_at(offset, length))
                }
                DiskRequest::Write { token, .. }
                | DiskRequest::Flush { token }
                | DiskRequest::Discard { token, .. } => (token, Ok(Bytes::new())),
            };
            self.store.disk_done(DiskDone { token, result });
        }
        while let Some(event) = self.store.poll_event() {
            match event {
                StoreEvent::Failed(error) => bail!("the store has failed: {error}"),
                _ => self.in_flight -= 1,
            }
        }
        Ok(())
    }

    fn await_in_flight(&mut self, max: u64) -> Result<()> {
        while self.in_flight > max {
            self.turn()?;
            if self.in_flight > max {
                std::thread::sleep(Duration::from_micros(200));
            }
        }
        Ok(())
    }

    fn submit(&mut self, transaction: Transaction) -> Result<()> {
        self.store.submit(0, transaction);
        self.in_flight += 1;
        if self.in_flight < IN_FLIGHT_MAX { Ok(()) } else { self.await_in_flight(0) }
    }

    /// Writes a whole object, and frees ten of its blocks again.
    fn write(&mut self, number: u64) -> Result<()> {
        let crcs = (0..OBJECT_BLOCKS).map(|_| self.rng.next_u64() as u32).collect();
        let mut transaction = Transaction::new(PG);
        transaction.write(&object(number), 0, Data { bytes: self.filler.clone(), crcs });
        self.submit(transaction)?;

        let mut holes = Transaction::new(PG);
        for _ in 0..OBJECT_BLOCKS / 100 {
            holes.zero(&object(number), self.rng.below(OBJECT_BLOCKS) * BLOCK_U64, BLOCK_U64);
        }
        self.submit(holes)
    }
}

fn fill(dir: &Path, capacity: u64, objects: u64) -> Result<()> {
    let (mut kv, _) = RocksKv::create(&dir.join("kv"), &KvConfig::default())?;
    let (fsid, osd_uuid, journal_bytes) = ("fsid".into(), "uuid".into(), JOURNAL_BYTES);
    let options = FormatOptions { fsid, osd_uuid, osd: OsdId(0), journal_bytes, discard: false };
    nacre_store::format(&mut Device::open(dir, capacity)?, &mut kv, options)?;
    drop(kv);

    let mut rig = Rig::mount(dir, capacity)?;
    rig.store.require_level(Level::NEWEST);
    (0..objects).try_for_each(|number| rig.write(number))?;
    rig.await_in_flight(0)?;

    // No destructor runs, so the store is neither unmounted nor checkpointed.
    std::process::exit(0)
}

/// The read requests that the disk under a directory has served, and their bytes.
fn disk_reads(dir: &Path) -> Result<[f64; 2]> {
    let device = dir.metadata()?.dev();
    let path = format!("/sys/dev/block/{}:{}/stat", major(device), minor(device));
    let stat = std::fs::read_to_string(&path).context("DIR must be on a block device")?;
    let fields: Vec<f64> = stat.split_whitespace().flat_map(str::parse).collect();
    Ok([fields[0], fields[2] * 512.0])
}

fn peak_memory_mib() -> Result<u64> {
    let status = std::fs::read_to_string("/proc/self/status")?;
    let line = status.lines().find_map(|line| line.strip_prefix("VmHWM:")).context("no VmHWM")?;
    Ok(line.trim_end_matches("kB").trim().parse::<u64>()? >> 10)
}

fn measure(dir: &Path, capacity: u64, objects: u64) -> Result<()> {
    // The journal stays cached, so the disk's counters show only the index.
    std::io::copy(&mut File::open(dir.join("journal"))?, &mut std::io::sink())?;
    let mut index_bytes = 0;
    for entry in std::fs::read_dir(dir.join("kv"))? {
        let file = File::open(entry?.path())?;
        file.sync_all()?;
        fadvise(&file, 0, None, Advice::DontNeed)?;
        index_bytes += file.metadata()?.len();
    }

    let (before, began) = (disk_reads(dir)?, Instant::now());
    let mut rig = Rig::mount(dir, capacity)?;
    let (took, after) = (began.elapsed().as_secs_f64(), disk_reads(dir)?);
    let (requests, bytes) = (after[0] - before[0], after[1] - before[1]);
    let start = took + requests * SEEK_SECONDS + bytes / BYTES_PER_SECOND;

    let usage = rig.store.usage();
    let percent = 100.0 * usage.used_bytes as f64 / usage.total_bytes as f64;
    println!("{objects} objects use {percent:.1} %, and the index has {} MiB", index_bytes >> 20);
    println!("the start took {took:.1} s, and read {:.0} MB in {requests} requests", bytes / 1e6);
    println!("with a seek for each on a hard disk: {start:.1} s");
    println!("the replay read {} MiB of the journal", rig.device.journal_read_bytes >> 20);
    println!("peak memory until then: {} MiB", peak_memory_mib()?);

    // This fills every cache and buffer of the store.
    for _ in 0..objects.min(50_000) {
        let (read, written) = (rig.rng.below(objects), rig.rng.below(objects));
        rig.store.read(0, &object(read), 0, BLOCK_U64);
        rig.in_flight += 1;
        rig.write(written)?;
    }
    rig.await_in_flight(0)?;
    let memory = peak_memory_mib()?;
    println!("peak memory after random reads and overwrites: {memory} MiB");

    ensure!(start <= START_SECONDS_MAX, "the start takes more than {START_SECONDS_MAX} s");
    ensure!(memory <= MEMORY_MIB_MAX, "the store takes more than {MEMORY_MIB_MAX} MiB");
    Ok(())
}

fn main() -> Result<()> {
    let arguments = Vec::from_iter(std::env::args().skip(1));
    let dir = Path::new(arguments.first().context("usage: large_store DIR [TB]")?);
    let terabytes = arguments.get(1).map_or("20", String::as_str);
    let capacity = (terabytes.parse::<f64>().context("TB")? * 1e12) as u64 / BLOCK_U64 * BLOCK_U64;
    let objects = capacity / 100 * 71 / OBJECT_BYTES;

    if arguments.get(2).is_some_and(|role| role == "fill") {
        return fill(dir, capacity, objects);
    }
    if !dir.join("kv").exists() {
        let mut filler = Command::new(std::env::current_exe()?);
        ensure!(filler.arg(dir).args([terabytes, "fill"]).status()?.success(), "filling failed");
    }
    measure(dir, capacity, objects)
}
