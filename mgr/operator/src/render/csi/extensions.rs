//! The controller's optional sidecars, for `VolumeReplication` and changed block tracking.

use super::controller::{COMPONENT, container, socket, socket_mount};
use super::{Context, DRIVERS};
use serde_json::{Value, json};

const METADATA_PORT: u16 = 50051;

/// The images of the optional sidecars. Each runs only if it is given.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct Extensions {
    pub addons_image: Option<String>,
    pub snapshot_metadata_image: Option<String>,
    /// The operator's own image, for the container that withdraws its statuses while it is down.
    pub deputy_image: Option<String>,
    /// The pull Secrets of all pods that the operator creates.
    pub pull_secrets: Vec<String>,
}

impl Extensions {
    /// Adds the sidecars to the controller's pod, and returns the other objects that they need.
    pub(super) fn add_to(&self, context: &Context<'_>, pod: &mut Value) -> Vec<Value> {
        // They serve the driver name that block volumes have.
        let address = socket(DRIVERS[usize::from(context.rook)]);
        let mut add = |list: &str, item| pod[list].as_array_mut().expect("a list").push(item);
        let mut objects = Vec::new();
        if let Some(image) = &self.deputy_image {
            let mut deputy = container("deputy", image);
            let command = ["nacre", "operator", "deputy", "--namespace", context.namespace];
            deputy["command"] =
                command.into_iter().chain(context.rook.then_some("--rook")).collect();
            deputy["volumeMounts"] = json!([]);
            add("containers", deputy);
        }
        if let Some(image) = &self.addons_image {
            add("containers", addons(context, image, &address));
            // The sidecar does not call the driver unless the class names a Secret that exists.
            let metadata = context.metadata(&context.name("csi-replication"), "csi");
            objects.push(json!({"apiVersion": "v1", "kind": "Secret", "metadata": metadata}));
        }
        if let Some(image) = &self.snapshot_metadata_image {
            let name = context.name("csi-snapshot-metadata");
            add("containers", snapshot_metadata(image, &address));
            // A missing certificate must not keep the other containers from starting.
            add(
                "volumes",
                json!({"name": "tls", "secret": {"secretName": name, "optional": true}}),
            );
            let selector = json!({"app": context.name(COMPONENT)});
            let spec = json!({"selector": selector, "ports": [{"port": METADATA_PORT}]});
            objects.push(context.object("v1", "Service", &name, COMPONENT, spec));
        }
        objects
    }
}

fn addons(context: &Context<'_>, image: &str, address: &str) -> Value {
    let field = |name, path| json!({"name": name, "valueFrom": {"fieldRef": {"fieldPath": path}}});
    let mut sidecar = container("csi-addons", image);
    sidecar["env"] = json!([field("POD", "metadata.name"), field("POD_UID", "metadata.uid")]);
    sidecar["args"] = json!([
        format!("--csi-addons-address={address}"),
        format!("--namespace={}", context.namespace),
        "--controller-port=9070",
        "--enable-auth=true",
        "--pod=$(POD)",
        "--pod-uid=$(POD_UID)",
        // The sidecar registers under this name, and both replicas may be on one node.
        "--node-id=$(POD)",
    ]);
    sidecar
}

fn snapshot_metadata(image: &str, address: &str) -> Value {
    let mut sidecar = container("snapshot-metadata", image);
    sidecar["volumeMounts"] = json!([socket_mount(), {"name": "tls", "mountPath": "/tls"}]);
    sidecar["args"] = json!([
        format!("--csi-address={address}"),
        format!("--port={METADATA_PORT}"),
        "--tls-cert=/tls/tls.crt",
        "--tls-key=/tls/tls.key",
    ]);
    sidecar
}
