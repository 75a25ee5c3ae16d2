//! OSDs that one failure takes together, although a rule with the failure domain `osd` counts each:
//! those of one host, and those whose data or index is on one physical disk.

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
    /// Numbers the groups of these OSDs.
    pub fn groups(
        self,
        crush: &CrushMap,
        disks: &BTreeMap<u64, Disks>,
        osds: impl Iterator<Item = OsdId>,
    ) -> BTreeMap<OsdId, i32> {
        let osds: Vec<OsdId> = osds.collect();
        let boot = |osd: &OsdId| Some(disks.get(&osd.0.into())?.names.first()?.rsplit_once('/')?.0);
        if self == Shared::Disk && osds.iter().any(|osd| boot(osd) != boot(&osds[0])) {
            // Names from different boots do not show that two disks differ.
            return osds.into_iter().map(|osd| (osd, 0)).collect();
        }
        let (mut groups, mut users) = (BTreeMap::new(), BTreeMap::new());
        for osd in osds {
            let own = osd.0 as i32;
            if self == Shared::Host {
                groups.insert(osd, crate::placement::parent(crush, own).map_or(own, |it| it.id));
                continue;
            }
            groups.insert(osd, own);
            for name in disks.get(&osd.0.into()).into_iter().flat_map(|disks| &disks.names) {
                let joined = groups[&*users.entry(name).or_insert(osd)];
                groups.values_mut().filter(|it| **it == joined).for_each(|it| *it = own);
            }
        }
        groups
    }
}
