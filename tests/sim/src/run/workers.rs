//! Puts the clients to work for the safety phase.

use super::POOL;
use crate::cluster::SimCluster;
use crate::network::NodeId;
use crate::nodes::ClientNode;
use crate::workload::buckets::Gateway;
use crate::workload::compound::CompoundTask;
use crate::workload::files::{FileTask, Mount};
use crate::workload::filler::FillerTask;
use crate::workload::image::ImageTask;
use crate::workload::index::IndexTask;
use crate::workload::listings::ListingTask;
use crate::workload::snapshots::SnapshotTask;
use crate::workload::tree::TreeTask;
use crate::workload::watches::{self, WatchTask};
use crate::workload::{Shared, Task, Units, Worker, disks, groups, lifecycle, patience, quotas};
use futures_util::future::{join_all, join3};
use nacre_types::{Instant, Rng};
use std::cell::RefCell;
use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;

/// What all workers of a run have in common.
pub(super) struct Shift {
    pub history: Shared,
    pub think: Duration,
    pub until: Instant,
}

impl Shift {
    fn worker(&self, number: usize, node: &ClientNode, rng: Rng) -> Worker {
        Worker {
            number,
            cluster: node.cluster.clone(),
            pool: POOL,
            clock: node.clock.clone(),
            history: self.history.clone(),
            rng,
            think: self.think,
            until: self.until,
        }
    }

    /// Puts one to work on a client, with random numbers of the world's.
    fn begin<F>(&self, cluster: &mut SimCluster, client: usize, work: impl FnOnce(Worker) -> F)
    where
        F: Future<Output = ()> + 'static,
    {
        let rng = cluster.world.rng.fork();
        cluster.world.with_node(NodeId::Client(client), |node, now, wall_ms, out| {
            let Some(node) = node.client() else { return };
            node.spawn(work(self.worker(client, node, rng)));
            node.turn(now, nacre_client::ClientEvent::Tick { wall_ms }, out);
        });
    }
}

/// Starts every workload of the run's options.
pub(super) fn spawn(cluster: &mut SimCluster, shift: &Shift) {
    let options = cluster.world.options.clone();
    let tasks = if options.work.registers { options.tasks } else { 0 };
    let (objects, units) = (options.objects, Units(options.unit));
    for client in 0..options.clients {
        for task in 0..tasks {
            let patience = patience(task);
            shift.begin(cluster, client, |worker| Task { worker, objects, units, patience }.run());
        }
    }
    if options.images {
        for client in 0..options.clients {
            let rng = |salt: u64| Rng::new(options.seed ^ client as u64 ^ salt);
            let discards = options.work.discards.then(|| rng(0));
            let clones = options.work.clones.then(|| rng(0x0063_6c6f_6e65_7300));
            shift.begin(cluster, client, |worker| ImageTask { worker, discards, clones }.run());
        }
    }
    if options.work.disks {
        let ledger = Rc::default();
        for client in 0..options.clients.min(3) {
            let ledger = Rc::clone(&ledger);
            shift.begin(cluster, client, async |worker| drop(disks::write(worker, ledger).await));
        }
        shift.begin(cluster, options.clients - 1, async |worker| {
            drop(disks::relocate(worker, ledger).await)
        });
    }
    options.work.mirrors.then(|| shift.begin(cluster, 0, crate::workload::mirrors::run));
    if options.work.groups {
        shift.begin(cluster, 0, async |worker| drop(groups::write(worker).await));
        shift.begin(cluster, options.clients - 1, groups::take);
    }
    if options.faults.plans {
        shift.begin(cluster, 0, |worker| crate::movement::churn(worker, options.clone()));
    }
    if options.erasure {
        shift.begin(cluster, 0, |worker| crate::erasure::change_profiles(worker, options.clone()));
        let pause_ms = if options.is_combined() { options.think.as_millis() as u64 } else { 60 };
        for client in 0..options.clients {
            shift.begin(cluster, client, |worker| crate::workload::ranges::run(worker, pause_ms));
        }
    }
    spawn_more(cluster, shift);
    cluster.mounts().for_each(|mount| spawn_files(cluster, shift, mount));
}

/// Every mount is one for several tasks.
pub(super) fn spawn_files(cluster: &mut SimCluster, shift: &Shift, id: NodeId) {
    let options = cluster.world.options.clone();
    let (files, units) = ((options.objects as u64 / 3).max(2), Units(options.unit));
    let client = cluster.mounts().take_while(|&mount| mount != id).count();
    let slot = cluster.world.nodes.get_mut(&id);
    let Some(node) = slot.and_then(|slot| slot.node.client()) else { return };
    let worker = |task: usize| {
        let number = client * 100 + task;
        shift.worker(number, node, Rng::new(options.seed ^ 0x0066_696c_6573 ^ number as u64))
    };
    let workers: Vec<Worker> = (0..options.tasks.clamp(1, 3)).map(worker).collect();
    let worker = worker(workers.len());
    cluster.as_client(id, async move |handle| {
        let Some(mount) = Mount::open(&handle, workers.len() + 1).await else { return };
        let task = |worker| FileTask { worker, mount: mount.clone(), files, units }.run();
        let tree = TreeTask { worker, mount: mount.clone(), inodes: BTreeMap::new() };
        join3(mount.files.run(), join_all(workers.into_iter().map(task)), tree.run()).await;
    });
}

/// The kinds of work that were added later, with random numbers of their own.
fn spawn_more(cluster: &mut SimCluster, shift: &Shift) {
    let options = cluster.world.options.clone();
    let work = options.work;
    let mut rng = Rng::new(options.seed ^ 0x776f_726b);
    let seen: Rc<RefCell<watches::Seen>> = Rc::default();
    let keys: Rc<RefCell<quotas::Keys>> = Rc::default();
    for client in 0..options.clients {
        let slot = cluster.world.nodes.get_mut(&NodeId::Client(client));
        let Some(node) = slot.and_then(|slot| slot.node.client()) else { continue };
        for task in 0..options.tasks.clamp(1, 3) {
            for (locks, wanted) in [(false, work.compound), (true, work.locks)] {
                if wanted {
                    let worker = shift.worker(client * 100 + task, node, rng.fork());
                    let worker = Worker { think: shift.think * 2, ..worker };
                    let objects = (options.objects as u64 / 3).max(2);
                    let (units, patience) = (Units(options.unit), patience(task));
                    let seen = BTreeMap::new();
                    node.spawn(
                        CompoundTask { worker, objects, units, locks, patience, seen }.run(),
                    );
                }
            }
        }
        for task in 0..if work.index { options.tasks.clamp(1, 3) } else { 0 } {
            let rng = Rng::new(options.seed ^ 0x0069_6e64_6578 ^ (client * 100 + task) as u64);
            let worker = shift.worker(client * 100 + task, node, rng);
            let worker = Worker { think: shift.think * 2, ..worker };
            let (ranges, patience) = ((options.objects as u64 / 3).max(2), patience(task));
            let (seen, old, orders) = Default::default();
            node.spawn(IndexTask { worker, ranges, patience, seen, old, orders }.run());
        }
        if work.buckets {
            let rng = Rng::new(options.seed ^ 0x6275_636b_6574 ^ client as u64);
            let (worker, tasks) = (shift.worker(client, node, rng), options.tasks.clamp(1, 3));
            let worker = Worker { think: shift.think * 2, ..worker };
            let versions = options.seed.is_multiple_of(2);
            node.spawn(Gateway { worker, tasks, versions }.run());
        }
        let mut s3_rng = Rng::new(options.seed ^ 0x7175_6f74_6173 ^ client as u64);
        if work.lifecycle {
            node.spawn(lifecycle::write(shift.worker(client, node, s3_rng.fork())));
            node.spawn(lifecycle::collect(shift.worker(client, node, s3_rng.fork())));
        }
        if work.quotas {
            node.spawn(quotas::serve(shift.worker(client, node, s3_rng.fork()), keys.clone()));
        }
        let mut worker = |node: &ClientNode| shift.worker(client, node, rng.fork());
        if work.snapshots {
            let worker = worker(node);
            node.spawn(SnapshotTask { worker }.run());
        }
        if work.listings && client == 0 {
            let worker = worker(node);
            node.spawn(ListingTask { worker }.run());
        }
        if work.watches {
            let (watcher, notifier) = (worker(node), worker(node));
            node.spawn(WatchTask { worker: watcher, seen: seen.clone() }.watch());
            node.spawn(WatchTask { worker: notifier, seen: seen.clone() }.notify());
        }
        if options.faults.full && client == 0 {
            let worker = worker(node);
            node.spawn(FillerTask { worker }.run());
        }
    }
    for client in 0..options.clients {
        cluster.as_client(NodeId::Client(client), |_| async {});
    }
}
