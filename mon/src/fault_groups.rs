//! OSDs that one failure takes together, although a rule with the failure domain `osd` counts each:
//! those of one host, and those whose data or index is on one physical disk.
//!
//! ```text
//!  osd.0   osd.1   osd.2   osd.3      Sharing a disk is transitive: osd.0 and osd.2 have none in
//!      \   /   \   /         |        common, but osd.1 joins them. The groups are {0, 1, 2}
//!       sda     sdb         sdc       and {3}.
//! ```

use crate::draft::Draft;
use crate::service::movement::{Record, Table};
use nacre_crush::CrushMap;
use nacre_types::{Feature, OsdId};
use nacre_wire::messages::OsdBoot;
use std::collections::BTreeMap;

const DISKS_MAX: usize = 32;
const NAME_BYTES_MAX: usize = 96;

/// By OSD: the disks that it depended on at its last start.
#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct Disks {
    /// Each is `HOST/BOOT/NAME`.
    #[prost(string, repeated, tag = "1")]
    pub names: Vec<String>,
}

impl Record for Disks {
    const TABLE: Table = Table::Disks;
}

/// Records the disks of an OSD that has just been marked up.
pub(crate) fn record_disks(draft: &mut Draft<'_>, boot: &OsdBoot) {
    let Some(info) = draft.osd(OsdId(boot.osd)).filter(|_| draft.has(Feature::FaultGroups)) else {
        return;
    };

    let given = boot.metadata.get(OsdBoot::DISKS).map_or("", String::as_str).split_whitespace();
    let valid = given.filter(|name| name.len() <= NAME_BYTES_MAX).take(DISKS_MAX);
    let names: Vec<String> = valid.map(|name| format!("{}/{name}", info.host)).collect();
    draft.set_record(boot.osd.into(), (!names.is_empty()).then_some(Disks { names }));
}

/// What no PG may have all its replicas on.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Shared {
    Disk,
    Host,
}

impl Shared {
    /// Numbers the groups of these OSDs. Only the equality of two numbers has a meaning.
    pub fn groups(
        self,
        crush: &CrushMap,
        disks: &BTreeMap<u64, Disks>,
        osds: impl Iterator<Item = OsdId>,
    ) -> BTreeMap<OsdId, i32> {
        match self {
            Shared::Host => osds.map(|osd| (osd, host_group(crush, osd))).collect(),
            Shared::Disk => disk_groups(disks, &Vec::from_iter(osds)),
        }
    }
}

/// The ID of the OSD's CRUSH bucket. An OSD outside the tree is a group by itself.
fn host_group(crush: &CrushMap, osd: OsdId) -> i32 {
    let item = osd.0 as i32;
    crate::placement::parent(crush, item).map_or(item, |bucket| bucket.id)
}

fn disk_groups(disks: &BTreeMap<u64, Disks>, osds: &[OsdId]) -> BTreeMap<OsdId, i32> {
    let names = |osd: OsdId| disks.get(&osd.0.into()).map_or(&[][..], |disks| &disks.names);

    // The kernel may name a disk differently after each boot. Names from different boots therefore
    // do not show that two disks differ, and all OSDs count as one group.
    let boot = |osd: OsdId| Some(names(osd).first()?.rsplit_once('/')?.0);
    if osds.iter().any(|&osd| boot(osd) != boot(osds[0])) {
        return osds.iter().map(|&osd| (osd, 0)).collect();
    }

    // Each OSD begins a group, which absorbs the group of every earlier user of one of its disks.
    let mut groups = BTreeMap::new();
    let mut first_users = BTreeMap::new();
    for &osd in osds {
        let own = osd.0 as i32;
        groups.insert(osd, own);
        for name in names(osd) {
            let first_user = *first_users.entry(name).or_insert(osd);
            let absorbed = groups[&first_user];
            for group in groups.values_mut().filter(|group| **group == absorbed) {
                *group = own;
            }
        }
    }
    groups
}
