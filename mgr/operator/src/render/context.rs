//! Names, labels and annotations.

use ring::digest::{SHA256, digest};
use serde_json::{Value, json};

use crate::resources::ClusterSpec;

/// Every object and pod has this label, with the value [`MANAGER`].
pub const MANAGED_BY_LABEL: &str = "app.kubernetes.io/managed-by";
/// The operator's name in labels.
pub const MANAGER: &str = "nacre-operator";
/// The kind of workload, such as `mon` or `agent`.
pub const COMPONENT_LABEL: &str = "app.kubernetes.io/component";
/// The name of a monitor, metadata server or object store, or the id of an OSD.
pub const DAEMON_LABEL: &str = "nacre.io/daemon";
/// The node of an OSD. A name that is too long for a label is shortened.
pub const NODE_LABEL: &str = "nacre.io/node";
/// The file system for which a metadata server was created.
pub const FILESYSTEM_LABEL: &str = "nacre.io/filesystem";
/// The node of a monitor or an OSD.
pub const NODE_ANNOTATION: &str = "nacre.io/node";
/// The UUID of an OSD.
pub const UUID_ANNOTATION: &str = "nacre.io/uuid";
/// The disk for which an OSD was created.
pub const DISK_ANNOTATION: &str = "nacre.io/disk";

const LABEL_BYTES_MAX: usize = 63;

/// What all objects of a cluster have in common.
#[derive(Clone, Copy)]
pub struct Context<'a> {
    /// The namespace of the cluster.
    pub namespace: &'a str,
    /// Whether objects get Rook's names.
    pub rook: bool,
    /// The spec of the cluster.
    pub spec: &'a ClusterSpec,
}

impl Context<'_> {
    /// The start of every name.
    pub fn prefix(&self) -> &'static str {
        if self.rook { "rook-ceph" } else { "nacre" }
    }

    /// The name of an object, such as `nacre-mon-a` for `mon-a`.
    pub fn name(&self, suffix: &str) -> String {
        format!("{}-{suffix}", self.prefix())
    }

    /// The name of an object store's Deployment, Service and Secret.
    pub fn s3_name(&self, store: &str) -> String {
        self.name(&format!("{}-{store}", if self.rook { "rgw" } else { "s3" }))
    }

    /// The name of the dashboard's Deployment and Service.
    pub fn dashboard_name(&self) -> String {
        self.name(if self.rook { "mgr-dashboard" } else { "dashboard" })
    }

    /// The labels of a component's objects and pods.
    pub fn labels(&self, component: &str) -> Value {
        json!({"app": self.name(component), MANAGED_BY_LABEL: MANAGER, COMPONENT_LABEL: component})
    }

    /// The labels that select one daemon.
    pub fn daemon_labels(&self, component: &str, daemon: &str) -> Value {
        let mut labels = self.labels(component);
        labels[DAEMON_LABEL] = daemon.into();
        labels
    }

    /// The metadata of the object with the complete name `name`.
    pub fn metadata(&self, name: &str, component: &str) -> Value {
        json!({"name": name, "namespace": self.namespace, "labels": self.labels(component)})
    }

    /// An object with the complete name `name`.
    pub fn object(
        &self,
        api_version: &str,
        kind: &str,
        name: &str,
        component: &str,
        spec: Value,
    ) -> Value {
        let metadata = self.metadata(name, component);
        let mut object = json!({"apiVersion": api_version, "kind": kind, "metadata": metadata});
        object["spec"] = spec;
        object
    }
}

/// The value of [`NODE_LABEL`].
pub fn node_label(node: &str) -> String {
    if node.len() <= LABEL_BYTES_MAX {
        return node.into();
    }
    format!("{node:.46}-{:016x}", stable_hash(node))
}

/// A hash that is the same in every release.
pub(super) fn stable_hash(text: &str) -> u64 {
    let hash = digest(&SHA256, text.as_bytes());
    hash.as_ref()[..8].iter().fold(0, |sum, byte| sum << 8 | u64::from(*byte))
}
