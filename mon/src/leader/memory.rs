//! What OSDs reported to this leader: space, PGs, complaints. Bounded by the osdmap: what it does
//! not know is dropped.

mod latency;
mod moves;
mod shards;
mod splits;

pub(crate) use moves::has_peered;

use super::failure::Reports;
use super::mds_reports::MdsReports;
use super::mds_work::Servers;
use super::s3_reports::{PoolFindings, S3Reports};
use super::slow_disks::SlowDisks;
use crate::pg_count::{SPLITTING, autoscaler::Autoscaler};
use crate::service::Service;
use latency::LatencyWindow;
use nacre_erasure::messages::ShardReport;
use nacre_maps::{OsdMap, PgPlacement};
use nacre_types::{EntityName, Instant, OsdId, PgId, PoolId};
use nacre_wire::messages::{LatencySums, OsdStats, PgStat};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// A PG whose primary has said nothing for that long is `stale`.
pub(crate) const STALE_AFTER: Duration = Duration::from_secs(60);
/// An OSD reports at least this often.
const REPORT_PERIOD: Duration = Duration::from_secs(2);
/// PGs in one report; more do not exist on an OSD.
const REPORT_PGS_MAX: usize = 70_000;
const TEXT_BYTES_MAX: usize = 500;
/// Shortest time that a rate is taken over: single reports may come close together.
const RATE_OVER: Duration = Duration::from_secs(2);

#[derive(Clone, Debug)]
pub(crate) struct PgReport {
    pub stat: PgStat,
    pub from: OsdId,
    pub at: Instant,
    /// Of the primary's replica.
    size: moves::Size,
    inferred: moves::Inferred,
    /// Only of a shard PG.
    pub shards: Option<shards::ShardState>,
}

impl PgReport {
    pub fn has_state(&self, word: &str) -> bool {
        self.stat.state.split('+').any(|known| known == word)
    }
}

/// An OSD wants to be marked up.
#[derive(Clone, Debug)]
pub(crate) struct BootAsked {
    pub at: Instant,
    pub address: String,
    /// Why it is not done.
    pub refused: Option<String>,
}

#[derive(Clone, Debug)]
pub(crate) struct OsdReport {
    /// Without the PGs.
    pub stats: OsdStats,
    pub at: Instant,
    /// What its PGs did in a second.
    pub rate: Io,
    /// What they did since an instant: the next rate.
    counted: (Instant, Io),
    latency: Option<LatencyWindow>,
}

/// What clients and recovery moved.
#[derive(Clone, Copy, Default, PartialEq, Debug)]
pub(crate) struct Io {
    pub read_ops: u64,
    pub read_bytes: u64,
    pub write_ops: u64,
    pub write_bytes: u64,
    pub recovered_objects: u64,
    pub recovered_bytes: u64,
}

impl Io {
    fn of(stat: &PgStat) -> Io {
        Io {
            read_ops: stat.read_ops,
            read_bytes: stat.read_bytes,
            write_ops: stat.write_ops,
            write_bytes: stat.write_bytes,
            recovered_objects: stat.recovered_objects,
            recovered_bytes: stat.recovered_bytes,
        }
    }

    fn with(self, other: Io, each: impl Fn(u64, u64) -> u64) -> Io {
        Io {
            read_ops: each(self.read_ops, other.read_ops),
            read_bytes: each(self.read_bytes, other.read_bytes),
            write_ops: each(self.write_ops, other.write_ops),
            write_bytes: each(self.write_bytes, other.write_bytes),
            recovered_objects: each(self.recovered_objects, other.recovered_objects),
            recovered_bytes: each(self.recovered_bytes, other.recovered_bytes),
        }
    }
}

#[derive(Clone)]
pub(crate) struct Memory {
    /// When this leadership began.
    pub since: Instant,
    pub osds: BTreeMap<OsdId, OsdReport>,
    /// What came with their last statistics.
    pub stores: BTreeMap<OsdId, nacre_extension::StoreReport>,
    pub coding: BTreeMap<OsdId, nacre_extension::CodingReport>,
    pub pgs: BTreeMap<PgId, PgReport>,
    /// Cumulative since this leadership began.
    pub pool_io: BTreeMap<PoolId, Io>,
    pub reports: Reports,
    pub links: super::links::Links,
    pub risks: crate::balancer::headroom::Risks,
    /// Daemons that have shown committed changes which this leader lacks.
    pub daemons_ahead: BTreeSet<EntityName>,
    pub witnesses: super::witnesses::Witnesses,
    /// OSDs that asked to be marked up and are not.
    pub boots: BTreeMap<OsdId, BootAsked>,
    /// When this leader first saw each OSD both down and in.
    pub down_since: BTreeMap<OsdId, Instant>,
    /// When it saw each up OSD up first.
    pub up_since: BTreeMap<OsdId, Instant>,
    /// Before this, no pool's failure domain is widened.
    pub next_widening: Instant,
    pub servers: Servers,
    pub mds_reports: MdsReports,
    pub s3_reports: S3Reports,
    pub dead_mounts: PoolFindings,
    pub progress: crate::plans::progress::Tracker,
    /// Each pool's PG count in the last map that was followed.
    pg_counts: BTreeMap<PoolId, u32>,
    /// The PGs that had a `pg_temp` in that map.
    remapped: BTreeMap<PgId, PgPlacement>,
    pub autoscaler: Autoscaler,
    pub slow_disks: SlowDisks,
    pub slow_links: super::slow_links::SlowLinks,
    pub probations: super::isolation::Probations,
}

#[derive(Clone, Copy, Default, PartialEq, Debug)]
pub(crate) struct PoolUse {
    pub objects: u64,
    /// Of one replica, without holes.
    pub bytes: u64,
    /// The part of `bytes` that is in stripes.
    pub coded: u64,
    /// The rest in whole blocks.
    pub allocated: u64,
    /// The part of `allocated` that compression saves.
    pub saved: u64,
    /// Of all shards.
    pub shard_bytes: u64,
    /// The part of that which no object uses any more.
    pub dead_bytes: u64,
    /// The data that has yet to be coded, recoded or moved.
    pub backlog_bytes: u64,
    pub degraded: u64,
    pub misplaced: u64,
    pub unfound: u64,
}

impl Memory {
    /// The empty memory of a leadership that begins now.
    pub fn new(now: Instant) -> Memory {
        Memory {
            since: now,
            osds: BTreeMap::new(),
            stores: BTreeMap::new(),
            coding: BTreeMap::new(),
            pgs: BTreeMap::new(),
            pool_io: BTreeMap::new(),
            reports: Reports::default(),
            daemons_ahead: BTreeSet::new(),
            links: Default::default(),
            risks: Default::default(),
            witnesses: Default::default(),
            boots: BTreeMap::new(),
            down_since: BTreeMap::new(),
            up_since: BTreeMap::new(),
            next_widening: now,
            servers: Servers::new(now),
            mds_reports: MdsReports::default(),
            s3_reports: S3Reports::default(),
            dead_mounts: PoolFindings::default(),
            progress: Default::default(),
            pg_counts: BTreeMap::new(),
            remapped: BTreeMap::new(),
            autoscaler: Autoscaler::default(),
            slow_disks: SlowDisks::default(),
            slow_links: Default::default(),
            probations: Default::default(),
        }
    }

    /// Takes in an OSD's report, unless the map does not show that run as up. Only PGs whose
    /// primary it is count, and no older report of it replaces a newer one.
    pub fn stats(
        &mut self,
        now: Instant,
        map: &OsdMap,
        mut stats: OsdStats,
        mut layouts: ShardReport,
    ) {
        let osd = OsdId(stats.osd);
        if !map.osd(osd).is_some_and(|info| info.up && info.instance == stats.instance) {
            return;
        }
        stats.replica_bytes.retain(|&pg, _| map.pg_exists(PgId::from_u64(pg)));
        let omaps = std::mem::take(&mut stats.omap_bytes);
        let mut moved = Io::default();
        for mut stat in std::mem::take(&mut stats.pgs).into_iter().take(REPORT_PGS_MAX) {
            let pg = PgId::from_u64(stat.pg);
            let primary = reporter(map, pg);
            let newer = self.pgs.get(&pg).is_none_or(|old| {
                (old.stat.reported_epoch, old.stat.reported_seq)
                    <= (stat.reported_epoch, stat.reported_seq)
                    || old.from != osd
            });
            if primary != Some(osd) || !newer {
                continue;
            }
            if let Some(old) = self.pgs.get(&pg).filter(|old| old.from == osd) {
                if splits::is_still_splitting(now, old, &stat) {
                    continue;
                }
                // Counters begin anew with a run of the OSD.
                let since = Io::of(&stat).with(Io::of(&old.stat), u64::saturating_sub);
                moved = moved.with(since, u64::saturating_add);
                let total = self.pool_io.entry(pg.pool).or_default();
                *total = total.with(since, u64::saturating_add);
            }
            truncate(&mut stat.state);
            truncate(&mut stat.waiting_for);
            let allocated = stats.replica_bytes.get(&stat.pg).copied();
            let mut size =
                moves::Size::new(&stat, allocated, omaps.get(&stat.pg).copied().unwrap_or(0));
            let mut inferred =
                self.pgs.get(&pg).map(|old| old.inferred_for(&stat, size)).unwrap_or_default();
            let mut shards = None;
            if let Some(pool) = map.pool(pg.pool).filter(|pool| pool.shards_of().is_some()) {
                shards = self.shard_state(map, &stats, &stat, layouts.pgs.remove(&stat.pg));
                let Some(shards) = &shards else { continue };
                size = moves::Size::of_target(shards.data_bytes / u64::from(pool.min_size.max(1)));
                inferred = moves::Inferred::default();
            }
            self.pgs.insert(pg, PgReport { stat, from: osd, at: now, size, inferred, shards });
        }
        let known = self.osds.get(&osd).map(|report| (report.rate, report.counted));
        let (mut rate, (since, before)) = known.unwrap_or((Io::default(), (now, Io::default())));
        let mut counted = (since, before.with(moved, u64::saturating_add));
        let over = now.since(since);
        if over >= RATE_OVER {
            let a_second = |count: u64, _| (count as f64 / over.as_secs_f64()).round() as u64;
            rate = counted.1.with(Io::default(), a_second);
            counted = (now, Io::default());
        }
        let last = self.osds.get(&osd).filter(|last| last.stats.instance == stats.instance);
        let last = last.and_then(|last| last.latency);
        let latency = stats.latency.map(|total| LatencyWindow::next(last, now, total));
        self.osds.insert(osd, OsdReport { stats, at: now, rate, counted, latency });
    }

    /// An OSD's operations of the last few seconds; none without a fresh report.
    pub fn latency(&self, now: Instant, osd: OsdId) -> LatencySums {
        self.osds.get(&osd).and_then(|report| report.latency?.recent(now)).unwrap_or_default()
    }

    /// Forgets what is gone from the map, and notes who went down or came up.
    pub fn follow(&mut self, now: Instant, state: &Service) {
        let map = &state.osdmap;
        self.pgs.retain(|&pg, _| map.pg_exists(pg));
        self.follow_moves(map);
        self.follow_splits(map);
        self.osds.retain(|&osd, _| map.is_up(osd));
        self.stores.retain(|&osd, _| map.is_up(osd));
        self.coding.retain(|&osd, _| map.is_up(osd));
        self.pool_io.retain(|&pool, _| map.pool(pool).is_some());
        self.reports.retain(map);
        self.boots.retain(|&osd, boot| !map.is_up(osd) && now.since(boot.at) < STALE_AFTER);
        self.up_since.retain(|&osd, _| map.is_up(osd));
        for (osd, info) in map.osds() {
            let since = if info.up { &mut self.up_since } else { &mut self.down_since };
            since.entry(osd).or_insert(now);
        }
        self.down_since.retain(|&osd, _| map.is_in(osd) && !map.is_up(osd));
    }

    /// The OSDs that are up and have missed their reports to this leader for `grace`.
    pub fn quiet_osds(&self, now: Instant, grace: Duration) -> BTreeSet<OsdId> {
        let heard =
            |id: &OsdId, up: Instant| self.osds.get(id).map_or(up, |report| report.at.max(up));
        let up = self.up_since.iter();
        up.filter(|(id, up)| now.since(heard(id, **up)) > REPORT_PERIOD + grace)
            .map(|(id, _)| *id)
            .collect()
    }

    /// Ceph's words for a PG's state as far as this leader knows.
    pub fn pg_state(&self, now: Instant, map: &OsdMap, pg: PgId) -> String {
        let Some(report) = self.pgs.get(&pg) else { return "unknown".into() };
        let primary = reporter(map, pg);
        let stale = primary != Some(report.from) || now.since(report.at) > STALE_AFTER;
        if stale && primary.is_none() {
            return format!("stale+{}", report.stat.state);
        }
        // A new primary has not reported yet: what the old one said holds no more than that.
        if stale && now.since(report.at) > Duration::from_secs(10) {
            return format!("stale+{}", report.stat.state);
        }
        report.stat.state.clone()
    }

    /// Whether the PG has recently been reported clean on the OSDs that serve it in `map`. Just
    /// after a remapping, the last report is about other OSDs.
    pub fn is_clean(&self, now: Instant, map: &OsdMap, pg: PgId) -> bool {
        let (Some(report), Some(place)) = (self.pgs.get(&pg), map.pg(pg)) else { return false };
        let state: String = self.pg_state(now, map, pg);
        state.contains("clean")
            && !state.contains("stale")
            && place.acting.iter().all(|osd| report.stat.acting.contains(&osd.0))
            && place.acting.len() == report.stat.acting.len()
            && self.shards(now, map, pg).is_none_or(|shards| shards.layouts.is_some())
    }

    /// Whether the PG has been reported active on the OSDs that serve it in `map`, recently and
    /// since it was last split.
    pub fn is_active(&self, now: Instant, map: &OsdMap, pg: PgId) -> bool {
        let (Some(report), Some(place)) = (self.pgs.get(&pg), map.pg(pg)) else { return false };
        report.has_state("active")
            && !report.has_state(SPLITTING)
            && now.since(report.at) <= STALE_AFTER
            && place.acting.iter().map(|osd| &osd.0).eq(&report.stat.acting)
    }

    /// The PGs' last reports added up by pool. A pool none of whose PGs has reported is absent.
    /// Shard PGs count for their coded pool.
    pub fn pool_use(&self) -> BTreeMap<PoolId, PoolUse> {
        let mut pools: BTreeMap<PoolId, PoolUse> = BTreeMap::new();
        for (pg, report) in &self.pgs {
            let id = report.shards.as_ref().map_or(pg.pool, |shards| shards.coded_pool);
            let (pool, stat) = (pools.entry(id).or_default(), &report.stat);
            if let Some(shards) = &report.shards {
                // Stripes also contain padding and overwritten blocks.
                let owner = self.pgs.get(&PgId::new(id, pg.seed));
                let most =
                    owner.map_or(0, |it| it.stored_bytes().saturating_sub(it.copied_bytes()));
                let coded = shards.data_bytes.min(most);
                pool.coded = pool.coded.saturating_add(coded);
                pool.bytes = pool.bytes.saturating_add(coded);
                pool.shard_bytes = pool.shard_bytes.saturating_add(shards.raw_bytes);

                let coding = self.coding.get(&report.from);
                let state = coding.and_then(|it| it.pgs.get(&PgId::new(id, pg.seed).as_u64()));
                let state = state.copied().unwrap_or_default();
                pool.dead_bytes =
                    pool.dead_bytes.saturating_add(state.dead_bytes.min(shards.raw_bytes));
                pool.backlog_bytes = pool.backlog_bytes.saturating_add(state.backlog_bytes);
            } else {
                pool.objects = pool.objects.saturating_add(report.objects());
                pool.bytes = pool.bytes.saturating_add(report.copied_bytes());
                pool.allocated =
                    pool.allocated.saturating_add(report.bytes().max(report.copied_bytes()));
                let store = self.stores.get(&report.from);
                let saved = store.and_then(|store| store.saved_bytes.get(&pg.as_u64()));
                pool.saved = pool.saved.saturating_add(report.bytes().min(*saved.unwrap_or(&0)));
            }
            pool.degraded = pool.degraded.saturating_add(report.degraded());
            pool.misplaced = pool.misplaced.saturating_add(stat.misplaced);
            pool.unfound = pool.unfound.saturating_add(stat.unfound);
        }
        pools
    }

    /// What all OSDs that reported lately do in a second.
    pub fn rate(&self, now: Instant) -> Io {
        let lately = self.osds.values().filter(|report| now.since(report.at) < RATE_OVER * 5);
        lately.fold(Io::default(), |sum, report| sum.with(report.rate, u64::saturating_add))
    }

    /// Used and total bytes of all OSDs.
    pub fn space(&self) -> (u64, u64) {
        self.osds.values().fold((0, 0), |(used, total), report| {
            (
                used.saturating_add(report.stats.used_bytes),
                total.saturating_add(report.stats.total_bytes),
            )
        })
    }
}

/// The OSD whose reports of a PG count.
fn reporter(map: &OsdMap, pg: PgId) -> Option<OsdId> {
    map.pg(map.coded_pg(pg).unwrap_or(pg))?.primary()
}

fn truncate(text: &mut String) {
    if text.len() > TEXT_BYTES_MAX {
        let cut = (0..=TEXT_BYTES_MAX).rev().find(|&at| text.is_char_boundary(at));
        text.truncate(cut.unwrap_or(0));
    }
}
