//! The objects of the CSI driver: its controller, and a node daemon and a keeper on every node.
//!
//! None of them needs a pool to start, or the operator to keep running. They read their credential
//! again when its Secret changes.

mod controller;
mod extensions;
mod node;

pub use extensions::Extensions;

use super::{Context, KEYRING_KEY};
use serde_json::{Value, json};

/// The pool in which the driver keeps its list of nodes.
pub const NODES_POOL: &str = "nacre-csi";
/// The CRD that [`Options::snapshots`] needs.
pub const SNAPSHOT_CRD: &str = "volumesnapshotcontents.snapshot.storage.k8s.io";
/// The CRD that [`Options::group_snapshots`] needs.
pub const GROUP_SNAPSHOT_CRD: &str = "volumegroupsnapshotcontents.groupsnapshot.storage.k8s.io";

const DRIVERS: [&str; 3] =
    ["csi.nacre.io", "rook-ceph.rbd.csi.ceph.com", "rook-ceph.cephfs.csi.ceph.com"];
/// Rook's classes name these, and Kubernetes does not call the driver unless they exist.
const ROOK_SECRETS: [&str; 4] = [
    "rook-csi-rbd-provisioner",
    "rook-csi-rbd-node",
    "rook-csi-cephfs-provisioner",
    "rook-csi-cephfs-node",
];
const CREDENTIAL_DIR: &str = "/etc/nacre";

/// What the driver's objects depend on in a Kubernetes cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Options {
    pub provisioner_image: String,
    pub resizer_image: String,
    pub snapshotter_image: String,
    /// The kubelet's root directory.
    pub kubelet_dir: String,
    /// Whether the API server has version `v1` of the snapshot resources.
    pub snapshots: bool,
    /// The same for group snapshots. A snapshotter that waits for them takes no snapshots at all.
    pub group_snapshots: bool,
}

impl Default for Options {
    fn default() -> Options {
        Options {
            provisioner_image: "registry.k8s.io/sig-storage/csi-provisioner:v6.3.0".into(),
            resizer_image: "registry.k8s.io/sig-storage/csi-resizer:v2.2.0".into(),
            snapshotter_image: "registry.k8s.io/sig-storage/csi-snapshotter:v8.6.0".into(),
            kubelet_dir: "/var/lib/kubelet".into(),
            snapshots: false,
            group_snapshots: false,
        }
    }
}

/// The names under which the driver answers.
pub fn drivers(rook: bool) -> &'static [&'static str] {
    if rook { &DRIVERS } else { &DRIVERS[..1] }
}

/// All objects of the driver, except for its credential and its RBAC rules.
pub fn objects(context: &Context<'_>, image: &str, options: &Options) -> Vec<Value> {
    objects_with(context, image, options, &Extensions::default())
}

/// The same with optional sidecars.
pub fn objects_with(
    context: &Context<'_>,
    image: &str,
    options: &Options,
    extensions: &Extensions,
) -> Vec<Value> {
    let drivers = drivers(context.rook).iter().map(|name| csi_driver(context, name));
    let secrets = ROOK_SECRETS.iter().filter(|_| context.rook).map(|name| {
        json!({"apiVersion": "v1", "kind": "Secret", "metadata": context.metadata(name, "csi")})
    });
    let mut deployment = controller::deployment(context, image, options);
    let extra = extensions.add_to(context, &mut deployment["spec"]["template"]["spec"]);
    let workloads = [
        node::keeper(context, image),
        node::daemon(context, image, &options.kubelet_dir),
        deployment,
        controller::budget(context),
    ];
    drivers.chain(secrets).chain(workloads).chain(extra).collect()
}

fn csi_driver(context: &Context<'_>, name: &str) -> Value {
    json!({
        "apiVersion": "storage.k8s.io/v1",
        "kind": "CSIDriver",
        "metadata": {"name": name, "labels": context.labels("csi")},
        "spec": {
            // The storage cluster enforces a single writer.
            "attachRequired": false,
            "podInfoOnMount": false,
            "fsGroupPolicy": "File",
            "volumeLifecycleModes": ["Persistent"],
        },
    })
}

/// `nacre` with `arguments`, and the options on which controller and node daemons must agree.
fn command(context: &Context<'_>, arguments: &[&str]) -> Vec<String> {
    let cluster = format!("--cluster={CREDENTIAL_DIR}/{KEYRING_KEY}");
    let common = ["--nodes-pool", NODES_POOL, "--cluster-id", context.namespace];
    let words = [&["nacre", &cluster][..], arguments, &common].concat();
    words.into_iter().chain(context.rook.then_some("--rook")).map(str::to_owned).collect()
}

fn requests(cpu: &str, memory: &str) -> Value {
    json!({"requests": {"cpu": cpu, "memory": memory}})
}

fn credential_volume(context: &Context<'_>) -> Value {
    json!({"name": "credential", "secret": {"secretName": context.name("csi"), "defaultMode": 0o400}})
}

fn credential_mount() -> Value {
    json!({"name": "credential", "mountPath": CREDENTIAL_DIR, "readOnly": true})
}

/// A Deployment or DaemonSet: `spec` with a selector, and with a template of `pod`.
fn workload(
    context: &Context<'_>,
    kind: &str,
    component: &str,
    mut spec: Value,
    pod: Value,
) -> Value {
    let name = context.name(component);
    spec["selector"] = json!({"matchLabels": {"app": name}});
    spec["template"] = json!({"metadata": {"labels": context.labels(component)}, "spec": pod});
    spec["template"]["metadata"]["annotations"] = json!(context.spec.annotations.all);
    context.object("apps/v1", kind, &name, component, spec)
}
