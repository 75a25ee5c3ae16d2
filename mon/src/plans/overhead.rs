//! The part of a device that stores no data, mostly its journal. CRUSH weights include it, and
//! fullness does not. For an OSD without a report, it is estimated from one of similar size.

use crate::balancer::Usage;
use nacre_maps::OsdMap;
use std::collections::BTreeSet;

/// The device's bytes and the usable bytes of the OSDs that have reported.
pub(super) struct Overhead(BTreeSet<(u64, u64)>);

impl Overhead {
    pub fn of(map: &OsdMap, usage: &Usage<'_>) -> Overhead {
        let sizes =
            map.osds().filter_map(|(id, osd)| Some((osd.capacity_bytes, usage.space(id)?.1)));
        Overhead(sizes.filter(|(device, usable)| device >= usable).collect())
    }

    pub fn usable_bytes(&self, device_bytes: u64) -> u64 {
        device_bytes - self.estimate(device_bytes, |(device, _)| device)
    }

    pub fn device_bytes(&self, usable_bytes: u64) -> u64 {
        usable_bytes.saturating_add(self.estimate(usable_bytes, |(_, usable)| usable))
    }

    /// A smaller device has a smaller journal. That of a larger one soon reaches its limit.
    fn estimate(&self, bytes: u64, size: fn((u64, u64)) -> u64) -> u64 {
        let nearest = self.0.iter().copied().min_by_key(|&osd| size(osd).abs_diff(bytes));
        nearest.map_or(0, |osd @ (device, usable)| {
            let scaled = u128::from(device - usable) * u128::from(bytes.min(size(osd)));
            (scaled / u128::from(size(osd))) as u64
        })
    }
}
