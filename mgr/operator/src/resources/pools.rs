//! The public views of the specs of the resources that store data in a cluster.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::Resources;

/// The spec of a `BlockPool`.
pub type BlockPoolSpec = PoolSpec;

/// A replicated or erasure-coded pool.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default, rename_all = "camelCase", deny_unknown_fields)]
pub struct PoolSpec {
    /// Each replica is stored on a different `host`, or only on a different `osd`. It cannot be
    /// changed.
    pub failure_domain: FailureDomain,
    /// Replication.
    pub replicated: Replicated,
}

/// What no two replicas share.
#[derive(
    Clone,
    Copy,
    Debug,
    Default,
    PartialEq,
    Eq,
    PartialOrd,
    Ord,
    Hash,
    Serialize,
    Deserialize,
    JsonSchema,
)]
#[serde(rename_all = "lowercase")]
pub enum FailureDomain {
    /// A node.
    #[default]
    Host,
    /// A disk.
    Osd,
}

/// Replication.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default, rename_all = "camelCase", deny_unknown_fields)]
pub struct Replicated {
    /// Number of replicas. With fewer than 3, I/O pauses while one of them is down.
    pub size: u32,
    /// Refuse a size of 1, with which one failed disk loses data.
    pub require_safe_replica_size: bool,
}

impl Default for Replicated {
    fn default() -> Self {
        Self { size: 3, require_safe_replica_size: true }
    }
}

/// A file system for shared volumes, with its pools and metadata servers.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default, rename_all = "camelCase", deny_unknown_fields)]
pub struct FilesystemSpec {
    /// The pool for directories and inodes, named `NAME-metadata`.
    pub metadata_pool: PoolSpec,
    /// The pool for file contents. Of a replicated and then an erasure-coded entry, only the second
    /// is used. Otherwise the list has one entry.
    pub data_pools: [DataPoolSpec; 1],
    /// The metadata servers.
    pub metadata_server: MetadataServerSpec,
}

impl FilesystemSpec {
    /// The name and spec of the metadata pool, then of the data pool, of the file system `name`.
    pub fn pools(&self, name: &str) -> [(String, PoolSpec); 2] {
        let [DataPoolSpec { name: suffix, failure_domain, replicated }] = self.data_pools.clone();
        [
            (format!("{name}-metadata"), self.metadata_pool.clone()),
            (format!("{name}-{suffix}"), PoolSpec { failure_domain, replicated }),
        ]
    }
}

/// The data pool of a file system.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default, rename_all = "camelCase", deny_unknown_fields)]
pub struct DataPoolSpec {
    /// The pool's name is that of the file system, a hyphen, and this. It cannot be changed.
    pub name: String,
    /// Each replica is stored on a different `host`, or only on a different `osd`. It cannot be
    /// changed.
    pub failure_domain: FailureDomain,
    /// Replication.
    pub replicated: Replicated,
}

impl Default for DataPoolSpec {
    fn default() -> Self {
        let PoolSpec { failure_domain, replicated } = PoolSpec::default();
        Self { name: "data0".into(), failure_domain, replicated }
    }
}

/// The metadata servers of a file system: one is active, and one is a standby.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default, rename_all = "camelCase", deny_unknown_fields)]
pub struct MetadataServerSpec {
    /// CPU and memory of each of the two servers.
    pub resources: Option<Resources>,
}

/// An S3 service, with its pool and gateways.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default, rename_all = "camelCase", deny_unknown_fields)]
pub struct ObjectStoreSpec {
    /// The pool for objects, buckets and accounts.
    pub data_pool: PoolSpec,
    /// The gateways.
    pub gateway: GatewaySpec,
}

/// The S3 gateways. Exactly one of the two ports is set.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default, rename_all = "camelCase", deny_unknown_fields)]
pub struct GatewaySpec {
    /// Number of gateway pods.
    pub instances: u32,
    /// Port of the Service for plain HTTP. Set either this or `securePort`.
    pub port: Option<u16>,
    /// Port of the Service for HTTPS.
    pub secure_port: Option<u16>,
    /// Name of a `kubernetes.io/tls` Secret for `securePort`. Default: a certificate from the
    /// cluster's CA.
    pub ssl_certificate_ref: Option<String>,
    /// CPU and memory of each gateway.
    pub resources: Option<Resources>,
}

impl Default for GatewaySpec {
    fn default() -> Self {
        Self {
            instances: 1,
            port: None,
            secure_port: None,
            ssl_certificate_ref: None,
            resources: None,
        }
    }
}

/// An S3 account. The operator writes its access key to a Secret.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default, rename_all = "camelCase", deny_unknown_fields)]
pub struct ObjectStoreUserSpec {
    /// Name of the object store. It cannot be changed.
    pub store: String,
}
