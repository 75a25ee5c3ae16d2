//! Collects the planner's input from the operator's objects and from the nodes.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use anyhow::Result;
use k8s_openapi::jiff::Timestamp;
use serde_json::Value;

use super::api::{Type, annotation, label, text};
use super::monitors::has_seed;
use super::osds::COPIES_ANNOTATION;
use super::round::Round;
use super::users::USER_COMPONENT;
use crate::planner::{Budgets, Monitor, Observed, Osd};
use crate::render::{DAEMON_LABEL, DISK_ANNOTATION, NODE_ANNOTATION, UUID_ANNOTATION};

/// On the budget of the OSDs, whose selector may have only a shortened name.
pub const EXEMPT_ANNOTATION: &str = "nacre.io/exempt-node";

/// Since when a quorum has reported each daemon as down. A restart of the operator starts these
/// timers again, which only delays a replacement.
#[derive(Default)]
pub struct Outages(BTreeMap<String, Instant>);

impl Outages {
    pub fn measure(&mut self, observed: &mut Observed) {
        let before = std::mem::take(&mut self.0);
        let Some(storage) = &observed.storage else { return };
        let mut duration = |daemon: &str| {
            let since = before.get(daemon).copied().unwrap_or_else(Instant::now);
            self.0.insert(daemon.into(), since);
            since.elapsed()
        };
        for (name, monitor) in &mut observed.monitors {
            if storage.monitors.get(name) != Some(&true) {
                monitor.out_for = duration(name);
            }
        }
        for (id, osd) in &mut observed.osds {
            if !storage.osds.get(id).is_some_and(|state| state.is_up) {
                osd.down_for = duration(&osd.uuid);
            }
        }
    }
}

impl Round<'_> {
    /// Everything but `storage`.
    pub async fn observe(&self) -> Result<Observed> {
        let nodes =
            self.nodes.observe(&self.context.spec.placement, &self.spec.for_agent()).await?;
        let lost_nodes = nodes.values().filter(|node| !node.is_ready).count();
        let users = self.of_component(Type::Secret, USER_COMPONENT);
        let mut observed = Observed {
            fsid: self.admin().ok().map(|admin| admin.fsid),
            nodes,
            monitors: self.daemons("mon").map(|object| monitor(&object)).collect(),
            osds: self.daemons("osd").filter_map(|object| osd(&object)).collect(),
            workloads: self.observe_workloads(lost_nodes as u64),
            budgets: self.budgets(),
            users: users.map(|secret| label(&secret, DAEMON_LABEL).into()).collect(),
            storage: None,
        };
        self.add_claims_to(&mut observed);
        Ok(observed)
    }

    /// The Secrets come last, so that they take precedence in a map.
    fn daemons(&self, component: &str) -> impl Iterator<Item = Value> {
        let deployments = self.of_component(Type::Deployment, component);
        deployments.chain(self.of_component(Type::Secret, component))
    }

    fn budgets(&self) -> Option<Budgets> {
        let find = |component| self.of_component(Type::PodDisruptionBudget, component).next();
        let limit = |budget: &Value| u32::try_from(budget["spec"]["maxUnavailable"].as_u64()?).ok();
        let osds = find("osd")?;
        let exempt = Some(annotation(&osds, EXEMPT_ANNOTATION)).filter(|node| !node.is_empty());
        Some(Budgets {
            monitors: limit(&find("mon")?)?,
            osds: limit(&osds)?,
            exempt_node: exempt.map(Into::into),
        })
    }
}

fn monitor(object: &Value) -> (String, Monitor) {
    let node = annotation(object, NODE_ANNOTATION).into();
    let monitor = Monitor { node, has_joined: !has_seed(object), out_for: Duration::ZERO };
    (label(object, DAEMON_LABEL).into(), monitor)
}

fn osd(object: &Value) -> Option<(u32, Osd)> {
    let [uuid, node, disk] = [UUID_ANNOTATION, NODE_ANNOTATION, DISK_ANNOTATION]
        .map(|key| annotation(object, key).into());
    let now = Timestamp::now();
    let created = text(&object["metadata"]["creationTimestamp"]).parse().unwrap_or(now);
    let age = Duration::try_from(now.duration_since(created)).unwrap_or_default();
    let id = label(object, DAEMON_LABEL).parse().ok()?;
    let copy_nodes =
        annotation(object, COPIES_ANNOTATION).split_terminator(',').map(Into::into).collect();
    Some((id, Osd { uuid, node, disk, copy_nodes, age, down_for: Duration::ZERO }))
}
