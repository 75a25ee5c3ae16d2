//! Pools get more PGs in uneven steps, beside all other faults. Where power may fail, it also fails
//! while an OSD stores a split. An OSD that was down may find the maps of its splits trimmed.

use super::{End, Nemesis};
use crate::cluster::SimCluster;
use crate::network::NodeId;
use crate::world::{Input, Node as _, entity};
use nacre_admin::pool;
use nacre_types::{Instant, PoolId, Rng};
use nacre_wire::messages::Maps;
use nacre_wire::{Packet, Peer, SessionId};
use std::collections::BTreeMap;
use std::time::Duration;

/// Commands in a run, on average.
const STEPS: u32 = 12;
const PG_NUMS_MAX: [u32; 4] = [11, 16, 27, 64];
/// How long a power cut waits for its OSD to learn of the split.
const AMBUSH: Duration = Duration::from_secs(1);

pub(super) struct Splits {
    rng: Rng,
    next_at: Instant,
    pg_num_max: u32,
    targets: BTreeMap<PoolId, u32>,
}

impl Splits {
    pub(super) fn new(seed: u64) -> Splits {
        let mut rng = Rng::new(seed ^ 0x7370_6c69_7473);
        let pg_num_max = *rng.pick(&PG_NUMS_MAX).expect("not empty");
        Splits { rng, next_at: Instant::ZERO, pg_num_max, targets: BTreeMap::new() }
    }
}

fn pg_num_at(cluster: &mut SimCluster, osd: usize, pool: PoolId) -> Option<u32> {
    let node = cluster.world.nodes.get_mut(&NodeId::Osd(osd))?.node.osd()?;
    Some(node.osd().map().pool(pool)?.pg_num)
}

impl Nemesis {
    pub(super) fn tend_splits(&mut self, cluster: &mut SimCluster) {
        let (now, faults) = (cluster.world.now, cluster.world.options.faults);
        if !faults.split
            || now < self.splits.next_at
            || self.is_held(now)
            || cluster.budget.is_held()
        {
            return;
        }
        let Splits { rng, next_at, pg_num_max, targets } = &mut self.splits;
        *next_at = now + cluster.world.options.safety / STEPS * rng.below(200) as u32 / 100;
        let Some(map) = cluster.newest_map() else { return };
        let pools = Vec::from_iter(map.pools().filter(|(_, pool)| pool.shards_of().is_none()));
        let Some(&(id, pool)) = rng.pick(&pools) else { return };
        let target = targets.entry(id).or_insert(pool.pg_num);
        if *target >= *pg_num_max {
            return;
        }
        let more = 1 + rng.below((*target).min(*pg_num_max / 4).into()) as u32;
        *target = (*target + more).min(*pg_num_max);
        let (val, cuts_power) = (target.to_string().into(), faults.power && rng.chance(1, 3));
        cluster.world.mark("fault: split");
        self.order(
            cluster,
            pool::Set { pool: pool.name.clone(), var: "pg_num".into(), val, yes: true },
        );
        if cuts_power {
            self.cut_power_in_split(cluster, id);
        }
    }

    /// Gives a starting OSD the newest map whole, as a peer does that has trimmed those before it.
    pub(super) fn skip_maps_of_splits(&mut self, cluster: &mut SimCluster, osd: usize) {
        // Always the same OSD: a PG whose copies have all missed maps can need an operator.
        if !cluster.world.options.faults.split || osd != 0 {
            return;
        }
        let Some(map) = cluster.newest_map() else { return };
        if map
            .pools()
            .all(|(id, pool)| pg_num_at(cluster, osd, id).is_none_or(|known| known >= pool.pg_num))
        {
            return;
        }
        let maps = Maps { fsid: map.fsid().into(), osdmap: Some(map.encode()), ..Maps::default() };
        let from = Peer { session: SessionId(u64::MAX), entity: entity(NodeId::Osd(osd)) };
        let input = Input::Packet { from, packet: Packet::new(map.epoch(), maps) };
        cluster.world.with_node(NodeId::Osd(osd), |node, now, wall_ms, out| {
            node.handle(now, wall_ms, input, out)
        });
    }

    fn cut_power_in_split(&mut self, cluster: &mut SimCluster, pool: PoolId) {
        let Some(osd) = self.some_osd(cluster) else { return };
        let (before, until) = (pg_num_at(cluster, osd, pool), cluster.world.now + AMBUSH);
        let write = cluster.world.options.disk_latency_mean.max(Duration::from_micros(100));
        while pg_num_at(cluster, osd, pool) == before {
            if cluster.world.now >= until || cluster.world.failure.is_some() {
                return;
            }
            cluster.run_for(write);
        }
        cluster.run_for(write * self.splits.rng.below(4) as u32);
        cluster.world.mark("fault: power during a split");
        self.crash(cluster, osd, true);
        let outage = Duration::from_millis(self.splits.rng.range(100, 1000));
        self.ends.push((cluster.world.now + outage, End::StartOsd(osd)));
    }
}
