//! Hosts of a combined run are restored from snapshots, with or without memory.
//!
//! ```text
//!  snapshot ──> marks recorded ──> power off ──> quorum has all ──> restored ──> noticed
//! ```
//!
//! The two waits keep a restore within what is promised to need no operator. Beyond them, the
//! product may lose writes or ask for a choice of history, which the drill `restores=1` judges.

use super::turn::{Checked, Turn};
use crate::checkers::shards::SimOsd;
use crate::cluster::{SimCluster, Snapshot};
use crate::network::{NodeId, mon_name};
use crate::world::Node as _;
use nacre_admin::mon::QuorumStatus;
use nacre_history::Report;
use nacre_store::testing::Flaky;
use nacre_types::{Epoch, OsdId, Rng};
use prost::Message as _;
use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::time::Duration;

/// A snapshot's memory can be one mark ahead of its disk, and an OSD is one ahead of the monitors.
/// Once its mark has risen by this much, they have recorded one that the snapshot lacks.
const MARKS_AHEAD: u64 = 3;
const PROBE_LIMIT: Duration = Duration::from_secs(2);

/// What a host's daemons were at one moment.
#[derive(Clone)]
struct Identity {
    /// Its monitor's number in the Raft group.
    raft_id: Option<u64>,
    osds: BTreeMap<OsdId, Store>,
}

#[derive(Clone)]
struct Store {
    uuid: String,
    mark: u64,
    has_pgs: bool,
}

pub(super) async fn run(mut turn: Turn) -> Checked {
    turn.pause(500, 15_000).await;
    while turn.is_on() {
        restore_a_host(&mut turn).await.map_err(|why| format!("restores: {why}"))?;
        turn.pause(500, 15_000).await;
    }
    Ok(())
}

async fn restore_a_host(turn: &mut Turn) -> Checked {
    let rng = RefCell::new(turn.rng.fork());
    let take = move |cluster: &mut SimCluster| take_snapshots(cluster, &mut rng.borrow_mut());
    let Some((host, mut then, snapshots)) = turn.retry(turn.until, take).await else {
        return Ok(());
    };

    // Every PG gets writes that the snapshot lacks, whatever the workloads touch.
    for _ in 0..turn.rng.range(4, 10) {
        if let Some(map) = turn.map().await {
            turn.probe(&map, PROBE_LIMIT).await;
        }
        turn.pause(500, 1_000).await;
    }

    // A monitor that the nemesis has replaced is a learner at first, and both others are needed.
    let mut monmap_epoch = None;
    if then.raft_id.is_some() && turn.options.faults.mons {
        match turn.ask(QuorumStatus {}).await {
            Ok(quorum) if quorum.learners.is_empty() => monmap_epoch = Some(quorum.monmap.epoch),
            _ => return Ok(()),
        }
    }
    let expected = then.clone();
    let is_ready = move |cluster: &mut SimCluster| {
        let mons = cluster.world.nodes.values_mut().filter_map(|slot| slot.node.mon());
        let newest = mons.map(|node| node.mon().monmap().epoch.0).max();
        (monmap_epoch.is_none() || monmap_epoch == newest)
            && is_noticeable(cluster, host, &expected)
    };
    if !turn.claim_loss(host, is_ready).await {
        return Ok(());
    }

    for (&id, store) in &mut then.osds {
        store.has_pgs |= turn.control.with(move |cluster| has_pgs(cluster, id)).await;
    }
    let applied = turn.control.with(move |cluster| power_off(cluster, host)).await;
    // The short outages end before the OSDs are marked down.
    let outage_ms = *turn.rng.pick(&[200, 1_000, 4_000, 15_000]).expect("the list is not empty");
    let back_at = turn.control.now() + Duration::from_millis(turn.rng.range(100, outage_ms));
    let (applied, has_mon) = (Cell::new(applied), then.raft_id.is_some());
    let may_return = move |cluster: &mut SimCluster| {
        let is_safe = !has_mon || has_current_quorum(cluster, &applied);
        cluster.newest_map().filter(|_| is_safe && cluster.world.now >= back_at)
    };
    let Some(map) = turn.retry(turn.last_deadline(), may_return).await else {
        return Err(format!("the monitors do not agree without host {host}"));
    };
    turn.control.with(move |cluster| restore(cluster, host, snapshots)).await;

    let noticed =
        move |cluster: &mut SimCluster| is_back(cluster, &then, map.epoch()).then_some(());
    if turn.retry(turn.last_deadline(), noticed).await.is_none() {
        return Err(turn.stuck(format!("host {host} has not rejoined after its restore")).await);
    }
    turn.control.with(move |cluster| cluster.budget.close_loss(host)).await;
    Ok(())
}

/// `None` unless the host could be restored, and all its daemons run.
fn identify(cluster: &mut SimCluster, host: usize) -> Option<Identity> {
    let budget = &cluster.budget;
    let spoilt_host = budget.spoilt_osd.and_then(|at| cluster.host_of(NodeId::Osd(at)));
    if !budget.allowed.restores || !budget.is_intact(host) || spoilt_host.unwrap_or(host) != host {
        return None;
    }

    let mut identity = Identity { raft_id: None, osds: BTreeMap::new() };
    for node in cluster.hosts().get(host).filter(|nodes| !nodes.is_empty())? {
        let process = &mut cluster.world.nodes.get_mut(node)?.node;
        if let Some(osd) = process.machine() {
            let report = Report::decode(osd.encoded_report().as_slice()).expect("its own report");
            let store = Store {
                uuid: osd.config().uuid.clone(),
                mark: report.mark?.number,
                has_pgs: is_acting(osd),
            };
            identity.osds.insert(osd.config().id, store);
        } else {
            // With fewer than three monitors, the others have no quorum to rebuild this one from.
            let mons = &process.mon()?.mon().monmap().mons;
            identity.raft_id = Some(mons.get(&mon_name(host)).filter(|_| mons.len() >= 3)?.raft_id);
        }
    }
    Some(identity)
}

fn is_acting(osd: &SimOsd) -> bool {
    osd.pgs().any(|pg| pg.members.is_acting(pg.me))
}

fn has_pgs(cluster: &SimCluster, id: OsdId) -> bool {
    let slot = cluster.world.nodes.get(&NodeId::Osd(id.0 as usize));
    slot.and_then(|slot| slot.node.machine()).is_some_and(is_acting)
}

fn take_snapshots(
    cluster: &mut SimCluster,
    rng: &mut Rng,
) -> Option<(usize, Identity, Vec<Snapshot>)> {
    let hosts = cluster.hosts();
    let any = rng.below(hosts.len() as u64) as usize;
    let host = if rng.chance(1, 2) { cluster.budget.twinned_host } else { any };
    let identity = identify(cluster, host)?;
    let with_memory = rng.chance(3, 4);
    let snapshots = hosts[host].iter().filter_map(|&node| cluster.snapshot(node, with_memory));
    Some((host, identity, snapshots.collect()))
}

/// Whether the host still has the stores of its snapshot, and the monitors know that they have
/// gone on. A store that loses only what has no recorded mark is a known gap.
fn is_noticeable(cluster: &mut SimCluster, host: usize, then: &Identity) -> bool {
    let Some(now) = identify(cluster, host) else { return false };
    let has_gone_on = |(then, now): (&Store, &Store)| {
        let has_pgs = then.has_pgs || now.has_pgs;
        now.uuid == then.uuid && (!has_pgs || now.mark >= then.mark + MARKS_AHEAD)
    };
    // Two monitors that are away at once could leave no quorum.
    let others_run = (0..cluster.mons).all(|at| cluster.mon_is_up(at));
    now.raft_id == then.raft_id
        && (now.raft_id.is_none() || others_run)
        && now.osds.keys().eq(then.osds.keys())
        && then.osds.values().zip(now.osds.values()).all(has_gone_on)
}

/// Returns the highest index that any monitor has applied.
fn power_off(cluster: &mut SimCluster, host: usize) -> u64 {
    let mons = cluster.world.nodes.values_mut().filter_map(|slot| slot.node.mon());
    let applied = mons.map(|node| node.mon().applied().0).max().unwrap_or(0);
    cluster.hosts().swap_remove(host).into_iter().for_each(|node| cluster.take_disk(node));
    applied
}

/// Whether a majority has all that was committed, and follows one leader. Otherwise the restored
/// monitor could form a quorum with one that lags, which begins a second history.
fn has_current_quorum(cluster: &mut SimCluster, applied: &Cell<u64>) -> bool {
    let now = cluster.world.now;
    let mut views = Vec::new();
    let mut members = cluster.mons;
    for slot in cluster.world.nodes.values_mut() {
        let Some(mon) = slot.node.mon().map(|node| node.mon()) else { continue };
        applied.set(applied.get().max(mon.applied().0));
        members = members.max(mon.monmap().mons.len());
        if slot.paused_until <= now {
            views.push((mon.applied().0, mon.term(), mon.leader_name().map(String::from)));
        }
    }
    views.retain(|view| view.0 == applied.get());
    views.iter().any(|view| 2 * views.iter().filter(|other| *other == view).count() > members)
}

fn restore(cluster: &mut SimCluster, host: usize, snapshots: Vec<Snapshot>) {
    cluster.world.mark("fault: a host restored");
    snapshots.into_iter().for_each(|snapshot| cluster.restore(snapshot));

    // The faults that a disk had when its snapshot was taken have ended since.
    for node in cluster.hosts().swap_remove(host) {
        let NodeId::Osd(at) = node else { continue };
        cluster.world.with_node(node, |node, _, _, _| node.osd().map(|osd| osd.slow(1)));
        cluster.with_disk(at, |disk, kv| {
            disk.set_flaky(Flaky::default());
            disk.misdirect_writes(0);
            disk.lose_writes(0);
            kv.set_flaky(0);
        });
    }
}

/// Whether each OSD that has lost writes has booted since the restore, which begins new intervals.
fn is_back(cluster: &mut SimCluster, then: &Identity, restored_in: Epoch) -> bool {
    let Some(map) = cluster.newest_map() else { return false };
    then.osds.iter().all(|(&id, store)| {
        map.osd(id).is_some_and(|info| info.up && (!store.has_pgs || info.up_from() > restored_in))
    })
}
