//! A simulated OSD: the real store engine over a simulated disk and index.

mod head;

use crate::options::Plant;
use crate::world::{Input, Node, Output};
use bytes::Bytes;
use head::{Head, SEEK};
use nacre_osd::{Osd, OsdConfig, OsdEffect, OsdEvent};
use nacre_store::testing::{Loss, SimDisk, SimKv};
use nacre_store::{
    DiskDone, DiskRequest, FormatOptions, FsckReport, ObjectStore as _, OpenError, Store,
    StoreConfig,
};
use nacre_types::{Epoch, Instant, Machine, OsdId, Outbox, PgId, RequestId, Rng, buggify};
use nacre_wire::{Data, Message, Packet};
use std::collections::BTreeMap;
use std::time::Duration;

/// Small, so that checkpoints happen in a run.
const JOURNAL_BYTES: u64 = 4 << 20;

/// Half of the blocks in the default cache of a real index.
const CACHED_RANGES: usize = 4096;

/// What survives the process.
pub struct OsdDisk {
    pub disk: SimDisk,
    pub kv: SimKv,
    pub uuid: String,
    state_copy: Bytes,
}

impl OsdDisk {
    /// A freshly formatted one.
    pub fn format(fsid: &str, osd: OsdId, uuid: &str, seed: u64, bytes: u64) -> OsdDisk {
        let mut disk = SimDisk::new(bytes, seed);
        let mut kv = SimKv::new(seed ^ 1);
        if buggify("osd: spilled index") {
            kv.enable_spilling(seed ^ 2);
        }
        let options = FormatOptions {
            fsid: fsid.into(),
            osd_uuid: uuid.into(),
            osd,
            journal_bytes: JOURNAL_BYTES,
            discard: true,
        };
        nacre_store::format(&mut disk, &mut kv, options).expect("an empty disk can be formatted");
        OsdDisk { disk, kv, uuid: uuid.into(), state_copy: Bytes::new() }
    }

    /// Another disk with the same contents.
    pub fn copy(&self) -> OsdDisk {
        let (uuid, state_copy) = (self.uuid.clone(), self.state_copy.clone());
        OsdDisk { disk: self.disk.clone(), kv: self.kv.copy(), uuid, state_copy }
    }

    /// Whether the disk or the index is set to fail requests now and then.
    pub fn is_flaky(&self) -> bool {
        self.disk.is_flaky() || self.kv.is_flaky()
    }

    /// Checks the store in depth, data and checksums included.
    pub fn fsck(&mut self) -> FsckReport {
        nacre_store::fsck(&mut self.disk, &mut self.kv, true)
    }
}

/// Why an OSD does not start.
pub enum Refusal {
    /// Its store does not open: the disk, as it is now.
    Store(Box<OsdDisk>, OpenError),
    /// The store opens, and holds what the OSD does not start with.
    Osd(String),
}

/// A running OSD: the real machine and store, over a disk that completes requests late and in any
/// order.
pub struct OsdNode {
    /// Gets the same events, to become a snapshot with memory. It is dropped when a fault strikes
    /// the disk, because it would go another way from there.
    pub twin: Option<Box<OsdNode>>,
    osd: Osd<Store<SimKv>>,
    disk: SimDisk,
    kv: SimKv,
    uuid: String,
    state_copy: Bytes,
    disk_at: Option<Instant>,
    flush_at: Option<Instant>,
    fetch_at: Option<Instant>,
    latency_mean: Duration,
    rng: Rng,
    outbox: Outbox<OsdEffect>,
    /// When the daemon has nothing else at hand, once it has asked to be told.
    gathered_at: Option<Instant>,
    ended: bool,
    plant: Plant,
    /// Flushes to be lied about.
    lied: Vec<u64>,
    /// Reads under way, and the first answer each object gave.
    reading: BTreeMap<RequestId, String>,
    stale: BTreeMap<String, Data>,
    /// How much longer than usual the disk takes.
    slowness: u32,
    /// While the disk is a hard disk.
    head: Option<Head>,
    /// What the index had written when its last flush began.
    flushed_bytes: u64,
    pub counts: DiskCounts,
}

/// What an OSD has asked of its disk since it started.
#[derive(Clone, Copy, Debug, Default)]
pub struct DiskCounts {
    pub reads: u64,
    pub read_bytes: u64,
    /// These two count only on a hard disk.
    pub index_seeks: u64,
    pub longest_turn: Duration,
}

impl OsdNode {
    /// Mounts the store and starts the OSD as a new instance. `latency_mean` is the disk's; `plant`
    /// is a defect for the checkers to find.
    pub fn open(
        config: OsdConfig,
        mut parts: OsdDisk,
        now: Instant,
        latency_mean: Duration,
        mut rng: Rng,
        (plant, is_cold): (Plant, bool),
    ) -> Result<OsdNode, Refusal> {
        // Objects here are small: few would leave a larger piece.
        let mut store_config = StoreConfig { discard_bytes_min: 4096, ..StoreConfig::default() };
        if is_cold {
            // On a large disk, most objects are not in these caches either.
            let config = &mut store_config;
            (config.cache_objects, config.cache_shards, config.cache_references) = (32, 512, 256);
        }
        parts.kv.reset_cache();
        let store = match Store::mount(&mut parts.disk, parts.kv.clone(), store_config) {
            Ok(store) => store,
            Err(error) => {
                parts.kv.power();
                return Err(Refusal::Store(Box::new(parts), error));
            }
        };
        assert_eq!(store.space_defect(), None, "the stored free space is whole");
        let config = OsdConfig { seed: rng.next_u64(), instance: rng.next_u64(), ..config };
        let mut osd =
            Osd::open(config, store, now).map_err(|error| Refusal::Osd(error.to_string()))?;
        let copy = parts.state_copy.clone();
        osd.read_state_copy_with(move || copy.clone());
        Ok(OsdNode {
            twin: None,
            osd,
            disk: parts.disk,
            kv: parts.kv,
            uuid: parts.uuid,
            state_copy: parts.state_copy,
            disk_at: None,
            flush_at: None,
            fetch_at: None,
            latency_mean,
            rng,
            outbox: Outbox::new(),
            gathered_at: None,
            ended: false,
            plant,
            lied: Vec::new(),
            reading: BTreeMap::new(),
            stale: BTreeMap::new(),
            slowness: 1,
            head: None,
            flushed_bytes: 0,
            counts: DiskCounts::default(),
        })
    }

    /// The process dies. With `power`, writes no flush has covered may vanish or tear.
    pub fn crash(mut self, power: bool) -> OsdDisk {
        if power {
            self.disk.power();
        } else {
            self.disk.kill();
        }
        // The index's memory goes with the process in any case.
        self.kv.power();
        OsdDisk { disk: self.disk, kv: self.kv, uuid: self.uuid, state_copy: self.state_copy }
    }

    /// What a power cut at this moment would leave.
    pub fn disk_image(&self) -> OsdDisk {
        let (mut disk, kv) = (self.disk.clone(), self.kv.copy());
        disk.power();
        kv.power();
        OsdDisk { disk, kv, uuid: self.uuid.clone(), state_copy: self.state_copy.clone() }
    }

    /// Gives the OSD its copy of the monitors' state.
    pub fn set_state_copy(&mut self, copy: &Bytes) {
        self.twin.iter_mut().for_each(|twin| twin.set_state_copy(copy));
        self.state_copy = copy.clone();
        let copy = copy.clone();
        self.osd.read_state_copy_with(move || copy.clone());
    }

    /// Gives the OSD the results of the probes that its messenger would send.
    pub fn add_link_report(&mut self, report: nacre_extension::LinkReport) {
        self.osd.add_link_report(report);
    }

    /// Gives the OSD the ID that its daemon would read from the hypervisor.
    pub fn set_vm_generation(&mut self, id: Bytes) {
        self.twin.iter_mut().for_each(|twin| twin.set_vm_generation(id.clone()));
        self.osd.set_vm_generation(id);
    }

    /// The machine itself, for checkers and faults to look at.
    pub fn osd(&self) -> &Osd<Store<SimKv>> {
        &self.osd
    }

    /// Its index, to look at.
    pub fn index(&self) -> &SimKv {
        &self.kv
    }

    /// How often what the disk spoilt was noticed.
    pub fn met(&mut self) -> [(&'static str, u64); 3] {
        let passing = std::mem::take(&mut self.disk.passing_errors) + self.kv.take_passing_errors();
        [
            ("met: a checksum that did not match", self.osd.store().stats().checksum_errors),
            ("met: a block that could not be read", std::mem::take(&mut self.disk.bad_reads)),
            ("met: a request that failed for once", passing),
        ]
    }

    /// The disk gets slower, or faster again.
    pub fn set_disk_latency(&mut self, mean: Duration) {
        self.latency_mean = mean;
    }

    /// Asks the daemon to stop in order.
    pub fn stop(&mut self, now: Instant, out: &mut Vec<Output>) {
        self.step(now, OsdEvent::Stop, out);
    }

    /// The disk under the running OSD, to inject faults into.
    pub fn disk_mut(&mut self) -> &mut SimDisk {
        &mut self.disk
    }

    /// Flips a bit somewhere in the data area; false if nothing is there yet.
    pub fn rot(&mut self, rng: &mut Rng) -> bool {
        self.twin = None;
        let from = self.osd.store().superblock().data_offset;
        let blocks: Vec<u64> = self.disk.blocks_from(from).collect();
        let Some(block) = rng.pick(&blocks) else { return false };
        self.disk.rot(block + rng.below(4096), rng.below(8) as u8);
        true
    }

    /// A block of the data area cannot be read any more; false if nothing is there yet.
    pub fn break_block(&mut self, rng: &mut Rng) -> bool {
        self.twin = None;
        let from = self.osd.store().superblock().data_offset;
        let blocks: Vec<u64> = self.disk.blocks_from(from).collect();
        let Some(block) = rng.pick(&blocks) else { return false };
        self.disk.break_block(*block);
        true
    }

    /// One of the next writes to the data area is lost, or lands beside its place.
    pub fn spoil_write(&mut self, misdirect: bool) {
        self.twin = None;
        self.disk.spoil_from(self.osd.store().superblock().data_offset);
        if misdirect {
            self.disk.misdirect_writes(1);
        } else {
            self.disk.lose_writes(1);
        }
    }

    /// Whether the index is set to fail requests now and then.
    pub fn has_flaky_index(&self) -> bool {
        self.kv.is_flaky()
    }

    /// Acts on the disk and the index.
    pub fn with_disk(&mut self, act: impl FnOnce(&mut SimDisk, &SimKv)) {
        self.twin = None;
        act(&mut self.disk, &self.kv);
    }

    /// The process dies with the power, and the device had lied about flushes.
    pub fn lose(mut self, loss: Loss) -> OsdDisk {
        self.disk.power_with(loss);
        self.kv.power_with(loss);
        self.disk.lie(false);
        self.kv.lie(false);
        OsdDisk { disk: self.disk, kv: self.kv, uuid: self.uuid, state_copy: self.state_copy }
    }

    /// The index forgets what it has in memory, and is slow to read from now on.
    pub fn make_cold(&mut self) {
        self.twin.iter_mut().for_each(|twin| twin.make_cold());
        self.kv.make_cold();
    }

    /// The keys for which the reactor would have waited since the last call.
    pub fn take_index_waits(&mut self) -> Vec<Vec<u8>> {
        self.kv.take_waits()
    }

    /// Makes the disk a hard disk with a cold index, or a fast disk with a cached one. Returns false if
    /// requests are under way, which must end first.
    pub fn set_hard_disk(&mut self, is_hard: bool) -> bool {
        if self.disk.is_idle() && is_hard != self.head.is_some() {
            (self.head, self.disk_at) = (is_hard.then(Head::default), None);
            self.flushed_bytes = self.kv.bytes_written();
            self.kv.take_waits();
            if is_hard { self.kv.make_cold_with(CACHED_RANGES) } else { self.kv.make_warm() }
        }
        is_hard == self.head.is_some()
    }

    /// Gives the index's work of one step to the head. The process stands still while it waits for rows.
    fn charge_index(&mut self, now: Instant, cause: &str, out: &mut Vec<Output>) {
        let Some(head) = &mut self.head else { return };
        let keys = self.kv.take_waits();
        if let waits @ 1.. = keys.len() {
            let kinds =
                String::from_iter(keys.iter().flat_map(|key| key.first()).map(|&it| it as char));
            out.push(Output::Log(format!(
                "waits after {cause} for index rows of the kinds {kinds}"
            )));

            let turn = head.serve_index(now, waits, 0).since(now);
            self.counts.longest_turn = self.counts.longest_turn.max(SEEK * waits as u32);
            self.counts.index_seeks += waits as u64;
            out.push(Output::Stall(turn));
        }
        if self.fetch_at.is_none() && self.kv.is_fetching() {
            self.counts.index_seeks += 1;
            self.fetch_at = Some(head.serve_index(now, 1, 0));
        }
        if self.flush_at.is_none() && self.kv.is_flushing() {
            let before = std::mem::replace(&mut self.flushed_bytes, self.kv.bytes_written());
            // A table, its directory and the manifest.
            self.flush_at = Some(head.serve_index(now, 3, self.flushed_bytes - before));
        }
    }

    fn request(&mut self, now: Instant, request: DiskRequest) {
        if let DiskRequest::Read { length, .. } = request {
            self.counts.reads += 1;
            self.counts.read_bytes += length as u64;
        }
        self.head.iter_mut().for_each(|head| head.request(now, &request));
        self.disk.request(request);
    }

    /// The disk takes so many times as long as usual.
    pub fn slow(&mut self, slowness: u32) {
        self.twin.iter_mut().for_each(|twin| twin.slow(slowness));
        self.slowness = slowness;
    }

    /// Flips a bit in every block of the data area that was ever written.
    pub fn rot_everything(&mut self) {
        let from = self.osd.store().superblock().data_offset;
        let blocks: Vec<u64> = self.disk.blocks_from(from).collect();
        for block in blocks {
            self.disk.rot(block + 100, 3);
        }
    }

    fn delay(&mut self) -> Duration {
        self.slowness * self.latency_mean.mul_f64(0.2 + 1.6 * self.rng.below(1000) as f64 / 1000.0)
    }

    /// The planted defect of [`Plant::StaleRead`].
    fn make_stale(&mut self, packet: &mut Packet) {
        if let Message::OsdOpReply(_) = &packet.message
            && !packet.data.is_empty()
            && let Some(object) = self.reading.remove(&packet.request)
        {
            let first = self.stale.entry(object).or_insert_with(|| packet.data.clone()).clone();
            if first.bytes.len() == packet.data.bytes.len() && self.rng.chance(1, 20) {
                packet.data = first;
            }
        }
    }

    fn step(&mut self, now: Instant, event: OsdEvent, out: &mut Vec<Output>) {
        if self.ended {
            return;
        }
        if event == OsdEvent::Gathered {
            self.gathered_at = None;
        }
        let cause = match &event {
            OsdEvent::Received { packet, .. } => packet.message.name(),
            OsdEvent::Disk(_) => "a disk request",
            OsdEvent::Tick { .. } => "a tick",
            _ => "another event",
        };
        let mut outbox = std::mem::take(&mut self.outbox);
        self.osd.step(now, event, &mut outbox);
        for effect in outbox.drain() {
            match effect {
                OsdEffect::Send { to, mut packet } => {
                    if self.plant == Plant::StaleRead {
                        self.make_stale(&mut packet);
                    }
                    out.push(Output::Send { to, packet });
                }
                OsdEffect::Disk(DiskRequest::Flush { token })
                    if self.plant == Plant::LyingFlush =>
                {
                    self.lied.push(token);
                }
                OsdEffect::Disk(request) => self.request(now, request),
                OsdEffect::Gather if self.gathered_at.is_none() => {
                    // Mostly it has caught up at once; now and then it is busy, and more comes
                    // together.
                    let busy = if self.rng.chance(1, 4) { self.rng.below(400) } else { 0 };
                    self.gathered_at = Some(now + Duration::from_micros(busy));
                }
                OsdEffect::Gather => {}
                OsdEffect::CloseSession(session) => out.push(Output::CloseSession(session)),
                OsdEffect::Log { text, .. } => out.push(Output::Log(text)),
                OsdEffect::Stopped { reason, failed } => {
                    self.ended = true;
                    out.push(Output::Ended { reason, failed });
                }
            }
        }
        self.outbox = outbox;
        self.charge_index(now, cause, out);
        let is_busy = !self.disk.is_idle() || !self.lied.is_empty();
        if self.disk_at.is_none() && is_busy && self.head.is_none() {
            self.disk_at = Some(now + self.delay());
        }
        if self.flush_at.is_none() && self.kv.is_flushing() {
            self.flush_at = Some(now + self.delay() * 4);
        }
        if self.fetch_at.is_none() && self.kv.is_fetching() {
            self.fetch_at = Some(now + self.delay());
        }
    }
}

impl Node for OsdNode {
    fn handle(&mut self, now: Instant, wall_ms: u64, input: Input, out: &mut Vec<Output>) {
        if let Some(twin) = &mut self.twin {
            twin.handle(now, wall_ms, input.clone(), &mut Vec::new());
        }
        if self.plant == Plant::StaleRead
            && let Input::Packet { packet, .. } = &input
            && let Message::OsdOp(op) = &packet.message
            && let Some(object) = &op.object
        {
            self.reading.insert(packet.request, format!("{object:?}"));
        }
        let event = match input {
            Input::Packet { from, packet } => OsdEvent::Received { from, packet },
            Input::SessionClosed(session) => OsdEvent::SessionClosed(session),
            Input::Refused(osd, address) => OsdEvent::PeerRefused { osd, address },
            Input::NoServer(_) => OsdEvent::Tick { wall_ms },
        };
        self.step(now, event, out);
    }

    fn wake(&mut self, now: Instant, wall_ms: u64, out: &mut Vec<Output>) {
        if let Some(twin) = &mut self.twin {
            twin.wake(now, wall_ms, &mut Vec::new());
        }
        while let Some(token) = self.head.as_mut().and_then(|head| head.take_ended(now)) {
            let done =
                self.disk.complete(token).expect("the head and the disk have the same queue");
            self.step(now, OsdEvent::Disk(done), out);
        }
        if self.disk_at.is_some_and(|at| at <= now) {
            self.disk_at = None;
            // What is in flight completes together now and then: a deep queue is no slower than a
            // shallow one.
            let batch = self.rng.range(1, 5);
            for _ in 0..batch {
                let Some(done) = self.disk.complete_any() else { break };
                self.step(now, OsdEvent::Disk(done), out);
            }
            if self.disk.is_idle() {
                for token in std::mem::take(&mut self.lied) {
                    self.step(
                        now,
                        OsdEvent::Disk(DiskDone { token, result: Ok(Bytes::new()) }),
                        out,
                    );
                }
            }
            if self.disk_at.is_none() && !self.disk.is_idle() {
                self.disk_at = Some(now + self.delay());
            }
        }
        if self.flush_at.is_some_and(|at| at <= now) {
            self.flush_at = None;
            if let Some((token, result)) = self.kv.complete_flush() {
                self.step(now, OsdEvent::KvFlushed { token, result }, out);
            }
        }
        if self.fetch_at.take_if(|at| *at <= now).is_some() {
            if self.head.is_some() {
                self.kv.advance_fetch()
            } else {
                self.kv.complete_fetch()
            }
            self.step(now, OsdEvent::Tick { wall_ms }, out);
        }
        if !self.ended && self.osd.next_deadline().is_some_and(|at| at <= now) {
            self.step(now, OsdEvent::Tick { wall_ms }, out);
        }
        if self.gathered_at.is_some_and(|at| at <= now) {
            self.step(now, OsdEvent::Gathered, out);
        }
    }

    fn wake_at(&self) -> Option<Instant> {
        let tick = if self.ended { None } else { self.osd.next_deadline() };
        let gathered = self.gathered_at.filter(|_| !self.ended);
        let disk = self.disk_at.or(self.head.as_ref().and_then(Head::next_end));
        [disk, self.flush_at, self.fetch_at, tick, gathered].into_iter().flatten().min()
    }

    fn map(&self) -> Option<(Epoch, u64)> {
        let map = self.osd.map();
        Some((map.epoch(), map.hash()))
    }

    fn osdmap(&self) -> Option<&nacre_maps::OsdMap> {
        Some(self.osd.map())
    }

    fn machine(&self) -> Option<&Osd<Store<SimKv>>> {
        Some(&self.osd)
    }

    fn check(&self) {
        self.osd.check();
    }

    fn serves_reads(&self, pg: PgId, now: Instant) -> bool {
        let (map, duration) = (self.osd.map(), self.osd.config().tunables.lease_duration);
        self.serving(pg).is_some_and(|pg| pg.serves_reads_at(now, map, duration))
    }

    fn replica_head(&self, pg: PgId, now: Instant) -> Option<nacre_types::EVersion> {
        let duration = self.osd.config().tunables.lease_duration;
        Some(self.serving(pg).filter(|pg| pg.serves_replica_reads_at(now, duration))?.log.head())
    }
}

impl OsdNode {
    /// Until it learns of a split, it serves the child's objects from the parent.
    fn serving(&self, pg: PgId) -> Option<&nacre_osd::pg::Pg> {
        let pg_num = self.osd.map().pool(pg.pool).map_or(1, |pool| pool.pg_num);
        let seed = nacre_types::stable_mod(pg.seed, pg_num, pg_num.next_power_of_two() - 1);
        self.osd.pg(PgId::new(pg.pool, seed)).filter(|_| !self.ended)
    }
}
