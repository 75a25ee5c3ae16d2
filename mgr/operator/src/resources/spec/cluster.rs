//! The spec of a `Cluster`. A section that has gained no field is still its public type.

use std::collections::BTreeMap;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::resources::layout::{DeviceSet, External, Stretch, Zone};
use crate::resources::released::view;
use crate::resources::scheduling::{Raw, Scheduling};
use crate::resources::validate::{self, require};
use crate::resources::{
    AnnotationsSpec, CleanupPolicy, ClusterSpec, DashboardSpec, DeviceSpec, DisruptionSpec,
    Invalid, MonSpec, MonitoringSpec, NetworkSpec, NodeSpec, Resources, ToolboxSpec,
};

/// A storage cluster: monitors, an OSD on each selected blank disk, and the CSI driver.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default, rename_all = "camelCase", deny_unknown_fields)]
pub(crate) struct Cluster {
    /// Container image of the daemons. Changing it starts a rolling upgrade. Default: the
    /// operator's own image.
    pub image: Option<String>,
    /// Directory on each node for the monitors' data. It cannot be changed.
    pub data_dir_host_path: DataDir,
    /// The monitors.
    pub mon: Monitors,
    /// The nodes and disks that get OSDs. Only blank disks are used.
    pub storage: Storage,
    /// The network of the daemons.
    pub network: NetworkSpec,
    /// The web dashboard.
    pub dashboard: DashboardSpec,
    /// A ServiceMonitor and alert rules for the Prometheus operator.
    pub monitoring: MonitoringSpec,
    /// A pod with the `nacre` command and the administrator's credential.
    pub toolbox: ToolboxSpec,
    /// Where the daemons may run.
    pub placement: Placement,
    /// CPU and memory of the daemons.
    pub resources: ContainerResources,
    /// Annotations of the pods.
    pub annotations: AnnotationsSpec,
    /// Behavior while a node is drained.
    pub disruption_management: DisruptionSpec,
    /// Remove an OSD once it is down, out, and no longer needed for any data.
    #[serde(rename = "removeOSDsIfOutAndSafeToRemove")]
    pub remove_osds_if_out_and_safe_to_remove: bool,
    /// Continue an upgrade while the cluster is unhealthy. A daemon still restarts only if all data
    /// stays available.
    pub continue_upgrade_after_checks_even_if_not_healthy: bool,
    /// Upgrade the OSDs although a pool has fewer than 3 replicas. That pool's I/O pauses during
    /// each restart. All other checks still apply.
    pub skip_upgrade_checks: bool,
    /// What happens to the data when this resource is deleted.
    pub cleanup_policy: CleanupPolicy,
    /// The servers, such as `http://hooks.apps.svc:8080`, that a `CephBucketTopic` of another
    /// namespace may name.
    pub allowed_topic_endpoints: Vec<String>,
    pub external: External,
    /// Delete a pod whose volume has failed under it, if a controller creates it again.
    pub restart_pods_with_dead_mounts: bool,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(transparent)]
pub(crate) struct DataDir(String);

impl Default for DataDir {
    fn default() -> Self {
        Self(ClusterSpec::default().data_dir_host_path)
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default, rename_all = "camelCase", deny_unknown_fields)]
pub(crate) struct Monitors {
    /// Number of monitors: 1, 3, 5 or 7.
    pub count: u32,
    /// Allow several monitors on one node. Losing that node can then stop the cluster.
    pub allow_multiple_per_node: bool,
    /// Seconds that a monitor may be out of quorum before it is replaced, at least 10.
    pub failover_timeout_seconds: u32,
    /// A claim's `spec`. Each new monitor gets such a claim in place of `dataDirHostPath`.
    pub volume_claim_template: Option<Raw>,
    /// The only zones for monitors. Default: all zones.
    pub zones: Vec<Zone>,
    /// The label that names a node's zone for monitors. Default: `topology.kubernetes.io/zone`.
    pub failure_domain_label: Option<String>,
    pub stretch_cluster: Option<Stretch>,
}

impl Default for Monitors {
    fn default() -> Self {
        let released = MonSpec::default();
        Self {
            count: released.count,
            allow_multiple_per_node: released.allow_multiple_per_node,
            failover_timeout_seconds: released.failover_timeout_seconds,
            volume_claim_template: None,
            zones: Vec::new(),
            failure_domain_label: None,
            stretch_cluster: None,
        }
    }
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default, rename_all = "camelCase", deny_unknown_fields)]
pub(crate) struct Storage {
    /// Use every node that `placement` allows. Otherwise only those in `nodes` are used.
    pub use_all_nodes: bool,
    /// Use every blank disk but iSCSI disks, unless `devices` or a filter narrows the selection.
    pub use_all_devices: bool,
    /// Use the disks whose kernel name matches this regular expression, such as `^sd[b-d]$`.
    pub device_filter: Option<String>,
    /// Use the disks with a path that matches this regular expression, such as
    /// `^/dev/disk/by-id/nvme-`.
    pub device_path_filter: Option<String>,
    /// Use these disks.
    pub devices: Vec<DeviceSpec>,
    /// Nodes to use. A node's own disk selection replaces the general one.
    pub nodes: Vec<NodeSpec>,
    /// Encrypt the disks of new OSDs with LUKS2. By default, they are if any OSD is.
    pub encrypted: Option<bool>,
    /// Groups of OSDs on volume claims.
    pub storage_class_device_sets: Vec<DeviceSet>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default, rename_all = "camelCase", deny_unknown_fields)]
pub(crate) struct Placement {
    /// Labels that a node must have to run daemons. Volumes can be used on every node.
    pub node_selector: BTreeMap<String, String>,
    /// Taints that the daemons tolerate, as in a pod.
    pub tolerations: Vec<Toleration>,
    /// Affinities, tolerations and spread constraints of all daemons, as in a pod.
    pub all: Scheduling,
    /// The same for monitors. Each field replaces that of `all`, but tolerations add up.
    pub mon: Scheduling,
    /// The same for OSDs, also those on claims. A node must satisfy the `nodeAffinity` of `all` too.
    pub osd: Scheduling,
    /// The same for the monitor in the arbiter's zone, in place of `mon`.
    pub arbiter: Scheduling,
}

/// A toleration.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default, rename_all = "camelCase", deny_unknown_fields)]
pub(crate) struct Toleration {
    /// Key of the taint. Empty matches every key.
    pub key: String,
    /// `Equal`, which is the default, or `Exists`.
    pub operator: String,
    /// Value of the taint.
    pub value: String,
    /// `NoSchedule`, `PreferNoSchedule` or `NoExecute`. Empty matches every effect.
    pub effect: String,
    /// Seconds after which a pod leaves a node that has a `NoExecute` taint.
    #[schemars(with = "Option<i64>")]
    pub toleration_seconds: Option<u32>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default, rename_all = "camelCase", deny_unknown_fields)]
pub(crate) struct ContainerResources {
    /// CPU and memory of each monitor.
    pub mon: Option<Resources>,
    /// CPU and memory of each OSD.
    pub osd: Option<Resources>,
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

impl Cluster {
    /// Checks the fields that `released`, its own view, lacks. Returns those that have no effect.
    pub(super) fn validate(&self, released: &ClusterSpec) -> Result<Vec<String>, Invalid> {
        let containers: BTreeMap<String, Option<Resources>> = view(&self.resources);
        for (name, given) in containers {
            validate::resources(&format!("spec.resources.{name}"), given.as_ref())?;
        }

        for (at, toleration) in self.placement.tolerations.iter().enumerate() {
            require(
                toleration.toleration_seconds.is_none() || toleration.effect == "NoExecute",
                &format!("spec.placement.tolerations[{at}].tolerationSeconds"),
                "use a whole number, and the effect NoExecute",
            )?;
        }

        self.validate_layout(released)
    }
}
