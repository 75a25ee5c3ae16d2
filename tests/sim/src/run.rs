//! One run: a cluster comes up, works while things break (safety), heals and must become healthy
//! (liveness), and is judged.

use crate::checkers::history::{Action, History};
use crate::checkers::linearizability::Verdict;
use crate::checkers::{self, audit, buckets, linearizability, series_index};
use crate::cluster::{SERVERS, SimCluster};
use crate::nemesis::Nemesis;
use crate::nemesis::files::FileTrouble;
use crate::network::NodeId;
use crate::nodes::{ClientNode, SimNode, hostile};
use crate::operator::Operator;
use crate::options::Options;
use crate::trace::Trace;
use crate::upgrade::Upgrade;
use crate::workload::buckets::Gateway;
use crate::workload::compound::CompoundTask;
use crate::workload::files::{self, FileTask, Mount};
use crate::workload::filler::FillerTask;
use crate::workload::image::ImageTask;
use crate::workload::index::{self, IndexTask};
use crate::workload::listings::ListingTask;
use crate::workload::snapshots::SnapshotTask;
use crate::workload::tree::{self, TreeTask};
use crate::workload::watches::{self, WatchTask};
use crate::workload::{
    Shared, Task, Units, Worker, disks, groups, lifecycle, patience, quotas, subvolumes,
};
use crate::world::entity;
use bytes::Bytes;
use futures_util::future::{join, join_all, join3};
use nacre_admin::full_status::{FullOverview, FullStatus};
use nacre_admin::pg::Pg;
use nacre_admin::{Answer as _, Command, auth, osd, pg, pool};
use nacre_client::Cluster;
use nacre_types::{Instant, Rng};
use std::cell::RefCell;
use std::collections::BTreeMap;
use std::future::Future;
use std::rc::Rc;
use std::time::Duration;

/// What came of a run.
#[derive(Clone, Debug)]
pub struct Outcome {
    pub seed: u64,
    /// Rolling hash of everything that happened.
    pub hash: u64,
    pub events: u64,
    /// Client operations that got an answer.
    pub operations: u64,
    pub simulated: Duration,
    pub failure: Option<String>,
    /// The last things that happened before a failure.
    pub recent: Vec<String>,
    /// How often each fault was injected and each place of interest reached.
    pub marks: BTreeMap<&'static str, u64>,
}

/// The name of the pool that workloads use.
pub const POOL: &str = "sim";
/// A healthy cluster is up and has its pool by then.
const START_LIMIT: Duration = Duration::from_secs(60);
/// A new authmap is everywhere by then, all daemons being up.
const HEARD_OF: Duration = Duration::from_secs(5);
/// What was under way when its sender ended is in all copies by then.
const SETTLED: Duration = Duration::from_secs(2);
const STEP: Duration = Duration::from_millis(100);
/// Steps between two looks at all machines.
const AUDIT_STEPS: u32 = 5;

/// Runs one seed with the options drawn from it.
pub fn run_seed(seed: u64, print: bool) -> Outcome {
    run(Options::sweep(seed), print)
}

/// Does one run under these options, cut down to the fault budget. With `print` the trace is
/// printed as it happens.
pub fn run(options: Options, print: bool) -> Outcome {
    let options = options.within_budget();
    let seed = options.seed;
    nacre_types::arm(seed, options.faults.buggify);
    let mut cluster = SimCluster::new(options, Trace::new(print));
    let history: Shared = Rc::default();
    let result = phases(&mut cluster, &history);
    let failure = cluster.world.failure.take().or(result.err());
    let mut marks = std::mem::take(&mut cluster.world.marks);
    marks.insert("fault: connection failed", cluster.world.network.failed_connects);
    marks.insert("fault: half-open session", cluster.world.network.half_open);
    marks.extend(nacre_types::disarm());
    marks.retain(|_, count| *count > 0);
    Outcome {
        seed,
        hash: cluster.world.trace.hash(),
        events: cluster.world.trace.events(),
        operations: history.borrow().answered(),
        simulated: cluster.world.now.since(Instant::ZERO),
        recent: if failure.is_some() {
            cluster.world.trace.recent().map(String::from).collect()
        } else {
            Vec::new()
        },
        failure,
        marks,
    }
}

fn phases(cluster: &mut SimCluster, history: &Shared) -> Result<(), String> {
    start(cluster)?;
    if cluster.world.options.erasure {
        crate::erasure::switch_on(cluster)?;
    }
    if cluster.world.options.partitions {
        return crate::partitions::run(cluster);
    }
    if cluster.world.options.dead_disk {
        return crate::dead_disk::run(cluster);
    }
    if cluster.world.options.restores {
        return crate::restores::run(cluster);
    }
    crate::movement::measure(cluster)?;
    let volumes = subvolumes::begin(cluster)?;
    safety(cluster, history)?;
    lock_out(cluster)?;
    liveness(cluster)?;
    crate::upgrade::finish(cluster)?;
    subvolumes::check(cluster, volumes)?;
    judge(cluster, history)
}

/// Something the administrator does: spawned on his client, run until it is done.
pub fn admin<T: 'static, F>(
    cluster: &mut SimCluster,
    limit: Duration,
    what: &str,
    work: impl FnOnce(Cluster) -> F,
) -> Result<T, String>
where
    F: Future<Output = Result<T, String>> + 'static,
{
    let done: Rc<RefCell<Option<Result<T, String>>>> = Rc::default();
    let result = done.clone();
    cluster.as_admin(|handle| {
        let work = work(handle);
        async move {
            let value = work.await;
            *result.borrow_mut() = Some(value);
        }
    });
    let waiting = done.clone();
    let ended = cluster.run_while(limit, move |_| waiting.borrow().is_none());
    let value = done.borrow_mut().take();
    match value {
        Some(value) => value.map_err(|why| format!("{what}: {why}")),
        None if ended => Err(format!("{what}: no result")),
        None => Err(format!("{what}: no answer within {limit:?}")),
    }
}

/// What the monitors answer to a command.
pub fn ask<C: Command>(cluster: &mut SimCluster, command: C) -> Result<C::Answer, String> {
    admin(cluster, START_LIMIT, C::WORDS, |handle| async move {
        handle.ask(&command).await.map_err(|error| error.to_string())
    })
}

/// The same of a command as it is sent.
pub fn command(cluster: &mut SimCluster, json: String) -> Result<String, String> {
    let what = json.clone();
    admin(cluster, START_LIMIT, &what, |handle| async move {
        let answer = handle.command(json, Bytes::new()).await;
        answer.map(|reply| reply.json).map_err(|error| error.to_string())
    })
}

/// Brings the cluster up: OSDs, pool, everything clean.
pub fn start(cluster: &mut SimCluster) -> Result<(), String> {
    let options = cluster.world.options.clone();
    for at in 0..options.osds {
        let uuid = match at.checked_rem(options.shared_disks) {
            Some(disk) => nacre_maps::shared_uuid(&disk.to_string(), &at.to_string()),
            None => format!("00000000-0000-4000-8000-{at:012}"),
        };
        let id = ask(cluster, osd::New { uuid: uuid.clone(), id: None })?.osdid;
        if id as usize != at {
            return Err(format!("the first OSDs are numbered from 0, but {at} got {id}"));
        }
        cluster.add_osd(at, &uuid);
    }
    let osds = options.osds;
    wait_healthy(cluster, START_LIMIT, "the OSDs to come up", move |status, _| {
        status.osdmap.num_up_osds == osds && status.osdmap.num_in_osds == osds
    })?;
    let pool = pool::Create {
        pool: POOL.into(),
        size: Some(options.size),
        min_size: Some(options.min_size),
        pg_num: Some(options.pg_num),
        ..pool::Create::default()
    };
    if options.work.has_file_system() {
        let named = |name: &str| pool::Create { pool: name.into(), ..pool.clone() };
        for name in ["files.meta", "files.data"] {
            ask(cluster, named(name))?;
        }
        let create = nacre_admin::fs::Create {
            name: files::NAME.into(),
            metadata_pool: Some("files.meta".into()),
            data_pool: Some("files.data".into()),
        };
        ask(cluster, create)?;
        (0..SERVERS).for_each(|at| cluster.start_mds(at));
    }
    ask(cluster, pool)?;
    wait_healthy(cluster, START_LIMIT, "the new pool's PGs", |_, pgs| all_clean(pgs))
}

/// Also while it is scrubbed, and when a scrub has found errors: they are for [`scrub`] to have
/// repaired, or to report.
fn is_clean(pg: &Pg) -> bool {
    pg.state.replace("inconsistent+", "").starts_with("active+clean")
}

fn all_clean(pgs: &[Pg]) -> bool {
    !pgs.is_empty() && pgs.iter().all(is_clean)
}

fn wait_healthy(
    cluster: &mut SimCluster,
    limit: Duration,
    what: &str,
    healthy: impl Fn(&FullOverview, &[Pg]) -> bool,
) -> Result<(), String> {
    let until = cluster.world.now + limit;
    loop {
        let status = ask(cluster, FullStatus {})?;
        let pgs = ask(cluster, pg::Ls::default())?.pg_stats;
        // Reports lag behind: what the machines themselves say counts too.
        if healthy(&status, &pgs) && cluster.is_clean() && checkers::splits::are_done(cluster) {
            return Ok(());
        }
        if cluster.world.now >= until {
            return Err(format!(
                "waited {limit:?} for {what}; PGs: {}; {}; {}, {:?}",
                pg_summary(&pgs),
                cluster.why_pgs().join("; "),
                status.health.text(),
                status.osdmap
            ));
        }
        if cluster.world.failure.is_some() {
            return Err("a checker failed".into());
        }
        cluster.run_for(Duration::from_millis(500));
    }
}

fn pg_summary(pgs: &[Pg]) -> String {
    let line = |pg: &Pg| {
        format!("{} {} acting {:?} waits for {}", pg.pgid, pg.state, pg.acting, pg.waiting_for)
    };
    pgs.iter().filter(|pg| !is_clean(pg)).take(6).map(line).collect::<Vec<_>>().join("; ")
}

/// What all workers of a run have in common.
struct Shift {
    history: Shared,
    think: Duration,
    until: Instant,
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

fn safety(cluster: &mut SimCluster, history: &Shared) -> Result<(), String> {
    let options = cluster.world.options.clone();
    let until = cluster.world.now + options.safety;
    let shift = Shift { history: history.clone(), think: options.think, until };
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
        (0..options.clients).for_each(|at| shift.begin(cluster, at, crate::workload::ranges::run));
    }
    spawn_more(cluster, &shift);
    cluster.mounts().for_each(|mount| spawn_files(cluster, &shift, mount));
    if options.growth {
        return crate::growth::run(cluster, until);
    }
    let mut trouble = options.work.has_file_system().then(|| FileTrouble::new(options.seed));
    let mut nemesis = Nemesis::new(cluster);
    let mut upgrade = options.upgrade.then(|| Upgrade::new(cluster));
    let mut step = 0;
    while cluster.world.now < until && cluster.world.failure.is_none() {
        cluster.run_for(STEP);
        nemesis.act(cluster);
        upgrade.iter_mut().try_for_each(|upgrade| upgrade.act(cluster))?;
        if let Some(mount) = trouble.as_mut().and_then(|trouble| trouble.act(cluster)) {
            spawn_files(cluster, &shift, mount);
        }
        step += 1;
        if step % AUDIT_STEPS == 0 {
            audit::audit(cluster)?;
        }
    }
    if let Some(trouble) = &mut trouble {
        trouble.heal(cluster);
    }
    upgrade.iter_mut().for_each(|upgrade| upgrade.install_everywhere(cluster));
    nemesis.heal(cluster)
}

/// Every mount is one for several tasks.
fn spawn_files(cluster: &mut SimCluster, shift: &Shift, id: NodeId) {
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

/// The hostile client loses its entity, and goes on.
fn lock_out(cluster: &mut SimCluster) -> Result<(), String> {
    if !cluster.world.options.faults.hostile {
        return Ok(());
    }
    let entity = entity(cluster.hostile()).into();
    ask(cluster, auth::Rm { entity })?;
    cluster.run_for(HEARD_OF);
    cluster.world.with_node(cluster.hostile(), |node, _, _, _| {
        if let SimNode::Hostile(node) = node {
            node.removed = true;
        }
    });
    Ok(())
}

/// Nothing that it sent since then took effect.
fn check_locked_out(cluster: &mut SimCluster) -> Result<(), String> {
    if !cluster.world.options.faults.hostile {
        return Ok(());
    }
    admin(cluster, START_LIMIT, "listing what the hostile client made", |handle| async move {
        let pool =
            handle.pool(POOL).await.map_err(|e| e.to_string())?.with_namespace(hostile::NAMESPACE);
        let found = pool.list(hostile::MARK).await.map_err(|e| e.to_string())?;
        match found.first() {
            None => Ok(()),
            Some(object) => {
                Err(format!("doors: {} was made by somebody who had been removed", object.name))
            }
        }
    })
}

fn liveness(cluster: &mut SimCluster) -> Result<(), String> {
    let limit = cluster.world.options.liveness;
    let users: Vec<NodeId> = cluster.users().collect();
    let operator = Operator::begin(cluster);
    let is_busy = |cluster: &mut SimCluster| {
        cluster.script.is_some()
            || users.iter().any(|id| {
                let slot = cluster.world.nodes.get_mut(id);
                slot.and_then(|slot| slot.node.client().map(|client| !client.is_idle()))
                    .unwrap_or(false)
            })
    };
    let mut answered = cluster.run_while(limit, is_busy);
    if !answered && made_room(cluster, "OSD_FULL")? {
        answered = cluster.run_while(limit, is_busy);
    }
    if !answered && cluster.world.failure.is_none() {
        let waiting = cluster.waiting().join("; ");
        let health =
            ask(cluster, FullStatus {}).map_or_else(|why| why, |status| status.health.text());
        return Err(format!(
            "operations are still without an answer {limit:?} after healing: {waiting}; {health}"
        ));
    }
    let osds = cluster.osds.len();
    let heal = |cluster: &mut SimCluster| {
        wait_healthy(cluster, limit, "active+clean after healing", move |status, pgs| {
            status.osdmap.num_up_osds == osds && status.osdmap.num_in_osds == osds && all_clean(pgs)
        })
    };
    let mut healthy = heal(cluster);
    if healthy.is_err() && made_room(cluster, "OSD_BACKFILLFULL")? {
        healthy = heal(cluster);
    }
    operator.end(cluster);
    healthy
}

/// Empties the bucket if the cluster's health has that warning: old versions and open uploads can
/// fill the disks, and then writers of images and backfills wait for room.
fn made_room(cluster: &mut SimCluster, warning: &str) -> Result<bool, String> {
    let is_short = cluster.world.options.work.buckets
        && cluster.world.failure.is_none()
        && ask(cluster, FullStatus {})?.health.checks.contains_key(warning);
    if is_short {
        buckets::make_room(cluster)?;
    }
    Ok(is_short)
}

fn judge(cluster: &mut SimCluster, history: &Shared) -> Result<(), String> {
    // Reading everything once more makes a lost write show.
    let names: Vec<String> = history.borrow().objects().map(|(name, _)| name.to_string()).collect();
    let (files, names): (Vec<String>, Vec<String>) =
        names.into_iter().partition(|name| name.starts_with(files::PREFIX));
    read_files(cluster, history, files)?;
    let clock_node = cluster.admin();
    let clock = match cluster.world.nodes.get_mut(&clock_node).and_then(|slot| slot.node.client()) {
        Some(client) => client.clock.clone(),
        None => return Err("the administrator's client is gone".into()),
    };
    let shared = history.clone();
    let units = Units(cluster.world.options.unit);
    admin(cluster, START_LIMIT * 2, "final reads", move |handle| async move {
        let pool = handle.pool(POOL).await.map_err(|e| e.to_string())?;
        for name in names {
            let invocation =
                shared.borrow_mut().invoke(usize::MAX, &name, clock.now(), Action::Read);
            let answer = units.perform(&pool, &name, &Action::Read).await;
            shared.borrow_mut().answer(&invocation, clock.now(), answer);
        }
        Ok(())
    })?;
    check_ranges(cluster, history)?;
    buckets::check(cluster, history)?;
    checkers::lifecycle::check(cluster, history)?;
    checkers::quotas::check(cluster, history)?;
    let undecided = check_history(&history.borrow())?;
    cluster.world.mark_times("not judged: an object's history has too many orders", undecided);
    checkers::fs_scrub::check(cluster)?;
    check_locked_out(cluster)?;
    audit::audit(cluster)?;
    if cluster.world.options.work.has_file_system() {
        // They tidy up on their own account, and copies are compared when nobody writes.
        (0..SERVERS).for_each(|at| cluster.crash_mds(at));
        cluster.run_for(SETTLED);
    }
    audit::accounts(cluster)?;
    scrub(cluster)?;
    checkers::shards::check(cluster)?;
    series_index::check(cluster)?;
    let problems = cluster.fsck_all();
    if !problems.is_empty() {
        return Err(format!("fsck: {}", problems.join("; ")));
    }
    Ok(())
}

/// Reads all files once more, through a mount of the administrator's.
fn read_files(
    cluster: &mut SimCluster,
    history: &Shared,
    names: Vec<String>,
) -> Result<(), String> {
    if names.is_empty() {
        return Ok(());
    }
    let (units, history) = (Units(cluster.world.options.unit), history.clone());
    admin(cluster, START_LIMIT * 2, "final reads of files", move |handle| async move {
        let mount = Mount::open(&handle, 1).await.ok_or("the file system is gone")?;
        let work = files::read_again(&mount, units, names, &history);
        let work = async {
            work.await;
            let trees = history.borrow().trees.clone();
            for (dir, possible) in trees {
                if let Err(why) = tree::check(&mount.files, dir, &possible).await {
                    history.borrow_mut().complain(why);
                }
            }
            mount.files.unmount().await
        };
        let (_, unmounted) = join(mount.files.run(), work).await;
        unmounted.map_err(|errno| format!("unmounting says {errno:?}"))
    })
}

/// What is always true of an index's rows is true of each range.
fn check_ranges(cluster: &mut SimCluster, history: &Shared) -> Result<(), String> {
    let mut names: Vec<String> =
        history.borrow().index().map(|(name, _)| name.to_string()).collect();
    names.retain(|name| name.starts_with(index::PREFIX));
    admin(cluster, START_LIMIT * 2, "reading ranges", |handle| async move {
        let pool = handle.pool(POOL).await.map_err(|e| e.to_string())?;
        for name in names {
            let rows = pool.object(&name).omap("").await.map_err(|e| e.to_string())?;
            let audited = nacre_index::audit(&rows.into_iter().collect());
            audited.map_err(|why| format!("rows of {name}: {why}"))?;
        }
        Ok(())
    })
}

/// A deep scrub of every PG, which finds nothing; with rot, after a repair, which may.
fn scrub(cluster: &mut SimCluster) -> Result<(), String> {
    if cluster.world.options.upgrade {
        // An upgraded pool is autoscaled, and a PG created after the listing would get no order.
        let (who, name) = ("mon".into(), "mon_pg_autoscale".into());
        ask(cluster, nacre_admin::config::Set { who, name, value: "false".to_owned().into() })?;
        wait_healthy(cluster, cluster.world.options.liveness, "the last split", |status, pgs| {
            all_clean(pgs) && status.movement.is_none()
        })?;
    }
    let spoilt = cluster.world.options.faults.spoils();
    for order in if spoilt { &["repair", "deep-scrub"][..] } else { &["deep-scrub"] } {
        let began = cluster.world.wall_ms();
        let pgs = ask(cluster, pg::Ls::default())?.pg_stats;
        let map = cluster.newest_map().ok_or("no monitor runs")?;
        for pg in pgs
            .into_iter()
            .filter(|pg| map.pg_exists(pg.pgid.0) && map.coded_pg(pg.pgid.0).is_none())
        {
            admin(cluster, START_LIMIT, order, move |handle| async move {
                let reply = handle
                    .pg_admin(pg.pgid.0, order, "{}")
                    .await
                    .map_err(|error| error.to_string())?;
                if reply.code == 0 { Ok(()) } else { Err(reply.message) }
            })?;
        }
        let limit = cluster.world.options.liveness;
        let last = *order == "deep-scrub";
        wait_healthy(cluster, limit, order, move |_, pgs| {
            let scrubbed = |pg: &Pg| {
                pg.last_deep_scrub_ms >= began
                    && !pg.state.contains("scrubbing")
                    && (last || !pg.state.contains("inconsistent"))
            };
            all_clean(pgs) && pgs.iter().all(scrubbed)
        })?;
    }
    let pgs = ask(cluster, pg::Ls::default())?.pg_stats;
    match pgs.iter().find(|pg| pg.stat_sum.num_scrub_errors != 0) {
        Some(pg) => Err(format!("the last deep scrub found errors: {pg:?}")),
        None => Ok(()),
    }
}

/// Judges every history; says how many could not be judged.
fn check_history(history: &History) -> Result<u64, String> {
    if let Some(complaint) = history.complaints().first() {
        return Err(complaint.clone());
    }
    let mut undecided = 0;
    for (name, operations) in history.objects() {
        undecided += u64::from(linearizability::check(name, operations)? == Verdict::Undecided);
    }
    for (name, operations) in history.compound() {
        undecided += u64::from(linearizability::check(name, operations)? == Verdict::Undecided);
    }
    for (name, operations) in history.index() {
        undecided += u64::from(linearizability::check(name, operations)? == Verdict::Undecided);
    }
    Ok(undecided)
}
