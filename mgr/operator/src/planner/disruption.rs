//! Lets `kubectl drain` take one node at a time, without moving its data.

use super::{Action, Budgets, Osd, Planner, Storage, Workload};

impl<'a> Planner<'a> {
    pub(super) fn plan_disruption(&mut self, is_restart_due: bool) {
        let storage = self.seen.storage.as_ref();
        let budgets = storage.filter(|_| !is_restart_due).map(|storage| self.budgets(storage));
        let budgets = budgets.unwrap_or_default();
        if self.seen.fsid.is_some() && self.seen.budgets.as_ref() != Some(&budgets) {
            self.act(Action::SetBudgets(budgets));
        }
        // The flag holds for all OSDs, so it must not delay recovery from a failure elsewhere.
        let is_drained = self.drained_node().is_some()
            && self.missing_osds().iter().all(|osd| osd.down_for < self.maintenance_timeout());
        if storage.is_some_and(|storage| storage.in_maintenance != is_drained) {
            self.act(Action::SetMaintenance(is_drained));
        }
    }

    fn budgets(&self, storage: &Storage) -> Budgets {
        let pods =
            self.seen.monitors.iter().filter(|(name, monitor)| {
                monitor.has_joined && storage.monitors.contains_key(*name)
            });
        // Kubernetes counts the pods that are down itself, but not the monitors without one.
        let uncounted = storage.monitors.iter().filter(|(name, votes)| {
            !**votes && !self.seen.workloads.contains_key(&Workload::Mon((*name).clone()))
        });
        let size = pods.count().min(self.spec.mon.count as usize);
        let spare = (size.saturating_sub(1) / 2).saturating_sub(uncounted.count()) as u32;
        let monitors = if self.is_changing_monitors { 0 } else { spare };
        let may_start =
            storage.fragile_pools.is_empty() && storage.is_clean && self.missing_osds().is_empty();
        let exempt_node =
            self.drained_node().filter(|node| storage.stoppable_nodes.contains(*node));
        Budgets { monitors, osds: may_start.into(), exempt_node: exempt_node.map(String::from) }
    }

    /// The OSDs that have data assigned to them, but are down or about to be.
    pub(super) fn missing_osds(&self) -> Vec<&'a Osd> {
        let missing = self.seen.osds.iter().filter(|(id, _)| {
            let is_running = self.is_up(**id) && self.state(&Workload::Osd(**id)).is_ready;
            !is_running
                && self.osd_state(**id).is_some_and(|state| state.is_in && state.has_been_up)
        });
        missing.map(|(_, osd)| osd).collect()
    }

    /// The cordoned node that has all missing OSDs.
    fn drained_node(&self) -> Option<&'a str> {
        let missing = self.missing_osds();
        let node = missing.first()?.node.as_str();
        (self.is_cordoned(node) && missing.iter().all(|osd| osd.node == node)).then_some(node)
    }
}
