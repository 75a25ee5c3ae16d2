//! Objects for the Prometheus operator. The monitors serve the metrics of all daemons.

use std::sync::LazyLock;

use serde_json::{Value, json};

use super::{CA_KEY, Context, MON_PORT, TOKEN_KEY};

const API_VERSION: &str = "monitoring.coreos.com/v1";

static RULES: LazyLock<Value> = LazyLock::new(|| {
    serde_saphyr::from_str(include_str!("../../../deploy/prometheus/nacre-rules.yml"))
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
    context.object(API_VERSION, "ServiceMonitor", &name, "metrics", spec)
}

/// The alert and recording rules.
pub fn prometheus_rule(context: &Context<'_>) -> Value {
    context.object(
        API_VERSION,
        "PrometheusRule",
        &context.name("metrics"),
        "metrics",
        RULES.clone(),
    )
}
