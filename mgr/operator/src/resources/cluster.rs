//! The public view of a `Cluster`'s spec, and which disks it selects.

use std::collections::BTreeMap;

use regex::bytes::{Regex, RegexBuilder};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use crate::planner::Node;
use crate::report::Disk;

/// The value of `cleanupPolicy.confirmation` that permits erasing the disks.
pub const DESTROY_DATA: &str = "yes-really-destroy-data";

/// A storage cluster: monitors, an OSD on each selected blank disk, and the CSI driver.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default, rename_all = "camelCase", deny_unknown_fields)]
pub struct ClusterSpec {
    /// Container image of the daemons. Changing it starts a rolling upgrade. Default: the
    /// operator's own image.
    pub image: Option<String>,
    /// Directory on each node for the monitors' data. It cannot be changed.
    pub data_dir_host_path: String,
    /// The monitors.
    pub mon: MonSpec,
    /// The nodes and disks that get OSDs. Only blank disks are used.
    pub storage: StorageSpec,
    /// The network of the daemons.
    pub network: NetworkSpec,
    /// The web dashboard.
    pub dashboard: DashboardSpec,
    /// A ServiceMonitor and alert rules for the Prometheus operator.
    pub monitoring: MonitoringSpec,
    /// A pod with the `nacre` command and the administrator's credential.
    pub toolbox: ToolboxSpec,
    /// Where the daemons may run.
    pub placement: PlacementSpec,
    /// CPU and memory of the daemons.
    pub resources: ResourcesSpec,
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
}

impl Default for ClusterSpec {
    fn default() -> Self {
        Self {
            image: None,
            data_dir_host_path: "/var/lib/nacre-cluster".into(),
            mon: MonSpec::default(),
            storage: StorageSpec::default(),
            network: NetworkSpec::default(),
            dashboard: DashboardSpec::default(),
            monitoring: MonitoringSpec::default(),
            toolbox: ToolboxSpec::default(),
            placement: PlacementSpec::default(),
            annotations: AnnotationsSpec::default(),
            resources: ResourcesSpec::default(),
            disruption_management: DisruptionSpec::default(),
            remove_osds_if_out_and_safe_to_remove: false,
            continue_upgrade_after_checks_even_if_not_healthy: false,
            skip_upgrade_checks: false,
            cleanup_policy: CleanupPolicy::default(),
        }
    }
}

/// The monitors.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default, rename_all = "camelCase", deny_unknown_fields)]
pub struct MonSpec {
    /// Number of monitors: 1, 3, 5 or 7.
    pub count: u32,
    /// Allow several monitors on one node. Losing that node can then stop the cluster.
    pub allow_multiple_per_node: bool,
    /// Seconds that a monitor may be out of quorum before it is replaced, at least 10.
    pub failover_timeout_seconds: u32,
}

impl Default for MonSpec {
    fn default() -> Self {
        Self { count: 3, allow_multiple_per_node: false, failover_timeout_seconds: 600 }
    }
}

/// The nodes and disks that get OSDs.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default, rename_all = "camelCase", deny_unknown_fields)]
pub struct StorageSpec {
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
}

/// One node and its disks.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default, rename_all = "camelCase", deny_unknown_fields)]
pub struct NodeSpec {
    /// Name of the Kubernetes node.
    pub name: String,
    /// Use every blank disk of this node.
    pub use_all_devices: Option<bool>,
    /// Like `storage.deviceFilter`, for this node.
    pub device_filter: Option<String>,
    /// Like `storage.devicePathFilter`, for this node.
    pub device_path_filter: Option<String>,
    /// Use these disks of this node.
    pub devices: Vec<DeviceSpec>,
}

/// One disk.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default, rename_all = "camelCase", deny_unknown_fields)]
pub struct DeviceSpec {
    /// A kernel name such as `sdb`, or a path such as `/dev/disk/by-id/wwn-0x5000c500a1b2c3d4`. It
    /// can also be a partition, a logical volume or a multipath device.
    pub name: String,
}

impl DeviceSpec {
    fn names(&self, path: &str, links: &[String]) -> bool {
        let name = path.strip_prefix("/dev/").unwrap_or(path);
        [name, path].contains(&self.name.as_str()) || links.contains(&self.name)
    }
}

impl StorageSpec {
    /// Whether `node` may have OSDs.
    pub fn selects_node(&self, node: &str) -> bool {
        self.use_all_nodes || self.nodes.iter().any(|listed| listed.name == node)
    }

    /// Whether a disk of `node` is selected. `path` is like `/dev/sdb`, and `links` are its other
    /// paths.
    pub fn selects_disk(&self, node: &str, path: &str, links: &[String]) -> bool {
        let own = self.nodes.iter().find(|listed| listed.name == node).map(NodeSpec::selection);
        let selected = own
            .and_then(|own| own.selects(path, links))
            .or_else(|| self.selection().selects(path, links));
        self.selects_node(node) && selected == Some(true)
    }

    /// The names in `devices` that apply to `node`. Only these can be partitions or logical volumes.
    pub fn named_disks(&self, node: &str) -> impl Iterator<Item = &str> {
        let own = self.nodes.iter().find(|listed| listed.name == node).map(NodeSpec::selection);
        let own = own.filter(|own| own.selects("", &[]).is_some());
        own.unwrap_or(self.selection()).devices.iter().map(|device| device.name.as_str())
    }

    /// One line for each name in `devices` that none of its nodes has. A node whose agent is silent
    /// may have any disk.
    pub(crate) fn missing_disks(&self, nodes: &BTreeMap<String, Node>) -> Vec<String> {
        let lacks = |node: &Node, device: &DeviceSpec| {
            let has = |disk: &Disk| device.names(&disk.path, &disk.links);
            node.report.as_ref().is_some_and(|report| !report.disks.iter().any(has))
        };
        let selected = nodes.iter().filter(|(name, it)| it.is_allowed && self.selects_node(name));
        let mut lines = Vec::new();
        // Without an eligible node, no disk has been looked for.
        let sought = self.devices.iter().filter(|_| selected.clone().next().is_some());
        for device in sought.filter(|it| selected.clone().all(|node| lacks(node.1, it))) {
            lines.push(format!("spec.storage.devices: no node has the disk {}", device.name));
        }
        for NodeSpec { name, devices, .. } in &self.nodes {
            for device in
                devices.iter().filter(|it| nodes.get(name).is_some_and(|node| lacks(node, it)))
            {
                lines.push(format!("spec.storage.nodes: {name} has no disk {}", device.name));
            }
        }
        lines
    }

    pub(super) fn selection(&self) -> Selection<'_> {
        Selection {
            all: Some(self.use_all_devices),
            filter: self.device_filter.as_deref(),
            path_filter: self.device_path_filter.as_deref(),
            devices: &self.devices,
        }
    }
}

impl NodeSpec {
    pub(super) fn selection(&self) -> Selection<'_> {
        Selection {
            all: self.use_all_devices,
            filter: self.device_filter.as_deref(),
            path_filter: self.device_path_filter.as_deref(),
            devices: &self.devices,
        }
    }
}

/// Compiles a regular expression in which classes such as `\d` are ASCII, as in Rook.
pub(super) fn compile(pattern: &str) -> Result<Regex, regex::Error> {
    RegexBuilder::new(pattern).unicode(false).size_limit(1 << 20).build()
}

/// The fields that select disks, of the cluster or of one node.
pub(super) struct Selection<'a> {
    pub all: Option<bool>,
    pub filter: Option<&'a str>,
    pub path_filter: Option<&'a str>,
    pub devices: &'a [DeviceSpec],
}

impl Selection<'_> {
    /// `None` if no field is set.
    fn selects(&self, path: &str, links: &[String]) -> Option<bool> {
        let name = path.strip_prefix("/dev/").unwrap_or(path);
        let mut paths = links.iter().map(String::as_str).chain([path]);
        if !self.devices.is_empty() {
            Some(self.devices.iter().any(|device| device.names(path, links)))
        } else if let Some(filter) = self.filter {
            Some(compile(filter).is_ok_and(|filter| filter.is_match(name.as_bytes())))
        } else if let Some(filter) = self.path_filter {
            let any = |filter: Regex| paths.any(|path| filter.is_match(path.as_bytes()));
            Some(compile(filter).is_ok_and(any))
        } else {
            // Other CSI drivers attach their new, blank volumes over iSCSI.
            self.all.map(|all| all && !paths.any(|path| path.contains("-iscsi-")))
        }
    }
}

/// The network of the daemons.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default, rename_all = "camelCase", deny_unknown_fields)]
pub struct NetworkSpec {
    /// Use the nodes' addresses, so that clients outside Kubernetes can connect. It cannot be
    /// changed.
    pub host_network: bool,
}

/// The web dashboard.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default, rename_all = "camelCase", deny_unknown_fields)]
pub struct DashboardSpec {
    /// Serve the dashboard, and create its Service.
    pub enabled: bool,
    /// Serve HTTPS on port 8443. Otherwise it serves HTTP on port 7000.
    pub ssl: bool,
}

impl Default for DashboardSpec {
    fn default() -> Self {
        Self { enabled: false, ssl: true }
    }
}

/// Objects for the Prometheus operator.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default, rename_all = "camelCase", deny_unknown_fields)]
pub struct MonitoringSpec {
    /// Create a ServiceMonitor and a PrometheusRule.
    pub enabled: bool,
    /// Labels by which your Prometheus selects these two objects.
    pub labels: BTreeMap<String, String>,
}

/// The toolbox.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default, rename_all = "camelCase", deny_unknown_fields)]
pub struct ToolboxSpec {
    /// Run a pod with the `nacre` command and the administrator's credential.
    pub enabled: bool,
}

/// Where the daemons may run.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default, rename_all = "camelCase", deny_unknown_fields)]
pub struct PlacementSpec {
    /// Labels that a node must have to run daemons. Volumes can be used on every node.
    pub node_selector: BTreeMap<String, String>,
    /// Taints that the daemons tolerate, as in a pod.
    pub tolerations: Vec<Toleration>,
}

/// A toleration.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default, rename_all = "camelCase", deny_unknown_fields)]
pub struct Toleration {
    /// Key of the taint. Empty matches every key.
    pub key: String,
    /// `Equal`, which is the default, or `Exists`.
    pub operator: String,
    /// Value of the taint.
    pub value: String,
    /// `NoSchedule`, `PreferNoSchedule` or `NoExecute`. Empty matches every effect.
    pub effect: String,
}

/// Annotations of the pods.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default, rename_all = "camelCase", deny_unknown_fields)]
pub struct AnnotationsSpec {
    /// Annotations of all daemons' pods.
    pub all: BTreeMap<String, String>,
    /// Further annotations of the monitors' pods.
    pub mon: BTreeMap<String, String>,
    /// Further annotations of the OSDs' pods.
    pub osd: BTreeMap<String, String>,
}

/// CPU and memory of the daemons.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default, rename_all = "camelCase", deny_unknown_fields)]
pub struct ResourcesSpec {
    /// CPU and memory of each monitor.
    pub mon: Option<Resources>,
    /// CPU and memory of each OSD.
    pub osd: Option<Resources>,
}

/// CPU and memory of a container.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default, rename_all = "camelCase", deny_unknown_fields)]
pub struct Resources {
    /// Reserved amounts, as in a pod.
    pub requests: BTreeMap<String, Value>,
    /// Maximum amounts, as in a pod.
    pub limits: BTreeMap<String, Value>,
}

/// Behavior while a node is drained.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default, rename_all = "camelCase", deny_unknown_fields)]
pub struct DisruptionSpec {
    /// Minutes that the OSDs of a drained node may be down before their data is copied elsewhere.
    pub osd_maintenance_timeout: u32,
}

impl Default for DisruptionSpec {
    fn default() -> Self {
        Self { osd_maintenance_timeout: 30 }
    }
}

/// What happens to the data when the `Cluster` is deleted.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default, rename_all = "camelCase", deny_unknown_fields)]
pub struct CleanupPolicy {
    /// With `yes-really-destroy-data`, deleting the resource erases the OSDs' disks and the data
    /// directories. Otherwise they are kept.
    pub confirmation: String,
}

impl CleanupPolicy {
    /// Whether the user has confirmed that the data is to be erased.
    pub fn destroys_data(&self) -> bool {
        self.confirmation == DESTROY_DATA
    }
}
