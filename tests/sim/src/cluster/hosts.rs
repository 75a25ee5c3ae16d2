//! Which daemons share a host, for the faults that strike a host as a whole.

use super::SimCluster;
use crate::network::NodeId;

impl SimCluster {
    /// `None` for clients, metadata servers, and a monitor that the nemesis has added for a while.
    pub(crate) fn host_of(&self, node: NodeId) -> Option<usize> {
        match node {
            NodeId::Mon(at) => (at < self.mons).then_some(at),
            NodeId::Osd(at) => Some(crate::growth::host_of(&self.world.options, at)),
            NodeId::Client(_) | NodeId::Mds(_) => None,
        }
    }

    /// The monitors and OSDs of each host, whether they run or not.
    pub(crate) fn hosts(&self) -> Vec<Vec<NodeId>> {
        let osds = self.osds.iter().copied().map(NodeId::Osd);
        let mut hosts = Vec::new();
        for node in (0..self.mons).map(NodeId::Mon).chain(osds) {
            let host = self.host_of(node).expect("these daemons have a host");
            hosts.resize(hosts.len().max(host + 1), Vec::new());
            hosts[host].push(node);
        }
        hosts
    }

    /// A daemon loses its power and its disk. Nothing can start it until it has another.
    pub(crate) fn take_disk(&mut self, node: NodeId) {
        self.world.kill(node, false);
        self.mon_disks.retain(|&at, _| node != NodeId::Mon(at));
        self.osd_disks.retain(|&at, _| node != NodeId::Osd(at));
    }
}
