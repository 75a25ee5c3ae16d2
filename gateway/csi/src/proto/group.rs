//! `csi.v1.GroupController`: snapshots of several volumes at one moment.

use super::{Map, Snapshot, Timestamp};

/// The one capability that the service has.
pub const CREATE_DELETE_GET_VOLUME_GROUP_SNAPSHOT: i32 = 1;

/// The request of `GroupControllerGetCapabilities`: asks whether groups of snapshots can be taken.
#[derive(Clone, PartialEq, prost::Message)]
pub struct GroupCapabilitiesRequest {}

/// What the group controller can do; the protocol knows one such thing.
#[derive(Clone, PartialEq, prost::Message)]
pub struct GroupCapabilitiesResponse {
    #[prost(message, repeated, tag = "1")]
    pub capabilities: Vec<GroupCapability>,
}

/// One entry of the group controller's capabilities. The protocol has a `oneof` here, with `rpc` as
/// its only case.
#[derive(Clone, PartialEq, prost::Message)]
pub struct GroupCapability {
    #[prost(message, optional, tag = "1")]
    pub rpc: Option<GroupRpc>,
}

/// The protocol's wrapper around a capability's number: `CREATE_DELETE_GET_VOLUME_GROUP_SNAPSHOT`.
#[derive(Clone, PartialEq, prost::Message)]
pub struct GroupRpc {
    #[prost(int32, tag = "1")]
    pub r#type: i32,
}

/// The request of `CreateVolumeGroupSnapshot`: one snapshot of each volume, all of one moment.
#[derive(Clone, PartialEq, prost::Message)]
pub struct CreateGroupSnapshotRequest {
    #[prost(string, tag = "1")]
    pub name: String,
    #[prost(string, repeated, tag = "2")]
    pub source_volume_ids: Vec<String>,
    #[prost(btree_map = "string, string", tag = "4")]
    pub parameters: Map,
}

/// Of `GetVolumeGroupSnapshot` and `DeleteVolumeGroupSnapshot`.
#[derive(Clone, PartialEq, prost::Message)]
pub struct GroupSnapshotRequest {
    #[prost(string, tag = "1")]
    pub group_snapshot_id: String,
    #[prost(string, repeated, tag = "2")]
    pub snapshot_ids: Vec<String>,
}

/// Of `CreateVolumeGroupSnapshot` and `GetVolumeGroupSnapshot`.
#[derive(Clone, PartialEq, prost::Message)]
pub struct GroupSnapshotResponse {
    #[prost(message, optional, tag = "1")]
    pub group_snapshot: Option<GroupSnapshot>,
}

/// Says that all snapshots of the group are gone, or never were there.
#[derive(Clone, PartialEq, prost::Message)]
pub struct DeleteGroupSnapshotResponse {}

/// The protocol's `VolumeGroupSnapshot`: snapshots that were taken together, one for each volume.
#[derive(Clone, PartialEq, prost::Message)]
pub struct GroupSnapshot {
    #[prost(string, tag = "1")]
    pub group_snapshot_id: String,
    #[prost(message, repeated, tag = "2")]
    pub snapshots: Vec<Snapshot>,
    #[prost(message, optional, tag = "3")]
    pub creation_time: Option<Timestamp>,
    #[prost(bool, tag = "4")]
    pub ready_to_use: bool,
}
