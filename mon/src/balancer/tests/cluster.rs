//! A cluster to change, and measures that do not use the planner's code.

use crate::balancer::offline::OfflineBalancer;
use crate::balancer::{Drain, status};
use crate::draft::Draft;
use crate::placement;
use nacre_crush::{CrushMap, hash2};
use nacre_maps::{OsdInfo, OsdMap, Pool, WEIGHT_IN};
use nacre_types::{Level, OsdId, PgId, PoolId};
use std::collections::{BTreeMap, BTreeSet};

pub const GIB: u64 = 1 << 30;
pub type Placement = BTreeMap<PgId, Vec<OsdId>>;

pub struct Cluster {
    pub mon: OfflineBalancer,
    /// Allocated.
    pub bytes: BTreeMap<PgId, u64>,
    /// The sizes that PGs report, where they differ.
    pub sizes: BTreeMap<PgId, u64>,
}

impl Cluster {
    /// Hosts with disks of these sizes in TiB.
    pub fn new(hosts: &[&[u64]]) -> Cluster {
        let mut cluster = Cluster::at_first_level(hosts);
        cluster.upgrade();
        cluster
    }

    pub fn at_first_level(hosts: &[&[u64]]) -> Cluster {
        let mon = OfflineBalancer::new(OsdMap::initial("f", CrushMap::initial(), 0).unwrap());
        let mut cluster = Cluster { mon, bytes: BTreeMap::new(), sizes: BTreeMap::new() };
        for (host, disks) in hosts.iter().enumerate() {
            cluster.add_disks("default", host, "hdd", disks);
        }
        cluster
    }

    pub fn upgrade(&mut self) {
        self.mon.change(|map, step| step.flags = Some(map.flags().with_level(Level::NEWEST)));
    }

    pub fn add_disks(&mut self, root: &str, host: usize, class: &str, disks: &[u64]) {
        let location = [("root".into(), root.into()), ("host".into(), format!("h{host}"))].into();
        self.mon.commit(|draft| {
            for &tib in disks {
                let id = draft.osd_ids().last().map_or(0, |last| last.0 + 1);
                let mut info = OsdInfo::new(&id.to_string());
                info.mark_up(draft.epoch());
                (info.weight, info.capacity_bytes) = (WEIGHT_IN, tib << 40);
                draft.step.osds.insert(OsdId(id), Some(info));
                placement::edit(draft, |crush| {
                    crush.add_osd(id, tib as f64, Some(class), &location)
                })
                .unwrap();
            }
        });
    }

    pub fn add_rule(&mut self, root: &str, domain: &str, class: Option<&str>) -> u32 {
        let mut crush = self.mon.map().crush().clone();
        let name = format!("r{}", crush.rules().count());
        let rule = crush.create_replicated_rule(&name, root, domain, class).unwrap();
        self.mon.change(|_, step| step.crush = Some(crush));
        rule
    }

    /// Creates a pool of size 3, and fills each PG with `mean` bytes, give or take 30 %.
    pub fn add_pool(&mut self, rule: u32, pg_num: u32, mean: u64) -> PoolId {
        let id = PoolId(self.mon.map().last_pool().0 + 1);
        self.mon.change(|_, step| {
            let mut pool = Pool::new(&format!("p{id}"), 3, 2, pg_num, rule, step.epoch);
            pool.started = true;
            step.pools.insert(id, Some(pool));
        });
        let size = |seed| mean * u64::from(700 + hash2(seed, 7) % 600) / 1000;
        self.bytes.extend((0..pg_num).map(|seed| (PgId::new(id, seed), size(seed))));
        self.report();
        id
    }

    /// Five hosts of two equal disks, balanced, with pool 1.
    pub fn standard() -> Cluster {
        let mut cluster = Cluster::new(&[&[1_u64, 1][..]; 5]);
        cluster.add_pool(0, 256, 4 * GIB);
        cluster.converge();
        cluster
    }

    pub fn report(&mut self) {
        self.mon.report(|pg| self.bytes[&pg]);
        for (pg, &size) in &self.sizes {
            self.mon.memory.pgs.get_mut(pg).unwrap().stat.bytes = size;
        }
    }

    /// Runs until the monitors change nothing more. Returns the number of replicas copied.
    pub fn converge(&mut self) -> usize {
        let mut copies = 0;
        for _ in 0..1000 {
            let (version, before) = (self.mon.state.version, self.placement());
            self.report();
            self.mon.tick();
            copies += self.gained_since(&before).len();
            if self.mon.state.version == version {
                return copies;
            }
        }
        panic!("the balancer does not stop");
    }

    pub fn set_weight(&mut self, osd: u32, weight: u32) {
        self.mon.commit(|draft| draft.osd_mut(OsdId(osd)).unwrap().weight = weight);
    }

    pub fn set_up(&mut self, osd: u32, up: bool) {
        self.mon.commit(|draft| draft.osd_mut(OsdId(osd)).unwrap().up = up);
    }

    pub fn set_pool(&mut self, change: impl FnOnce(&mut Pool)) {
        self.mon.commit(|draft| change(draft.pool_mut(PoolId(1)).unwrap()));
    }

    pub fn drain(&mut self, osd: u32, is_set: bool) {
        self.mon.commit(|draft| draft.set_record(osd.into(), is_set.then(Drain::default)));
    }

    pub fn switch(&mut self, is_on: bool) {
        self.mon.commit(|draft: &mut Draft<'_>| status::switch(draft, is_on));
    }

    pub fn placement(&self) -> Placement {
        let map = self.mon.map();
        map.pgs().map(|pg| (pg, map.pg_members(pg).to_vec())).collect()
    }

    fn replicas(&self) -> impl Iterator<Item = (PgId, OsdId)> {
        self.placement()
            .into_iter()
            .flat_map(|(pg, osds)| osds.into_iter().map(move |osd| (pg, osd)))
    }

    pub fn gained_since(&self, before: &Placement) -> Vec<(PgId, OsdId)> {
        self.replicas().filter(|(pg, osd)| !before[pg].contains(osd)).collect()
    }

    pub fn pgs_on(&self, osd: u32) -> Vec<PgId> {
        self.replicas().filter(|(_, on)| on.0 == osd).map(|(pg, _)| pg).collect()
    }

    pub fn bytes_on(&self, osd: u32) -> f64 {
        self.pgs_on(osd).iter().map(|pg| self.bytes[pg] as f64).sum()
    }

    /// Asserts that none of these OSDs is more than 3 % fuller than they are together.
    #[track_caller]
    pub fn assert_even(&self, osds: std::ops::Range<u32>) {
        let capacity = |osd| self.mon.map().osd(OsdId(osd)).unwrap().capacity_bytes as f64;
        let mean = osds.clone().map(|osd| self.bytes_on(osd)).sum::<f64>()
            / osds.clone().map(capacity).sum::<f64>();
        let ratios: Vec<f64> = osds.map(|osd| self.bytes_on(osd) / capacity(osd) / mean).collect();
        assert!(ratios.iter().all(|&ratio| ratio <= 1.03), "{ratios:.3?}");
    }

    #[track_caller]
    pub fn assert_on_hosts(&self, count: usize) {
        let map = self.mon.map();
        for (pg, osds) in self.placement() {
            let host = |osd: &OsdId| placement::parent(map.crush(), osd.0 as i32).unwrap().id;
            let hosts: BTreeSet<i32> =
                osds.iter().filter(|&&osd| map.is_in(osd)).map(host).collect();
            assert_eq!((osds.len(), hosts.len()), (count, count), "{pg} is on {osds:?}");
        }
    }
}
