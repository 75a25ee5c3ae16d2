//! The effect of each action on the model, complete or interrupted after its first write.

use nacre_operator::planner::{Action, Monitor, Osd, OsdState, Workload};
use nacre_operator::resources::Kind;

use super::world::{FSID, MIN_SIZE, Pod, World};

impl World {
    pub fn execute(&mut self, action: &Action, completes: bool) {
        match action.clone() {
            Action::Bootstrap(places) => {
                self.storage.monitors = places.keys().map(|name| (name.clone(), true)).collect();
                let record = |(name, node)| (name, Monitor { node, ..Monitor::default() });
                self.records.monitors = places.into_iter().map(record).collect();
                if completes {
                    self.records.fsid = Some(FSID.into());
                }
            }
            Action::AddMon { name, node } => {
                let record = Monitor { node, ..Monitor::default() };
                self.records.monitors.entry(name.clone()).or_insert(record);
                if completes {
                    self.storage.monitors.entry(name).or_insert(false);
                }
            }
            Action::RemoveMon(name) => {
                self.storage.monitors.remove(&name);
                if completes {
                    self.records.monitors.remove(&name);
                    self.pods.remove(&Workload::Mon(name));
                }
            }
            Action::CreateOsd { node, disk } => {
                let id = (0..u32::MAX).find(|id| !self.storage.osds.contains_key(id)).unwrap();
                let uuid = format!("{:x}", self.random(usize::MAX));
                let state =
                    OsdState { uuid: uuid.clone(), is_managed: true, ..OsdState::default() };
                self.storage.osds.insert(id, state);
                if completes {
                    self.records.osds.insert(id, Osd { uuid, node, disk, ..Osd::default() });
                }
            }
            Action::AdoptOsd { id, uuid, node, disk } => {
                self.pods.remove(&Workload::Osd(id));
                if completes {
                    let osd = self.records.osds.entry(id).or_default();
                    (osd.uuid, osd.node, osd.disk) = (uuid, node, disk);
                }
            }
            // The model leaves out the monitors' `safe-to-destroy`: the planner must not need it.
            Action::RemoveOsd { id, uuid } => {
                if self.storage.osds.get(&id).is_some_and(|state| state.uuid == uuid) {
                    self.storage.osds.remove(&id);
                    self.copies.iter_mut().for_each(|osds| osds.retain(|osd| *osd != id));
                }
                if completes {
                    self.records.osds.remove(&id);
                    self.pods.remove(&Workload::Osd(id));
                }
            }
            _ if !completes => {}
            Action::RecordCopies { id, nodes } => {
                self.records.osds.get_mut(&id).unwrap().copy_nodes = nodes;
            }
            Action::MarkOut(id) => self.storage.osds.get_mut(&id).unwrap().is_in = false,
            Action::Apply(workload) => self.apply(workload),
            // It may rely on `ok-to-stop` only when told to upgrade an unhealthy cluster.
            Action::RestartOsd(id) => {
                let is_forced =
                    self.desired.cluster.continue_upgrade_after_checks_even_if_not_healthy;
                let has_spares =
                    self.storage.pools.values().all(|pool| pool.size as usize > MIN_SIZE);
                if has_spares && (!is_forced || self.is_ok_to_stop(|osd| *osd == id)) {
                    self.apply(Workload::Osd(id));
                }
            }
            Action::Delete(workload) => _ = self.pods.remove(&workload),
            Action::SetBudgets(budgets) => self.records.budgets = Some(budgets),
            Action::SetMaintenance(is_on) => self.storage.in_maintenance = is_on,
            Action::SetPool(name, pool) => _ = self.storage.pools.insert(name, pool),
            Action::CreateFilesystem { name, .. } => {
                _ = self.storage.filesystems.insert(name, false)
            }
            Action::GrantCsi(pools) => self.storage.csi_pools = pools,
            Action::CreateUser { name, .. } => _ = self.records.users.insert(name),
            Action::RemoveUser { name, .. } => _ = self.records.users.remove(&name),
            Action::Release(kind, name) => match kind {
                Kind::BlockPool => _ = self.desired.pools.remove(&name),
                Kind::Filesystem => _ = self.desired.filesystems.remove(&name),
                Kind::ObjectStore => _ = self.desired.stores.remove(&name),
                Kind::ObjectStoreUser => _ = self.desired.users.remove(&name),
                Kind::Cluster => panic!("a Cluster has its own action"),
            },
            Action::DestroyData => {
                self.apply(Workload::Agent);
                self.is_erasing = true;
            }
            Action::Forget => self.records = Default::default(),
            Action::ReleaseCluster => (self.records.budgets, self.is_released) = (None, true),
        }
    }

    fn apply(&mut self, workload: Workload) {
        let node = match &workload {
            Workload::Mon(name) => Some(self.records.monitors[name].node.clone()),
            Workload::Osd(id) => Some(self.records.osds[id].node.clone()),
            _ => None,
        };
        if self.pods.get(&workload).is_none_or(|pod| pod.image != self.image) {
            self.pods.insert(workload, Pod { image: self.image, node, ..Pod::default() });
        }
    }
}
