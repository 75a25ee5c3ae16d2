//! Coded pools that are full, damaged or converted back, each with one image whose blocks are known.

use crate::cluster::SimCluster;
use crate::network::NodeId;
use crate::options::Options;
use crate::run::{POOL, admin, ask, start};
use crate::trace::Trace;
use crate::world::Node as _;
use nacre_admin::erasure::{CodedPool, FullDf};
use nacre_admin::osd_daemon::losses::ListUnreadable;
use nacre_admin::{osd, pool};
use nacre_client::image::{CreateOptions, OpenOptions};
use nacre_client::{ErrorCode, Image, OpError};
use nacre_maps::Pool;
use nacre_store::{DiskSync as _, ObjectStore as _};
use nacre_types::{BLOCK_U64, OsdId, PgId, PoolId, Rng};
use std::cell::RefCell;
use std::collections::BTreeSet;
use std::ops::Range;
use std::rc::Rc;
use std::time::Duration;

const LIMIT: Duration = Duration::from_secs(24 * 3600);
const IMAGE: &str = "vm";
const OBJECT_BLOCKS: u64 = 1024;
/// The blocks of one of the guest's writes, and how many writes it has under way.
const WRITE_BLOCKS: u64 = 16;
const DEPTH: usize = 4;

/// An image, and how often each of its blocks has been written. Zero stands for a hole.
struct Disk {
    image: Image,
    writes: RefCell<Vec<u32>>,
}

fn content(block: u64, writes: u32) -> Vec<u8> {
    let stamp = if writes == 0 { 0 } else { u64::from(writes) << 32 | (block + 1) };
    stamp.to_le_bytes().repeat(BLOCK_U64 as usize / 8)
}

impl Disk {
    fn blocks(&self) -> u64 {
        self.writes.borrow().len() as u64
    }

    fn expected(&self, blocks: Range<u64>) -> Vec<u8> {
        let writes = self.writes.borrow();
        Vec::from_iter(blocks.map(|block| content(block, writes[block as usize]))).concat()
    }

    async fn write(&self, blocks: Range<u64>) -> Result<(), OpError> {
        let range = blocks.start as usize..blocks.end as usize;
        self.writes.borrow_mut()[range.clone()].iter_mut().for_each(|count| *count += 1);
        let written = self.image.write(blocks.start * BLOCK_U64, self.expected(blocks)).await;
        if written.is_err() {
            self.writes.borrow_mut()[range].iter_mut().for_each(|count| *count -= 1);
        }
        written
    }

    async fn fill(&self, blocks: Range<u64>) -> Result<(), OpError> {
        for first in blocks.clone().step_by(OBJECT_BLOCKS as usize) {
            self.write(first..blocks.end.min(first + OBJECT_BLOCKS)).await?;
        }
        Ok(())
    }

    /// Each of the concurrent writers has blocks of its own, so the order of their writes is known.
    async fn overwrite(&self, blocks: u64, within: u64, mut rng: Rng) -> Result<(), OpError> {
        let (places, depth) = (within / WRITE_BLOCKS / DEPTH as u64, DEPTH as u64);
        let writer = async |(own, mut rng): (u64, Rng)| {
            for _ in 0..blocks / WRITE_BLOCKS / depth {
                let first = (rng.below(places) * depth + own) * WRITE_BLOCKS;
                self.write(first..first + WRITE_BLOCKS).await?;
            }
            Ok(())
        };
        let writers = Vec::from_iter((0..depth).map(|own| (own, rng.fork())));
        futures_util::future::try_join_all(writers.into_iter().map(&writer)).await.map(drop)
    }

    /// Returns the blocks whose reads fail. All others must have their last write.
    async fn check(&self) -> Result<BTreeSet<u64>, String> {
        let (mut failed, mut left) = (BTreeSet::new(), Vec::from_iter(Some(0..self.blocks())));
        while let Some(Range { start, end }) = left.pop() {
            let read = match end - start > OBJECT_BLOCKS {
                true => None,
                false => Some(self.image.read(start * BLOCK_U64, (end - start) * BLOCK_U64).await),
            };
            match read {
                Some(Ok(bytes)) if bytes == self.expected(start..end) => {}
                Some(Ok(_)) => return Err(format!("blocks {start} to {end} read wrongly")),
                Some(Err(error)) if error.code != ErrorCode::Io => return Err(error.to_string()),
                _ if end - start == 1 => _ = failed.insert(start),
                _ => left.extend([start..start.midpoint(end), start.midpoint(end)..end]),
            }
        }
        Ok(failed)
    }
}

struct Drill {
    cluster: SimCluster,
    disk: Rc<Disk>,
}

fn text(error: OpError) -> String {
    error.to_string()
}

impl Drill {
    /// The image is as large as one disk for each OSD, unless it has so many `blocks`.
    fn new(
        options: Options,
        profile: &str,
        blocks: Option<u64>,
        print: bool,
    ) -> Result<Drill, String> {
        let size = blocks.map_or(options.disk_bytes * options.osds as u64, |it| it * BLOCK_U64);
        let mut cluster = SimCluster::new(options, Trace::new(print));
        start(&mut cluster)?;
        set(&mut cluster, Pool::ERASURE, profile)?;
        settle(&mut cluster)?;

        let image = admin(&mut cluster, LIMIT, "creating the image", async move |handle| {
            let pool = handle.pool(POOL).await.map_err(text)?.with_timeout(None);
            pool.create_image(IMAGE, CreateOptions { size, order: 22 }).await.map_err(text)?;
            pool.open_image(IMAGE, OpenOptions::default()).await.map_err(text)
        })?;
        let writes = vec![0; (size / BLOCK_U64) as usize].into();
        Ok(Drill { cluster, disk: Rc::new(Disk { image, writes }) })
    }

    fn guest<T: 'static>(
        &mut self,
        what: &str,
        work: impl AsyncFnOnce(&Disk) -> Result<T, String> + 'static,
    ) -> Result<T, String> {
        let disk = self.disk.clone();
        let done = admin(&mut self.cluster, LIMIT, what, async move |_| work(&disk).await);
        self.cluster.world.failure.take().map_or(done, Err)
    }

    fn expect_unreadable(&mut self, blocks: &[u64]) -> Result<(), String> {
        let failed = Vec::from_iter(self.guest("reading", async |disk| disk.check().await)?);
        (failed == blocks)
            .then_some(())
            .ok_or(format!("the blocks {failed:?} fail, not {blocks:?}"))
    }

    /// Of the fullest OSD.
    fn used_permille(&self) -> u32 {
        let osds = self.cluster.world.nodes.values().filter_map(|slot| slot.node.machine());
        osds.map(|osd| nacre_osd::pg::used_permille(osd.store().usage())).max().unwrap_or(0)
    }

    /// Writes the image from block `first` on, so many blocks at once, until an OSD is that full.
    /// Returns the end.
    fn fill_to(&mut self, mut first: u64, step: u64, permille: u32) -> Result<u64, String> {
        while self.used_permille() < permille {
            let blocks = first..first + step;
            first = blocks.end;
            self.guest("filling", async |disk| disk.write(blocks).await.map_err(text))?;
        }
        Ok(first)
    }

    fn figures(&mut self) -> Result<(CodedPool, u64), String> {
        let mut df = ask(&mut self.cluster, FullDf::default())?;
        Ok((df.coded_pools.pop().unwrap_or_default(), df.space.pools[0].stats.max_avail))
    }

    /// The requests that all disks get while the guest reads its image.
    fn requests_of_a_read(&mut self) -> Result<u64, String> {
        let reads = |cluster: &mut SimCluster| -> u64 {
            let osds = cluster.world.nodes.values_mut().filter_map(|slot| slot.node.osd());
            osds.map(|node| node.counts.reads).sum()
        };
        let before = reads(&mut self.cluster);
        self.expect_unreadable(&[])?;
        Ok(reads(&mut self.cluster) - before)
    }

    fn lacks_space(&mut self) -> bool {
        self.cluster.newest_map().is_some_and(|map| map.lacks_space(PoolId(1)))
    }
}

fn set(cluster: &mut SimCluster, var: &str, val: &str) -> Result<(), String> {
    let (var, val) = (var.into(), val.to_owned().into());
    ask(cluster, pool::Set { pool: POOL.into(), var, val, yes: true })
}

fn settle(cluster: &mut SimCluster) -> Result<(), String> {
    cluster.run_for(Duration::from_secs(5));
    let is_clean = cluster.run_while(Duration::from_secs(300), |cluster| !cluster.is_clean());
    cluster.run_for(Duration::from_secs(5));
    is_clean.then_some(()).ok_or("erasure: the PGs do not become clean".into())
}

fn options(osds: usize, pg_num: u32) -> Options {
    Options { osds, pg_num, disk_bytes: 128 << 20, ..crate::ageing::options(1) }
}

/// At 88 % use, a guest overwrites its image so many times at random, and gets no error. If an OSD
/// is away meanwhile, the profile must have two parity shards.
pub fn overwrites(
    (k, m): (usize, usize),
    times: u64,
    is_one_away: bool,
    print: bool,
) -> Result<(), String> {
    let mut drill = Drill::new(options(k + m, 8), &format!("{k}+{m}"), None, print)?;
    let end = drill.fill_to(0, OBJECT_BLOCKS / 4, 880)?;
    if is_one_away {
        ask(&mut drill.cluster, osd::Set { key: "noout".into() })?;
        drill.cluster.crash_osd(1, false);
        drill.cluster.run_for(Duration::from_secs(15));
    }

    drill.guest("overwriting", async move |disk| {
        disk.overwrite(times * end, end, Rng::new(1)).await.map_err(text)
    })?;
    drill.expect_unreadable(&[])?;
    if !is_one_away {
        return Ok(());
    }

    // The OSD gets the shards that were left out, so that two others can go.
    drill.cluster.start_osd(1);
    settle(&mut drill.cluster)?;
    drill.cluster.crash_osd(2, false);
    drill.expect_unreadable(&[])
}

/// A pool takes all that `df` has promised. When it is full, and its guest has trimmed a little of
/// every stripe, it must free that space by itself.
pub fn idle_and_full(print: bool) -> Result<(), String> {
    let mut drill = Drill::new(options(3, 8), "2+1", None, print)?;
    let promised = drill.figures()?.1 / BLOCK_U64;
    drill.guest("writing what df promises", async move |disk| {
        disk.fill(0..promised).await.map_err(text)
    })?;

    // Nothing is recoded until the pool is full, and so has no room for that.
    ask(&mut drill.cluster, osd::Set { key: "norecover".into() })?;
    drill.fill_to(promised, 8, 950)?;
    let end = promised - 12;
    drill.guest("trimming", async move |disk| {
        for first in (0..end).step_by(OBJECT_BLOCKS as usize / 4) {
            disk.writes.borrow_mut()[first as usize..][..12].fill(0);
            disk.image.discard(first * BLOCK_U64, 12 * BLOCK_U64).await.map_err(text)?;
        }
        Ok(())
    })?;
    drill.cluster.run_for(Duration::from_secs(30));
    let dead = drill.figures()?.0.dead_bytes;
    if !drill.lacks_space() || dead < end * BLOCK_U64 / 20 {
        return Err(format!("erasure: the pool is not full, or reports only {dead} dead bytes"));
    }

    ask(&mut drill.cluster, osd::Unset { key: "norecover".into() })?;
    drill.cluster.run_for(Duration::from_secs(180));
    if drill.lacks_space() {
        let dead = drill.figures()?.0.dead_bytes;
        return Err(format!("erasure: an idle, full pool keeps {dead} dead bytes"));
    }
    drill.expect_unreadable(&[])
}

/// Damages the copies of some blocks of the image, and returns the OSDs that have any.
fn rot(cluster: &mut SimCluster, blocks: &[u64], does_damage: bool) -> Vec<usize> {
    let wanted = Vec::from_iter(blocks.iter().map(|&block| content(block, 1)));
    let mut holders = Vec::new();
    for at in 0..cluster.world.options.osds {
        let osd = cluster.world.nodes.get(&NodeId::Osd(at)).and_then(|slot| slot.node.machine());
        let from = osd.map_or(0, |osd| osd.store().superblock().data_offset);
        cluster.with_disk(at, |disk, _| {
            for offset in Vec::from_iter(disk.blocks_from(from)) {
                let read = disk.read_at(offset, BLOCK_U64 as usize);
                if read.is_ok_and(|bytes| wanted.iter().any(|it| bytes == *it)) {
                    holders.push(at);
                    does_damage.then(|| disk.rot(offset + 100, 3));
                }
            }
        });
    }
    holders
}

/// At 2+1, one OSD is lost while another has three bad blocks. Only the six blocks of those rows may
/// be lost, they must be listed, and all others must survive a further failure.
pub fn lost_rows(print: bool) -> Result<(), String> {
    lost_rows_with_cut(None, print)
}

/// Cuts the power of all OSDs so long after a rescue has read its stripe, and starts them again.
fn cut_in_rescue(cluster: &mut SimCluster, delay: Duration) -> Result<(), String> {
    const STEP: Duration = Duration::from_micros(250);
    let has_read = (0..Duration::from_secs(60).as_micros() / STEP.as_micros()).any(|_| {
        nacre_types::arm(1, false);
        cluster.run_for(STEP);
        nacre_types::disarm().contains_key("erasure: rescued")
    });

    cluster.run_for(delay);
    (0..cluster.world.options.osds).for_each(|at| cluster.crash_osd(at, true));
    cluster.start_everything();
    has_read.then_some(()).ok_or("erasure: no rescue begins".into())
}

/// The same as `lost_rows`, and the rescue may be interrupted.
pub fn lost_rows_with_cut(delay: Option<Duration>, print: bool) -> Result<(), String> {
    const LOST: [u64; 6] = [3, 4, 200, 515, 516, 712];
    let options = Options { size: 2, min_size: 1, ..options(4, 1) };
    let mut drill = Drill::new(options, "2+1", Some(2 * OBJECT_BLOCKS), print)?;
    drill.guest("filling", async |disk| disk.fill(0..disk.blocks()).await.map_err(text))?;

    // Damage in the last journal records would be taken for a torn write.
    drill.cluster.run_for(Duration::from_secs(60));
    let damaged = rot(&mut drill.cluster, &LOST[..3], true)[0];
    let gone = rot(&mut drill.cluster, &LOST[3..], false)[0];
    drill.cluster.destroy_osd(gone);
    drill.cluster.run_for(Duration::from_secs(15));

    // The rescue waits, so that the cut cannot miss it.
    let id = OsdId(gone as u32).into();
    ask(&mut drill.cluster, osd::Set { key: "norecover".into() })?;
    ask(&mut drill.cluster, osd::Out { ids: vec![id] })?;
    ask(&mut drill.cluster, osd::Lost { id, yes: true })?;
    ask(&mut drill.cluster, osd::Unset { key: "norecover".into() })?;
    if let Some(delay) = delay {
        cut_in_rescue(&mut drill.cluster, delay)?;
    }
    drill.cluster.run_for(Duration::from_secs(60));
    drill.expect_unreadable(&LOST)?;

    let pgid = PgId::new(PoolId(1), 0);
    let page = admin(&mut drill.cluster, LIMIT, "listing", async move |handle| {
        let list = ListUnreadable { pgid: pgid.into(), after: Vec::new() };
        handle.ask_pg(pgid, &list).await.map_err(text)
    })?;
    let ranges = page.objects.into_iter().flat_map(|object| object.ranges).flatten();
    let listed = Vec::from_iter(ranges.flat_map(|(start, end)| start / BLOCK_U64..end / BLOCK_U64));
    if listed != LOST {
        return Err(format!("erasure: the blocks {listed:?} are listed as lost"));
    }

    drill.guest("rewriting", async |disk| {
        for block in LOST {
            disk.write(block..block + 1).await.map_err(text)?;
        }
        Ok(())
    })?;
    settle(&mut drill.cluster)?;
    drill.cluster.crash_osd(damaged, false);
    drill.expect_unreadable(&[])
}

/// An image with 24 snapshots returns to replicas, and takes no more than three times its blocks.
/// That also holds for an OSD that is away when the conversion could begin.
pub fn back_to_replicas(is_one_away: bool, print: bool) -> Result<(), String> {
    const SNAPSHOTS: u64 = 24;
    let mut drill = Drill::new(options(3, 2), "2+1", Some(2 * OBJECT_BLOCKS), print)?;
    let contents = drill.guest("taking snapshots", async |disk| {
        disk.fill(0..disk.blocks()).await.map_err(text)?;
        let mut contents = Vec::new();
        for number in 0..SNAPSHOTS {
            disk.image.create_snapshot(&number.to_string()).await.map_err(text)?;
            contents.push(disk.writes.borrow().clone());
            for first in [7 * number, OBJECT_BLOCKS + 11 * number] {
                disk.write(first..first + 1).await.map_err(text)?;
            }
        }
        Ok(contents)
    })?;
    settle(&mut drill.cluster)?;

    ask(&mut drill.cluster, osd::Set { key: "norecover".into() })?;
    set(&mut drill.cluster, Pool::ERASURE, "none")?;
    if is_one_away {
        drill.cluster.crash_osd(1, false);
        drill.cluster.run_for(Duration::from_secs(15));
    }
    ask(&mut drill.cluster, osd::Unset { key: "norecover".into() })?;
    if is_one_away {
        drill.cluster.run_for(Duration::from_secs(60));
        drill.cluster.start_osd(1);
    }

    let has_shards =
        |cluster: &mut SimCluster| cluster.newest_map().is_none_or(|it| it.pools().count() > 1);
    if !drill.cluster.run_while(Duration::from_secs(300), has_shards) {
        return Err("erasure: the conversion does not end".into());
    }
    let most = (drill.disk.blocks() + 2 * SNAPSHOTS + 16) * BLOCK_U64;
    for osd in drill.cluster.world.nodes.values().filter_map(|slot| slot.node.machine()) {
        let bytes = osd.store().allocated_bytes(PgId::new(PoolId(1), 0), 1).unwrap_or(0);
        if !(most / 2..=most).contains(&bytes) {
            return Err(format!("erasure: a replica takes {bytes} bytes, and should take {most}"));
        }
    }

    check_snapshots(drill, contents)
}

/// Each snapshot is followed by writes that become a stripe of their own. `osd defragment` must make
/// the image quick to read again, and give no snapshot its own copy.
pub fn defragmenting(print: bool) -> Result<(), String> {
    const SNAPSHOTS: u64 = 10;
    let mut drill = Drill::new(options(3, 2), "2+1", Some(2 * OBJECT_BLOCKS), print)?;
    set(&mut drill.cluster, "erasure_idle_seconds", "1")?;
    drill.guest("filling", async |disk| disk.fill(0..disk.blocks()).await.map_err(text))?;

    let mut contents = Vec::new();
    for number in 0..SNAPSHOTS {
        contents.push(drill.disk.writes.borrow().clone());
        drill.guest("a day's writes", async move |disk| {
            disk.image.create_snapshot(&number.to_string()).await.map_err(text)?;
            for first in (8 * number..disk.blocks()).step_by(OBJECT_BLOCKS as usize / 4) {
                disk.write(first..first + 5).await.map_err(text)?;
            }
            Ok(())
        })?;
        drill.cluster.run_for(Duration::from_secs(3));
    }
    let (scattered, used) = (drill.requests_of_a_read()?, drill.used_permille());

    crate::ageing::defragment(&mut drill.cluster)?;
    drill.cluster.run_for(Duration::from_secs(30));
    let (gathered, used_now) = (drill.requests_of_a_read()?, drill.used_permille());
    if gathered > 16 || scattered < 40 || used_now > used + used / 10 {
        return Err(format!(
            "erasure: {scattered} requests and {used} permille become {gathered} and {used_now}"
        ));
    }
    check_snapshots(drill, contents)
}

/// Reads the image, and its snapshots, which are named by their numbers in `contents`.
fn check_snapshots(mut drill: Drill, contents: Vec<Vec<u32>>) -> Result<(), String> {
    drill.expect_unreadable(&[])?;
    admin(&mut drill.cluster, LIMIT, "reading the snapshots", async move |handle| {
        for (number, writes) in contents.into_iter().enumerate() {
            let options = OpenOptions { snapshot: Some(number.to_string()), ..Default::default() };
            let pool = handle.pool(POOL).await.map_err(text)?;
            let image = pool.open_image(IMAGE, options).await.map_err(text)?;
            if !(Disk { image, writes: writes.into() }).check().await?.is_empty() {
                return Err(format!("snapshot {number} cannot be read"));
            }
        }
        Ok(())
    })?;
    let problems = drill.cluster.fsck_all();
    problems.is_empty().then_some(()).ok_or(problems.join("; "))
}
