//! What happens to those who serve files, and to those who have them mounted.

use crate::cluster::{SERVERS, SimCluster};
use crate::network::NodeId;
use nacre_types::{Instant, Rng};
use std::time::Duration;

/// How long a mount does not reach any metadata server. Some are shut out for it, others come back.
const CUT: std::ops::Range<u64> = 1..20;

/// The file system's own nemesis: it kills metadata servers and mounts, and cuts mounts off.
pub struct FileTrouble {
    rng: Rng,
    /// The mount that reaches everybody but the metadata servers, and until when.
    cut: Option<(NodeId, Instant)>,
}

impl FileTrouble {
    /// Takes the run's seed, and draws from a generator of its own.
    pub fn new(seed: u64) -> FileTrouble {
        FileTrouble { rng: Rng::new(seed ^ 0x0073_6572_7665), cut: None }
    }

    /// Answers a client that has crashed and is to mount anew.
    pub fn act(&mut self, cluster: &mut SimCluster) -> Option<NodeId> {
        let mut odds = 600;
        for at in 0..SERVERS {
            if cluster.world.is_up(NodeId::Mds(at)) {
                if self.rng.chance(1, 100) {
                    cluster.world.mark("fault: metadata server died");
                    cluster.crash_mds(at);
                    // Early answers are at stake where both are lost together.
                    odds = 8;
                }
            } else if self.rng.chance(1, 20) {
                cluster.start_mds(at);
            }
        }
        match self.cut {
            Some((_, until)) if cluster.world.now < until => {}
            Some(_) => self.reconnect(cluster),
            None if cluster.world.options.faults.partition && self.rng.chance(1, 60) => {
                self.cut_off(cluster);
            }
            None => {}
        }
        if !cluster.world.options.faults.crash || !self.rng.chance(1, odds) {
            return None;
        }
        let mount = *self.rng.pick(&cluster.mounts().collect::<Vec<_>>())?;
        cluster.world.mark("fault: mount died");
        cluster.world.kill(mount, self.rng.chance(1, 2));
        cluster.start_client(mount);
        Some(mount)
    }

    /// Ends the cut, if there is one, and starts the metadata servers that are down.
    pub fn heal(&mut self, cluster: &mut SimCluster) {
        self.reconnect(cluster);
        (0..SERVERS).for_each(|at| cluster.start_mds(at));
    }

    fn cut_off(&mut self, cluster: &mut SimCluster) {
        let scripted = cluster.scripted_clients().into_iter().filter(|&id| cluster.world.is_up(id));
        let mounts: Vec<NodeId> = cluster.mounts().chain(scripted).collect();
        let Some(&mount) = self.rng.pick(&mounts) else { return };
        let now = cluster.world.now;
        cluster.world.mark("fault: mount without servers");
        cluster.world.trace.note(now, format_args!("{mount} reaches no metadata server"));
        for server in (0..SERVERS).map(NodeId::Mds) {
            cluster.world.network.cut(now, mount, server);
            cluster.world.network.cut(now, server, mount);
        }
        cluster.world.take_network_events();
        let length = Duration::from_secs(self.rng.range(CUT.start, CUT.end));
        self.cut = Some((mount, now + length));
    }

    fn reconnect(&mut self, cluster: &mut SimCluster) {
        let Some((mount, _)) = self.cut.take() else { return };
        for server in (0..SERVERS).map(NodeId::Mds) {
            cluster.world.network.uncut(cluster.world.now, mount, server);
            cluster.world.network.uncut(cluster.world.now, server, mount);
        }
        cluster.world.take_network_events();
    }
}
