//! Gives endpoints to users' Services that select the dashboard or a gateway by Rook's labels.
//!
//! The pods cannot have those labels, because released Services and Deployments select another `app`.
//! So the operator keeps an EndpointSlice for each such Service.

use std::collections::BTreeSet;
use std::rc::Rc;

use anyhow::Result;
use serde_json::{Value, json};

use super::api::{Type, is_deleting, items, label, name, text};
use super::nodes::is_ready;
use super::objects::Objects;
use super::watch::{Mirror, Watches};
use crate::render::{COMPONENT_LABEL, Context, DAEMON_LABEL, MANAGED_BY_LABEL, MANAGER};

pub struct RookServices {
    services: Rc<Mirror>,
    pods: Rc<Mirror>,
}

fn reduce_service(service: &Value) -> Value {
    let spec = &service["spec"];
    if !["rook-ceph-mgr", "rook-ceph-rgw"].contains(&text(&spec["selector"]["app"])) {
        return Value::Null;
    }
    json!({
        "owner": {"apiVersion": "v1", "kind": "Service", "name": name(service), "uid": service["metadata"]["uid"]},
        "selector": spec["selector"],
        "ports": spec["ports"],
        "family": spec["ipFamilies"][0].as_str().unwrap_or("IPv4"),
    })
}

fn reduce_pod(pod: &Value) -> Value {
    let store = label(pod, DAEMON_LABEL);
    let mut labels = match label(pod, COMPONENT_LABEL) {
        "dashboard" => json!({"app": "rook-ceph-mgr", "mgr_role": "active"}),
        _ => {
            json!({"app": "rook-ceph-rgw", "rook_object_store": store, "ceph_daemon_id": store, "rgw": store})
        }
    };
    labels["rook_cluster"] = pod["metadata"]["namespace"].clone();
    json!({
        "labels": labels,
        "port": pod["spec"]["containers"][0]["ports"][0]["containerPort"],
        "node": pod["spec"]["nodeName"],
        "ip": (is_ready(pod) && !is_deleting(pod)).then_some(&pod["status"]["podIP"]),
    })
}

/// The slice of a Service, unless no pod has its labels and one of its ports.
fn slice(context: &Context<'_>, service: &Value, pods: &[Value]) -> Option<Value> {
    let is_selected = |pod: &&Value| {
        let mut selector = service["selector"].as_object().into_iter().flatten();
        selector.all(|(key, value)| pod["labels"][key] == *value)
    };
    let pods = Vec::from_iter(pods.iter().filter(is_selected));
    let port = &pods.first()?["port"];
    let reaching = items(&service["ports"]).iter().filter(|it| it["targetPort"] == *port);
    let named = |it: &Value| json!({"name": text(&it["name"]), "port": port, "protocol": "TCP"});
    let ports = Some(Vec::from_iter(reaching.map(named))).filter(|ports| !ports.is_empty())?;
    let is_of_family = |ip: &str| ip.contains(':') == (service["family"] == "IPv6");
    let ready = pods.iter().filter(|pod| pod["ip"].as_str().is_some_and(is_of_family));
    let endpoint = |pod: &&Value| json!({"addresses": [pod["ip"]], "nodeName": pod["node"], "conditions": {"ready": true}});
    let owner = text(&service["owner"]["name"]);
    let mut metadata = context.metadata(&format!("{owner}-nacre"), "endpoints");
    metadata["labels"]["kubernetes.io/service-name"] = owner.into();
    metadata["labels"]["endpointslice.kubernetes.io/managed-by"] = MANAGER.into();
    metadata["ownerReferences"] = json!([service["owner"]]);
    Some(json!({
        "apiVersion": "discovery.k8s.io/v1",
        "kind": "EndpointSlice",
        "metadata": metadata,
        "addressType": service["family"],
        "ports": ports,
        "endpoints": Vec::from_iter(ready.map(endpoint)),
    }))
}

impl RookServices {
    pub fn watch(watches: &Watches) -> Self {
        let pods = format!("{MANAGED_BY_LABEL}={MANAGER},{COMPONENT_LABEL} in (dashboard,s3)");
        Self {
            services: watches.mirror(
                Type::Service,
                &format!("{MANAGED_BY_LABEL}!={MANAGER}"),
                reduce_service,
            ),
            pods: watches.mirror(Type::Pod, &pods, reduce_pod),
        }
    }

    /// Returns a line for each of these Services that leads nowhere.
    pub async fn reconcile(
        &self,
        context: &Context<'_>,
        objects: &mut Objects,
    ) -> Result<Vec<String>> {
        let (mut services, mut pods) = (Vec::new(), Vec::new());
        self.services
            .visit(&mut |service| services.extend((!service.is_null()).then_some(service)))?;
        self.pods.visit(&mut |pod| pods.push(pod))?;
        let (mut wanted, mut unused) = (BTreeSet::new(), Vec::new());
        for service in &services {
            let applied = match slice(context, service, &pods) {
                Some(slice) => {
                    wanted.insert(name(&slice).to_owned());
                    objects.apply(slice).await.map_err(|error| format!("{error:#}"))
                }
                None => Err("no dashboard or gateway has its labels and its targetPort".into()),
            };
            let owner = text(&service["owner"]["name"]);
            unused.extend(applied.err().map(|why| format!("the Service {owner}: {why}")));
        }
        for slice in Vec::from_iter(objects.all(Type::EndpointSlice)) {
            if !wanted.contains(name(&slice)) {
                objects.delete(Type::EndpointSlice, name(&slice)).await?;
            }
        }
        Ok(unused)
    }
}
