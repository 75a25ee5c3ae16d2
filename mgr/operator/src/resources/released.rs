//! The public spec types, as views of the [internal specs](super::spec).
//!
//! They keep the fields that they were released with. Nothing here changes for a new field.

use schemars::JsonSchema;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::crd::derived;
use super::layout::{DeviceSet, External, Stretch, Zone};
use super::parse::{deserialize, remove_nulls};
use super::scheduling::{Raw, Scheduling};
use super::spec::{Any, Cluster, Filesystem, ObjectStore, Pool};
use super::{
    ClusterSpec, DataPoolSpec, FailureDomain, FilesystemSpec, GatewaySpec, Invalid,
    MetadataServerSpec, ObjectStoreSpec, PoolSpec, Replicated, Resources, Spec,
};

/// Removes the fields that `schema` does not list, at any depth.
fn prune(value: &mut Value, schema: &Value) {
    // A map, or a part of a Kubernetes object, lists no fields and keeps all.
    let known = schema["properties"].as_object().filter(|known| !known.is_empty());
    match (value, known) {
        (Value::Array(items), _) => items.iter_mut().for_each(|item| prune(item, &schema["items"])),
        (Value::Object(fields), Some(known)) => {
            fields.retain(|name, _| known.contains_key(name));
            fields.iter_mut().for_each(|(name, field)| prune(field, &known[name]));
        }
        _ => {}
    }
}

/// Reads the fields of `whole` that `T` has, and skips the others.
pub(crate) fn known_fields<T: DeserializeOwned + JsonSchema>(
    mut whole: Value,
) -> serde_json::Result<T> {
    prune(&mut whole, &derived::<T>());
    serde_json::from_value(whole)
}

/// The same for a part of an internal spec, of whose fields `T` has a subset.
pub(super) fn view<T: DeserializeOwned + JsonSchema>(whole: &impl Serialize) -> T {
    known_fields(json!(whole)).expect("a field has the same type in a spec and in its view")
}

impl Any {
    pub(super) fn released_json(&self) -> Value {
        let mut released = match self {
            Self::Cluster(cluster) => json!(cluster.released()),
            Self::BlockPool(pool) => json!(pool.released()),
            Self::Filesystem(filesystem) => json!(filesystem.released()),
            Self::ObjectStore(store) => json!(store.released()),
            Self::ObjectStoreUser(user) => json!(user),
        };
        remove_nulls(&mut released);
        released
    }

    /// The view as `S`, which must be of the same kind.
    pub fn released<S: Spec>(&self) -> Result<S, Invalid> {
        deserialize("spec", self.released_json())
    }
}

impl Cluster {
    pub fn released(&self) -> ClusterSpec {
        view(self)
    }

    pub fn tuning(&self) -> Tuning {
        let tolerations = self.placement.tolerations.iter().enumerate();
        let timed = tolerations.filter_map(|(at, one)| Some((at, one.toleration_seconds?)));
        Tuning {
            resources: view(&self.resources),
            toleration_seconds: timed.collect(),
            layout: view(self),
        }
    }
}

impl Pool {
    pub fn released(&self) -> PoolSpec {
        let require_safe_replica_size = self.replicated.require_safe_replica_size;
        PoolSpec {
            // `Host` also stands for the wider domains.
            failure_domain: match self.failure_domain.as_str() {
                "osd" => FailureDomain::Osd,
                _ => FailureDomain::Host,
            },
            replicated: Replicated { size: self.size(), require_safe_replica_size },
        }
    }
}

impl Filesystem {
    pub fn released(&self) -> FilesystemSpec {
        let name = self.data_pool().name.clone().expect("parsing names the data pool");
        let PoolSpec { failure_domain, replicated } = self.data_pool().released();
        let resources = self.metadata_server.resources.clone();
        FilesystemSpec {
            metadata_pool: self.metadata_pool.released(),
            data_pools: [DataPoolSpec { name, failure_domain, replicated }],
            metadata_server: MetadataServerSpec { resources },
        }
    }
}

impl ObjectStore {
    pub fn released(&self) -> ObjectStoreSpec {
        let gateway = GatewaySpec {
            instances: self.gateway.instances,
            port: self.gateway.port,
            secure_port: self.gateway.secure_port,
            ssl_certificate_ref: self.gateway.ssl_certificate_ref.clone(),
            resources: self.gateway.resources.clone(),
        };
        ObjectStoreSpec { data_pool: self.data_pool.released(), gateway }
    }

    pub fn endpoints(&self) -> Endpoints {
        Endpoints {
            console: self.gateway.console.clone(),
            website_domains: self.gateway.website_domains.clone(),
        }
    }
}

/// What the gateways serve beside S3.
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize, JsonSchema)]
#[serde(default, rename_all = "camelCase")]
#[non_exhaustive]
pub struct Endpoints {
    /// Serve the console for S3 users, with the gateways' TLS settings.
    pub console: Option<Console>,
    /// Serve `BUCKET.DOMAIN` as a website on the S3 port, for each of these domains.
    pub website_domains: Vec<String>,
}

/// The console for S3 users.
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize, JsonSchema)]
#[serde(default, rename_all = "camelCase", deny_unknown_fields)]
#[non_exhaustive]
pub struct Console {
    /// A second port of the Service.
    pub port: u16,
    /// The URL at which browsers reach the S3 port, for downloads and shared links.
    pub public_url: String,
}

/// CPU and memory of the other containers.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default, rename_all = "camelCase", deny_unknown_fields)]
#[non_exhaustive]
pub struct MoreResources {
    /// Of each metadata server whose file system sets none.
    pub mds: Option<Resources>,
    /// Of the dashboard.
    pub dashboard: Option<Resources>,
    /// Of the toolbox.
    pub toolbox: Option<Resources>,
    /// Of the agent on each node.
    pub agent: Option<Resources>,
    /// Of the daemon that serves all I/O of a node's volumes.
    pub csi_node: Option<Resources>,
    /// Of the keeper on each node. It applies when you delete that pod.
    pub csi_keeper: Option<Resources>,
    /// Of the CSI controller.
    pub csi_controller: Option<Resources>,
    /// Of each of the CSI controller's sidecars.
    pub csi_sidecar: Option<Resources>,
}

/// What a `Cluster` says about its pods beyond its `ClusterSpec`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
#[non_exhaustive]
pub struct Tuning {
    pub resources: MoreResources,
    /// The position of each toleration that has a time, with that time.
    pub toleration_seconds: Vec<(usize, u32)>,
    pub(crate) layout: StoredLayout,
}

/// A part of the stored form of a [`Tuning`]. It has the shape of the spec.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default, rename_all = "camelCase")]
pub(crate) struct StoredLayout {
    allowed_topic_endpoints: Vec<String>,
    external: External,
    restart_pods_with_dead_mounts: bool,
    mon: StoredMonitors,
    placement: StoredPlacement,
    storage: StoredClaims,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default, rename_all = "camelCase")]
struct StoredMonitors {
    volume_claim_template: Option<Raw>,
    zones: Vec<Zone>,
    failure_domain_label: Option<String>,
    stretch_cluster: Option<Stretch>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
struct StoredPlacement {
    all: Scheduling,
    mon: Scheduling,
    osd: Scheduling,
    arbiter: Scheduling,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default, rename_all = "camelCase")]
struct StoredClaims {
    storage_class_device_sets: Vec<DeviceSet>,
}
