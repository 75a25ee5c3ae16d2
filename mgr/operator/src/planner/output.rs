//! What the planner returns.

use std::collections::{BTreeMap, BTreeSet};

use super::{Budgets, Pool, Workload};
use crate::resources::{DiskStatus, Kind, MonitorStatus, Phase};

/// One step. It may fail halfway or be repeated, and depends on no other step of its plan.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Action {
    /// Creates the Services and Secrets of these monitors, given with their nodes, in place of any
    /// from an interrupted attempt. The administrator's Secret comes last.
    Bootstrap(BTreeMap<String, String>),
    /// Creates a monitor's Service and Secret, and then adds it to the monmap.
    AddMon {
        name: String,
        node: String,
    },
    /// Removes a monitor from the monmap, and then deletes its objects, the Secret last.
    RemoveMon(String),
    /// Adds an OSD to the osdmap, and then creates its Secret. Its pod formats the disk.
    CreateOsd {
        node: String,
        disk: String,
    },
    /// Deletes the Deployment of an OSD that is down, and then writes its Secret with this place.
    AdoptOsd {
        id: u32,
        uuid: String,
        node: String,
        disk: String,
    },
    /// Records in the Secret of an OSD which nodes have a copy of its disk.
    RecordCopies {
        id: u32,
        nodes: BTreeSet<String>,
    },
    MarkOut(u32),
    /// Removes an OSD from the osdmap, if it has this UUID there and is safe to destroy. Then
    /// deletes its objects, the Secret last.
    RemoveOsd {
        id: u32,
        uuid: String,
    },
    /// Creates the missing Secrets of a workload, and then applies its objects.
    Apply(Workload),
    /// Applies the objects of an OSD that is up, if `ok-to-stop` allows it.
    RestartOsd(u32),
    /// Deletes a workload's objects, other than Secrets and a monitor's Service.
    Delete(Workload),
    SetBudgets(Budgets),
    /// Sets `noout`, or clears it if the operator has set it.
    SetMaintenance(bool),
    /// Creates a pool, or changes its size.
    SetPool(String, Pool),
    CreateFilesystem {
        name: String,
        metadata_pool: String,
        data_pool: String,
    },
    /// Sets the pools that the CSI driver may use.
    GrantCsi(BTreeSet<String>),
    /// Creates an S3 account, and then its Secret.
    CreateUser {
        name: String,
        store: String,
    },
    /// Removes an S3 account, and then its Secret. One that owns buckets only loses its keys.
    RemoveUser {
        name: String,
        store: String,
    },
    /// Removes the finalizer of a resource other than the `Cluster`.
    Release(Kind, String),
    /// Has the agents erase this cluster's disks and data directories.
    DestroyData,
    /// Deletes the remaining Services and Secrets, the administrator's last.
    Forget,
    /// Deletes the budgets, and then removes the finalizer of the `Cluster`.
    ReleaseCluster,
}

/// The phase of a resource, and what it waits for.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Progress {
    pub phase: Phase,
    pub message: String,
}

/// The next steps, and the statuses.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Plan {
    pub actions: Vec<Action>,
    pub cluster: Progress,
    /// Whether every workload has started in its current form.
    pub is_rolled_out: bool,
    pub monitors: Vec<MonitorStatus>,
    pub disks: Vec<DiskStatus>,
    pub resources: BTreeMap<(Kind, String), Progress>,
}
