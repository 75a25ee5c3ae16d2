//! The rules that a spec must follow, whatever the state of the cluster.

use std::collections::BTreeSet;

use serde_json::Value;

use super::cluster::{Selection, compile};
use super::{
    ClusterSpec, DESTROY_DATA, FilesystemSpec, Invalid, Kind, ObjectStoreSpec, ObjectStoreUserSpec,
    PoolSpec, Replicated, Resources, Spec, StorageSpec, Toleration,
};

/// A replacement joins before the failed monitor leaves, and a cluster has at most 9.
pub(super) const MON_COUNTS: [u32; 4] = [1, 3, 5, 7];
pub(super) const MON_COUNT_RULE: &str = "use 1, 3, 5 or 7 monitors: an even number tolerates no more failures than the odd number below";
pub(super) const DATA_DIR_PATTERN: &str = "^(/[A-Za-z0-9_][A-Za-z0-9_.-]*){2,}/?$";
pub(super) const DATA_DIR_RULE: &str =
    "use the absolute path of a dedicated directory, such as /var/lib/nacre-cluster";
pub(super) const NAME_PATTERN: &str = "^[a-z0-9]([a-z0-9-]{0,38}[a-z0-9])?$";
pub(super) const NAME_RULE: &str = "use a name of 1 to 40 lower-case letters, digits and hyphens";
const QUANTITY_PATTERN: &str = r"^(\d+(\.\d*)?|\.\d+)([KMGTPE]i|[mkMGTPE]|[eE]\d+)?$";

pub(super) fn require(holds: bool, path: &str, rule: &str) -> Result<(), Invalid> {
    if holds { Ok(()) } else { Err(Invalid::at(path, rule)) }
}

pub(super) fn matches(pattern: &str, text: &str) -> bool {
    compile(pattern).is_ok_and(|pattern| pattern.is_match(text.as_bytes()))
}

impl Spec for ClusterSpec {
    const KIND: Kind = Kind::Cluster;

    fn validate(&self) -> Result<(), Invalid> {
        require(
            self.image.as_ref().is_none_or(|image| matches(r"^\w[\w./:@-]*$", image)),
            "spec.image",
            "use an image name such as registry.example.com/nacre:TAG, or omit the field",
        )?;
        let dedicated = matches(DATA_DIR_PATTERN, &self.data_dir_host_path);
        require(dedicated, "spec.dataDirHostPath", DATA_DIR_RULE)?;
        require(MON_COUNTS.contains(&self.mon.count), "spec.mon.count", MON_COUNT_RULE)?;
        require(
            self.mon.failover_timeout_seconds >= 10,
            "spec.mon.failoverTimeoutSeconds",
            "use at least 10 seconds, so that a restart does not replace a monitor",
        )?;
        require(
            self.cleanup_policy.confirmation.is_empty() || self.cleanup_policy.destroys_data(),
            "spec.cleanupPolicy.confirmation",
            &format!("leave it empty to keep the data, or set it to {DESTROY_DATA}"),
        )?;
        storage(&self.storage)?;
        self.placement.tolerations.iter().try_for_each(toleration)?;
        resources("spec.resources.mon", self.resources.mon.as_ref())?;
        resources("spec.resources.osd", self.resources.osd.as_ref())
    }
}

fn storage(storage: &StorageSpec) -> Result<(), Invalid> {
    selection("spec.storage", &storage.selection())?;
    let mut names = BTreeSet::new();
    for (index, node) in storage.nodes.iter().enumerate() {
        let path = format!("spec.storage.nodes[{index}]");
        require(!node.name.is_empty(), &path, "give the node's name")?;
        require(names.insert(&node.name), &path, "this node is listed twice; merge the entries")?;
        selection(&path, &node.selection())?;
    }
    Ok(())
}

fn selection(path: &str, selection: &Selection<'_>) -> Result<(), Invalid> {
    let Selection { filter, path_filter, devices, .. } = *selection;
    let given = [filter.is_some(), path_filter.is_some(), !devices.is_empty()];
    require(
        given.into_iter().filter(|given| *given).count() <= 1,
        path,
        "set only one of devices, deviceFilter and devicePathFilter",
    )?;
    let named = devices.iter().all(|device| !device.name.is_empty());
    require(named, &format!("{path}.devices"), "give each disk's name")?;
    for (field, filter) in [("deviceFilter", filter), ("devicePathFilter", path_filter)] {
        let Some(filter) = filter else { continue };
        let path = format!("{path}.{field}");
        require(!filter.is_empty(), &path, "an empty filter would match every disk; remove it")?;
        compile(filter).map_err(|error| Invalid::at(&path, &error.to_string()))?;
    }
    Ok(())
}

fn toleration(toleration: &Toleration) -> Result<(), Invalid> {
    let path = "spec.placement.tolerations";
    let complete = match toleration.operator.as_str() {
        "" | "Equal" => !toleration.key.is_empty(),
        "Exists" => toleration.value.is_empty(),
        _ => false,
    };
    require(complete, path, "use the operator Equal with a key, or Exists without a value")?;
    require(
        ["", "NoSchedule", "PreferNoSchedule", "NoExecute"].contains(&toleration.effect.as_str()),
        path,
        "use the effect NoSchedule, PreferNoSchedule or NoExecute",
    )
}

pub(super) fn resources(path: &str, resources: Option<&Resources>) -> Result<(), Invalid> {
    let Some(Resources { requests, limits }) = resources else { return Ok(()) };
    for (name, amount) in requests.iter().chain(limits) {
        require(
            ["cpu", "memory", "ephemeral-storage"].contains(&name.as_str()),
            path,
            &format!("unknown resource `{name}`; use cpu, memory or ephemeral-storage"),
        )?;
        let valid = match amount {
            Value::String(text) => matches(QUANTITY_PATTERN, text),
            _ => amount.is_u64(),
        };
        require(valid, path, &format!("{amount} is not a quantity such as 2, 500m or 4Gi"))?;
    }
    let limit =
        limits.get("memory").map(|it| it.as_str().map_or_else(|| it.to_string(), Into::into));
    let is_tiny = |text: &str| {
        text.ends_with('m')
            || super::layout::quantity(text).is_some_and(|it| (1..4 << 20).contains(&it))
    };
    require(
        !limit.is_some_and(|it| is_tiny(&it)),
        path,
        "no pod starts with so little memory: write a limit such as 4Gi",
    )
}

fn replicated(pool: &str, replicated: &Replicated) -> Result<(), Invalid> {
    let path = format!("{pool}.replicated.size");
    require((1..=10).contains(&replicated.size), &path, "use 1 to 10 replicas")?;
    require(
        replicated.size > 1 || !replicated.require_safe_replica_size,
        &path,
        "with 1 replica, one failed disk loses data; use 3, or set requireSafeReplicaSize to false",
    )
}

impl Spec for PoolSpec {
    const KIND: Kind = Kind::BlockPool;

    fn validate(&self) -> Result<(), Invalid> {
        replicated("spec", &self.replicated)
    }
}

impl Spec for FilesystemSpec {
    const KIND: Kind = Kind::Filesystem;

    fn validate(&self) -> Result<(), Invalid> {
        let [data] = &self.data_pools;
        let path = "spec.dataPools[0].name";
        require(matches(NAME_PATTERN, &data.name), path, NAME_RULE)?;
        require(data.name != "metadata", path, "the metadata pool has this name; use another")?;
        replicated("spec.metadataPool", &self.metadata_pool.replicated)?;
        replicated("spec.dataPools[0]", &data.replicated)?;
        resources("spec.metadataServer.resources", self.metadata_server.resources.as_ref())
    }
}

impl Spec for ObjectStoreSpec {
    const KIND: Kind = Kind::ObjectStore;

    fn validate(&self) -> Result<(), Invalid> {
        let gateway = &self.gateway;
        require(
            gateway.port.xor(gateway.secure_port).is_some_and(|port| port != 0),
            "spec.gateway",
            "set either port for HTTP or securePort for HTTPS, to a number from 1 to 65535",
        )?;
        require(
            gateway.ssl_certificate_ref.is_none() || gateway.secure_port.is_some(),
            "spec.gateway.sslCertificateRef",
            "a certificate needs securePort in place of port",
        )?;
        require((1..=64).contains(&gateway.instances), "spec.gateway.instances", "use 1 to 64")?;
        replicated("spec.dataPool", &self.data_pool.replicated)?;
        resources("spec.gateway.resources", gateway.resources.as_ref())
    }
}

impl Spec for ObjectStoreUserSpec {
    const KIND: Kind = Kind::ObjectStoreUser;

    fn validate(&self) -> Result<(), Invalid> {
        require(!self.store.is_empty(), "spec.store", "give the name of an object store")
    }
}
