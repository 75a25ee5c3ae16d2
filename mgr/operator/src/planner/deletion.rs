//! Takes down a `Cluster` that has no volumes. Its data stays unless the spec says otherwise.

use std::collections::BTreeSet;

use super::{Action, Planner, Workload, list};

impl Planner<'_> {
    pub(super) fn delete_cluster(&mut self) {
        let seen = self.seen;
        let destroys = self.spec.cleanup_policy.destroys_data() && seen.fsid.is_some();
        let running = seen.workloads.keys().filter(|each| !(destroys && **each == Workload::Agent));
        self.plan.actions.extend(running.cloned().map(Action::Delete));
        if !self.plan.actions.is_empty() {
            return self.waits.push("stopping the daemons".into());
        } else if !destroys {
            return self.act(Action::ReleaseCluster);
        }
        // A node can also have the directory of a monitor that was replaced.
        let reachable = seen.nodes.iter().filter(|(_, node)| node.is_ready && node.is_allowed);
        let pending: BTreeSet<_> = reachable
            .map(|(name, _)| name)
            .chain(seen.monitors.values().map(|monitor| &monitor.node))
            .chain(seen.osds.values().map(|osd| &osd.node))
            .filter(|node| seen.nodes.contains_key(*node))
            .filter(|node| self.report(node).is_none_or(|report| report.destroyed != seen.fsid))
            .collect();
        if pending.is_empty() {
            return self.act(Action::Forget);
        }
        self.act(Action::DestroyData);
        self.waits.push(format!(
            "erasing the data on {}: to skip a lost node, delete its Node",
            list(&pending)
        ));
        for node in pending {
            let error = self.report(node).and_then(|report| report.error.as_ref());
            self.waits.extend(error.map(|error| format!("on {node}: {error}")));
        }
    }
}
