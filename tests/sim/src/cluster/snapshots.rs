//! Snapshots of daemons, as a hypervisor takes and restores them.
//!
//! A machine cannot be cloned. For snapshots with memory, each daemon therefore has a twin that gets
//! the same events, until the snapshot takes it away.

use super::SimCluster;
use crate::network::NodeId;
use crate::nodes::{MonDisk, OsdDisk, SimNode};
use crate::world::Node as _;

enum Contents {
    Mon(usize, MonDisk),
    Osd(usize, Box<OsdDisk>),
    /// The process, and its run.
    Memory(SimNode, u64),
}

pub struct Snapshot {
    node: NodeId,
    contents: Contents,
    /// The monitors in its credential file, which is restored with it.
    mons: Option<Vec<usize>>,
}

impl SimCluster {
    /// A twin doubles the cost of its daemon, so a combined run has them on one host. `buggify`
    /// would send a twin another way than its daemon.
    pub(super) fn has_twin(&self, node: NodeId) -> bool {
        let options = &self.world.options;
        let is_chosen = self.host_of(node) == Some(self.budget.twinned_host);
        options.restores && !options.faults.buggify && (is_chosen || !options.is_combined())
    }

    /// `None` if the daemon does not run. Only its first snapshot in a run can have its memory.
    pub fn snapshot(&mut self, node: NodeId, with_memory: bool) -> Option<Snapshot> {
        let slot = self.world.nodes.get_mut(&node)?;
        let contents = match (node, &mut slot.node) {
            (NodeId::Mon(at), SimNode::Mon(mon)) => match mon.twin.take_if(|_| with_memory) {
                Some(twin) => Contents::Memory(SimNode::Mon(twin), slot.run),
                None => Contents::Mon(at, mon.disk_image()),
            },
            (NodeId::Osd(at), SimNode::Osd(osd)) => match osd.twin.take_if(|_| with_memory) {
                Some(twin) => Contents::Memory(SimNode::Osd(twin), slot.run),
                None => Contents::Osd(at, Box::new(osd.disk_image())),
            },
            _ => return None,
        };
        self.world.trace.note(self.world.now, format_args!("{node} has a snapshot taken"));
        Some(Snapshot { node, contents, mons: self.world.following.list(node) })
    }

    /// Replaces a daemon with its snapshot, and starts or resumes that.
    pub fn restore(&mut self, Snapshot { node, contents, mons }: Snapshot) {
        self.world.kill(node, false);
        self.world.following.restore_list(node, mons);
        self.world.trace.note(self.world.now, format_args!("{node} is restored"));
        match contents {
            Contents::Mon(at, disk) => {
                self.mon_disks.insert(at, disk);
                self.start_mon(at);
            }
            Contents::Osd(at, disk) => {
                self.osd_disks.insert(at, *disk);
                self.start_osd(at);
            }
            Contents::Memory(process, run) => {
                self.mon_disks.retain(|&at, _| node != NodeId::Mon(at));
                self.osd_disks.retain(|&at, _| node != NodeId::Osd(at));
                self.world.mark("fault: restored with memory");
                if let (Some(osd), Some(map)) = (process.machine(), self.newest_map()) {
                    let config = osd.config();
                    self.world.resumed.insert(config.id, (config.instance, map.epoch()));
                }
                self.world.resume(node, process, run);
            }
        }
    }
}
