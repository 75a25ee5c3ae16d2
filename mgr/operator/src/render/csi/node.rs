//! The CSI node daemon and its keeper. Volumes survive the restart of one of them, but not of both.

use super::{Context, command, credential_mount, credential_volume, requests, workload};
use serde_json::{Value, json};

/// Their sockets and records, which a reboot must clear.
const STATE_DIR: &str = "/run/nacre";

pub(super) fn daemon(context: &Context<'_>, image: &str, kubelet_dir: &str) -> Value {
    let serve = [
        "node",
        "serve",
        "--wait-for-keeper",
        "--node-name=$(NODE_NAME)",
        "--kubelet",
        kubelet_dir,
    ];
    // No liveness probe: it would restart the daemon when the cluster is slow.
    let container = json!({
        "command": command(context, &serve),
        // It serves all I/O of the node's volumes, and gets CPU time in proportion to its request.
        "resources": requests("500m", "128Mi"),
        "env": [{"name": "NODE_NAME", "valueFrom": {"fieldRef": {"fieldPath": "spec.nodeName"}}}],
        "volumeMounts": [
            credential_mount(),
            {"name": "devices", "mountPath": "/dev"},
            {"name": "kubelet", "mountPath": kubelet_dir, "mountPropagation": "Bidirectional"},
            {"name": "state", "mountPath": STATE_DIR, "mountPropagation": "Bidirectional"},
        ],
    });
    let volumes = json!([
        credential_volume(context),
        {"name": "devices", "hostPath": {"path": "/dev", "type": "Directory"}},
        {"name": "kubelet", "hostPath": {"path": kubelet_dir, "type": "Directory"}},
        state_volume(),
    ]);
    // An image that exits right after its start must stop the rollout early. Nodes that are down
    // count as unavailable too, and a large cluster always has some.
    let strategy = json!({"rollingUpdate": {"maxUnavailable": "10%"}});
    let spec = json!({"minReadySeconds": 5, "updateStrategy": strategy});
    workload(context, "DaemonSet", "csi-node", spec, pod(image, container, volumes))
}

/// No change of this object restarts a keeper. It is upgraded when a person deletes its pod.
pub(super) fn keeper(context: &Context<'_>, image: &str) -> Value {
    let container = json!({
        "command": ["nacre", "node", "keep"],
        "resources": requests("5m", "16Mi"),
        "volumeMounts": [
            {"name": "state", "mountPath": STATE_DIR, "mountPropagation": "HostToContainer"},
        ],
    });
    let spec = json!({"updateStrategy": {"type": "OnDelete"}});
    workload(
        context,
        "DaemonSet",
        "csi-keeper",
        spec,
        pod(image, container, json!([state_volume()])),
    )
}

/// A pod for every node, whatever the Cluster says about placement: a changed selector or
/// toleration would evict it from under its volumes.
fn pod(image: &str, mut container: Value, volumes: Value) -> Value {
    container["name"] = "nacre".into();
    container["image"] = image.into();
    container["imagePullPolicy"] = "IfNotPresent".into();
    container["securityContext"] = json!({"privileged": true});
    json!({
        "automountServiceAccountToken": false,
        "priorityClassName": "system-node-critical",
        "hostNetwork": true,
        // The keeper must see the daemon's process, and the daemon those that keep a volume busy.
        "hostPID": true,
        "nodeSelector": {"kubernetes.io/os": "linux"},
        "tolerations": [{"operator": "Exists"}],
        "containers": [container],
        "volumes": volumes,
    })
}

fn state_volume() -> Value {
    json!({"name": "state", "hostPath": {"path": STATE_DIR, "type": "DirectoryOrCreate"}})
}
