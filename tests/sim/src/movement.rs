//! An administrator who plans random changes of placement, applies them, and reverts half of them.
//!
//! [`measure`] runs before clients and faults begin, when the bytes that OSDs send can be compared
//! with a plan. [`churn`] runs among them, and is judged by the usual checkers.

use crate::checkers::movement::{self as checker, Objects};
use crate::cluster::SimCluster;
use crate::options::{Faults, Options, Work};
use crate::run::{POOL, admin, ask, command};
use crate::workload::Worker;
use nacre_admin::full_status::FullStatus;
use nacre_admin::plan::{Apply, Plan, Revert};
use nacre_admin::{Command as _, balancer, crush, growth, osd, pool};
use nacre_types::{ObjectId, OsdId, PoolId, Rng};
use std::time::Duration;

const CHANGES: usize = 4;
const OBJECTS: usize = 64;
const STEP: Duration = Duration::from_millis(250);
const LIMIT: Duration = Duration::from_secs(120);
/// Every OSD reports, and the balancer reviews the placement, within this time.
const QUIET: Duration = Duration::from_secs(3);

/// The options of a run with `movement=1`.
pub(crate) fn shape(options: Options) -> Options {
    let Faults { crash, power, partition, .. } = options.faults;
    Options {
        osds: 6,
        size: 3,
        min_size: 2,
        pg_num: 16,
        clients: 1,
        unit: 520,
        images: false,
        upgrade: false,
        work: Work::REGISTERS,
        think: Duration::from_millis(100),
        safety: Duration::from_secs(12),
        fault_interval: Duration::from_secs(3),
        faults: Faults { crash, power, partition, plans: true, ..Faults::default() },
        // A transfer that is repeated would count twice.
        conditions: options.calm(),
        ..options
    }
}

/// What an OSD announces. With `movement=1` it is so little that the pool is balanced by bytes.
pub(crate) fn capacity_bytes(options: &Options) -> u64 {
    if options.movement { 128 << 20 } else { 64 << 30 }
}

fn reweight(options: &Options, rng: &mut Rng) -> crush::Reweight {
    let weight = (capacity_bytes(options) * rng.range(2, 9) / 4) as f64 / (1_u64 << 40) as f64;
    crush::Reweight { name: format!("osd.{}", rng.below(options.osds as u64)), weight, yes: false }
}

/// Any request may fail or be refused.
pub(crate) async fn churn(mut worker: Worker, options: Options) {
    while worker.clock.now() < worker.until {
        let plan = worker.cluster.ask(&Plan::of(&reweight(&options, &mut worker.rng))).await;
        let id = plan.ok().map(|plan| plan.id);
        if let Some(id) = id {
            let _ = worker.cluster.ask(&Apply { id }).await;
        }
        worker.cluster.sleep(Duration::from_millis(worker.rng.range(1, 5000))).await;
        if id.is_some() && worker.rng.chance(1, 2) {
            let _ = worker.cluster.ask(&Revert { id, yes: false }).await;
        }
    }
}

struct Change {
    json: String,
    /// The OSD that loses all its replicas. Only one is empty at a time.
    empties: Option<OsdId>,
}

/// Only osd.5 changes its host, so at least four hosts can always take data.
fn draw(options: &Options, rng: &mut Rng, may_empty: bool) -> Change {
    let id = OsdId(rng.below(options.osds as u64) as u32);
    let set = |var: &str, val: String| {
        pool::Set { pool: POOL.into(), var: var.into(), val: val.into(), yes: false }.to_json()
    };
    let kind = rng.range(if may_empty { 0 } else { 3 }, 8);
    let json = match kind {
        0 | 1 => osd::Out { ids: vec![id.into()] }.to_json(),
        2 => growth::OsdDrain { ids: vec![id.into()] }.to_json(),
        3 => osd::Reweight { id: id.into(), weight: rng.range(3, 10) as f64 / 10.0 }.to_json(),
        4 => {
            let location =
                [("host".into(), format!("h{}", id.0)), ("root".into(), "default".into())];
            crush::Move { name: "osd.5".into(), location: location.into(), yes: false }.to_json()
        }
        5 => set("size", rng.range(2, 5).to_string()),
        6 => set("rule", rng.below(2).to_string()),
        _ => reweight(options, rng).to_json(),
    };
    Change { json, empties: (kind < 3).then_some(id) }
}

pub(crate) fn measure(cluster: &mut SimCluster) -> Result<(), String> {
    let options = cluster.world.options.clone();
    if !options.movement {
        return Ok(());
    }
    let mut rng = Rng::new(options.seed ^ 0x6d6f_7665);
    let objects = fill(cluster, &mut rng)?;
    command(
        cluster,
        r#"{"prefix": "osd crush rule create-replicated", "name": "any", "type": "osd"}"#.into(),
    )?;
    command(cluster, r#"{"prefix": "config set", "who": "global", "name": "mon_balancer_interval", "value": "2"}"#.into())?;
    settle(cluster, &objects, options.size)?;
    let is_balancing = rng.chance(1, 2);
    if !is_balancing {
        ask(cluster, balancer::Off {})?;
    }
    let mut empty = None;
    for _ in 0..CHANGES {
        let change = draw(&options, &mut rng, empty.is_none());
        let is_kept = one_change(cluster, &objects, &change, is_balancing, &mut rng)
            .map_err(|why| format!("movement: {}: {why}", change.json))?;
        empty = empty.or(change.empties.filter(|_| is_kept));
    }
    if let Some(id) = empty {
        ask(cluster, osd::In { ids: vec![id.into()] })?;
        ask(cluster, growth::OsdUndrain { ids: vec![id.into()] })?;
    }
    Ok(())
}

fn fill(cluster: &mut SimCluster, rng: &mut Rng) -> Result<Objects, String> {
    let sizes = Vec::from_iter((0..OBJECTS).map(|_| rng.range(4096, 16_384)));
    admin(cluster, LIMIT, "writing the objects to move", |handle| async move {
        let (pool, mut objects) =
            (handle.pool(POOL).await.map_err(|e| e.to_string())?, Objects::new());
        for (at, size) in sizes.into_iter().enumerate() {
            let name = format!("moved-{at}");
            objects.push((ObjectId::new(PoolId(1), "", &name).expect("a valid name"), size));
            pool.object(name)
                .write_full(vec![7; size as usize])
                .await
                .map_err(|e| e.to_string())?;
        }
        Ok(objects)
    })
}

/// Returns whether the change stays in effect.
fn one_change(
    cluster: &mut SimCluster,
    objects: &Objects,
    change: &Change,
    is_balancing: bool,
    rng: &mut Rng,
) -> Result<bool, String> {
    let before = checker::Snapshot::take(cluster, objects)?;
    let rival = ask(cluster, Plan::of(&osd::PrimaryAffinity { id: OsdId(0).into(), weight: 0.5 }))?;
    let plan = ask(cluster, Plan { command: change.json.clone() })?;
    ask(cluster, Apply { id: plan.id })?;
    if plan.pgs > 0 && ask(cluster, Apply { id: rival.id }).is_ok() {
        return Err("a stale plan was applied".into());
    }
    let replicas = before.size().min(checker::Snapshot::take(cluster, objects)?.size());
    if rng.chance(1, 5) {
        cluster.world.mark("movement: reverted midway");
        cluster.run_for(Duration::from_millis(rng.below(500)));
    } else {
        settle(cluster, objects, replicas)?;
        // With the balancer on, it may also even out what it could not before.
        let emptied = change.empties.filter(|_| !is_balancing);
        let sent =
            checker::Snapshot::take(cluster, objects)?.check_plan(&before, &plan, emptied)?;
        cluster.world.mark("movement: changes measured");
        cluster.world.mark_times("movement: bytes predicted", plan.bytes);
        cluster.world.mark_times("movement: bytes sent", sent);
        cluster.world.mark_times("movement: bytes at least", plan.least_bytes);
        if rng.chance(5, 8) {
            return Ok(true);
        }
    }
    ask(cluster, Revert::default())?;
    settle(cluster, objects, replicas)?;
    cluster.world.mark("movement: reverted");
    checker::Snapshot::take(cluster, objects)?.check_restored(&before).map(|()| false)
}

/// Runs until nothing has moved for a while. Meanwhile each object keeps that many replicas.
fn settle(cluster: &mut SimCluster, objects: &Objects, replicas: u32) -> Result<(), String> {
    let (began, mut busy_at) = (cluster.world.now, cluster.world.now);
    while cluster.world.now.since(began) < LIMIT && cluster.world.failure.is_none() {
        cluster.run_for(STEP);
        let now = checker::Snapshot::take(cluster, objects)?;
        now.check_redundancy(replicas)?;
        if !cluster.is_clean() || now.has_strays() {
            busy_at = cluster.world.now;
        } else if cluster.world.now.since(busy_at) > QUIET
            && ask(cluster, FullStatus {})?.movement.is_none()
        {
            return Ok(());
        }
    }
    let progress = ask(cluster, FullStatus {})?.movement;
    Err(format!("still moving after {LIMIT:?}: {progress:?}; {}", cluster.why_pgs().join("; ")))
}
