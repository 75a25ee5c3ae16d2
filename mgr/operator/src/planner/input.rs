//! What the planner is given: the resources, and the state of Kubernetes and of the cluster.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use crate::report::NodeReport;
use crate::resources::{
    ClusterSpec, FailureDomain, FilesystemSpec, ObjectStoreSpec, ObjectStoreUserSpec, PoolSpec,
};

/// A valid `Cluster`, and the other resources by name.
#[derive(Clone, Debug, Default)]
pub struct Desired {
    pub cluster: ClusterSpec,
    pub is_deleting: bool,
    /// The driver's PersistentVolumes. Needed only while the `Cluster` is being deleted.
    pub volumes: Vec<String>,
    pub pools: BTreeMap<String, Resource<PoolSpec>>,
    pub filesystems: BTreeMap<String, Resource<FilesystemSpec>>,
    pub stores: BTreeMap<String, Resource<ObjectStoreSpec>>,
    pub users: BTreeMap<String, Resource<ObjectStoreUserSpec>>,
}

impl Desired {
    /// Whether the `Cluster` is deleted and waits for no volume, so that its daemons stop.
    pub fn is_stopping(&self) -> bool {
        self.is_deleting && self.volumes.is_empty()
    }
}

/// A resource other than the `Cluster`.
#[derive(Clone, Debug)]
pub struct Resource<S> {
    /// Or why it is invalid.
    pub spec: Result<S, String>,
    pub is_deleting: bool,
    /// The PersistentVolumes in it. Needed only while it is being deleted.
    pub volumes: Vec<String>,
}

/// No part of it may be older than the operator's last action. Durations may be too short.
#[derive(Clone, Debug, Default)]
pub struct Observed {
    /// From the administrator's Secret.
    pub fsid: Option<String>,
    pub nodes: BTreeMap<String, Node>,
    /// From the daemons' Secrets or Deployments. The Secrets outlast the `Cluster`.
    pub monitors: BTreeMap<String, Monitor>,
    pub osds: BTreeMap<u32, Osd>,
    /// The workloads of which any object exists, other than a Secret or a monitor's Service.
    pub workloads: BTreeMap<Workload, WorkloadState>,
    /// `None` unless both budgets exist.
    pub budgets: Option<Budgets>,
    /// The `ObjectStoreUser`s that have their Secret.
    pub users: BTreeSet<String>,
    /// `None` while the monitors do not respond.
    pub storage: Option<Storage>,
}

/// A Kubernetes node.
#[derive(Clone, Debug, Default)]
pub struct Node {
    pub is_ready: bool,
    pub is_cordoned: bool,
    /// Whether `placement` matches its labels and its taints, other than `node.kubernetes.io/*`.
    pub is_allowed: bool,
    /// The key of a taint that keeps the daemons' pods off it.
    pub taint: Option<String>,
    /// `None` while its agent does not respond.
    pub report: Option<NodeReport>,
}

/// A monitor that the operator has placed.
#[derive(Clone, Debug, Default)]
pub struct Monitor {
    pub node: String,
    /// Whether it has ever been in the quorum, so that its Secret has no seed.
    pub has_joined: bool,
    /// How long there has been a quorum without it.
    pub out_for: Duration,
}

/// An OSD that the operator has placed.
#[derive(Clone, Debug, Default)]
pub struct Osd {
    pub uuid: String,
    pub node: String,
    /// The id that its disk had in the node's report.
    pub disk: String,
    /// The other nodes that had a disk with its label while it ran.
    pub copy_nodes: BTreeSet<String>,
    /// The age of its Secret.
    pub age: Duration,
    /// How long the osdmap has shown it as down.
    pub down_for: Duration,
}

/// Objects that are applied together. They are upgraded in this order.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Workload {
    Mon(String),
    Osd(u32),
    /// A file system, and `a` or `b`. The file system's disruption budget belongs to `a`.
    Mds(String, char),
    /// The gateways of an object store.
    S3(String),
    Dashboard,
    Monitoring,
    Toolbox,
    Agent,
    Csi,
}

/// The state of a [`Workload`].
#[derive(Clone, Copy, Debug, Default)]
pub struct WorkloadState {
    /// Whether its Secrets exist, and its other objects are as they would be rendered now.
    pub is_current: bool,
    /// Whether the pods of the last applied template are ready, on all nodes that are.
    pub is_ready: bool,
    /// Whether they have ever been ready.
    pub has_started: bool,
}

/// How many pods an eviction may leave unavailable.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Budgets {
    pub monitors: u32,
    pub osds: u32,
    /// The node whose OSDs may all be evicted.
    pub exempt_node: Option<String>,
}

/// What the monitors say.
#[derive(Clone, Debug, Default)]
pub struct Storage {
    /// Every member of the monmap, and whether it votes in the quorum.
    pub monitors: BTreeMap<String, bool>,
    pub osds: BTreeMap<u32, OsdState>,
    pub pools: BTreeMap<String, Pool>,
    /// Each file system, and whether an MDS serves it.
    pub filesystems: BTreeMap<String, bool>,
    /// The pools whose I/O pauses when one OSD stops.
    pub fragile_pools: BTreeSet<String>,
    /// The nodes being drained for whose OSDs, all together, `ok-to-stop` holds.
    pub stoppable_nodes: BTreeSet<String>,
    /// The pools that the CSI driver may use.
    pub csi_pools: BTreeSet<String>,
    /// Whether all PGs are active.
    pub is_available: bool,
    /// Whether all PGs are active and clean.
    pub is_clean: bool,
    /// Whether health is `HEALTH_ERR`.
    pub has_error: bool,
    /// Whether the operator has set `noout`.
    pub in_maintenance: bool,
}

/// An OSD in the osdmap.
#[derive(Clone, Debug, Default)]
pub struct OsdState {
    pub uuid: String,
    /// The node on which it last ran.
    pub host: String,
    /// Whether the operator generated the UUID.
    pub is_managed: bool,
    pub is_up: bool,
    pub is_in: bool,
    pub has_been_up: bool,
}

/// A pool in the osdmap.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Pool {
    pub size: u32,
    /// `Host` also stands for wider domains.
    pub failure_domain: FailureDomain,
}
