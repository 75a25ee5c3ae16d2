//! Gives each selected blank disk an OSD, and says of every other disk why it has none.

use super::copies::{is_shared, wwn};
use super::osds::REPORT_DELAY;
use super::{Action, Planner, Workload, list};
use crate::report::{Disk, DiskState};
use crate::resources::DiskStatus;

const NO_QUORUM: &str = "waiting for a quorum of monitors";

impl Planner<'_> {
    pub(super) fn plan_disks(&mut self) {
        let (seen, mut silent) = (self.seen, Vec::new());
        for (name, node) in &seen.nodes {
            if node.report.is_none() && node.is_ready && node.is_allowed {
                silent.push(name);
            }
            for disk in node.report.iter().flat_map(|report| &report.disks) {
                let used = self.use_disk(name, disk);
                self.plan.disks.push(DiskStatus {
                    node: name.clone(),
                    path: disk.path.clone(),
                    size_bytes: disk.size_bytes,
                    osd: used.as_ref().ok().copied(),
                    reason: used.err(),
                });
            }
        }
        if !silent.is_empty() {
            self.waits.push(format!("waiting for the agent to list the disks of {}", list(silent)));
        }
        let listed = self.spec.storage.nodes.iter().map(|node| &node.name);
        let unknown =
            list(listed.filter(|name| !seen.nodes.get(*name).is_some_and(|node| node.is_allowed)));
        if !unknown.is_empty() {
            self.failures.push(format!(
                "spec.storage.nodes has nodes that do not exist, or that spec.placement excludes: {unknown}"
            ));
        }
        if self.is_creating_osds() {
            self.waits.push("creating OSDs".into());
        } else if seen.osds.is_empty() && seen.storage.is_some() {
            self.waits.push("waiting for a blank disk: status.disks says why none is used".into());
        }
    }

    pub(super) fn is_creating_osds(&self) -> bool {
        self.layout.is_creating_osds
            || self.plan.actions.iter().any(|action| matches!(action, Action::CreateOsd { .. }))
    }

    /// Returns the disk's OSD, or why it has none.
    fn use_disk(&mut self, node: &str, disk: &Disk) -> Result<u32, String> {
        match &disk.state {
            DiskState::Blank => self.use_blank(node, disk),
            DiskState::HasData(why) | DiskState::InUse(why) | DiskState::Unusable(why) => {
                Err(why.clone())
            }
            DiskState::Osd { fsid, id, uuid, .. } => {
                let wipe = format!(
                    "if its data is not needed, run `nacre device wipe {}` in the node's agent pod",
                    disk.path
                );
                if Some(fsid) != self.seen.fsid.as_ref() {
                    return Err(format!("it has osd.{id} of another cluster, {fsid}: {wipe}"));
                }
                let Some(storage) = &self.seen.storage else { return Ok(*id) };
                let state = storage.osds.get(id).filter(|state| state.uuid == *uuid);
                let state = state.ok_or(format!("it has osd.{id}, which was removed: {wipe}"))?;
                self.check_is_original(*id, node, disk)?;
                let is_misplaced = self.seen.osds.get(id).is_none_or(|osd| {
                    osd.down_for >= REPORT_DELAY && !self.has_disk(&osd.node, osd)
                });
                if is_misplaced && state.is_managed && !state.is_up && !self.is_removing_osds() {
                    let home = self.seen.osds.get(id).map_or(&state.host, |osd| &osd.node);
                    if self.is_silent(home) {
                        self.waits.push(format!(
                            "the disk of osd.{id} is on {node}, but its pod may still run on {home}, \
                             whose agent does not respond: repair that node, or power it off and \
                             delete it from Kubernetes"
                        ));
                        return Ok(*id);
                    }
                    let candidates = self.candidates(*id, uuid);
                    if candidates.len() > 1
                        && !candidates.iter().all(|other| is_shared(other, disk))
                    {
                        return Err(format!(
                            "several disks have osd.{id}: disconnect all but the one that ran last"
                        ));
                    }
                    if candidates.len() > 1 && self.first_node_for(disk, home) != Some(node) {
                        return Ok(*id);
                    }
                    self.wanted.remove(&Workload::Osd(*id));
                    self.waits.push(format!("moving osd.{id} to {node}"));
                    let (uuid, disk) = (uuid.clone(), disk.id.clone());
                    self.act(Action::AdoptOsd { id: *id, uuid, node: node.into(), disk });
                }
                Ok(*id)
            }
        }
    }

    fn use_blank(&mut self, node: &str, disk: &Disk) -> Result<u32, String> {
        let seen = self.seen;
        if !self.spec.storage.selects_disk(node, &disk.path, &disk.links) {
            return Err("spec.storage does not select it".into());
        }
        let storage = seen.storage.as_ref().ok_or(NO_QUORUM)?;
        for (&id, osd) in seen.osds.iter().filter(|(_, osd)| osd.node == node) {
            // After a reboot, the OSD's disk may have another name, and a blank one its former name.
            if osd.disk != disk.id || self.has_disk(node, osd) {
                continue;
            }
            if !self.osd_state(id).is_some_and(|state| state.has_been_up)
                || !self.has_lost_disk(osd)
            {
                return Ok(id);
            }
            if !storage.is_available {
                self.failures.push(format!(
                    "PGs are inactive, and {} on {node} may be the damaged disk of osd.{id}: \
                     reconnect that OSD's disk, or add a blank disk in another slot",
                    disk.path
                ));
                return Err(format!(
                    "it may be the damaged disk of osd.{id}, and is left alone until all PGs are active"
                ));
            }
        }
        if let Some(other) = self.user_elsewhere(node, disk) {
            return Err(format!("{other} has a disk with the same WWN, and uses it"));
        } else if !seen.nodes[node].is_allowed || self.layout.no_osds.contains(node) {
            return Err("spec.placement excludes its node".into());
        } else if !self.can_run_pods(node) {
            return Err("its node is cordoned or not ready".into());
        } else if self.desired.is_deleting {
            return Err("the cluster is being deleted".into());
        } else if self.is_removing_osds() {
            return Err("waiting until another OSD is removed".into());
        }
        self.act(Action::CreateOsd { node: node.into(), disk: disk.id.clone() });
        Err("its OSD is being created".into())
    }

    /// Whether a node exists, and may run pods that the operator cannot see.
    fn is_silent(&self, node: &str) -> bool {
        self.seen.nodes.get(node).is_some_and(|node| node.report.is_none())
    }

    fn same_disk_on(&self, node: &str, disk: &Disk) -> Option<&Disk> {
        self.report(node)?.disks.iter().find(|other| is_shared(other, disk))
    }

    /// Of the nodes that share a disk, the one that runs its OSD: `home`, or the first that can.
    fn first_node_for<'b>(&'b self, disk: &Disk, home: &'b str) -> Option<&'b str> {
        let usable = self
            .seen
            .nodes
            .iter()
            .filter(|(name, node)| node.is_allowed && self.can_run_pods(name));
        let mut nodes = std::iter::once(home).chain(usable.map(|(name, _)| name.as_str()));
        nodes.find(|node| self.same_disk_on(node, disk).is_some())
    }

    /// Another node that uses this blank disk, or is about to.
    fn user_elsewhere(&self, node: &str, disk: &Disk) -> Option<String> {
        wwn(disk)?;
        let is_user = |other: &&String| {
            let reported = self.same_disk_on(other, disk);
            let has_osd =
                self.seen.osds.values().any(|osd| osd.node == **other && osd.disk == disk.id);
            let creation = Action::CreateOsd { node: (*other).clone(), disk: disk.id.clone() };
            reported.is_some_and(|same| same.state != DiskState::Blank)
                || has_osd && (reported.is_some() || self.is_silent(other))
                || self.plan.actions.contains(&creation)
        };
        self.seen.nodes.keys().filter(|other| *other != node).find(is_user).cloned()
    }

    /// A new OSD could get the id of one whose objects still exist.
    fn is_removing_osds(&self) -> bool {
        self.plan.actions.iter().any(|action| matches!(action, Action::RemoveOsd { .. }))
    }
}
