//! Objects for the Prometheus operator. The monitors serve the metrics of all daemons.

use std::sync::LazyLock;

use serde_json::{Value, json};

use super::{CA_KEY, Context, MON_PORT, TOKEN_KEY};

const API_VERSION: &str = "monitoring.coreos.com/v1";

static RULES: LazyLock<Value> = LazyLock::new(|| {
    serde_saphyr::from_str(include_str!("../../../../deploy/prometheus/nacre-rules.yml"))
        .expect("the built-in rules are valid YAML")
});

/// Lists the monitors as scrape targets, also while they have no quorum.
pub fn metrics_service(context: &Context<'_>) -> Value {
    let spec = json!({
        "clusterIP": "None",
        "selector": context.labels("mon"),
        "publishNotReadyAddresses": true,
        "ports": [{"name": "metrics", "port": MON_PORT, "protocol": "TCP"}],
    });
    context.object("v1", "Service", &context.name("metrics"), "metrics", spec)
}

/// Scrapes each monitor at its pod's address, which its certificate contains.
pub fn service_monitor(context: &Context<'_>, fsid: &str) -> Value {
    let name = context.name("metrics");
    let spec = json!({
        "selector": {"matchLabels": context.labels("metrics")},
        "endpoints": [{
            "port": "metrics",
            "scheme": "https",
            "interval": "15s",
            "honorLabels": true,
            "authorization": {"type": "Bearer", "credentials": {"name": name, "key": TOKEN_KEY}},
            "tlsConfig": {"ca": {"secret": {"name": name, "key": CA_KEY}}},
            "relabelings": [
                // The alert rules and dashboards select by these two.
                {"action": "replace", "targetLabel": "job", "replacement": "nacre"},
                {"action": "replace", "targetLabel": "cluster", "replacement": fsid},
                // A daemon's series must not change with the monitor that reports it.
                {"action": "labeldrop", "regex": "pod"},
            ],
        }],
    });
    selectable(context, "ServiceMonitor", &[("team", "rook")], spec)
}

/// The alert and recording rules.
pub fn prometheus_rule(context: &Context<'_>) -> Value {
    let rook_labels = [("role", "alert-rules"), ("prometheus", "rook-prometheus")];
    selectable(context, "PrometheusRule", &rook_labels, RULES.clone())
}

/// An object with the labels by which a Prometheus selects it. The operator's own take precedence.
fn selectable(
    context: &Context<'_>,
    kind: &str,
    rook_labels: &[(&str, &str)],
    spec: Value,
) -> Value {
    let mut object = context.object(API_VERSION, kind, &context.name("metrics"), "metrics", spec);
    let given = context.spec.monitoring.labels.iter().map(|(key, value)| (&**key, &**value));
    for (key, value) in given.chain(rook_labels.iter().copied().filter(|_| context.rook)) {
        let label = &mut object["metadata"]["labels"][key];
        if label.is_null() {
            *label = value.into();
        }
    }
    object
}
