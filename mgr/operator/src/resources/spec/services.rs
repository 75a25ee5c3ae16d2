//! The specs of a `Filesystem` and an `ObjectStore`: pools, and the pods that serve them.

use schemars::transform::Transform as _;
use schemars::{JsonSchema, Schema, SchemaGenerator, json_schema};
use serde::Deserialize;

use super::{Pool, Role};
use crate::resources::scheduling::Scheduling;
use crate::resources::validate::require;
use crate::resources::{Console, DataPoolSpec, GatewaySpec, Invalid, Resources};

/// A file system for shared volumes, with its pools and metadata servers.
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize, JsonSchema)]
#[serde(default, rename_all = "camelCase", deny_unknown_fields)]
pub(crate) struct Filesystem {
    /// The pool for directories and inodes, named `NAME-metadata`.
    #[schemars(transform = Role::FileMetadata)]
    pub metadata_pool: Pool,
    /// The pool for file contents. Of a replicated and then an erasure-coded entry, only the second
    /// is used. Otherwise the list has one entry.
    #[serde(default = "one_pool")]
    #[schemars(schema_with = "data_pools_schema")]
    pub(super) data_pools: Vec<Pool>,
    /// The metadata servers.
    pub metadata_server: MetadataServer,
}

fn one_pool() -> Vec<Pool> {
    vec![Pool::default()]
}

fn data_pools_schema(generator: &mut SchemaGenerator) -> Schema {
    let mut pool = Pool::json_schema(generator);
    Role::FileData.transform(&mut pool);
    pool.insert("description".into(), "The data pool of a file system.".into());
    json_schema!({"type": "array", "items": pool, "minItems": 1, "maxItems": 2})
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize, JsonSchema)]
#[serde(default, rename_all = "camelCase", deny_unknown_fields)]
pub(crate) struct MetadataServer {
    /// CPU and memory of each of the two servers.
    pub resources: Option<Resources>,
    /// As `placement.mon` of the `Cluster`, for these pods.
    pub placement: Scheduling,
}

impl Filesystem {
    pub fn data_pool(&self) -> &Pool {
        let [pool] = &self.data_pools[..] else { unreachable!("parsing leaves one data pool") };
        pool
    }

    /// Leaves one data pool, and checks the fields that `FilesystemSpec` lacks. Returns a note if
    /// it drops a pool.
    pub(super) fn resolve(&mut self) -> Result<Option<String>, Invalid> {
        self.metadata_pool.resolve("spec.metadataPool", Role::FileMetadata)?;
        self.metadata_server.placement.validate("spec.metadataServer.placement")?;
        for (at, pool) in self.data_pools.iter_mut().enumerate() {
            pool.resolve(&format!("spec.dataPools[{at}]"), Role::FileData)?;
        }

        match &mut self.data_pools[..] {
            [only] => {
                only.name.get_or_insert(DataPoolSpec::default().name);
                Ok(None)
            }
            // Ceph needs a replicated data pool ahead of a coded one. Here the coded one is enough.
            [Pool { erasure_coded: None, .. }, coded @ Pool { erasure_coded: Some(_), .. }] => {
                coded.name.get_or_insert("data1".into());
                self.data_pools.remove(0);
                let reason = "only the erasure-coded pool is created, so all volumes are coded, \
                              and a StorageClass cannot name this one";
                Ok(Some(format!("spec.dataPools[0]: {reason}")))
            }
            _ => Err(Invalid::at(
                "spec.dataPools",
                "list exactly one data pool, or a replicated and then an erasure-coded one",
            )),
        }
    }
}

/// An S3 service, with its pool and gateways.
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize, JsonSchema)]
#[serde(default, rename_all = "camelCase", deny_unknown_fields)]
pub(crate) struct ObjectStore {
    /// The pool for objects, buckets and accounts.
    #[schemars(transform = Role::Objects)]
    pub data_pool: Pool,
    /// The gateways.
    pub gateway: Gateway,
}

#[derive(Clone, Debug, PartialEq, Eq, Deserialize, JsonSchema)]
#[serde(default, rename_all = "camelCase", deny_unknown_fields)]
pub(crate) struct Gateway {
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
    /// As `placement.mon` of the `Cluster`, for these pods.
    pub placement: Scheduling,
    /// Serve the console for S3 users, with the gateways' TLS settings.
    pub console: Option<Console>,
    /// Serve `BUCKET.DOMAIN` as a website on the S3 port, for each of these domains.
    pub website_domains: Vec<String>,
}

impl Default for Gateway {
    fn default() -> Self {
        Self {
            instances: GatewaySpec::default().instances,
            port: None,
            secure_port: None,
            ssl_certificate_ref: None,
            resources: None,
            placement: Scheduling::default(),
            console: None,
            website_domains: Vec::new(),
        }
    }
}

impl ObjectStore {
    /// Resolves the pool, and checks the fields that `ObjectStoreSpec` lacks.
    pub(super) fn resolve(&mut self) -> Result<(), Invalid> {
        self.data_pool.resolve("spec.dataPool", Role::Objects)?;
        let gateway = &self.gateway;
        gateway.placement.validate("spec.gateway.placement")?;

        if let Some(Console { port, public_url }) = &gateway.console {
            let is_free = *port != 0 && ![gateway.port, gateway.secure_port].contains(&Some(*port));
            require(is_free, "spec.gateway.console.port", "give the console its own port")?;

            let host = ["https://", "http://"].iter().find_map(|it| public_url.strip_prefix(it));
            require(
                host.is_some_and(|host| is_host(host.trim_end_matches('/'), ":[]")),
                "spec.gateway.console.publicUrl",
                "write the S3 endpoint as https://HOST[:PORT] or http://HOST[:PORT]",
            )?;
        }

        let mut labels = gateway.website_domains.iter().flat_map(|domain| domain.split('.'));
        let are_hosts = labels.all(|label| is_host(label, ""));
        require(are_hosts, "spec.gateway.websiteDomains", "write each as web.example.com")
    }
}

/// Whether `text` has only the characters of a host name, and those in `more`.
fn is_host(text: &str, more: &str) -> bool {
    let is_legal = |c: char| c.is_ascii_alphanumeric() || "-.".contains(c) || more.contains(c);
    !text.is_empty() && text.chars().all(is_legal)
}
