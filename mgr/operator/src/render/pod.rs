//! A pod with one container that runs `nacre pod COMMAND`. It starts out with no privileges.

use std::collections::BTreeMap;
use std::fmt::Display;

use serde_json::{Value, json};

use super::{Context, NODE_ANNOTATION, node_label};
use crate::resources::Resources;
use crate::resources::layout::ZONE_LABEL;

/// Where a pod's Secret is mounted.
pub const SECRET_DIR: &str = "/etc/nacre/secret";
/// A pod's writable directory. It is in memory, because it contains keys.
pub const RUN_DIR: &str = "/run/nacre";
/// The user `nobody`.
const USER: u32 = 65534;
/// The taints of a node that the control plane considers lost.
pub(super) const LOST_NODE_TAINTS: [&str; 2] =
    ["node.kubernetes.io/not-ready", "node.kubernetes.io/unreachable"];
/// A pod that can run anywhere leaves a lost node after this time. Kubernetes's default is 300.
const LOST_NODE_SECONDS: u32 = 20;

pub(super) struct Pod<'a> {
    context: &'a Context<'a>,
    /// It cannot be changed in an existing workload.
    selector: Value,
    node: Option<&'a str>,
    pub labels: Value,
    pub annotations: BTreeMap<String, String>,
    pub container: Value,
    pub spec: Value,
}

pub(super) fn push(list: &mut Value, item: Value) {
    match list {
        Value::Array(items) => items.push(item),
        _ => *list = Value::Array(vec![item]),
    }
}

impl<'a> Pod<'a> {
    pub fn new(context: &'a Context<'a>, image: &str, command: &str, selector: Value) -> Pod<'a> {
        let field =
            |name, path| json!({"name": name, "valueFrom": {"fieldRef": {"fieldPath": path}}});
        let container = json!({
            "name": command,
            "image": image,
            "imagePullPolicy": "IfNotPresent",
            "args": ["pod", command],
            "env": [field("POD_IP", "status.podIP"), field("NODE_NAME", "spec.nodeName")],
            // The default is in /dev, which may be the node's.
            "terminationMessagePath": "/termination-log",
            "terminationMessagePolicy": "FallbackToLogsOnError",
            "securityContext": {
                "runAsNonRoot": true,
                "runAsUser": USER,
                "runAsGroup": USER,
                "allowPrivilegeEscalation": false,
                "readOnlyRootFilesystem": true,
                "capabilities": {"drop": ["ALL"]},
                "seccompProfile": {"type": "RuntimeDefault"},
            },
        });
        let spec = json!({
            "automountServiceAccountToken": false,
            "enableServiceLinks": false,
            "tolerations": context.spec.placement.tolerations,
        });
        let (labels, annotations) = (selector.clone(), context.spec.annotations.all.clone());
        Pod { context, selector, node: None, labels, annotations, container, spec }
    }

    pub fn arg(&mut self, text: &str) {
        // The kubelet would expand `$(NAME)`.
        push(&mut self.container["args"], text.replace('$', "$$").into());
    }

    pub fn option(&mut self, name: &str, value: impl Display) {
        self.arg(&format!("--{name}={value}"));
    }

    pub fn env(&mut self, name: &str, value: &str) {
        push(&mut self.container["env"], json!({"name": name, "value": value}));
    }

    pub fn mount(&mut self, name: &str, path: &str, mut volume: Value, read_only: bool) {
        volume["name"] = name.into();
        push(&mut self.spec["volumes"], volume);
        let mount = json!({"name": name, "mountPath": path, "readOnly": read_only});
        push(&mut self.container["volumeMounts"], mount);
    }

    pub fn mount_secret(&mut self, name: &str, path: &str, secret: &str, optional: bool) {
        let secret = json!({"secretName": secret, "defaultMode": 0o444, "optional": optional});
        self.mount(name, path, json!({ "secret": secret }), true);
    }

    /// Mounts the Secret with the pod's credential, and the directory for its working copy.
    pub fn credential(&mut self, secret: &str) {
        self.mount_secret("secret", SECRET_DIR, secret, false);
        self.mount("run", RUN_DIR, json!({"emptyDir": {"medium": "Memory"}}), false);
    }

    /// Sets the port. The pod is ready once that accepts TCP connections, or once `http`, a scheme
    /// and a path, succeeds. There is no liveness probe: a restart does not help a daemon that waits
    /// for a quorum or replays its journal.
    pub fn listen(&mut self, port: u16, http: Option<(&str, &str)>) {
        self.option("port", port);
        self.container["ports"] = json!([{"containerPort": port, "protocol": "TCP"}]);
        let mut probe = json!({"periodSeconds": 3, "timeoutSeconds": 3});
        match http {
            None => probe["tcpSocket"] = json!({ "port": port }),
            Some((scheme, path)) => {
                probe["httpGet"] = json!({"port": port, "scheme": scheme, "path": path});
            }
        }
        self.container["readinessProbe"] = probe;
    }

    /// Uses the resources of the spec, or else requests `cpu` and `memory`.
    pub fn resources(&mut self, given: Option<&Resources>, cpu: &str, memory: &str) {
        self.container["resources"] = match given {
            Some(given) => json!(given),
            None => json!({"requests": {"cpu": cpu, "memory": memory}}),
        };
    }

    /// Runs the pod only on `node`, whatever labels that has later. It goes through the scheduler,
    /// so that it stays away while the node is drained.
    pub fn pin(&mut self, node: &'a str) {
        self.node = Some(node);
        self.tolerate_fencing();
        // Metrics and crash reports show it, and an OSD tells by it whether its disk has moved.
        self.spec["hostname"] = node_label(node.split('.').next().unwrap_or(node)).into();
        let term =
            json!({"matchFields": [{"key": "metadata.name", "operator": "In", "values": [node]}]});
        self.spec["affinity"]["nodeAffinity"]["requiredDuringSchedulingIgnoredDuringExecution"] =
            json!({ "nodeSelectorTerms": [term] });
    }

    /// The CSI driver taints a node that it has fenced, and needs a working cluster to lift that.
    pub fn tolerate_fencing(&mut self) {
        push(&mut self.spec["tolerations"], json!({"key": "nacre.io/lost", "operator": "Exists"}));
    }

    /// Prefers a node, and then a zone, that has no pod with these labels.
    pub fn spread(&mut self, labels: &Value) {
        let apart = |key: &str| {
            let term = json!({"labelSelector": {"matchLabels": labels}, "topologyKey": key});
            json!({"weight": 100, "podAffinityTerm": term})
        };
        self.spec["affinity"]["podAntiAffinity"]["preferredDuringSchedulingIgnoredDuringExecution"] =
            json!([apart("kubernetes.io/hostname"), apart(ZONE_LABEL)]);
    }

    /// A Deployment of one pod, which is told to stop before its successor starts.
    pub fn deployment(mut self, name: &str) -> Value {
        for key in LOST_NODE_TAINTS {
            let mut toleration = json!({"key": key, "operator": "Exists", "effect": "NoExecute"});
            // A pinned daemon has nowhere to go, and may work well without its kubelet.
            if self.node.is_none() {
                toleration["tolerationSeconds"] = LOST_NODE_SECONDS.into();
            }
            push(&mut self.spec["tolerations"], toleration);
        }
        // `Recreate` would wait for a pod that was left on a lost node.
        let strategy = match self.node {
            Some(_) => json!({"type": "Recreate"}),
            None => {
                json!({"type": "RollingUpdate", "rollingUpdate": {"maxUnavailable": 1, "maxSurge": 0}})
            }
        };
        self.workload("Deployment", name, json!({"replicas": 1, "strategy": strategy}))
    }

    /// An object of the group `apps`. `spec` has the fields that are particular to its kind.
    pub fn workload(mut self, kind: &str, name: &str, mut spec: Value) -> Value {
        let context = self.context;
        let mut metadata =
            json!({"name": name, "namespace": context.namespace, "labels": self.labels});
        if let Some(node) = self.node {
            metadata["annotations"][NODE_ANNOTATION] = node.into();
        } else {
            self.spec["nodeSelector"] = json!(context.spec.placement.node_selector);
            self.spec["nodeSelector"]["kubernetes.io/os"] = "linux".into();
        }
        self.spec["containers"] = json!([self.container]);
        spec["revisionHistoryLimit"] = 1.into();
        spec["selector"]["matchLabels"] = self.selector;
        spec["template"] = json!({
            "metadata": {"labels": self.labels, "annotations": self.annotations},
            "spec": self.spec,
        });
        json!({"apiVersion": "apps/v1", "kind": kind, "metadata": metadata, "spec": spec})
    }
}
