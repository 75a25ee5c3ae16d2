//! Runs the operator against the model, and checks every action and every eviction that it permits.

use std::collections::BTreeSet;
use std::mem::discriminant;

use anyhow::{Result, bail, ensure};
use nacre_operator::planner::{Action, Plan, Workload, plan_with};
use nacre_operator::report::DiskState;
use nacre_operator::resources::Phase;

use super::world::{FSID, MIN_SIZE, REPLICAS, World};

const CONVERGENCE_TICKS_MAX: usize = 1000;

impl World {
    /// Lets time pass, and returns the last plan.
    pub fn run(&mut self, ticks: usize) -> Result<Plan> {
        let mut last = Plan::default();
        for _ in 0..ticks {
            self.tick();
            last = self.round(false)?;
            // No budget protects against a failure that the operator has not yet reacted to.
            let is_pending = |action: &Action| matches!(action, Action::SetBudgets(budgets) if Some(budgets) != self.records.budgets.as_ref());
            let is_draining = self.machines.values().any(|machine| machine.is_cordoned);
            if is_draining && !last.actions.iter().any(is_pending) {
                last = self.round(true)?;
            }
        }
        Ok(last)
    }

    fn round(&mut self, races_with_drain: bool) -> Result<Plan> {
        let mut plan = plan_with(&self.desired, &self.observe(), &self.layout);
        if let Some(tamper) = self.tamper {
            tamper(self, &mut plan.actions);
        }
        if races_with_drain {
            self.evict()?;
        }
        let mut actions = plan.actions.clone();
        while !actions.is_empty() {
            let action = actions.swap_remove(self.random(actions.len()));
            self.check_permission(&action)?;
            let attempts: &[bool] = match self.is_flaky.then(|| self.random(8)) {
                Some(0) => &[],
                Some(1) => &[false],
                Some(2) => &[true, true],
                _ => &[true],
            };
            for &completes in attempts {
                let step = format!("{action:?}{}", if completes { "" } else { ", interrupted" });
                self.check_step(step, |world| world.execute(&action, completes))?;
            }
        }
        Ok(plan)
    }

    /// Evicts the pods of cordoned nodes as far as the budgets allow, counting as Kubernetes does.
    fn evict(&mut self) -> Result<()> {
        let Some(budgets) = self.records.budgets.clone() else { return Ok(()) };
        for (workload, pod) in self.pods.clone() {
            let (limit, exempt) = match workload {
                Workload::Mon(_) => (budgets.monitors, &None),
                _ => (budgets.osds, &budgets.exempt_node),
            };
            let unavailable = self.pods.iter().filter(|(other, pod)| {
                discriminant(*other) == discriminant(&workload)
                    && !pod.is_running
                    && pod.node != *exempt
            });
            let is_allowed = pod.node == *exempt || unavailable.count() < limit as usize;
            let is_drained = pod.node.is_some_and(|node| self.machines[&node].is_cordoned);
            if pod.is_running && is_drained && is_allowed && self.random(2) == 0 {
                self.check_step(format!("evicting {workload}"), |world| {
                    world.pods.get_mut(&workload).unwrap().is_running = false;
                })?;
            }
        }
        Ok(())
    }

    fn is_ending(&self) -> bool {
        self.desired.is_deleting && self.desired.volumes.is_empty()
    }

    fn check_permission(&self, action: &Action) -> Result<()> {
        match action {
            Action::CreateOsd { node, disk } => {
                let mut disks = self.machines[node].report.disks.iter();
                let is_blank = disks.any(|each| each.id == *disk && each.state == DiskState::Blank);
                ensure!(is_blank, "{action:?} takes a disk that is not blank");
            }
            Action::AdoptOsd { id, .. } => {
                let old = self.records.osds.get(id).map(|osd| &self.machines[&osd.node]);
                let may_run = old.is_some_and(|old| !old.is_up && !old.is_deleted);
                ensure!(!may_run, "{action:?} moves an OSD whose old pod may run");
            }
            Action::Bootstrap(_) => ensure!(self.records.osds.is_empty(), "a second bootstrap"),
            Action::DestroyData | Action::Forget => {
                let is_confirmed = self.desired.cluster.cleanup_policy.destroys_data();
                ensure!(self.is_ending() && is_confirmed, "{action:?} without confirmation");
            }
            Action::GrantCsi(pools) => {
                ensure!(pools.is_superset(&self.storage.csi_pools), "the driver loses a pool");
            }
            _ => {}
        }
        Ok(())
    }

    fn check_step(&mut self, step: String, change: impl FnOnce(&mut Self)) -> Result<()> {
        let counts = |world: &Self| -> Vec<_> {
            world.copies.iter().map(|osds| (osds.len(), world.running(osds).len())).collect()
        };
        let (had_quorum, before) = (self.has_quorum(), counts(self));
        change(self);
        for ((had, ran), (has, runs)) in before.into_iter().zip(counts(self)) {
            ensure!(has >= had.min(REPLICAS), "{step} discards a needed copy");
            let is_served = runs >= ran.min(MIN_SIZE) || self.is_ending();
            ensure!(is_served, "{step} stops a second failure domain");
        }
        ensure!(!had_quorum || self.has_quorum() || self.is_ending(), "{step} removes the quorum");
        self.history.push(step);
        Ok(())
    }

    /// Runs until the operator is idle and reports success, which must be true and must last.
    pub fn converge(&mut self) -> Result<()> {
        let mut idle_ticks = 0;
        for _ in 0..CONVERGENCE_TICKS_MAX {
            let plan = self.run(1)?;
            let mut statuses = plan.resources.values().chain([&plan.cluster]);
            let is_ready = statuses.all(|status| status.phase == Phase::Ready);
            let is_idle = is_ready && plan.is_rolled_out && plan.actions.is_empty();
            idle_ticks = if is_idle && self.is_clean() { idle_ticks + 1 } else { 0 };
            if idle_ticks == 5 {
                return self.check_goal();
            }
        }
        let Plan { actions, cluster, resources, .. } = self.run(1)?;
        bail!("it does not converge: {actions:?} {cluster:?} {resources:?}")
    }

    fn check_goal(&self) -> Result<()> {
        let count = self.desired.cluster.mon.count as usize;
        let voters = self.records.monitors.iter().filter(|(name, _)| self.votes(name));
        let nodes: BTreeSet<_> = voters.map(|(_, monitor)| &monitor.node).collect();
        ensure!(
            nodes.len() == count && self.storage.monitors.len() == count,
            "monitors: {nodes:?}"
        );
        for (workload, pod) in &self.pods {
            ensure!(pod.is_running && pod.image == self.image, "{workload} is down or outdated");
        }
        let machines = self.machines.values().filter(|machine| machine.is_up);
        let mut disks = machines.flat_map(|machine| &machine.contents.disks);
        ensure!(disks.all(|disk| disk.state != DiskState::Blank), "a blank disk is unused");
        ensure!(self.storage.osds.values().all(|osd| osd.is_up), "an OSD is left over");
        let servers = self.pods.keys().filter(|it| matches!(it, Workload::Mds(..))).count();
        ensure!(servers == 2 * self.storage.filesystems.len(), "{servers} metadata servers");
        ensure!(!self.storage.in_maintenance, "noout is still set");
        let budgets = self.records.budgets.clone().unwrap_or_default();
        ensure!(budgets.monitors > 0 && budgets.osds > 0, "no node can be drained");
        ensure!(self.records.users.iter().eq(self.desired.users.keys()), "the accounts differ");
        ensure!(self.records.fsid.as_deref() == Some(FSID) && !self.copies.is_empty(), "no pool");
        Ok(())
    }
}
