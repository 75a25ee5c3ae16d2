//! A model of Kubernetes and the storage cluster: its state, and what the operator sees of it.

use std::cell::Cell;
use std::collections::{BTreeMap, BTreeSet};
use std::hash::{BuildHasher as _, BuildHasherDefault, DefaultHasher, Hash};

use nacre_operator::planner::{
    Action, Desired, Layout, Node, Observed, Resource, Storage, Workload, WorkloadState,
};
use nacre_operator::report::{Disk, DiskState, NodeReport};

pub const FSID: &str = "ours";
pub const REPLICAS: usize = 3;
pub const MIN_SIZE: usize = 2;
/// No pod starts with this image.
pub const BAD_IMAGE: u32 = u32::MAX;

#[derive(Clone, Default)]
pub struct Machine {
    pub is_up: bool,
    pub is_cordoned: bool,
    pub taint: Option<String>,
    /// It never comes back.
    pub is_destroyed: bool,
    /// Kubernetes no longer has it.
    pub is_deleted: bool,
    pub contents: NodeReport,
    /// What its agent says, which is one tick old.
    pub report: NodeReport,
}

#[derive(Clone, Default)]
pub struct Pod {
    pub image: u32,
    pub node: Option<String>,
    pub is_running: bool,
    pub has_started: bool,
}

#[derive(Default)]
pub struct World {
    pub desired: Desired,
    pub layout: Layout,
    pub image: u32,
    pub machines: BTreeMap<String, Machine>,
    pub pods: BTreeMap<Workload, Pod>,
    /// The operator's Secrets, budgets and timers.
    pub records: Observed,
    /// The monitors' state. Here `monitors` says whether a member is a voter, running or not.
    pub storage: Storage,
    /// For each PG, the OSDs that have all its writes.
    pub copies: Vec<BTreeSet<u32>>,
    /// The UUID of an OSD that refuses to start, because its disk is an outdated copy.
    pub outdated_osd: Option<String>,
    pub is_erasing: bool,
    pub is_released: bool,
    /// Whether actions fail and are repeated.
    pub is_flaky: bool,
    /// Changes each plan, to test the checkers.
    pub tamper: Option<fn(&World, &mut Vec<Action>)>,
    /// The events and actions so far, to explain a failure.
    pub history: Vec<String>,
    random: Cell<u64>,
}

fn hash(value: impl Hash) -> u64 {
    BuildHasherDefault::<DefaultHasher>::default().hash_one(value)
}

pub fn resource<S>(spec: S) -> Resource<S> {
    Resource { spec: Ok(spec), is_deleting: false, volumes: Vec::new() }
}

pub fn holds(disk: &Disk, osd_uuid: &str) -> bool {
    matches!(&disk.state, DiskState::Osd { uuid, .. } if uuid == osd_uuid)
}

impl World {
    /// Nodes `n0`, `n1`, ... with a blank disk each, and a new `Cluster` with a pool.
    pub fn new(seed: u64, nodes: usize) -> Self {
        let mut world = Self { random: seed.into(), ..Self::default() };
        let spec = &mut world.desired.cluster;
        (spec.storage.use_all_nodes, spec.storage.use_all_devices) = (true, true);
        spec.mon.failover_timeout_seconds = 60;
        spec.disruption_management.osd_maintenance_timeout = 3;
        world.desired.pools.insert("rbd".into(), resource(Default::default()));
        (0..nodes).for_each(|_| world.add_node());
        world
    }

    pub fn random(&self, below: usize) -> usize {
        self.random.set(hash(self.random.get()));
        self.random.get() as usize % below
    }

    pub fn machine(&mut self, node: &str) -> &mut Machine {
        self.machines.get_mut(node).unwrap()
    }

    /// Each letter is the zone of the node with its position.
    pub fn set_zones(&mut self, letters: &str) {
        let zones = letters.chars().enumerate().map(|(at, zone)| (format!("n{at}"), zone.into()));
        self.layout.zones = zones.collect();
    }

    pub fn add_node(&mut self) {
        let node = format!("n{}", self.machines.len());
        let contents = NodeReport { node: node.clone(), ..NodeReport::default() };
        self.machines.insert(node.clone(), Machine { is_up: true, contents, ..Machine::default() });
        self.add_disk(&node, DiskState::Blank);
    }

    /// The disk gets the first free name, so a replacement has that of its predecessor.
    pub fn add_disk(&mut self, node: &str, state: DiskState) {
        let disks = &mut self.machine(node).contents.disks;
        let mut paths = (0..=disks.len()).map(|slot| format!("/dev/disk{slot}"));
        let path = paths.find(|path| disks.iter().all(|disk| disk.path != *path)).unwrap();
        disks.push(Disk { id: path.clone(), path, links: Vec::new(), size_bytes: 1 << 40, state });
    }

    pub fn runs(&self, workload: &Workload) -> bool {
        self.pods.get(workload).is_some_and(|pod| pod.is_running)
    }

    pub fn votes(&self, name: &str) -> bool {
        self.storage.monitors.get(name) == Some(&true) && self.runs(&Workload::Mon(name.into()))
    }

    pub fn has_quorum(&self) -> bool {
        let members = &self.storage.monitors;
        2 * members.keys().filter(|name| self.votes(name)).count()
            > members.values().filter(|is_voter| **is_voter).count()
    }

    /// Where a PG belongs: on OSDs that are in, each on another node.
    pub fn placement(&self, pg: usize) -> BTreeSet<u32> {
        let usable = self.storage.osds.iter().filter(|(_, osd)| osd.is_in && osd.has_been_up);
        let mut ids: Vec<u32> = usable.map(|(id, _)| *id).collect();
        ids.sort_by_cached_key(|id| hash((pg, id)));
        let mut nodes = BTreeSet::new();
        ids.retain(|id| self.records.osds.get(id).is_some_and(|osd| nodes.insert(&osd.node)));
        ids.into_iter().take(REPLICAS).collect()
    }

    pub fn running(&self, osds: &BTreeSet<u32>) -> BTreeSet<u32> {
        osds.iter().copied().filter(|id| self.runs(&Workload::Osd(*id))).collect()
    }

    /// By the osdmap, which lags behind the pods.
    pub fn up(&self, osds: &BTreeSet<u32>) -> BTreeSet<u32> {
        osds.iter().copied().filter(|id| self.storage.osds[id].is_up).collect()
    }

    pub fn is_ok_to_stop(&self, stops: impl Fn(&u32) -> bool) -> bool {
        let mut affected = self.copies.iter().filter(|osds| osds.iter().any(&stops));
        affected.all(|osds| self.up(osds).iter().filter(|id| !stops(id)).count() >= MIN_SIZE)
    }

    pub fn is_clean(&self) -> bool {
        let mut pgs = self.copies.iter().enumerate();
        pgs.all(|(pg, copies)| self.up(copies).len() == REPLICAS && *copies == self.placement(pg))
    }

    pub fn summary(&self) -> String {
        let mut text = format!("voters {:?}, copies {:?}\n", self.storage.monitors, self.copies);
        for (workload, pod) in &self.pods {
            let state = if pod.is_running { "runs" } else { "is down" };
            let node = pod.node.as_deref().unwrap_or("any node");
            text += &format!("{workload} {state} on {node} with image {}; ", pod.image);
        }
        text
    }

    pub fn observe(&self) -> Observed {
        let mut seen = self.records.clone();
        for (name, machine) in self.machines.iter().filter(|(_, machine)| !machine.is_deleted) {
            let responds = machine.is_up && self.runs(&Workload::Agent);
            let node = Node {
                is_ready: machine.is_up,
                is_cordoned: machine.is_cordoned,
                is_allowed: machine.taint.is_none(),
                taint: machine.taint.clone(),
                report: responds.then(|| machine.report.clone()),
            };
            seen.nodes.insert(name.clone(), node);
        }
        for (workload, pod) in &self.pods {
            let state = WorkloadState {
                is_current: pod.image == self.image,
                is_ready: pod.is_running,
                has_started: pod.has_started,
            };
            seen.workloads.insert(workload.clone(), state);
        }
        seen.storage = self.has_quorum().then(|| {
            let mut storage = self.storage.clone();
            storage.monitors.iter_mut().for_each(|(name, votes)| *votes = self.votes(name));
            for (name, is_served) in &mut storage.filesystems {
                *is_served = "ab".chars().any(|each| self.runs(&Workload::Mds(name.clone(), each)));
            }
            storage.is_clean = self.is_clean();
            storage.is_available = self.copies.iter().all(|osds| self.up(osds).len() >= MIN_SIZE);
            let fragile =
                self.storage.pools.iter().filter(|(_, pool)| pool.size as usize <= MIN_SIZE);
            storage.fragile_pools = fragile.map(|(name, _)| name.clone()).collect();
            let cordoned = self.machines.keys().filter(|node| self.machines[*node].is_cordoned);
            storage.stoppable_nodes = cordoned
                .filter(|node| {
                    storage.fragile_pools.is_empty()
                        && self.is_ok_to_stop(|id| self.records.osds[id].node == **node)
                })
                .cloned()
                .collect();
            storage
        });
        seen
    }
}
