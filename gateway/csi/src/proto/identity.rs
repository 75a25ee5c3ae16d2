//! `csi.v1.Identity`: who the driver is and which services it has.

use super::Map;

/// Asks the driver for its name and version.
#[derive(Clone, PartialEq, prost::Message)]
pub struct GetPluginInfoRequest {}

/// The name by which storage classes know the driver, and its version. `manifest` stays empty here.
#[derive(Clone, PartialEq, prost::Message)]
pub struct GetPluginInfoResponse {
    #[prost(string, tag = "1")]
    pub name: String,
    #[prost(string, tag = "2")]
    pub vendor_version: String,
    #[prost(btree_map = "string, string", tag = "3")]
    pub manifest: Map,
}

/// Asks which services the driver has as a whole, whichever process answers.
#[derive(Clone, PartialEq, prost::Message)]
pub struct GetPluginCapabilitiesRequest {}

/// The driver's services beside identity and node, and when its volumes can grow.
#[derive(Clone, PartialEq, prost::Message)]
pub struct GetPluginCapabilitiesResponse {
    #[prost(message, repeated, tag = "1")]
    pub capabilities: Vec<PluginCapability>,
}

/// The protocol's wrapper around a `PluginCapabilityType`.
#[derive(Clone, PartialEq, prost::Message)]
pub struct PluginCapability {
    #[prost(oneof = "PluginCapabilityType", tags = "1, 2")]
    pub r#type: Option<PluginCapabilityType>,
}

/// The two kinds of things that a driver can announce of itself.
#[derive(Clone, PartialEq, prost::Oneof)]
pub enum PluginCapabilityType {
    #[prost(message, tag = "1")]
    Service(PluginService),
    #[prost(message, tag = "2")]
    VolumeExpansion(VolumeExpansion),
}

/// Announces a service, by its `PluginServiceType`.
#[derive(Clone, PartialEq, prost::Message)]
pub struct PluginService {
    #[prost(enumeration = "PluginServiceType", tag = "1")]
    pub r#type: i32,
}

/// The optional services of a driver, with the numbers that `csi.proto` gives them.
#[derive(Clone, Copy, PartialEq, Eq, Debug, prost::Enumeration)]
#[repr(i32)]
pub enum PluginServiceType {
    Unknown = 0,
    ControllerService = 1,
    VolumeAccessibilityConstraints = 2,
    GroupControllerService = 3,
    SnapshotMetadataService = 4,
}

/// Announces that volumes can grow, with a `VolumeExpansionType` that says when.
#[derive(Clone, PartialEq, prost::Message)]
pub struct VolumeExpansion {
    #[prost(enumeration = "VolumeExpansionType", tag = "1")]
    pub r#type: i32,
}

/// Whether a volume can grow while a node uses it (`Online`), or only while none does.
#[derive(Clone, Copy, PartialEq, Eq, Debug, prost::Enumeration)]
#[repr(i32)]
pub enum VolumeExpansionType {
    Unknown = 0,
    Online = 1,
    Offline = 2,
}

/// Asks whether the driver is alive and ready for calls.
#[derive(Clone, PartialEq, prost::Message)]
pub struct ProbeRequest {}

/// The answer to a probe. An absent `ready` counts as ready.
#[derive(Clone, PartialEq, prost::Message)]
pub struct ProbeResponse {
    /// `google.protobuf.BoolValue`.
    #[prost(message, optional, tag = "1")]
    pub ready: Option<bool>,
}
