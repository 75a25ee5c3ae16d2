//! Disruption budgets, which make `kubectl drain` wait until the cluster can do without a daemon.

use serde_json::{Value, json};

use super::daemons::mds_labels;
use super::{Context, NODE_LABEL, node_label};

fn budget(
    context: &Context<'_>,
    name: &str,
    component: &str,
    selector: &Value,
    limit: u32,
) -> Value {
    let spec = json!({
        "selector": selector,
        "maxUnavailable": limit,
        // A daemon that is down already must not keep its node from being repaired.
        "unhealthyPodEvictionPolicy": "AlwaysAllow",
    });
    context.object("policy/v1", "PodDisruptionBudget", &context.name(name), component, spec)
}

/// The budget of all monitors.
pub fn mon_budget(context: &Context<'_>, max_unavailable: u32) -> Value {
    budget(context, "mon", "mon", &json!({"matchLabels": context.labels("mon")}), max_unavailable)
}

/// The budget of all OSDs but those of `exempt_node`. It is one object, so it changes atomically.
pub fn osd_budget(context: &Context<'_>, exempt_node: Option<&str>, max_unavailable: u32) -> Value {
    let mut selector = json!({"matchLabels": context.labels("osd")});
    if let Some(node) = exempt_node {
        selector["matchExpressions"] =
            json!([{"key": NODE_LABEL, "operator": "NotIn", "values": [node_label(node)]}]);
    }
    budget(context, "osd", "osd", &selector, max_unavailable)
}

/// Keeps one of the two metadata servers of the file system `fs` running.
pub fn mds_budget(context: &Context<'_>, fs: &str) -> Value {
    let selector = json!({"matchLabels": mds_labels(context, fs)});
    budget(context, &format!("mds-{fs}"), "mds", &selector, 1)
}

/// Lets the gateways of the object store `store` leave one at a time.
pub fn s3_budget(context: &Context<'_>, store: &str) -> Value {
    let selector = json!({"matchLabels": context.daemon_labels("s3", store)});
    budget(context, &format!("s3-{store}"), "s3", &selector, 1)
}
