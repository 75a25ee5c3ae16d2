//! Links between the hosts of a combined run are cut by arbitrary graphs, for long enough that the
//! monitors choose between hosts. Half of the clients and metadata servers are cut with a host.
//!
//! Half of the cuts begin in a calm cluster, where the oracle of the drill says how many PGs must
//! take writes. After that verdict the cut stays, and the other faults go on.

use super::turn::{Checked, Turn};
use crate::checkers::shards;
use crate::cluster::{SERVERS, SimCluster};
use crate::network::NodeId;
use crate::partitions::graph::{self, Graph, Oracle};
use crate::partitions::{RESUME, RESUME_AT_LAST};
use crate::world::Node as _;
use nacre_maps::OsdMap;
use nacre_types::{OsdId, PgId};
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::time::Duration;

pub(super) const JUDGED: &str = "judged: the PGs that serve during a cut";
/// Longer than the heartbeat grace. Only a cut that lasts this long counts as one.
const CUT_MIN: Duration = Duration::from_secs(6);
const PROBE_LIMIT: Duration = Duration::from_secs(5);
/// The oracle tries every subset of hosts.
const JUDGED_HOSTS_MAX: usize = 12;

struct Cut {
    graph: Graph,
    is_one_link: bool,
    /// The clients and metadata servers that are on a host.
    guests: Vec<(NodeId, usize)>,
}

/// By PG: for each of its stripes, how many shards it needs and who has them.
type Stripes = BTreeMap<PgId, BTreeSet<(usize, Vec<OsdId>)>>;

pub(super) async fn run(mut turn: Turn) -> Checked {
    turn.pause(500, 20_000).await;
    while turn.control.now() + CUT_MIN < turn.until {
        cut_links(&mut turn).await.map_err(|why| format!("partitions: {why}"))?;
        turn.pause(2_000, 25_000).await;
    }
    Ok(())
}

async fn cut_links(turn: &mut Turn) -> Checked {
    let is_judged = turn.rng.chance(1, 2) && turn.begin_verdict().await;
    let actor = turn.actor;
    let hosts = move |cluster: &mut SimCluster| {
        Some(cluster.hosts()).filter(|hosts| hosts.len() > 1 && cluster.budget.is_free_for(actor))
    };
    let Some(hosts) = turn.retry(turn.until, hosts).await else {
        turn.end_verdict().await;
        return Ok(());
    };

    let cut = Rc::new(draw(turn, hosts.len()).await);
    let began = turn.control.now();
    turn.control.note(format!("the cut links are {:?}", cut.graph)).await;
    let applied = Rc::clone(&cut);
    turn.control.with(move |cluster| applied.apply(cluster)).await;
    if is_judged && hosts.len() <= JUDGED_HOSTS_MAX {
        judge(turn, &cut, hosts).await?;
    }
    turn.end_verdict().await;

    // The nemesis heals all links when a partition of its own ends, and growth adds daemons.
    let end = turn.control.now() + CUT_MIN + Duration::from_millis(turn.rng.below(15_000));
    let kept = Rc::clone(&cut);
    let keep = move |cluster: &mut SimCluster| {
        kept.apply(cluster);
        None::<()>
    };
    turn.retry(end.min(turn.until), keep).await;

    if turn.control.now().since(began) >= CUT_MIN {
        turn.mark("fault: hosts cut").await;
    }
    turn.control.note("the cut links work again".into()).await;
    turn.control.with(move |cluster| cut.end(cluster)).await;
    Ok(())
}

async fn draw(turn: &mut Turn, hosts: usize) -> Cut {
    let users = turn.control.with(|cluster| Vec::from_iter(cluster.users())).await;
    let rng = &mut turn.rng;
    let mut guests = Vec::new();
    for node in users.into_iter().chain((0..SERVERS).map(NodeId::Mds)) {
        let host = rng.below(hosts as u64) as usize;
        guests.extend(rng.chance(1, 2).then_some((node, host)));
    }

    let any = graph::draw(rng, hosts);
    let is_one_link = any.is_empty() || rng.chance(1, 2);
    let link = *rng.pick(&Vec::from_iter(graph::pairs(hosts))).expect("there are two hosts");
    let graph = if is_one_link { graph::direct(rng, &[link]) } else { any };
    Cut { graph, is_one_link, guests }
}

impl Cut {
    fn links(&self, cluster: &SimCluster) -> Vec<(NodeId, NodeId)> {
        let hosts = cluster.hosts();
        let nodes = |host: usize| {
            let guests = self.guests.iter().filter(move |guest| guest.1 == host);
            hosts.get(host).into_iter().flatten().copied().chain(guests.map(|guest| guest.0))
        };
        let between = |&(a, b)| nodes(a).flat_map(move |from| nodes(b).map(move |to| (from, to)));
        self.graph.iter().flat_map(between).collect()
    }

    fn apply(&self, cluster: &mut SimCluster) {
        cluster.budget.is_cut = true;
        for (from, to) in self.links(cluster) {
            if !cluster.world.network.is_cut(from, to) {
                cluster.world.network.cut(cluster.world.now, from, to);
            }
        }
        cluster.world.take_network_events();
    }

    fn end(&self, cluster: &mut SimCluster) {
        cluster.budget.is_cut = false;
        for (from, to) in self.links(cluster) {
            cluster.world.network.uncut(cluster.world.now, from, to);
        }
        cluster.world.take_network_events();
    }
}

/// Within the promised time, no other set of hosts may be better than the one that serves.
async fn judge(turn: &Turn, cut: &Cut, hosts: Vec<Vec<NodeId>>) -> Checked {
    let mons = turn.control.with(|cluster| cluster.mons).await;
    let limit = match (cut.is_one_link, mons) {
        // The link can take an OSD's only monitor with it. Its session ends after 3 s, it is marked
        // down after 9 s of silence, and its read lease then runs for 3.2 s: just over `RESUME`.
        (true, 1) => RESUME + PROBE_LIMIT,
        (true, _) => RESUME,
        (false, _) => RESUME_AT_LAST,
    };
    let deadline = turn.control.now() + limit;
    let sets = graph::connected_quorums(&hosts, &cut.graph);
    let before = turn.map().await.ok_or("no monitor runs")?;
    let stripes = turn.control.with(|cluster| stripes(cluster)).await;
    loop {
        let is_last = turn.control.now() + PROBE_LIMIT >= deadline;
        let served = turn.probe(&before, PROBE_LIMIT).await;
        let map = turn.map().await.ok_or("no monitor runs")?;
        let is_same = |pg| map.pg_members(pg) == before.pg_members(pg);
        let is_in_place = map.pgs().eq(before.pgs()) && map.pgs().all(is_same);
        let Some(served) = served.filter(|_| is_in_place) else {
            turn.mark("not judged: a pool filled up or moved during a cut").await;
            return Ok(());
        };

        // On coded pools, the monitors may give up a PG for the stripes of another.
        let up = up_osds(&map);
        let own_readable = readable(&stripes, &served, &up);
        let oracle = turn.control.with(move |cluster| Oracle::new(cluster, map)).await;
        let better = sets.iter().find_map(|osds| {
            let could = oracle.served_by(osds);
            let is_better =
                could.len() > served.len() && readable(&stripes, &could, osds) >= own_readable;
            is_better.then_some((osds, could.len()))
        });
        match better {
            None => {
                turn.mark(JUDGED).await;
                return Ok(());
            }
            Some((osds, count)) if is_last => {
                let (graph, served) = (&cut.graph, served.len());
                let what = format!(
                    "{served} PGs serve on {up:?}, not {count} on {osds:?}, {limit:?} \
                     after {graph:?}"
                );
                return Err(turn.stuck(what).await);
            }
            Some(_) => {}
        }
    }
}

fn up_osds(map: &OsdMap) -> BTreeSet<OsdId> {
    map.osds().filter(|(_, info)| info.up).map(|(id, _)| id).collect()
}

fn stripes(cluster: &SimCluster) -> Stripes {
    let mut all = Stripes::new();
    for osd in cluster.world.nodes.values().filter_map(|slot| slot.node.machine()) {
        for pg in osd.pgs().filter(|pg| pg.is_active()) {
            for stripe in shards::maps(osd, pg).into_iter().flat_map(|(_, map)| map.stripes) {
                let holders = stripe.shards.iter().map(|shard| shard.holder()).collect();
                all.entry(pg.id).or_default().insert((stripe.k, holders));
            }
        }
    }
    all
}

/// How many of the PGs can decode all their stripes from these OSDs.
fn readable(stripes: &Stripes, pgs: &BTreeSet<PgId>, osds: &BTreeSet<OsdId>) -> usize {
    let decodes = |(k, holders): &(usize, Vec<OsdId>)| {
        holders.iter().filter(|holder| osds.contains(holder)).count() >= *k
    };
    pgs.iter().filter(|pg| stripes.get(pg).into_iter().flatten().all(decodes)).count()
}
