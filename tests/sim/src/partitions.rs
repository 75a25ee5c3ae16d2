//! Links between hosts are cut by arbitrary graphs while clients write (`--set partitions=1`).
//!
//! The oracle tries every subset of hosts. As many PGs must take writes as the best one could serve
//! that is fully connected and has a quorum. Host `n` has client `n`, and OSD and monitor `n` if
//! they exist. In two sites, the even and the odd hosts, the last monitor is the witness.

pub(crate) mod graph;

use crate::checkers::history::{Action, Answer};
use crate::cluster::SimCluster;
use crate::network::{NodeId, mon_name};
use crate::options::{Faults, Options, Work};
use crate::run::{POOL, admin, ask};
use crate::workload::Units;
use graph::{Graph, Oracle};
use nacre_admin::pg::Locate;
use nacre_admin::sites::Stretch;
use nacre_maps::OsdMap;
use nacre_types::{Instant, OsdId, PgId, Rng};
use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::time::Duration;

const UNITS: Units = Units(8);
/// Writes resume within this time after one link, or the link between the sites, is cut.
pub(crate) const RESUME: Duration = Duration::from_secs(15);
/// Other graphs can take an election and a second choice.
pub(crate) const RESUME_AT_LAST: Duration = Duration::from_secs(40);
const MINUTE: Duration = Duration::from_secs(60);
const OSDMAPS_MAX: u64 = 5;

struct Write {
    host: usize,
    pg: PgId,
    number: u64,
    at: Instant,
}

/// Sizes of 2 and 4 stand for two sites.
pub fn shape(options: Options) -> Options {
    let shapes = [(3, 3, 3), (3, 4, 3), (3, 5, 3), (5, 5, 3), (3, 2, 2), (3, 4, 4), (5, 4, 4)];
    let (mons, osds, size) = shapes[(options.seed % shapes.len() as u64) as usize];
    Options {
        mons,
        osds,
        size,
        min_size: size.div_ceil(2),
        clients: osds,
        pg_num: 6,
        lag_max: nacre_osd::Tunables::default().lag_max,
        log_entries: 100,
        shared_disks: 0,
        upgrade: false,
        faults: Faults::default(),
        work: Work::REGISTERS,
        conditions: options.calm(),
        disk_bytes: 64 << 20,
        ..options
    }
}

struct Drill<'a> {
    cluster: &'a mut SimCluster,
    rng: Rng,
    hosts: Vec<Vec<NodeId>>,
    /// One for each PG.
    objects: BTreeMap<PgId, String>,
    acknowledged: Rc<RefCell<Vec<Write>>>,
}

pub fn run(cluster: &mut SimCluster) -> Result<(), String> {
    let Options { mons, osds, size, .. } = cluster.world.options;
    let mut hosts = Vec::from_iter((0..osds).map(|at| vec![NodeId::Osd(at), NodeId::Client(at)]));
    let has_sites = size != 3;
    (0..mons - usize::from(has_sites)).for_each(|at| hosts[at].push(NodeId::Mon(at)));
    if has_sites {
        hosts.push(vec![NodeId::Mon(mons - 1)]);
        let site = |first: usize| {
            let hosts = (first..osds).step_by(2).map(|at| format!("h{at}"));
            let all = hosts.chain((first..mons - 1).step_by(2).map(mon_name));
            format!("site{first}={}", Vec::from_iter(all).join(","))
        };
        ask(cluster, Stretch::new([0, 1].map(site), mon_name(mons - 1)))?;
    }
    cluster.world.network.leaves_silent_monitors = true;
    let (rng, objects) = (cluster.world.rng.fork(), objects(cluster)?);
    let mut drill = Drill { cluster, rng, hosts, objects, acknowledged: Rc::default() };
    drill.heal()?;
    let link = drill.draw_link(has_sites);
    if drill.rng.chance(1, 5) {
        drill.flap(&link)?;
    } else {
        drill.cut_for_a_minute(&link)?;
        drill.heal()?;
        // The second graph meets hosts that are down, and have old data.
        for _ in 0..2 {
            let graph = graph::draw(&mut drill.rng, drill.hosts.len());
            drill.cut(&graph, RESUME_AT_LAST)?;
        }
    }
    drill.heal()?;
    drill.check_contents()
}

/// Finds the name of an object in each PG.
fn objects(cluster: &mut SimCluster) -> Result<BTreeMap<PgId, String>, String> {
    let (mut objects, mut names) = (BTreeMap::new(), (0..).map(|at| format!("o{at}")));
    while objects.len() < cluster.world.options.pg_num as usize {
        let object: String = names.next().unwrap_or_default();
        let question =
            Locate { pool: POOL.into(), object: object.clone(), namespace: String::new() };
        objects.insert(ask(cluster, question)?.pgid.0, object);
    }
    Ok(objects)
}

impl Drill<'_> {
    fn map(&mut self) -> OsdMap {
        self.cluster.newest_map().expect("the monitors run")
    }

    fn draw_link(&mut self, has_sites: bool) -> Graph {
        let mut links = Vec::from_iter(graph::pairs(self.cluster.world.options.osds));
        self.rng.shuffle(&mut links);
        match has_sites && self.rng.chance(2, 3) {
            true => links.retain(|(a, b)| a % 2 != b % 2),
            false => links.truncate(1),
        }
        graph::direct(&mut self.rng, &links)
    }

    fn apply(&mut self, graph: &Graph) {
        let world = &mut self.cluster.world;
        world.trace.note(world.now, format_args!("the cut links are {graph:?}"));
        world.network.heal(world.now);
        for &(a, b) in graph {
            for &from in &self.hosts[a] {
                self.hosts[b].iter().for_each(|&to| world.network.cut(world.now, from, to));
            }
        }
        world.take_network_events();
    }

    /// Each client appends once to each object, and waits for up to `limit`.
    fn write(&mut self, limit: Duration) {
        for host in 0..self.cluster.world.options.osds {
            for (pg, object) in self.objects.clone() {
                let (at, acknowledged) = (self.cluster.world.now, self.acknowledged.clone());
                let number = at.as_millis() << 16 | (host as u64) << 8 | u64::from(pg.seed);
                self.cluster.as_client(NodeId::Client(host), async move |handle| {
                    let Ok(pool) = handle.pool(POOL).await else { return };
                    let pool = pool.with_timeout(Some(limit));
                    if UNITS.perform(&pool, &object, &Action::Append(number)).await == Answer::Done
                    {
                        acknowledged.borrow_mut().push(Write { host, pg, number, at });
                    }
                });
            }
        }
        self.cluster.run_for(limit);
    }

    /// The most PGs that a connected set with a quorum could serve, given who has their last writes.
    fn best(&mut self, graph: &Graph) -> usize {
        let map = self.map();
        let oracle = Oracle::new(self.cluster, map);
        let sets = graph::connected_quorums(&self.hosts, graph);
        sets.iter().map(|osds| oracle.served_by(osds).len()).max().unwrap_or(0)
    }

    fn cut(&mut self, graph: &Graph, limit: Duration) -> Result<(), String> {
        self.apply(graph);
        let began = self.cluster.world.now;
        self.write(limit);
        let (best, map) = (self.best(graph), self.map());
        let up = Vec::from_iter(map.osds().filter(|it| it.1.up).map(|(id, _)| id.0 as usize));
        let writes = self.acknowledged.borrow();
        let served = |by: &[usize]| {
            let own = writes.iter().filter(|write| write.at == began && by.contains(&write.host));
            BTreeSet::from_iter(own.map(|write| write.pg)).len()
        };
        // Hosts with a cut link both stay up only if that serves more PGs.
        let is_connected = !graph.iter().any(|(a, b)| up.contains(a) && up.contains(b));
        let least =
            up.chunks(if is_connected { 1 } else { up.len() }).map(served).min().unwrap_or(0);
        if least >= best {
            return Ok(());
        }
        let why = self.cluster.why_pgs();
        Err(format!(
            "partitions: {least} PGs serve, not {best}, {limit:?} after {graph:?}; up: {up:?}; {why:?}"
        ))
    }

    fn cut_for_a_minute(&mut self, graph: &Graph) -> Result<(), String> {
        let before = self.map().epoch().0;
        self.cut(graph, RESUME)?;
        self.cluster.run_for(MINUTE - RESUME);
        let Options { osds, size, .. } = self.cluster.world.options;
        if size != 3 && graph.len() == osds * osds / 2 && !self.map().is_up(OsdId(0)) {
            return Err("partitions: the first site has lost a tie".into());
        }
        match self.map().epoch().0 - before {
            0..=OSDMAPS_MAX => Ok(()),
            count => Err(format!("partitions: {graph:?} has caused {count} osdmaps in a minute")),
        }
    }

    /// The link fails and works in turn, for 10 s each. After a while, that must change nothing.
    fn flap(&mut self, graph: &Graph) -> Result<(), String> {
        let mut epochs = Vec::new();
        for _ in 0..7 {
            self.apply(graph);
            self.write(MINUTE / 6);
            self.apply(&Graph::new());
            self.cluster.run_for(MINUTE / 6);
            epochs.push(self.map().epoch().0);
        }
        if epochs[5] == epochs[6] {
            Ok(())
        } else {
            Err(format!("partitions: hosts flap: {epochs:?}"))
        }
    }

    fn heal(&mut self) -> Result<(), String> {
        self.apply(&Graph::new());
        let is_whole = |cluster: &mut SimCluster| {
            let mut osds = cluster.world.nodes.values_mut().filter_map(|slot| slot.node.osd());
            osds.all(|node| node.osd().is_up()) && cluster.is_clean()
        };
        for _ in 0..120 {
            self.cluster.run_for(Duration::from_secs(3));
            if is_whole(self.cluster) {
                self.write(Duration::from_secs(3));
                return Ok(());
            }
        }
        Err(format!("partitions: not healed: {:?}", self.cluster.why_pgs()))
    }

    fn check_contents(&mut self) -> Result<(), String> {
        for (pg, object) in self.objects.clone() {
            let stored = admin(self.cluster, MINUTE, "reading", async move |handle| {
                let pool = handle.pool(POOL).await.map_err(|error| error.to_string())?;
                match UNITS.perform(&pool, &object, &Action::Read).await {
                    Answer::Content(numbers) => Ok(numbers.unwrap_or_default()),
                    answer => Err(format!("{object} is {answer:?}")),
                }
            })?;
            let writes = self.acknowledged.borrow();
            if let Some(lost) = writes.iter().find(|it| it.pg == pg && !stored.contains(&it.number))
            {
                return Err(format!("partitions: the write of {:?} to {pg} is lost", lost.at));
            }
        }
        Ok(())
    }
}
