//! Places the monitors, and replaces those that stay out of the quorum.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use super::{Action, Monitor, Planner, Storage, Workload, list};
use crate::resources::MonitorStatus;

/// A new monitor may have to pull its image first.
const JOIN_TIMEOUT_MIN: Duration = Duration::from_mins(5);

impl<'a> Planner<'a> {
    pub(super) fn plan_bootstrap(&mut self) {
        let seen = self.seen;
        if seen.monitors.values().any(|monitor| monitor.has_joined)
            || seen.workloads.keys().any(Workload::stores_data)
            || !seen.osds.is_empty()
        {
            let reason = "the administrator's Secret is missing, but the cluster exists: restore \
                          the Secret from a backup";
            return self.failures.push(reason.into());
        }
        self.check_data_dirs();
        if !self.failures.is_empty() || self.desired.is_deleting {
            return;
        }
        let nodes = self.place(Vec::new(), self.spec.mon.count as usize);
        if nodes.len() < self.spec.mon.count as usize {
            return self.wait_for_nodes();
        }
        let names = std::iter::successors(Some(next_name("")), |name| Some(next_name(name)));
        self.act(Action::Bootstrap(names.zip(nodes.into_iter().map(String::from)).collect()));
        self.waits.push("creating the monitors".into());
    }

    pub(super) fn plan_monitors(&mut self) {
        self.check_data_dirs();
        for (name, Monitor { node, .. }) in &self.seen.monitors {
            self.wanted.insert(Workload::Mon(name.clone()));
            let in_quorum = self.is_in_quorum(name);
            self.plan.monitors.push(MonitorStatus {
                name: name.clone(),
                node: node.clone(),
                in_quorum,
            });
        }
        let Some(storage) = &self.seen.storage else {
            return self.waits.push("waiting for a quorum of monitors".into());
        };
        let absent = list(storage.monitors.keys().filter(|name| !self.is_in_quorum(name)));
        if !absent.is_empty() {
            self.waits.push(format!("waiting for these monitors to join the quorum: {absent}"));
        }
        if let Some(action) = self.change_membership(storage) {
            self.is_changing_monitors = true;
            self.waits.push("changing the set of monitors".into());
            if let Action::RemoveMon(name) = &action {
                // Evictions stop first, because the budget was computed for the larger set.
                if self.seen.budgets.as_ref().is_none_or(|budgets| budgets.monitors > 0) {
                    return;
                }
                self.wanted.remove(&Workload::Mon(name.clone()));
            }
            self.act(action);
        }
    }

    pub(super) fn is_in_quorum(&self, name: &str) -> bool {
        self.seen.storage.as_ref().is_some_and(|storage| storage.monitors.get(name) == Some(&true))
    }

    /// One change at a time. A new monitor votes only once it has caught up, so adding is safe.
    fn change_membership(&mut self, storage: &Storage) -> Option<Action> {
        let (monitors, count) = (&self.seen.monitors, self.spec.mon.count as usize);
        let (failed, kept): (BTreeMap<_, _>, BTreeMap<_, _>) =
            monitors.iter().partition(|(name, monitor)| self.has_failed(name, monitor));
        let voters = monitors.keys().filter(|name| self.is_in_quorum(name)).count();
        for (name, Monitor { node, has_joined, .. }) in monitors {
            let is_member = storage.monitors.contains_key(name);
            let is_dispensable = voters >= count || !has_joined || self.has_lost_data(name, node);
            if failed.contains_key(name) && is_dispensable || *has_joined && !is_member {
                return Some(Action::RemoveMon(name.clone()));
            } else if !is_member {
                return Some(Action::AddMon { name: name.clone(), node: node.clone() });
            }
        }
        let joined = kept.values().filter(|monitor| monitor.has_joined);
        let joined: Vec<_> = joined.map(|monitor| monitor.node.as_str()).collect();
        let is_crowded = self.has_crowded_zone(&joined);
        if kept.len() > count {
            // A monitor that is to relieve a zone may join, or else it fails by its timeout.
            let may_leave = |monitor: &Monitor| monitor.has_joined || !is_crowded;
            let absent = monitors
                .keys()
                .rfind(|name| !self.is_in_quorum(name) && may_leave(&monitors[*name]));
            let load = |name: &&String| self.layout.zone_load(&monitors[*name].node, &joined);
            let last = monitors
                .keys()
                .max_by_key(load)
                .filter(|_| self.are_monitors_healthy(storage) && monitors.values().all(may_leave));
            // After a restart of the operator, a replacement that is still joining looks surplus.
            return absent.or(last).filter(|_| voters >= count).cloned().map(Action::RemoveMon);
        }
        if is_crowded
            && joined.len() == count
            && self.are_monitors_healthy(storage)
            && let Some(node) = self.place(joined.clone(), count + 1).pop()
            && 2 * (self.layout.zone_load(node, &joined) + 1) < count
        {
            return Some(Action::AddMon { name: self.unused_name(storage), node: node.into() });
        }
        let nodes = self.place(kept.values().map(|monitor| monitor.node.as_str()).collect(), count);
        // A sole voter promotes new monitors only in pairs.
        if let Some(node) = nodes.first().filter(|_| kept.len() + nodes.len() >= 3) {
            return Some(Action::AddMon { name: self.unused_name(storage), node: (*node).into() });
        }
        if kept.len() < count {
            self.wait_for_nodes();
        }
        None
    }

    /// Whether the loss of one of three or more zones would end the quorum of monitors on `nodes`.
    fn has_crowded_zone(&self, nodes: &[&str]) -> bool {
        let (layout, count) = (self.layout, self.spec.mon.count as usize);
        BTreeSet::from_iter(layout.zones.values()).len() >= 3
            && count >= 3
            && nodes.iter().any(|node| 2 * layout.zone_load(node, nodes) > count)
    }

    pub(super) fn are_monitors_healthy(&self, storage: &Storage) -> bool {
        let is_ready = |name: &String| self.state(&Workload::Mon(name.clone())).is_ready;
        storage.monitors.values().all(|votes| *votes) && self.seen.monitors.keys().all(is_ready)
    }

    fn has_lost_data(&self, name: &String, node: &str) -> bool {
        let report = self.report(node).filter(|report| report.error.is_none());
        report.is_some_and(|report| !report.data_dir.monitors.contains(name))
    }

    fn has_failed(&self, name: &String, monitor: &Monitor) -> bool {
        let mut timeout = Duration::from_secs(self.spec.mon.failover_timeout_seconds.into());
        if self.is_cordoned(&monitor.node) {
            timeout = timeout.max(self.maintenance_timeout());
        }
        if !monitor.has_joined {
            timeout = timeout.max(JOIN_TIMEOUT_MIN);
        }
        // A replacement would get the same pod template, so another monitor must have proven it.
        let is_proven = self.seen.workloads.iter().any(|(workload, state)| {
            matches!(workload, Workload::Mon(_)) && state.is_current && state.has_started
        });
        let may_be_template = !is_proven
            && self.can_run_pods(&monitor.node)
            && !(monitor.has_joined && self.has_lost_data(name, &monitor.node));
        !self.is_in_quorum(name) && monitor.out_for >= timeout && !may_be_template
    }

    /// Nodes for as many of `count` monitors as possible, beside those on `taken`.
    fn place(&self, mut taken: Vec<&'a str>, count: usize) -> Vec<&'a str> {
        let (seen, existing) = (self.seen, taken.len());
        let may_share = self.spec.mon.allow_multiple_per_node && !self.spec.network.host_network;
        while taken.len() < count {
            let candidates = seen.nodes.iter().filter_map(|(name, node)| {
                let report = node.report.as_ref().filter(|report| report.error.is_none())?;
                let is_ours = report.data_dir.fsid.is_none() || report.data_dir.fsid == seen.fsid;
                let load = taken.iter().filter(|other| *other == name).count();
                // Also a failed monitor, which may come back.
                let has_one = seen.fsid.is_some()
                    && seen.monitors.values().any(|monitor| monitor.node == *name);
                let has_room = (may_share || load == 0 && !has_one)
                    && self.layout.admits_monitor(name, &taken);
                // Beside nodes with zones, one without any comes last.
                let zone_load = match self.layout.zone_of(name) {
                    Some(_) => self.layout.zone_load(name, &taken),
                    None => usize::MAX,
                };
                (node.is_allowed && self.can_run_pods(name) && is_ours && has_room).then_some((
                    load,
                    zone_load,
                    has_one,
                    name.as_str(),
                ))
            });
            let Some((.., node)) = candidates.min() else { break };
            taken.push(node);
        }
        taken.split_off(existing)
    }

    fn wait_for_nodes(&mut self) {
        self.waits.push(format!(
            "waiting for enough ready, schedulable nodes for {} monitors: add nodes, or change \
             spec.mon or spec.placement",
            self.spec.mon.count
        ));
    }

    fn check_data_dirs(&mut self) {
        let dir = &self.spec.data_dir_host_path;
        for report in self.seen.nodes.values().filter_map(|node| node.report.as_ref()) {
            let (node, owner) = (&report.node, &report.data_dir.fsid);
            if let Some(error) = &report.error {
                self.failures.push(format!("on {node}: {error}"));
            } else if let Some(fsid) = owner.as_ref().filter(|_| *owner != self.seen.fsid) {
                self.failures.push(format!(
                    "{dir} on {node} belongs to cluster {fsid}: restore that cluster's Secrets, \
                     use another dataDirHostPath, or if its data is not needed run \
                     `rm -r {dir}/mon.*` on the node"
                ));
            }
        }
    }

    /// A name after all known ones, because a removed monitor's directory stays on its node.
    fn unused_name(&self, storage: &Storage) -> String {
        let reports = self.seen.nodes.values().filter_map(|node| node.report.as_ref());
        let known = reports
            .flat_map(|report| &report.data_dir.monitors)
            .chain(self.seen.monitors.keys())
            .chain(storage.monitors.keys())
            .filter(|name| name.len() <= 4 && name.bytes().all(|byte| byte.is_ascii_lowercase()));
        next_name(known.max_by_key(|name| (name.len(), *name)).map_or("", String::as_str))
    }
}

/// The next of `a`, ..., `z`, `aa`, `ab`, ...
fn next_name(name: &str) -> String {
    let mut stem = name.to_owned();
    match stem.pop() {
        None => "a".into(),
        Some('z') => next_name(&stem) + "a",
        Some(last) => format!("{stem}{}", char::from(last as u8 + 1)),
    }
}
