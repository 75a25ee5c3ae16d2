//! Monitors and OSDs on volume claims. Kubernetes chooses their nodes.

use serde_json::{Value, json};

use super::pod::{LOST_NODE_TAINTS, push};
use super::scheduling::{add, confine, schedule, spread};
use super::{Context, NODE_LABEL, RUN_DIR};
use crate::resources::layout::{DeviceSet, ZONE_LABEL};
use crate::resources::scheduling::{REQUIRED, Raw};
use crate::resources::spec::Cluster;

/// The file in an OSD's run directory that has the major and minor number of its claim's device.
pub const CLAIM_DEVICE_FILE: &str = "claim-device";
/// On the claims and pods of OSDs that never share a node with each other.
pub(crate) const APART_LABEL: &str = "nacre.io/apart";
const HOST_LABEL: &str = "kubernetes.io/hostname";
/// A node that is back within this time keeps its daemons.
const LOST_NODE_SECONDS: u32 = 60;

/// A claim with the `metadata` of the operator, and all else from a spec's template.
pub(crate) fn claim(template: &Raw, mut metadata: Value) -> Value {
    let mut template = json!(template);
    for section in ["labels", "annotations"] {
        for (key, value) in template["metadata"][section].as_object().into_iter().flatten() {
            if metadata[section][key].is_null() {
                metadata[section][key] = value.clone();
            }
        }
    }
    if template["spec"]["accessModes"].is_null() {
        template["spec"]["accessModes"] = json!(["ReadWriteOnce"]);
    }
    json!({"metadata": metadata, "spec": template["spec"]})
}

/// Removes everything that ties a rendered daemon to one node.
fn unpin(context: &Context<'_>, daemon: &mut Value, is_portable: bool) {
    for labels in ["/metadata/labels", "/spec/template/metadata/labels"] {
        daemon.pointer_mut(labels).and_then(Value::as_object_mut).map(|it| it.remove(NODE_LABEL));
    }
    let pod = &mut daemon["spec"]["template"]["spec"];
    if let Some(fields) = pod.as_object_mut() {
        fields.retain(|name, _| name != "hostname" && name != "affinity");
    }
    pod["nodeSelector"] = json!(context.spec.placement.node_selector);
    pod["nodeSelector"]["kubernetes.io/os"] = "linux".into();
    for toleration in pod["tolerations"].as_array_mut().into_iter().flatten() {
        let is_own = toleration["effect"] == "NoExecute" && toleration.get("value").is_none();
        if is_portable && is_own && LOST_NODE_TAINTS.iter().any(|key| toleration["key"] == *key) {
            toleration["tolerationSeconds"] = LOST_NODE_SECONDS.into();
        }
    }
}

/// Moves the store of a rendered monitor onto `claim`.
pub(crate) fn move_monitor(
    context: &Context<'_>,
    layout: &Cluster,
    daemon: &mut Value,
    claim: &str,
    zone: Option<&str>,
) {
    unpin(context, daemon, true);
    let volumes = daemon["spec"]["template"]["spec"]["volumes"].as_array_mut();
    for volume in volumes.into_iter().flatten().filter(|volume| volume["name"] == "data") {
        *volume = json!({"name": "data", "persistentVolumeClaim": {"claimName": claim}});
    }
    schedule(daemon, &layout.for_monitor(zone));
    if let Some(zone) = zone {
        confine(daemon, layout.zone_label(), &[zone]);
    }
    if !context.spec.mon.allow_multiple_per_node {
        let term = json!({"labelSelector": {"matchLabels": context.labels("mon")}, "topologyKey": HOST_LABEL});
        add(daemon, json!({"affinity": {"podAntiAffinity": {REQUIRED: [term]}}}));
    }
}

pub(crate) fn keep_apart(daemon: &mut Value) {
    daemon["spec"]["template"]["metadata"]["labels"][APART_LABEL] = "true".into();
    let term =
        json!({"labelSelector": {"matchLabels": {APART_LABEL: "true"}}, "topologyKey": HOST_LABEL});
    add(daemon, json!({"affinity": {"podAntiAffinity": {REQUIRED: [term]}}}));
}

/// Gives a rendered OSD the device of `claim`. The set may have left the spec.
pub(crate) fn move_osd(
    context: &Context<'_>,
    layout: &Cluster,
    daemon: &mut Value,
    (claim, is_bound): (&str, bool),
    set: &DeviceSet,
) {
    unpin(context, daemon, set.portable);
    let pod = &mut daemon["spec"]["template"]["spec"];
    push(
        &mut pod["volumes"],
        json!({"name": "claim", "persistentVolumeClaim": {"claimName": claim}}),
    );
    let container = &mut pod["containers"][0];
    push(&mut container["args"], "--claim".into());
    set.resources.iter().for_each(|given| container["resources"] = json!(given));
    // The OSD's container has the node's /dev, which hides a device that Kubernetes would add.
    pod["initContainers"] = json!([{
        "name": "device",
        "image": container["image"],
        "imagePullPolicy": "IfNotPresent",
        "command": ["sh", "-c", format!("stat -L -c %Hr:%Lr /claim >{RUN_DIR}/{CLAIM_DEVICE_FILE}")],
        "resources": container["resources"],
        "securityContext": {"allowPrivilegeEscalation": false, "capabilities": {"drop": ["ALL"]}},
        "volumeDevices": [{"name": "claim", "devicePath": "/claim"}],
        "volumeMounts": [{"name": "run", "mountPath": RUN_DIR}],
    }]);
    if !is_bound {
        // Rook has separate pods for this, which these rules select.
        let rules = set.prepare_placement.to_pod().to_string().replace("-osd-prepare\"", "-osd\"");
        add(daemon, serde_json::from_str(&rules).expect("only strings have changed"));
    }
    schedule(daemon, &set.placement);
    schedule(daemon, &layout.for_osd());
    if let Some(stretch) = &layout.mon.stretch_cluster {
        let zones =
            stretch.zones.iter().filter(|zone| !zone.arbiter).map(|zone| zone.name.as_str());
        confine(daemon, layout.zone_label(), &Vec::from_iter(zones));
    }
    // The scheduler disregards all of these on a node that lacks one of the labels, so the rule for
    // hosts is an anti-affinity.
    let labels = context.labels("osd");
    let term = json!({"labelSelector": {"matchLabels": labels}, "topologyKey": HOST_LABEL});
    let apart = json!({"preferredDuringSchedulingIgnoredDuringExecution": [{"weight": 100, "podAffinityTerm": term}]});
    add(
        daemon,
        json!({"affinity": {"podAntiAffinity": apart}, "topologySpreadConstraints": [spread(ZONE_LABEL, &labels)]}),
    );
}
