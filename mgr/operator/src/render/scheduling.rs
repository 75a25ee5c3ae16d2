//! Adds a spec's affinities, tolerations and spread constraints to a rendered workload.

use serde_json::{Value, json};

use super::pod::push;
use crate::resources::scheduling::{REQUIRED, Scheduling};

fn list(value: &Value) -> impl Iterator<Item = &Value> {
    value.as_array().into_iter().flatten()
}

/// Appends the lists of `more` to those at the same places of `object`.
fn append(object: &mut Value, more: &Value) {
    match more {
        Value::Array(items) => items.iter().for_each(|item| push(object, item.clone())),
        Value::Object(fields) => {
            for (name, field) in fields.iter().filter(|(_, field)| !is_empty(field)) {
                append(&mut object[name], field);
            }
        }
        _ => {}
    }
}

fn is_empty(value: &Value) -> bool {
    match value {
        Value::Array(items) => items.is_empty(),
        Value::Object(fields) => fields.values().all(is_empty),
        other => other.is_null(),
    }
}

/// The pods must then follow `rules`, and also those that they had.
pub(crate) fn schedule(workload: &mut Value, rules: &Scheduling) {
    add(workload, rules.to_pod());
}

/// The same for rules in the form of a pod's spec.
pub(crate) fn add(workload: &mut Value, mut more: Value) {
    let Some(pod) = workload.pointer_mut("/spec/template/spec") else { return };
    let terms = format!("/affinity/nodeAffinity/{REQUIRED}/nodeSelectorTerms");
    if let (Some(old), Some(new)) = (pod.pointer_mut(&terms), more.pointer_mut(&terms)) {
        let both = |(old, new): (&Value, &Value)| {
            let mut term = old.clone();
            append(&mut term, new);
            term
        };
        let (new, pairs) = (new.take(), old.take());
        *old =
            list(&pairs).flat_map(|old| list(&new).map(move |new| (old, new))).map(both).collect();
    }
    // Kubernetes refuses two constraints that agree in these fields.
    let key = |it: &Value| json!([it["topologyKey"], it["whenUnsatisfiable"]]);
    if let Some(Value::Array(constraints)) = more.get_mut("topologySpreadConstraints") {
        constraints
            .retain(|new| list(&pod["topologySpreadConstraints"]).all(|old| key(old) != key(new)));
    }
    append(pod, &more);
}

/// Restricts the pods to the nodes whose label `key` is one of `values`.
pub(crate) fn confine(workload: &mut Value, key: &str, values: &[&str]) {
    let term = json!({"matchExpressions": [{"key": key, "operator": "In", "values": values}]});
    add(workload, json!({"affinity": {"nodeAffinity": {REQUIRED: {"nodeSelectorTerms": [term]}}}}));
}

/// Makes the scheduler prefer `node`.
pub(crate) fn prefer(workload: &mut Value, node: &str) {
    let term =
        json!({"matchFields": [{"key": "metadata.name", "operator": "In", "values": [node]}]});
    let preferred = json!([{"weight": 100, "preference": term}]);
    let affinity = json!({"preferredDuringSchedulingIgnoredDuringExecution": preferred});
    add(workload, json!({"affinity": {"nodeAffinity": affinity}}));
}

/// Prefers the nodes, or the zones, that have the fewest pods with these labels.
pub(crate) fn spread(key: &str, labels: &Value) -> Value {
    let selector = json!({"matchLabels": labels});
    json!({"maxSkew": 1, "topologyKey": key, "whenUnsatisfiable": "ScheduleAnyway", "labelSelector": selector})
}
