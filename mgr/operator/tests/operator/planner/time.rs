//! What happens by itself, each after a random delay: pods start, maps follow, and PGs recover.

use std::time::Duration;

use nacre_operator::planner::Workload;
use nacre_operator::report::DiskState;

use super::world::{BAD_IMAGE, FSID, MIN_SIZE, REPLICAS, World, holds};

const TICK: Duration = Duration::from_secs(10);
const DOWN_OUT_INTERVAL: Duration = Duration::from_mins(2);
const PGS: usize = 4;

impl World {
    pub fn tick(&mut self) {
        for machine in self.machines.values_mut().filter(|machine| machine.is_up) {
            machine.report = machine.contents.clone();
            if self.is_erasing {
                let contents = &mut machine.contents;
                contents.disks.retain(
                    |disk| !matches!(&disk.state, DiskState::Osd { fsid, .. } if fsid == FSID),
                );
                contents.destroyed = Some(FSID.into());
            }
        }
        for (workload, mut pod) in self.pods.clone() {
            let machine = pod.node.as_ref().map(|node| &self.machines[node]);
            let may_start = machine
                .is_none_or(|machine| !machine.is_cordoned && machine.taint.is_none())
                && self.random(2) == 0;
            pod.is_running = (pod.is_running || may_start)
                && pod.image != BAD_IMAGE
                && machine.is_none_or(|machine| machine.is_up)
                && match &workload {
                    Workload::Mon(name) => self.open_directory(name),
                    Workload::Osd(id) => {
                        (pod.is_running || self.has_quorum()) && self.open_disk(*id)
                    }
                    _ => true,
                };
            pod.has_started |= pod.is_running;
            self.pods.insert(workload, pod);
        }
        if self.has_quorum() {
            self.update_monmap();
            self.update_osdmap();
            self.recover();
        }
    }

    fn open_directory(&mut self, name: &String) -> bool {
        let monitor = self.records.monitors[name].clone();
        let is_member = self.storage.monitors.contains_key(name);
        let directory = &mut self.machine(&monitor.node).contents.data_dir;
        if is_member && !monitor.has_joined && !directory.monitors.contains(name) {
            directory.fsid = Some(FSID.into());
            directory.monitors.push(name.clone());
        }
        is_member && directory.monitors.contains(name)
    }

    fn open_disk(&mut self, id: u32) -> bool {
        let osd = self.records.osds[&id].clone();
        let state = self.storage.osds.get(&id).filter(|state| state.uuid == osd.uuid);
        let Some(is_new) = state.map(|state| !state.has_been_up) else { return false };
        let disks = &mut self.machine(&osd.node).contents.disks;
        if disks.iter().any(|disk| holds(disk, &osd.uuid)) {
            return self.outdated_osd.as_ref() != Some(&osd.uuid);
        }
        let blank =
            disks.iter_mut().find(|disk| disk.id == osd.disk && disk.state == DiskState::Blank);
        if let Some(disk) = blank.filter(|_| is_new) {
            disk.state = DiskState::Osd { fsid: FSID.into(), id, uuid: osd.uuid, ready: true };
        }
        false
    }

    fn update_monmap(&mut self) {
        for (name, mut monitor) in self.records.monitors.clone() {
            if self.runs(&Workload::Mon(name.clone())) && self.random(2) == 0 {
                self.storage.monitors.insert(name.clone(), true);
            }
            let votes = self.votes(&name);
            monitor.has_joined |= votes;
            monitor.out_for = if votes { Duration::ZERO } else { monitor.out_for + TICK };
            self.records.monitors.insert(name, monitor);
        }
    }

    fn update_osdmap(&mut self) {
        for (id, mut state) in self.storage.osds.clone() {
            state.is_up = self.runs(&Workload::Osd(id)) || state.is_up && self.random(3) == 0;
            state.has_been_up |= state.is_up;
            state.is_in |= state.is_up;
            if self.runs(&Workload::Osd(id)) {
                state.host.clone_from(&self.records.osds[&id].node);
            }
            if let Some(osd) = self.records.osds.get_mut(&id) {
                osd.age += TICK;
                osd.down_for = if state.is_up { Duration::ZERO } else { osd.down_for + TICK };
                state.is_in &= osd.down_for < DOWN_OUT_INTERVAL || self.storage.in_maintenance;
            }
            self.storage.osds.insert(id, state);
        }
    }

    fn recover(&mut self) {
        let all_run = |pg| self.running(&self.placement(pg)).len() == REPLICAS;
        if self.copies.is_empty() && self.storage.pools.contains_key("rbd") && (0..PGS).all(all_run)
        {
            self.copies = (0..PGS).map(|pg| self.placement(pg)).collect();
        }
        for pg in 0..self.copies.len() {
            let sources = self.running(&self.copies[pg]);
            // Clients keep writing, so a copy that is down becomes stale.
            if sources.len() >= MIN_SIZE {
                self.copies[pg] = self.up(&self.copies[pg]);
            }
            if !sources.is_empty() && self.random(2) == 0 {
                let targets = self.running(&self.placement(pg));
                if targets.len() == REPLICAS {
                    self.copies[pg].clear();
                }
                self.copies[pg].extend(targets);
            }
        }
    }
}
