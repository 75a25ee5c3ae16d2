//! One run: a cluster comes up, works while things break (safety), heals and must become healthy
//! (liveness), and is judged.

mod safety;
mod workers;

pub(crate) use safety::Safety;

use crate::checkers::history::{Action, History};
use crate::checkers::linearizability::Verdict;
use crate::checkers::{self, audit, buckets, linearizability, series_index};
use crate::cluster::{SERVERS, SimCluster};
use crate::network::NodeId;
use crate::nodes::{SimNode, hostile};
use crate::operator::Operator;
use crate::options::{Mode, Options};
use crate::trace::Trace;
use crate::workload::files::{self, Mount};
use crate::workload::{Shared, Units, index, subvolumes, tree};
use crate::world::entity;
use bytes::Bytes;
use futures_util::future::join;
use nacre_admin::full_status::{FullOverview, FullStatus};
use nacre_admin::pg::Pg;
use nacre_admin::{Answer as _, Command, auth, osd, pg, pool};
use nacre_client::Cluster;
use nacre_types::Instant;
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
    history.borrow_mut().osd_skew_ms_max = cluster.world.osd_skew_ms_max.clone();
    start(cluster)?;
    if cluster.world.options.erasure {
        crate::erasure::switch_on(cluster)?;
    }
    match cluster.world.options.drill() {
        Some(Mode::Partitions) => return crate::partitions::run(cluster),
        Some(Mode::DeadDisk) => return crate::dead_disk::run(cluster),
        Some(Mode::Restores) => return crate::restores::run(cluster),
        Some(Mode::Erasure | Mode::Growth) | None => {}
    }
    crate::movement::measure(cluster)?;
    let volumes = subvolumes::begin(cluster)?;
    safety::run(cluster, history)?;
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
        let pgs =
            ask(cluster, pg::Ls::default()).map_or_else(|why| why, |it| pg_summary(&it.pg_stats));
        return Err(format!(
            "operations are still without an answer {limit:?} after healing: {waiting}; {health}\
             PGs: {pgs}"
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
    healthy.map_err(|why| format!("{why}{}", crate::operator::unfound(cluster)))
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
    crate::combined::check_health(cluster)?;
    audit::audit(cluster)?;
    if cluster.world.options.work.has_file_system() {
        // They tidy up on their own account, and copies are compared when nobody writes.
        (0..SERVERS).for_each(|at| cluster.crash_mds(at));
        cluster.run_for(SETTLED);
    }
    checkers::trimming::check(cluster)?;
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
