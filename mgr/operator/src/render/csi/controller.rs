//! The CSI controller: `nacre csi`, and a set of the Kubernetes sidecars for each driver name.

use super::{
    Context, Options, command, credential_mount, credential_volume, drivers, requests, workload,
};
use serde_json::{Value, json};

pub(super) const COMPONENT: &str = "csi-controller";

pub(super) fn deployment(context: &Context<'_>, image: &str, options: &Options) -> Value {
    let drivers = drivers(context.rook);
    let mut driver = container("nacre", image);
    driver["command"] = command(context, &["csi", "--socket", &socket(drivers[0])]).into();
    // It fences lost nodes, which must not wait for CPU time.
    driver["resources"] = requests("50m", "64Mi");
    driver["volumeMounts"] = json!([socket_mount(), credential_mount()]);
    let sidecars = drivers.iter().flat_map(|name| sidecars(name, options));
    let placement = &context.spec.placement;
    let mut node_selector = json!(placement.node_selector);
    node_selector["kubernetes.io/os"] = "linux".into();
    let mut tolerations: Vec<Value> = placement.tolerations.iter().map(|one| json!(one)).collect();
    // Only the controller removes this taint, so it must be able to start if every node has it.
    tolerations.push(json!({"key": "nacre.io/lost", "operator": "Exists"}));
    let pod = json!({
        "serviceAccountName": context.name(COMPONENT),
        "priorityClassName": "system-cluster-critical",
        "nodeSelector": node_selector,
        "tolerations": tolerations,
        // One replica must survive a node to fail its volumes over. Unlike an anti-affinity, this
        // lets both run if there is only one node.
        "topologySpreadConstraints": [{
            "maxSkew": 1,
            "topologyKey": "kubernetes.io/hostname",
            "whenUnsatisfiable": "DoNotSchedule",
            "nodeTaintsPolicy": "Honor",
            "labelSelector": {"matchLabels": {"app": context.name(COMPONENT)}},
            "matchLabelKeys": ["pod-template-hash"],
        }],
        "affinity": {"podAntiAffinity": {"preferredDuringSchedulingIgnoredDuringExecution": [{
            "weight": 100,
            "podAffinityTerm": {
                "topologyKey": crate::resources::layout::ZONE_LABEL,
                "labelSelector": {"matchLabels": {"app": context.name(COMPONENT)}},
                "matchLabelKeys": ["pod-template-hash"],
            },
        }]}},
        "containers": std::iter::once(driver).chain(sidecars).collect::<Value>(),
        "volumes": [{"name": "sockets", "emptyDir": {}}, credential_volume(context)],
    });
    let strategy = json!({"rollingUpdate": {"maxSurge": 0, "maxUnavailable": 1}});
    let spec = json!({"replicas": 2, "strategy": strategy});
    workload(context, "Deployment", COMPONENT, spec, pod)
}

/// Keeps one replica running while nodes are drained.
pub(super) fn budget(context: &Context<'_>) -> Value {
    let name = context.name(COMPONENT);
    let spec = json!({
        "selector": {"matchLabels": {"app": name}},
        "maxUnavailable": 1,
        "unhealthyPodEvictionPolicy": "AlwaysAllow",
    });
    context.object("policy/v1", "PodDisruptionBudget", &name, COMPONENT, spec)
}

fn sidecars(driver: &str, options: &Options) -> Vec<Value> {
    let address = format!("--csi-address={}", socket(driver));
    // The driver replies within 10 s. A claim that was created before its pool is retried soon.
    let common = [&address, "--leader-election", "--timeout=15s", "--retry-interval-max=15s"];
    let short_name = driver.split('.').nth(1).unwrap_or(driver);
    let sidecar = |role: &str, image: &str, arguments: &[&str]| {
        let mut sidecar = container(&format!("{short_name}-{role}"), image);
        sidecar["args"] = [&common, arguments].concat().into();
        sidecar
    };
    let metadata = "--extra-create-metadata";
    let mut sidecars = vec![
        sidecar("provisioner", &options.provisioner_image, &[metadata]),
        // Volumes grow while in use, so the resizer need not watch every pod.
        sidecar("resizer", &options.resizer_image, &["--handle-volume-inuse-error=false"]),
    ];
    if options.snapshots {
        let gate = format!("--feature-gates=CSIVolumeGroupSnapshot={}", options.group_snapshots);
        sidecars.push(sidecar("snapshotter", &options.snapshotter_image, &[metadata, &gate]));
    }
    sidecars
}

pub(super) fn container(name: &str, image: &str) -> Value {
    json!({
        "name": name,
        "image": image,
        "imagePullPolicy": "IfNotPresent",
        "resources": requests("5m", "32Mi"),
        "securityContext": {
            // The owner of the credential and of the sockets.
            "runAsUser": 0,
            "allowPrivilegeEscalation": false,
            "capabilities": {"drop": ["ALL"]},
            "readOnlyRootFilesystem": true,
        },
        "volumeMounts": [socket_mount()],
    })
}

pub(super) fn socket(driver: &str) -> String {
    format!("/csi/{driver}.sock")
}

pub(super) fn socket_mount() -> Value {
    json!({"name": "sockets", "mountPath": "/csi"})
}
