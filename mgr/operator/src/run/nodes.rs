//! The Kubernetes nodes, the pods on them, and the reports of their agents.

use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr};
use std::rc::Rc;

use anyhow::{Context as _, Result};
use futures_util::{StreamExt as _, stream};
use serde_json::{Value, json};

use super::api::{Type, is_deleting, items, label, name, text};
use super::watch::{Mirror, Watches};
use crate::planner::Node;
use crate::render::{COMPONENT_LABEL, DAEMON_LABEL, MANAGED_BY_LABEL, MANAGER, NODE_LABEL};
use crate::report::{self, AGENT_PORT};
use crate::resources::scheduling::Scheduling;
use crate::resources::{PlacementSpec, Toleration};

const CONCURRENT_FETCHES_MAX: usize = 64;

/// The labels of all nodes at one moment. They stay in the texts of the [`Mirror`], because those
/// of 5,000 nodes take more memory as parsed values than the rest of the operator.
pub struct Labels(BTreeMap<String, Rc<str>>);

impl Labels {
    pub fn get(&self, node: &str) -> Option<Value> {
        let mut node: Value = serde_json::from_str(self.0.get(node)?).ok()?;
        Some(node["labels"].take())
    }

    pub fn iter(&self) -> impl Iterator<Item = (&String, Value)> {
        self.0.keys().filter_map(|node| Some((node, self.get(node)?)))
    }
}

pub struct Nodes {
    nodes: Rc<Mirror>,
    agents: Rc<Mirror>,
    daemons: Rc<Mirror>,
}

impl Nodes {
    pub fn watch(watches: &Watches) -> Self {
        let agents = format!("{MANAGED_BY_LABEL}={MANAGER},{COMPONENT_LABEL}=agent");
        let daemons = format!("{MANAGED_BY_LABEL}={MANAGER},{COMPONENT_LABEL} in (mon,osd)");
        Self {
            nodes: watches.mirror(Type::Node, "kubernetes.io/os=linux", reduce_node),
            agents: watches.mirror(Type::Pod, &agents, reduce_agent),
            daemons: watches.mirror(Type::Pod, &daemons, reduce_daemon),
        }
    }

    pub fn labels(&self) -> Result<Labels> {
        let mut all = BTreeMap::new();
        self.nodes.visit_texts(&mut |json, node| {
            all.insert(text(&node["name"]).to_owned(), json.clone());
        })?;
        Ok(Labels(all))
    }

    /// Whether the affinity and the tolerations of one kind of daemon allow a node.
    pub fn allows(
        &self,
        placement: &PlacementSpec,
        rules: &Scheduling,
        name: &str,
        labels: &Value,
    ) -> bool {
        let node = self.nodes.get(name).unwrap_or_default();
        blocking_taint(placement, rules, &node).is_none() && rules.selects(name, labels)
    }

    /// `rules` are those of the agents.
    pub async fn observe(
        &self,
        placement: &PlacementSpec,
        rules: &Scheduling,
    ) -> Result<BTreeMap<String, Node>> {
        let mut nodes = BTreeMap::new();
        self.nodes.visit(&mut |node| {
            let taint = blocking_taint(placement, rules, &node);
            let mut selector = placement.node_selector.iter();
            let state = Node {
                is_ready: node["ready"] == true,
                is_cordoned: node["cordoned"] == true,
                is_allowed: taint.is_none()
                    && rules.selects(text(&node["name"]), &node["labels"])
                    && selector.all(|(key, value)| node["labels"][key] == *value),
                taint,
                report: None,
            };
            nodes.insert(text(&node["name"]).to_owned(), state);
        })?;
        let mut agents = Vec::new();
        self.agents.visit(&mut |agent| {
            let node = text(&agent["node"]);
            if let Ok(ip) = text(&agent["ip"]).parse()
                && nodes.get(node).is_some_and(|node| node.is_ready)
            {
                agents.push((SocketAddr::new(ip, AGENT_PORT), node.to_owned()));
            }
        })?;
        let fetches = agents.iter().map(|(address, node)| report::fetch(*address, node));
        let mut reports = stream::iter(fetches).buffer_unordered(CONCURRENT_FETCHES_MAX);
        while let Some(fetched) = reports.next().await {
            // The status names the nodes that have no report.
            if let Ok(report) = fetched
                && let Some(node) = nodes.get_mut(&report.node)
            {
                node.report = Some(report);
            }
        }
        Ok(nodes)
    }

    /// The pods of monitors and OSDs, as [`reduce_daemon`] leaves them.
    pub fn daemons(&self) -> Result<Vec<Value>> {
        let mut pods = Vec::new();
        self.daemons.visit(&mut |pod| pods.push(pod))?;
        Ok(pods)
    }

    /// The address of pods that use the network of the node `name`.
    pub fn ip(&self, name: &str) -> Result<IpAddr> {
        let mut ip = None;
        self.agents.visit(&mut |agent| {
            if agent["node"] == name {
                ip = ip.or(text(&agent["hostIP"]).parse().ok());
            }
        })?;
        ip.with_context(|| format!("the address of the node {name} is not known yet"))
    }
}

pub fn is_ready(object: &Value) -> bool {
    let mut conditions = items(&object["status"]["conditions"]).iter();
    conditions.any(|condition| condition["type"] == "Ready" && condition["status"] == "True")
}

fn reduce_node(node: &Value) -> Value {
    json!({
        "name": name(node),
        "labels": node["metadata"]["labels"],
        "taints": node["spec"]["taints"],
        "cordoned": node["spec"]["unschedulable"],
        "ready": is_ready(node),
    })
}

fn reduce_agent(pod: &Value) -> Value {
    let status = &pod["status"];
    let ip = is_ready(pod).then_some(&status["podIP"]);
    json!({"node": pod["spec"]["nodeName"], "ip": ip, "hostIP": status["hostIP"]})
}

fn reduce_daemon(pod: &Value) -> Value {
    json!({
        "metadata": {"name": name(pod), "uid": pod["metadata"]["uid"]},
        "workload": format!("{}-{}", label(pod, COMPONENT_LABEL), label(pod, DAEMON_LABEL)),
        "node": pod["spec"]["nodeName"],
        "nodeLabel": pod["metadata"]["labels"][NODE_LABEL],
        "isLeaving": is_deleting(pod) || ["Failed", "Succeeded"].contains(&text(&pod["status"]["phase"])),
        "isDeleted": is_deleting(pod),
        "ip": pod["status"]["podIP"],
        "port": pod["spec"]["containers"][0]["ports"][0]["containerPort"],
    })
}

fn blocking_taint(placement: &PlacementSpec, rules: &Scheduling, node: &Value) -> Option<String> {
    let more = rules.tolerations.iter().map(|given| {
        let [key, operator, value, effect] = ["key", "operator", "value", "effect"]
            .map(|it| given.0.get(it).map_or("", text).into());
        Toleration { key, operator, value, effect }
    });
    let tolerations = Vec::from_iter(placement.tolerations.iter().cloned().chain(more));
    let is_tolerated = |taint: &Value| {
        taint["effect"] == "PreferNoSchedule"
            || taint["key"] == "nacre.io/lost"
            || text(&taint["key"]).starts_with("node.kubernetes.io/")
            || tolerations.iter().any(|toleration| tolerates(toleration, taint))
    };
    let taint = items(&node["taints"]).iter().find(|taint| !is_tolerated(taint))?;
    Some(text(&taint["key"]).into())
}

fn tolerates(toleration: &Toleration, taint: &Value) -> bool {
    let Toleration { key, operator, value, effect } = toleration;
    (key.is_empty() || taint["key"] == *key)
        && (effect.is_empty() || taint["effect"] == *effect)
        && (operator == "Exists" || text(&taint["value"]) == value)
}
