//! Disks of a combined run die without warning, and are replaced under their numbers: sometimes at
//! once, sometimes while or after the monitors rebuild their data elsewhere.
//!
//! A third of them die in a calm cluster. The monitors must then mark the OSD out or say why not,
//! and every PG that has `min_size` replicas left must take writes.

use super::turn::{Checked, Turn};
use crate::cluster::SimCluster;
use crate::network::NodeId;
use crate::options::Options;
use crate::partitions::graph::Oracle;
use nacre_admin::growth::OsdReplace;
use nacre_admin::status::Health;
use nacre_admin::{Command, config, osd};
use nacre_osd::pg::State;
use nacre_store::{DOUBT_KEY, ObjectStore as _};
use nacre_types::OsdId;
use std::collections::BTreeSet;
use std::time::Duration;

pub(super) const JUDGED: &str = "judged: the reaction to a dead disk";
/// It applies to every OSD that is down meanwhile, so crashes and cuts move data too.
const OUT_INTERVAL: &str = "mon_osd_down_out_interval";
const OUT_AFTER_SECONDS: u32 = 10;
/// The heartbeat grace and that interval, twice over.
const OUT_LIMIT: Duration = Duration::from_secs(30);
const PROBE_LIMIT: Duration = Duration::from_secs(15);
/// The OSD is declared lost only this close to the deadline, long after all other faults have ended.
const LAST_RESORT: Duration = Duration::from_secs(60);
const RETRY_PAUSE: Duration = Duration::from_millis(500);

pub(super) async fn run(mut turn: Turn) -> Checked {
    turn.pause(500, 30_000).await;
    while turn.is_on() {
        lose_a_disk(&mut turn).await.map_err(|why| format!("dead disk: {why}"))?;
        turn.pause(500, 30_000).await;
    }
    Ok(())
}

/// Other administrators can leave too few OSDs in, or a rack that is down as a whole. The monitors
/// then rightly mark nothing out.
pub(super) fn can_judge(options: &Options) -> bool {
    !(options.faults.reweight || options.faults.crush || options.faults.gone)
}

async fn lose_a_disk(turn: &mut Turn) -> Checked {
    let is_judged = turn.rng.chance(1, 3) && can_judge(&turn.options) && turn.begin_verdict().await;

    let number = turn.rng.next_u64() as usize;
    let (at, host) = turn.control.with(move |cluster| choose(cluster, number)).await;
    let id = OsdId(at as u32);
    let is_ready = move |cluster: &mut SimCluster| {
        let has_booted = cluster.newest_map().is_some_and(|map| map.is_up(id));
        // The monitors do not know which copy a scrub has found bad. They rightly refuse to give up
        // a disk of that PG, and a repair needs all of them.
        let is_dispensable = cluster.inconsistent_pgs().is_empty();
        cluster.budget.allowed.dead_disks && cluster.osd_is_up(at) && has_booted && is_dispensable
    };
    if !turn.claim_loss(host, is_ready).await {
        turn.end_verdict().await;
        return Ok(());
    }
    turn.mark("fault: a dead disk").await;
    turn.control.note(format!("the disk of {id} dies")).await;
    turn.control.with(move |cluster| cluster.take_disk(NodeId::Osd(at))).await;

    let value = OUT_AFTER_SECONDS.to_string().into();
    insist(turn, config::Set { who: "mon".into(), name: OUT_INTERVAL.into(), value }).await?;
    if is_judged {
        judge(turn, id).await?;
        turn.end_verdict().await;
    }
    let wait_ms = if is_judged { 5_000 } else { 25_000 };
    turn.pause(0, wait_ms).await;

    replace(turn, id).await?;
    insist(turn, config::Rm { who: "mon".into(), name: OUT_INTERVAL.into() }).await?;
    turn.control.with(move |cluster| cluster.budget.close_loss(host)).await;
    Ok(())
}

/// An OSD and its host.
fn choose(cluster: &SimCluster, number: usize) -> (usize, usize) {
    let any = cluster.osds.iter().nth(number % cluster.osds.len()).copied();
    let at = cluster.budget.spoilt_osd.or(any).expect("a cluster has OSDs");
    (at, cluster.host_of(NodeId::Osd(at)).expect("an OSD has a host"))
}

async fn judge(turn: &Turn, id: OsdId) -> Checked {
    let is_out = move |cluster: &mut SimCluster| cluster.newest_map().filter(|map| !map.is_in(id));
    if turn.retry(turn.control.now() + OUT_LIMIT, is_out).await.is_none()
        && !insist(turn, Health::default()).await?.checks.contains_key("RECOVERY_NO_ROOM")
    {
        return Err(format!("{id} is not rebuilt, and health does not say why"));
    }

    let map = turn.map().await.ok_or("no monitor runs")?;
    let Some(served) = turn.probe(&map, PROBE_LIMIT).await else {
        turn.mark("not judged: a pool filled up after a disk had died").await;
        return Ok(());
    };
    // With a `min_size` of all replicas, a PG waits for the rebuild.
    let can_spare = |pool| map.pool(pool).is_some_and(|pool| pool.min_size < pool.size);
    let others = map.osds().map(|(other, _)| other).filter(|&other| other != id).collect();
    let judged = map.clone();
    let oracle = turn.control.with(move |cluster| Oracle::new(cluster, judged)).await;
    if let Some(pg) = oracle.served_by(&others).difference(&served).find(|pg| can_spare(pg.pool)) {
        return Err(turn.stuck(format!("{pg} takes no writes without {id}")).await);
    }
    turn.mark(JUDGED).await;
    Ok(())
}

/// Whether a PG is down, and a copy of it cannot tell if a crash has taken its last write.
fn awaits_a_sure_copy(cluster: &mut SimCluster) -> bool {
    let (mut down, mut doubted) = (BTreeSet::new(), BTreeSet::new());
    for node in cluster.world.nodes.values_mut().filter_map(|slot| slot.node.osd()) {
        for pg in node.osd().pgs() {
            let mark = node.index().unobserved(|| node.osd().store().meta_get(pg.id, DOUBT_KEY));
            doubted.extend(matches!(mark, Ok(Some(_))).then_some(pg.id));
            down.extend(matches!(pg.state(), State::Down { .. }).then_some(pg.id));
        }
    }
    !down.is_empty() && down.is_subset(&doubted)
}

/// Follows the manual, without the options that give up data. The one exception is a PG that waits for
/// the dead disk because of a torn write. The checkers still demand every acknowledged write then.
async fn replace(turn: &mut Turn, id: OsdId) -> Checked {
    insist(turn, osd::Down { ids: vec![id.into()] }).await?;
    let deadline = turn.last_deadline();
    while let Err(error) = turn.ask(OsdReplace { id: id.into(), yes: true }).await {
        if turn.control.now() >= deadline {
            return Err(turn.stuck(format!("{id} cannot be replaced: {error}")).await);
        }
        if turn.control.now() + LAST_RESORT >= deadline
            && turn.control.with(awaits_a_sure_copy).await
        {
            insist(turn, osd::Lost { id: id.into(), yes: true }).await?;
        }
        turn.control.sleep(RETRY_PAUSE).await;
        // A boot that the OSD had sent before it died can still arrive.
        insist(turn, osd::Down { ids: vec![id.into()] }).await?;
    }

    let uuid = format!("spare-{:016x}", turn.rng.next_u64());
    insist(turn, osd::New { uuid: uuid.clone(), id: Some(id.into()) }).await?;
    turn.control.with(move |cluster| cluster.add_osd(id.0 as usize, &uuid)).await;
    Ok(())
}

/// Repeats a command until it succeeds.
async fn insist<C: Command + Clone>(turn: &Turn, command: C) -> Checked<C::Answer> {
    let deadline = turn.last_deadline();
    loop {
        match turn.ask(command.clone()).await {
            Ok(answer) => return Ok(answer),
            Err(_) if turn.control.now() < deadline => turn.control.sleep(RETRY_PAUSE).await,
            Err(error) => return Err(turn.stuck(format!("{}: {error}", C::WORDS)).await),
        }
    }
}
