//! An administrator who upgrades and downgrades daemons in any order, and keeps trying
//! `upgrade finish`. One OSD stays old, and is down when the level rises.
//!
//! The checker: no daemon of the first level ever holds an osdmap of a higher one.

use crate::cluster::SimCluster;
use crate::network::NodeId;
use crate::nodes::SimNode;
use crate::releases::daemons;
use crate::run::ask;
use nacre_admin::upgrade::Finish;
use nacre_types::{Instant, Level, Rng};
use std::time::Duration;

const STRAGGLER: usize = 0;
/// Calls of [`Upgrade::act`] for each action, on average.
const STEPS_PER_ACTION: u64 = 4;
const FINISH_ATTEMPTS: usize = 30;

pub struct Upgrade {
    rng: Rng,
    /// From then on daemons only go forward, until the level has risen.
    forward_from: Instant,
}

impl Upgrade {
    pub fn new(cluster: &SimCluster) -> Upgrade {
        let options = &cluster.world.options;
        let forward_from = cluster.world.now + options.safety / 3;
        Upgrade { rng: Rng::new(options.seed ^ 0x6c65_7665_6c73), forward_from }
    }

    /// Called at every step of the safety phase.
    pub fn act(&mut self, cluster: &mut SimCluster) -> Result<(), String> {
        check(cluster)?;
        if !self.rng.chance(1, STEPS_PER_ACTION) {
            return Ok(());
        }
        let is_raised = cluster.newest_map().is_some_and(|map| map.level() > Level::FIRST);
        let is_forward = !is_raised && cluster.world.now >= self.forward_from;
        let mut nodes: Vec<NodeId> = daemons(&cluster.world.options).collect();
        nodes.retain(|&id| id != NodeId::Osd(STRAGGLER) && cluster.world.is_up(id));
        if is_forward {
            cluster.crash_osd(STRAGGLER, false);
            nodes.retain(|id| cluster.world.releases.old.contains(id));
        } else if is_raised {
            cluster.world.mark("met: a level that rose under load");
            cluster.start_osd(STRAGGLER);
        }
        if let Some(&id) = self.rng.pick(&nodes) {
            let to_old = !is_forward && self.rng.chance(1, 2);
            install(cluster, id, to_old, self.rng.chance(1, 2));
        }
        cluster.as_admin(async |handle| drop(handle.ask(&Finish {}).await));
        Ok(())
    }

    pub fn install_everywhere(&mut self, cluster: &mut SimCluster) {
        for id in daemons(&cluster.world.options) {
            if cluster.world.releases.old.contains(&id) {
                install(cluster, id, false, self.rng.chance(1, 2));
            }
        }
    }
}

/// Kills a daemon and starts another release. If the old one refuses the store, the new one runs.
fn install(cluster: &mut SimCluster, id: NodeId, to_old: bool, power: bool) {
    let mut stored = Level::FIRST;
    match id {
        NodeId::Mon(at) => {
            cluster.crash_mon(at);
            cluster.start_mon(at);
            let mon = cluster.world.nodes.get_mut(&id).and_then(|slot| slot.node.mon());
            stored = mon.map_or(stored, |mon| mon.mon().store_level());
        }
        NodeId::Osd(at) => {
            cluster.crash_osd(at, power);
            cluster.with_disk(at, |disk, _| {
                stored = nacre_store::inspect(disk).map_or(stored, |found| found.level());
            });
            cluster.start_osd(at);
        }
        NodeId::Mds(at) => {
            cluster.crash_mds(at);
            cluster.start_mds(at);
        }
        NodeId::Client(_) => {}
    }
    cluster.world.releases.old.remove(&id);
    if to_old && stored == Level::FIRST {
        cluster.world.mark("fault: a downgrade");
        cluster.world.releases.old.insert(id);
    } else if to_old {
        cluster.world.mark("met: a store that the old release refuses");
    }
}

fn check(cluster: &SimCluster) -> Result<(), String> {
    for id in cluster.world.releases.old.iter().filter(|id| !matches!(id, NodeId::Client(_))) {
        let level = match cluster.world.nodes.get(id).map(|slot| &slot.node) {
            Some(SimNode::Mon(node)) => Some(node.mon().osdmap().level()),
            Some(SimNode::Osd(node)) => Some(node.osd().map().level()),
            Some(SimNode::Client(node)) => node.cluster.current_osdmap().map(|map| map.level()),
            _ => None,
        };
        if let Some(level) = level.filter(|&level| level > Level::FIRST) {
            return Err(format!("levels: {id} runs the old release with a map of level {level}"));
        }
    }
    Ok(())
}

/// In a healed cluster of new daemons, the upgrade can be finished.
pub fn finish(cluster: &mut SimCluster) -> Result<(), String> {
    let mut refusal = None;
    for _ in 0..if cluster.world.options.upgrade { FINISH_ATTEMPTS } else { 0 } {
        refusal = ask(cluster, Finish {}).err();
        cluster.run_for(Duration::from_secs(1));
        if refusal.is_none() {
            break;
        }
    }
    refusal.map_or(Ok(()), |why| Err(format!("levels: {why}")))
}
