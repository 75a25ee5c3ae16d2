//! Creates missing workloads, and restarts outdated ones one at a time.

use std::fmt;

use super::{Action, Budgets, Planner, Workload, list};

impl Workload {
    pub(super) fn stores_data(&self) -> bool {
        matches!(self, Self::Mon(_) | Self::Osd(_))
    }

    fn serves_io(&self) -> bool {
        !matches!(self, Self::Dashboard | Self::Monitoring | Self::Toolbox | Self::Agent)
    }
}

impl fmt::Display for Workload {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Mon(name) => write!(out, "mon.{name}"),
            Self::Osd(id) => write!(out, "osd.{id}"),
            Self::Mds(filesystem, letter) => write!(out, "mds.{filesystem}-{letter}"),
            Self::S3(store) => write!(out, "the gateways of {store}"),
            Self::Dashboard => out.write_str("the dashboard"),
            Self::Monitoring => out.write_str("the ServiceMonitor"),
            Self::Toolbox => out.write_str("the toolbox"),
            Self::Agent => out.write_str("the agents"),
            Self::Csi => out.write_str("the CSI driver"),
        }
    }
}

impl Planner<'_> {
    /// Returns whether a running monitor or OSD is to restart.
    pub(super) fn plan_rollout(&mut self) -> bool {
        let starting = list(self.wanted.iter().filter(|workload| !self.state(workload).is_ready));
        if !starting.is_empty() {
            self.waits.push(format!("waiting for the pods of {starting}"));
        }
        // What is missing or has never worked can only gain. This also undoes a bad image.
        let (broken, outdated): (Vec<_>, Vec<_>) = self
            .wanted
            .iter()
            .filter(|workload| !self.state(workload).is_current)
            .cloned()
            .partition(|workload| {
                !self.seen.workloads.contains_key(workload)
                    || !self.state(workload).has_started && self.is_down(workload)
            });
        self.plan.actions.extend(broken.into_iter().map(Action::Apply));
        let mut started = self.wanted.iter().map(|workload| self.state(workload));
        self.plan.is_rolled_out = self.seen.storage.is_some()
            && started.all(|state| state.is_current && state.has_started);
        let down = outdated.iter().find(|workload| self.is_down(workload));
        let Some(next) = down.or(outdated.first()).cloned() else { return false };
        let is_disruptive = next.stores_data() && down.is_none();
        let obstacle = self.unproven(&next).or_else(|| {
            self.unhealthy().or_else(|| self.unstoppable(&next)).filter(|_| is_disruptive)
        });
        if let Some(obstacle) = obstacle {
            self.waits.push(format!("the update of {next} waits {obstacle}"));
            return false;
        }
        self.waits.push(format!("updating {next}"));
        // Evictions stop first, or a drain could take a second daemon at the same moment.
        if !is_disruptive || self.seen.budgets == Some(Budgets::default()) {
            self.act(match next {
                // `ok-to-stop` never holds with a fragile pool.
                Workload::Osd(id) if is_disruptive && self.fragile_pools().is_empty() => {
                    Action::RestartOsd(id)
                }
                _ => Action::Apply(next),
            });
        }
        is_disruptive
    }

    /// Whether neither Kubernetes nor the monitors know the workload to work.
    fn is_down(&self, workload: &Workload) -> bool {
        let serves = match workload {
            Workload::Mon(name) => self.is_in_quorum(name),
            Workload::Osd(id) => self.is_up(*id),
            // On some nodes, at least.
            Workload::Csi => self
                .seen
                .workloads
                .iter()
                .any(|(other, state)| other.stores_data() && !state.is_current),
            _ => false,
        };
        !serves && !self.state(workload).is_ready
    }

    /// Stops an update at the first daemon that does not start with it.
    fn unproven(&self, next: &Workload) -> Option<String> {
        let blocks = |other: &&Workload| {
            let is_relevant = match (other, next) {
                (Workload::Mon(name), _) => self.can_run_pods(&self.seen.monitors[name].node),
                (Workload::Osd(id), _) => self.is_expected_up(*id),
                (Workload::Mds(one, _), Workload::Mds(two, _))
                    if one == two && !self.is_down(next) =>
                {
                    return *other != next && !self.state(other).is_ready;
                }
                _ => other.serves_io() && next.serves_io() && *other < next,
            };
            *other != next && is_relevant && !self.state(other).has_started
        };
        self.wanted.iter().find(blocks).map(|other| match other {
            Workload::Osd(id) if self.osd_state(*id).is_some_and(|state| !state.is_in) => {
                format!("for {other} to start: if its disk has failed, run `nacre osd rm {id}`")
            }
            _ => format!("for {other} to start"),
        })
    }

    fn is_expected_up(&self, id: u32) -> bool {
        let osd = &self.seen.osds[&id];
        self.can_run_pods(&osd.node) && !self.has_lost_disk(osd)
    }

    fn fragile_pools(&self) -> String {
        list(self.seen.storage.iter().flat_map(|storage| &storage.fragile_pools))
    }

    /// Why this monitor or OSD may not stop, even in a healthy cluster.
    fn unstoppable(&self, next: &Workload) -> Option<String> {
        let (node, fragile) = match next {
            Workload::Mon(name) => (&self.seen.monitors[name].node, String::new()),
            Workload::Osd(id) => (&self.seen.osds[id].node, self.fragile_pools()),
            _ => return None,
        };
        if let Some(taint) = self.seen.nodes.get(node).and_then(|node| node.taint.as_ref()) {
            Some(format!("until spec.placement tolerates the taint {taint} of {node}"))
        } else if !self.can_run_pods(node) {
            Some(format!("until {node} is ready and not cordoned"))
        } else if !fragile.is_empty() && !self.spec.skip_upgrade_checks {
            Some(format!(
                "because it would pause I/O in {fragile}: use 3 replicas on 3 nodes, or set \
                 spec.skipUpgradeChecks"
            ))
        } else {
            None
        }
    }

    /// Why no running monitor or OSD may stop now.
    fn unhealthy(&self) -> Option<String> {
        let storage =
            self.seen.storage.as_ref().filter(|storage| self.are_monitors_healthy(storage));
        let Some(storage) = storage.filter(|storage| {
            storage.monitors.len() >= self.spec.mon.count.min(3) as usize
                && !self.is_changing_monitors
        }) else {
            return Some("until all monitors are in the quorum".into());
        };
        // The osdmap lags behind a pod that stops, and `ok-to-stop` would count on its OSD.
        let is_stopping = |&id: &u32| self.is_up(id) && !self.state(&Workload::Osd(id)).is_ready;
        if self.seen.osds.keys().any(is_stopping) {
            Some("for the OSDs' pods".into())
        } else if self.spec.continue_upgrade_after_checks_even_if_not_healthy
            && storage.fragile_pools.is_empty()
        {
            None
        } else if !storage.is_clean || !self.missing_osds().is_empty() {
            Some("until all OSDs are up or out, and all PGs are clean".into())
        } else {
            storage.has_error.then(|| "while health is HEALTH_ERR".into())
        }
    }
}
