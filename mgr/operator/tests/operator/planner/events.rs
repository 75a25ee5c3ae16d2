//! What users and failures do. Any number of nodes may be down, but permanent losses happen only
//! while a quorum and the data would survive them.

use std::collections::BTreeMap;
use std::time::Duration;

use nacre_operator::planner::Resource;
use nacre_operator::report::{Disk, DiskState};
use nacre_operator::resources::ObjectStoreUserSpec;

use super::world::{BAD_IMAGE, REPLICAS, World, holds, resource};

#[derive(Clone, Copy, Debug)]
pub enum Event {
    NodeJoins,
    NodeStops,
    NodeIsDestroyed,
    Taint,
    Drain,
    NodesReturn,
    DirectoryIsLost,
    BlankDisk,
    DiskWithData,
    ForeignOsd,
    DiskIsPulled,
    DiskIsReplaced,
    DiskIsMoved,
    DisksAreRenamed,
    NewImage,
    BadImage,
    ForcedUpgrades,
    MonitorCount,
    AddOns,
    Filesystem,
    ObjectStore,
    DeploymentIsDeleted,
    OperatorRestarts,
}
use Event::*;

/// Some are listed twice, to make them more likely.
pub const EVENTS: &[Event] = &[
    NodeJoins,
    NodeStops,
    NodeStops,
    NodeIsDestroyed,
    Taint,
    Drain,
    Drain,
    NodesReturn,
    NodesReturn,
    DirectoryIsLost,
    BlankDisk,
    DiskWithData,
    ForeignOsd,
    DiskIsPulled,
    DiskIsReplaced,
    DiskIsMoved,
    DisksAreRenamed,
    NewImage,
    NewImage,
    BadImage,
    ForcedUpgrades,
    MonitorCount,
    AddOns,
    Filesystem,
    ObjectStore,
    DeploymentIsDeleted,
    OperatorRestarts,
];

/// Creates the resource, or deletes it if it exists.
fn toggle<S>(resources: &mut BTreeMap<String, Resource<S>>, spec: S) {
    resources.entry("x".into()).and_modify(|it| it.is_deleting = true).or_insert(resource(spec));
}

impl World {
    pub fn happen(&mut self, event: Event, node: usize) {
        let node = &format!("n{}", node % self.machines.len());
        if self.machines[node].is_destroyed {
            return;
        }
        self.history.push(format!("--- {event:?} {node}"));
        let is_expendable = self.is_expendable(node);
        let spec = &mut self.desired.cluster;
        match event {
            NodeIsDestroyed | DirectoryIsLost | DiskIsPulled | DiskIsReplaced if !is_expendable => {
            }
            NodeJoins => self.add_node(),
            NodeStops => self.machine(node).is_up = false,
            NodeIsDestroyed => {
                spec.remove_osds_if_out_and_safe_to_remove = true;
                let machine = self.machine(node);
                (machine.is_up, machine.is_destroyed) = (false, true);
                machine.contents = Default::default();
            }
            Drain => self.machine(node).is_cordoned = true,
            Taint => self.machine(node).taint = Some("reserved".into()),
            NodesReturn => self.restore_nodes(),
            DirectoryIsLost => self.machine(node).contents.data_dir = Default::default(),
            BlankDisk => self.add_disk(node, DiskState::Blank),
            DiskWithData => self.add_disk(node, DiskState::HasData("it has ext4".into())),
            ForeignOsd => {
                let (fsid, uuid) = ("theirs".into(), "theirs".into());
                self.add_disk(node, DiskState::Osd { fsid, id: 0, uuid, ready: true });
            }
            DiskIsPulled => _ = self.machine(node).contents.disks.pop(),
            DiskIsReplaced => {
                self.machine(node).contents.disks.pop();
                self.add_disk(node, DiskState::Blank);
            }
            DiskIsMoved => {
                let other = format!("n{}", self.random(self.machines.len()));
                if self.machines[&other].is_up
                    && let Some(disk) = self.machine(node).contents.disks.pop()
                {
                    self.add_disk(&other, disk.state);
                }
            }
            DisksAreRenamed => {
                let disks = std::mem::take(&mut self.machine(node).contents.disks);
                disks.into_iter().rev().for_each(|disk| self.add_disk(node, disk.state));
            }
            NewImage => self.image = self.random(3) as u32,
            BadImage => self.image = BAD_IMAGE,
            ForcedUpgrades => spec.continue_upgrade_after_checks_even_if_not_healthy ^= true,
            MonitorCount => spec.mon.count = if spec.mon.count == 3 { 5 } else { 3 },
            AddOns => {
                spec.dashboard.enabled ^= true;
                spec.toolbox.enabled ^= true;
            }
            Filesystem => toggle(&mut self.desired.filesystems, Default::default()),
            ObjectStore if self.desired.stores.len() != self.desired.users.len() => {}
            ObjectStore => {
                toggle(&mut self.desired.stores, Default::default());
                toggle(&mut self.desired.users, ObjectStoreUserSpec { store: "x".into() });
            }
            DeploymentIsDeleted => {
                let chosen = self.pods.keys().nth(self.random(self.pods.len() + 1)).cloned();
                self.pods.retain(|workload, _| Some(workload) != chosen.as_ref());
            }
            OperatorRestarts => {
                self.records.monitors.values_mut().for_each(|mon| mon.out_for = Duration::ZERO);
                self.records.osds.values_mut().for_each(|osd| osd.down_for = Duration::ZERO);
            }
        }
    }

    fn is_expendable(&self, node: &str) -> bool {
        let others = || self.machines.values().map(|it| &it.contents).filter(|it| it.node != node);
        let survives = |id: &u32| {
            others().flat_map(|it| &it.disks).any(|disk| holds(disk, &self.storage.osds[id].uuid))
        };
        let members = &self.storage.monitors;
        let safe = members.keys().filter(|name| {
            self.votes(name) && others().any(|it| it.data_dir.monitors.contains(name))
        });
        2 * safe.count() > members.len() && self.copies.iter().all(|osds| osds.iter().any(survives))
    }

    fn restore_nodes(&mut self) {
        for machine in self.machines.values_mut() {
            (machine.is_up, machine.is_cordoned) = (!machine.is_destroyed, false);
            machine.taint = None;
        }
    }

    /// Provides what the specs need: a working image, and enough nodes with disks.
    pub fn repair(&mut self) {
        self.history.push("--- repair".into());
        self.restore_nodes();
        if self.image == BAD_IMAGE {
            self.image = 0;
        }
        let is_usable = |disk: &Disk| {
            disk.state == DiskState::Blank
                || self.storage.osds.values().any(|osd| osd.is_up && holds(disk, &osd.uuid))
        };
        let nodes = self.machines.values().filter(|it| it.contents.disks.iter().any(is_usable));
        for _ in nodes.count()..REPLICAS.max(self.desired.cluster.mon.count as usize) {
            self.add_node();
        }
    }
}
