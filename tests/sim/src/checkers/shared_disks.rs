//! Losing one disk loses at most one replica: no up or acting set has two OSDs of a disk.

use nacre_maps::{OsdMap, shared_disk};
use std::collections::BTreeSet;

/// Checks every PG of one epoch.
pub fn check(map: &OsdMap) -> Result<(), String> {
    for (pg, place) in map.pgs().filter_map(|pg| Some((pg, map.pg(pg)?))) {
        for (name, osds) in [("up", &place.up), ("acting", &place.acting)] {
            let mut seen = BTreeSet::new();
            let mut disks = osds.iter().filter_map(|&osd| shared_disk(&map.osd(osd)?.uuid));
            if let Some(disk) = disks.find(|disk| !seen.insert(*disk)) {
                return Err(format!(
                    "shared disks: the {name} set {osds:?} of {pg} has two OSDs of disk {disk}"
                ));
            }
        }
    }
    Ok(())
}
