//! Years of nightly snapshots of an image and a file system, beside a bucket (`cargo xtask sim --ageing`).
//!
//! ```text
//!   each night:  overwrite 1 % --> snapshot --> remove by the retention --> wait for trimming
//!   each month:  that night on hard disks --> deep scrub --> defragment --> power cut --> read all
//! ```
//!
//! Wall clocks jump over the idle hours. The first year runs at level 3. On the monthly night, the disks
//! are [hard disks](crate::nodes::OsdNode::set_hard_disk) with a cold index, and a guest measures its
//! latency. [`figures`] has the limits.

pub mod damage;
mod figures;
mod guest;
pub mod scrubs;
mod tenants;

use crate::checkers::trimming;
use crate::cluster::SimCluster;
use crate::network::{Conditions, NodeId};
use crate::nodes::{DiskCounts, OsdNode};
use crate::options::{Faults, Options, Work};
use crate::run::{admin, ask, start};
use crate::trace::Trace;
use figures::Year;
use guest::Guest;
use nacre_admin::osd_daemon::background::{Background, Defragment, FullStatus};
use nacre_admin::{config, crush, osd, pg, pool, upgrade};
use nacre_store::ObjectStore as _;
use nacre_types::{Epoch, Feature, Level, OsdId};
use std::rc::Rc;
use std::time::Duration;
use tenants::Tenants;

const OSDS: usize = 3;
const IMAGES: &str = "rbd";
const HALF_DAY_MS: u64 = 12 * 3_600_000;
/// A night's work must end within this.
const NIGHT: Duration = Duration::from_secs(8 * 3600);
/// How long the guest is measured on idle disks.
const SAMPLE_TIME: Duration = Duration::from_secs(30);
/// Small writes are coded after a minute.
const CODING_TIME: Duration = Duration::from_secs(75);
const COLD_PASSES: u64 = 16;

/// The size of a drill.
#[derive(Clone, Copy, Debug)]
pub struct Shape {
    pub years: u32,
    pub months: u32,
    /// In a month, which has four weeks.
    pub nights: u32,
    pub image_bytes: u64,
    /// The number of files, and of keys.
    pub names: u64,
    /// All pools have the profile 2+1, and one host is away for a day each month.
    pub is_coded: bool,
}

impl Shape {
    /// The drill itself.
    pub const FIVE_YEARS: Shape = Shape {
        years: 5,
        months: 12,
        nights: 31,
        image_bytes: 128 << 20,
        names: 200,
        is_coded: false,
    };
    /// For CI. It is too short to compare its years.
    pub const SHORT: Shape =
        Shape { years: 2, months: 1, nights: 12, image_bytes: 8 << 20, names: 20, is_coded: false };
}

struct Drill {
    cluster: SimCluster,
    shape: Shape,
    tenants: Rc<Tenants>,
    guest: Guest,
    night: u32,
    /// No OSD may have been marked down after this epoch.
    last_power_cut: Epoch,
}

/// Runs the drill, and returns its figures as a table.
pub fn run(shape: Shape, seed: u64, print: bool) -> Result<String, String> {
    let run = || {
        let years = Drill::new(shape, seed, print)?.run()?;
        let table = figures::table(&years);
        figures::judge(&years).map_err(|why| format!("{why}\n{table}")).map(|()| table)
    };
    run().map_err(|why| format!("ageing: {why}"))
}

/// Returns the MB/s at which a deep scrub reads an image that is never overwritten, on each hard disk
/// and beside the guest. Most of a large disk holds such data.
pub fn cold_scrub_speed(seed: u64) -> Result<f64, String> {
    let shape = Shape { image_bytes: 256 << 20, names: 1, ..Shape::SHORT };
    let mut drill = Drill::new(shape, seed, false)?;
    ask(&mut drill.cluster, upgrade::Finish {})?;
    drill.set_hard_disks(true)?;
    let (idle, _) = drill.beside_guest(Drill::rest)?;

    // One pass has too few of the guest's requests for a percentile.
    let passes = |drill: &mut Drill| (0..COLD_PASSES).try_for_each(|_| drill.deep_scrub());
    let (busy, took) = drill.beside_guest(passes)?;
    figures::judge_slowdown(&idle, &busy)?;
    Ok((COLD_PASSES * shape.image_bytes) as f64 / 1e6 / took.as_secs_f64())
}

pub(crate) fn options(seed: u64) -> Options {
    let (drawn, hop) = (Options::draw(seed), Duration::from_micros(100));
    Options {
        mons: 1,
        osds: OSDS,
        size: 3,
        min_size: 2,
        clients: 1,
        pg_num: 4,
        log_entries: 1000,
        encode_percent: 0,
        disk_latency_mean: hop,
        faults: Faults::default(),
        conditions: Conditions { latency_min: hop, latency_mean: hop, ..drawn.calm() },
        ..drawn
    }
}

fn code_all_pools(cluster: &mut SimCluster) -> Result<(), String> {
    for (_, pool) in cluster.newest_map().ok_or("no monitor runs")?.pools() {
        // The monitors refuse a conversion until every PG has reported.
        cluster.run_for(Duration::from_secs(5));
        let (var, val) = ("erasure".into(), "2+1".to_owned().into());
        ask(cluster, pool::Set { pool: pool.name.clone(), var, val, yes: true })?;
    }
    Ok(())
}

/// Runs `osd defragment --wait` for all OSDs.
pub(crate) fn defragment(cluster: &mut SimCluster) -> Result<(), String> {
    admin(cluster, NIGHT, "ordering a rewrite", async |handle| {
        for osd in (0..OSDS as u32).map(OsdId) {
            handle.ask_osd(osd, &Defragment {}).await.map_err(|error| error.to_string())?;
        }
        Ok(())
    })?;
    await_osds(cluster, "rewriting", |work| work.defragmenting.pgs == 0)
}

fn await_osds(
    cluster: &mut SimCluster,
    what: &str,
    is_done: fn(&Background) -> bool,
) -> Result<(), String> {
    admin(cluster, NIGHT, what, async move |handle| {
        for osd in (0..OSDS as u32).map(OsdId) {
            let status = async || handle.ask_osd(osd, &FullStatus {}).await;
            while !status().await.is_ok_and(|it| it.background.as_ref().is_some_and(is_done)) {
                handle.sleep(Duration::from_millis(200)).await;
            }
        }
        Ok(())
    })
}

impl Drill {
    fn new(shape: Shape, seed: u64, print: bool) -> Result<Drill, String> {
        let options = Options {
            work: Work { files: true, ..Work::REGISTERS },
            cold: true,
            disk_bytes: (8 * shape.image_bytes).max(128 << 20),
            level: Level::new(u64::from(Feature::SharedShards.level().get()) - 1),
            ..options(seed)
        };
        let mut cluster = SimCluster::new(options, Trace::new(print));
        start(&mut cluster)?;

        // The images have a pool with the default number of PGs, because writes wait within one.
        let images = pool::Create { pool: IMAGES.into(), pg_num: Some(32), ..Default::default() };
        ask(&mut cluster, images)?;
        let ids = (0..OSDS as u32).map(|osd| OsdId(osd).into()).collect();
        ask(&mut cluster, crush::SetDeviceClass { class: "hdd".into(), ids })?;

        // The drill orders its deep scrubs and rewrites, so that it can measure them apart.
        let (who, name) = ("osd".into(), "osd_auto_defragment".into());
        ask(&mut cluster, config::Set { who, name, value: "none".to_owned().into() })?;
        ask(&mut cluster, osd::Set { key: "nodeep-scrub".into() })?;
        if shape.is_coded {
            code_all_pools(&mut cluster)?;
        }
        let tenants = Tenants::open(&mut cluster, shape)?;
        let guest = Guest::start(&mut cluster, IMAGES);
        Ok(Drill { cluster, shape, tenants, guest, night: 0, last_power_cut: Epoch::ZERO })
    }

    fn run(mut self) -> Result<Vec<Year>, String> {
        let mut years = Vec::new();
        for number in 0..self.shape.years {
            if number == 1 {
                ask(&mut self.cluster, upgrade::Finish {})?;
            }
            let mut year = Year::default();
            for _ in 0..self.shape.months {
                let month = self.month(&mut year);
                let failure = self.cluster.world.failure.take().map_or(month, Err);
                failure.map_err(|why| format!("night {}: {why}", self.night))?;
            }
            years.push(year);
        }

        self.with_tenants("reading all snapshots", async |tenants| {
            tenants.check_snapshots().await
        })?;
        trimming::check(&mut self.cluster)?;
        match self.cluster.fsck_all().join("; ") {
            problems if problems.is_empty() => Ok(years),
            problems => Err(format!("fsck: {problems}")),
        }
    }

    fn month(&mut self, year: &mut Year) -> Result<(), String> {
        let written = self.index_bytes_written();
        for night in 1..self.shape.nights {
            match self.shape.is_coded && night == self.shape.nights / 2 {
                true => self.without_one_osd(false, Drill::work_for_a_day)?,
                false => self.work_for_a_day()?,
            }
            self.remove_snapshots()?;
        }
        year.index_bytes_written += self.index_bytes_written() - written;
        self.work_for_a_day()?;

        // The disks are not idle before the day's writes are coded.
        if self.shape.is_coded {
            self.cluster.run_for(CODING_TIME);
        }
        self.set_hard_disks(true)?;
        year.idle.extend(self.beside_guest(Drill::rest)?.0);
        self.take_counts();

        let (latencies, took) = self.beside_guest(Drill::remove_snapshots)?;
        year.trimming.add(latencies, took, self.take_counts());

        year.stored_bytes +=
            self.each_osd(|node| node.osd().store().usage().used_bytes).sum::<u64>();
        let (latencies, took) = self.beside_guest(Drill::deep_scrub)?;
        year.scrubbing.add(latencies, took, self.take_counts());

        let (latencies, took) = self.beside_guest(|drill| defragment(&mut drill.cluster))?;
        year.rewriting.add(latencies, took, self.take_counts());

        // Most of a large disk is not written in a month, and lies as the rewriter has left it.
        if year.months == 0 {
            let (latencies, took) = self.beside_guest(Drill::deep_scrub)?;
            year.scrubbing_cold.add(latencies, took, self.take_counts());
        }
        self.set_hard_disks(false)?;

        self.without_one_osd(true, |_| Ok(()))?;
        self.take_counts();
        self.with_tenants("reading the image", async |tenants| tenants.check_image().await)?;
        let reads = self.take_counts().reads * (128 << 20) / self.shape.image_bytes;
        year.image_reads = year.image_reads.max(reads);
        self.with_tenants("reading files and keys", async |tenants| tenants.check_names().await)?;

        year.index_rows += self.index_rows();
        year.fragmented_permille +=
            self.each_osd(|node| node.osd().store().fragmented_permille()).sum::<u32>();
        year.months += 1;
        Ok(())
    }

    fn rest(&mut self) -> Result<(), String> {
        self.cluster.run_for(SAMPLE_TIME);
        Ok(())
    }

    fn work_for_a_day(&mut self) -> Result<(), String> {
        self.night += 1;
        let night = self.night;
        self.cluster.world.skipped_ms += HALF_DAY_MS;
        self.with_tenants("a day's work", async move |tenants| tenants.work(night).await)?;
        self.cluster.world.skipped_ms += HALF_DAY_MS;
        Ok(())
    }

    fn remove_snapshots(&mut self) -> Result<(), String> {
        let night = self.night;
        self.with_tenants("the retention", async move |tenants| tenants.retain(night).await)?;

        // The file system's snapshots reach the osdmap a moment later.
        self.cluster.run_for(Duration::from_secs(1));
        await_osds(&mut self.cluster, "trimming", |work| work.trimming_pgs == 0)
    }

    fn deep_scrub(&mut self) -> Result<(), String> {
        let began = self.cluster.world.wall_ms();
        admin(&mut self.cluster, NIGHT, "a deep scrub", async move |handle| {
            let list = async || handle.ask(&pg::Ls::default()).await.map_err(|it| it.to_string());
            // The scrub of a coded PG includes its shards.
            let map = handle.osdmap().await.map_err(|error| error.to_string())?;
            for pg in list().await?.pg_stats.iter().filter(|pg| map.coded_pg(pg.pgid.0).is_none()) {
                let order = handle.pg_admin(pg.pgid.0, "deep-scrub", "{}").await;
                order.map_err(|error| error.to_string())?;
            }
            loop {
                handle.sleep(Duration::from_secs(1)).await;
                let pgs = list().await?.pg_stats;
                if let Some(pg) = pgs.iter().find(|pg| pg.stat_sum.num_scrub_errors > 0) {
                    return Err(format!("PG {} has errors", pg.pgid));
                } else if pgs.iter().all(|pg| pg.last_deep_scrub_ms >= began) {
                    return Ok(());
                }
            }
        })
    }

    /// One OSD in turn stops or loses its power, and returns after the work. None may have been marked
    /// down since the last time.
    fn without_one_osd(
        &mut self,
        loses_power: bool,
        work: impl FnOnce(&mut Drill) -> Result<(), String>,
    ) -> Result<(), String> {
        let map = self.cluster.newest_map().ok_or("no monitor runs")?;
        if let Some((osd, _)) = map.osds().find(|(_, it)| it.down_at() > self.last_power_cut) {
            return Err(format!("{osd} was marked down"));
        }

        let at = (self.night / self.shape.nights) as usize % OSDS;
        self.cluster.crash_osd(at, loses_power);
        work(self)?;
        self.cluster.start_osd(at);
        self.cluster.run_for(Duration::from_secs(15));
        if !self.cluster.run_while(NIGHT, |cluster| !cluster.is_clean()) {
            return Err("the PGs do not become clean after a power cut".into());
        }
        self.last_power_cut = self.cluster.newest_map().ok_or("no monitor runs")?.epoch();
        Ok(())
    }

    /// Returns the guest's latencies during the work, and the time that the work took.
    fn beside_guest(
        &mut self,
        work: impl FnOnce(&mut Drill) -> Result<(), String>,
    ) -> Result<(Vec<Duration>, Duration), String> {
        let began = self.cluster.world.now;
        self.cluster.world.trace.note(began, format_args!("the guest is measured"));
        self.guest.resume();
        work(self)?;
        Ok((self.guest.pause()?, self.cluster.world.now.since(began)))
    }

    fn with_tenants(
        &mut self,
        what: &str,
        work: impl AsyncFnOnce(&Tenants) -> Result<(), String> + 'static,
    ) -> Result<(), String> {
        let tenants = self.tenants.clone();
        admin(&mut self.cluster, NIGHT, what, async move |_| work(&tenants).await)
    }

    fn set_hard_disks(&mut self, is_hard: bool) -> Result<(), String> {
        let is_set = self.cluster.run_while(NIGHT, |cluster| {
            let osds = cluster.world.nodes.values_mut().filter_map(|slot| slot.node.osd());
            osds.map(|node| node.set_hard_disk(is_hard)).filter(|is_set| !is_set).count() > 0
        });
        is_set.then_some(()).ok_or_else(|| "a disk is never idle".into())
    }

    fn each_osd<T>(&mut self, look: impl Fn(&mut OsdNode) -> T) -> impl Iterator<Item = T> {
        let osds = self.cluster.world.nodes.range_mut(NodeId::Osd(0)..=NodeId::Osd(OSDS));
        osds.filter_map(|(_, slot)| slot.node.osd()).map(look)
    }

    /// Of all OSDs together, since the last call.
    fn take_counts(&mut self) -> DiskCounts {
        let all = self.each_osd(|node| std::mem::take(&mut node.counts));
        all.fold(DiskCounts::default(), figures::sum)
    }

    fn index_bytes_written(&mut self) -> u64 {
        self.each_osd(|node| node.index().bytes_written()).sum()
    }

    fn index_rows(&mut self) -> u64 {
        self.each_osd(|node| node.index().key_count() as u64).sum()
    }
}
