//! Whether each OSD's index of series says what its disk holds. It is exact after every
//! transaction, so also when a run ends.

use crate::cluster::SimCluster;
use crate::network::NodeId;
use nacre_osd::objects::series;

/// Compares index and store of each OSD that is up; the error names the first that differs.
pub fn check(cluster: &mut SimCluster) -> Result<(), String> {
    for at in cluster.osds.clone() {
        let slot = cluster.world.nodes.get_mut(&NodeId::Osd(at));
        let Some(node) = slot.and_then(|slot| slot.node.osd()) else { continue };
        let wrong = match series::difference(node.osd().store()) {
            Ok(wrong) => wrong,
            Err(error) => Some(error.to_string()),
        };
        if let Some(wrong) = wrong {
            return Err(format!("series: osd.{at}: {wrong}"));
        }
    }
    Ok(())
}
