//! What the planner knows of zones and claims, for which its released inputs have no place.

use std::collections::{BTreeMap, BTreeSet};

/// The default is a cluster on the nodes' own disks, without zones.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct Layout {
    /// The nodes that the placement of monitors excludes.
    pub no_monitors: BTreeSet<String>,
    /// The same for OSDs.
    pub no_osds: BTreeSet<String>,
    /// The zone of each node that has one.
    pub zones: BTreeMap<String, String>,
    /// The most monitors in each zone. If it is not empty, other zones get none.
    pub monitor_quotas: BTreeMap<String, u32>,
    /// Whether a claim has yet to get its OSD.
    pub is_creating_osds: bool,
    /// In a stretch cluster, the size of all pools, or 0 until it has its sites.
    pub stretched_size: Option<u32>,
    /// For the pools that need their own CRUSH rule: its failure domain and how many of those have
    /// OSDs, or why the pool cannot have that rule.
    pub pools: BTreeMap<String, Result<(String, u32), String>>,
    /// What new pools wait for.
    pub pools_wait_for: Option<String>,
}

impl Layout {
    pub(super) fn zone_of(&self, node: &str) -> Option<&String> {
        self.zones.get(node)
    }

    /// How many of `nodes` are in the zone of `node`. It is 0 for a node without a zone.
    pub(super) fn zone_load(&self, node: &str, nodes: &[&str]) -> usize {
        let zone = self.zone_of(node);
        nodes.iter().filter(|other| zone.is_some() && self.zone_of(other) == zone).count()
    }

    /// Whether `node` may get a monitor beside those on `taken`.
    pub(super) fn admits_monitor(&self, node: &str, taken: &[&str]) -> bool {
        let quota = self.zone_of(node).and_then(|zone| self.monitor_quotas.get(zone));
        let has_room = quota.is_some_and(|&quota| self.zone_load(node, taken) < quota as usize);
        !self.no_monitors.contains(node) && (has_room || self.monitor_quotas.is_empty())
    }
}
