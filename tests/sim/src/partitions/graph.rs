//! Graphs of cut links between hosts, and the oracle that says what the best hosts could serve.

use crate::cluster::SimCluster;
use crate::network::NodeId;
use crate::world::Node as _;
use nacre_maps::OsdMap;
use nacre_types::{Epoch, OsdId, PgId, Rng};
use std::collections::{BTreeMap, BTreeSet};

/// The cut links, each from one host to another.
pub type Graph = BTreeSet<(usize, usize)>;

pub fn pairs(hosts: usize) -> impl Iterator<Item = (usize, usize)> {
    (0..hosts).flat_map(|a| (0..a).map(move |b| (a, b)))
}

/// Cuts all these links in one direction, in the other, or in both.
pub fn direct(rng: &mut Rng, links: &[(usize, usize)]) -> Graph {
    let ways = [0..1, 1..2, 0..2, 0..2][rng.below(4) as usize].clone();
    links.iter().flat_map(|&(a, b)| [(a, b), (b, a)][ways.clone()].to_vec()).collect()
}

pub fn draw(rng: &mut Rng, hosts: usize) -> Graph {
    let (percent, mut graph) = (rng.range(15, 55), Graph::new());
    for link in pairs(hosts) {
        if rng.chance(percent, 100) {
            graph.extend(direct(rng, &[link]));
        }
    }
    graph
}

/// The OSDs of each set of hosts that is fully connected and has a majority of the monitors.
pub fn connected_quorums(hosts: &[Vec<NodeId>], graph: &Graph) -> Vec<BTreeSet<OsdId>> {
    let is_mon = |node: &&NodeId| matches!(node, NodeId::Mon(_));
    let osd = |node: &NodeId| match node {
        NodeId::Osd(at) => Some(OsdId(*at as u32)),
        _ => None,
    };
    let mons = hosts.iter().flatten().filter(is_mon).count();
    let osds_of = |set: u32| {
        let has = |host: usize| set >> host & 1 == 1;
        let nodes = || hosts.iter().enumerate().filter(|(at, _)| has(*at)).flat_map(|it| it.1);
        let is_connected = !graph.iter().any(|&(a, b)| has(a) && has(b));
        let has_quorum = 2 * nodes().filter(is_mon).count() > mons;
        (is_connected && has_quorum).then(|| nodes().filter_map(osd).collect())
    };
    (0..1 << hosts.len()).filter_map(osds_of).collect()
}

/// Knows which OSDs have the last writes of each PG.
pub struct Oracle {
    map: OsdMap,
    started: BTreeMap<(PgId, OsdId), Epoch>,
}

impl Oracle {
    pub fn new(cluster: &SimCluster, map: OsdMap) -> Oracle {
        let osds = cluster.world.nodes.values().filter_map(|slot| slot.node.machine());
        let copies = osds.flat_map(|osd| osd.pgs());
        let started = copies.map(|pg| ((pg.id, pg.me), pg.info.last_epoch_started)).collect();
        Oracle { map, started }
    }

    /// The PGs that could take writes with only these OSDs.
    pub fn served_by(&self, osds: &BTreeSet<OsdId>) -> BTreeSet<PgId> {
        let map = &self.map;
        let serves = |&pg: &PgId| {
            let min_size = map.pool(pg.pool).map_or(0, |pool| pool.min_size as usize);
            let start = |osd: &OsdId| self.started.get(&(pg, *osd));
            let inside = || map.pg_members(pg).iter().filter(|osd| osds.contains(osd));
            inside().count() >= min_size
                && inside().map(start).max() == map.pg_members(pg).iter().map(start).max()
        };
        map.pgs().filter(|&pg| map.coded_pg(pg).is_none()).filter(serves).collect()
    }
}
