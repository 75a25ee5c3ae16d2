//! Decides what the operator does next, as a pure function of the resources and the observed state.
//!
//! A plan has only steps that are safe now, in any order and with any of them failing. What is
//! unknown never counts as absent.

mod copies;
mod deletion;
mod disks;
mod disruption;
mod input;
mod layout;
mod monitors;
mod osds;
mod output;
mod pools;
mod rollout;
mod services;

use std::collections::BTreeSet;
use std::time::Duration;

pub use input::*;
pub use layout::Layout;
pub use output::*;
pub use pools::store_pool;
pub use services::RETAINED;

use crate::report::NodeReport;
use crate::resources::{ClusterSpec, Phase};

/// A status names at most this many of a list.
const NAMES_MAX: usize = 5;

struct Planner<'a> {
    desired: &'a Desired,
    spec: &'a ClusterSpec,
    seen: &'a Observed,
    layout: &'a Layout,
    /// The workloads that should run.
    wanted: BTreeSet<Workload>,
    is_changing_monitors: bool,
    /// What the user must change, and what the `Cluster` waits for.
    failures: Vec<String>,
    waits: Vec<String>,
    plan: Plan,
}

/// Returns the next steps and the statuses. Repeated until it has no steps, it reaches the specs, or
/// statuses that say what is in the way.
pub fn plan(desired: &Desired, seen: &Observed) -> Plan {
    plan_with(desired, seen, &Layout::default())
}

/// The same with zones and claims.
pub fn plan_with(desired: &Desired, seen: &Observed, layout: &Layout) -> Plan {
    let mut planner = Planner {
        desired,
        spec: &desired.cluster,
        seen,
        layout,
        wanted: BTreeSet::from([Workload::Agent]),
        is_changing_monitors: false,
        failures: Vec::new(),
        waits: Vec::new(),
        plan: Plan::default(),
    };
    if desired.is_stopping() {
        planner.delete_cluster();
    } else {
        planner.reconcile();
    }
    planner.finish()
}

impl<'a> Planner<'a> {
    fn reconcile(&mut self) {
        if self.desired.is_deleting {
            self.waits.push(wait_for_volumes(&self.desired.volumes));
        }
        if self.seen.fsid.is_some() {
            self.plan_monitors();
            self.plan_osds();
            self.plan_add_ons();
        } else {
            self.plan_bootstrap();
        }
        self.plan_disks();
        self.plan_resources();
        let is_restart_due = self.plan_rollout();
        self.plan_disruption(is_restart_due);
    }

    fn finish(mut self) -> Plan {
        let phase = if self.desired.is_deleting {
            Phase::Deleting
        } else if !self.failures.is_empty() {
            Phase::Failure
        } else if !self.waits.is_empty() {
            Phase::Progressing
        } else {
            Phase::Ready
        };
        self.failures.append(&mut self.waits);
        self.failures.truncate(NAMES_MAX);
        self.plan.cluster = Progress { phase, message: self.failures.join("; ") };
        self.plan
    }

    fn act(&mut self, action: Action) {
        self.plan.actions.push(action);
    }

    /// All false for a workload that does not exist.
    fn state(&self, workload: &Workload) -> WorkloadState {
        self.seen.workloads.get(workload).copied().unwrap_or_default()
    }

    fn report(&self, node: &str) -> Option<&'a NodeReport> {
        self.seen.nodes.get(node)?.report.as_ref()
    }

    fn can_run_pods(&self, node: &str) -> bool {
        self.seen
            .nodes
            .get(node)
            .is_some_and(|node| node.is_ready && !node.is_cordoned && node.taint.is_none())
    }

    fn is_cordoned(&self, node: &str) -> bool {
        self.seen.nodes.get(node).is_some_and(|node| node.is_cordoned)
    }

    fn maintenance_timeout(&self) -> Duration {
        Duration::from_mins(self.spec.disruption_management.osd_maintenance_timeout.into())
    }
}

fn list(names: impl IntoIterator<Item = impl ToString>) -> String {
    let mut names = names.into_iter();
    let first: Vec<_> = names.by_ref().take(NAMES_MAX).map(|name| name.to_string()).collect();
    match names.count() {
        0 => first.join(", "),
        rest => format!("{} and {rest} more", first.join(", ")),
    }
}

fn wait_for_volumes(volumes: &[String]) -> String {
    format!(
        "waiting until these PersistentVolumes or VolumeSnapshotContents are deleted: {}",
        list(volumes)
    )
}
