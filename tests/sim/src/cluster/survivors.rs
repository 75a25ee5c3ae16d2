//! What `nacre mon force-quorum` and `nacre recover` do to a simulated cluster.

use super::SimCluster;
use crate::network::{NodeId, mon_name};
use crate::nodes::MonDisk;
use nacre_mon::{OpenError, RecoveryKey, StateCopy, Survivor};
use nacre_types::OsdId;
use nacre_wire::messages::Maps;

fn text(error: OpenError) -> String {
    error.to_string()
}

impl SimCluster {
    /// Stops a monitor and makes it the only one. It is not started.
    pub fn force_quorum(&mut self, at: usize) -> Result<(), String> {
        self.crash_mon(at);
        let disk = self.mon_disks.remove(&at).ok_or("it has no store")?;
        let survivor = Survivor::open(disk.scan()).map_err(text)?;
        self.leave_alone(at, survivor, disk)
    }

    /// Rebuilds a monitor from an OSD's copy of the state, as the only one. It is not started.
    pub fn recover_mon(&mut self, at: usize, sealed: &[u8]) -> Result<(), String> {
        let copy = StateCopy::open(sealed, &RecoveryKey::of("")).map_err(text)?;
        let survivor = Survivor::from_copy(copy, &mon_name(at)).map_err(text)?;
        self.drop_mon(at);
        self.leave_alone(at, survivor, MonDisk::default())
    }

    fn leave_alone(
        &mut self,
        at: usize,
        mut survivor: Survivor,
        mut disk: MonDisk,
    ) -> Result<(), String> {
        let (running, silent): (Vec<usize>, Vec<usize>) =
            self.osds.iter().partition(|&&osd| self.osd_is_up(osd));
        for osd in self.world.nodes.values_mut().filter_map(|slot| slot.node.osd()) {
            let maps = Maps { osdmap: Some(osd.osd().map().encode()), ..Maps::default() };
            survivor.catch_up(&maps).map_err(|error| error.to_string())?;
        }
        let removed: Vec<OsdId> = silent.iter().map(|&osd| OsdId(osd as u32)).collect();
        disk.apply(survivor.into_writes(&removed, self.world.wall_ms()).map_err(text)?);
        silent.into_iter().for_each(|osd| self.destroy_osd(osd));
        let announcement = Survivor::open(disk.scan()).map_err(text)?.announcement();
        for osd in running {
            self.world.announce(NodeId::Osd(osd), &announcement);
        }
        self.mon_disks.insert(at, disk);
        Ok(())
    }
}
