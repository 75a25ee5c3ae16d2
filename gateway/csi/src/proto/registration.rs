//! `pluginregistration.Registration`: how the kubelet learns that a driver is there.

/// The kubelet's first question to a socket that it has found in its folder of plugins.
#[derive(Clone, PartialEq, prost::Message)]
pub struct InfoRequest {}

/// Tells the kubelet which driver a socket speaks for, and which versions of CSI it knows.
#[derive(Clone, PartialEq, prost::Message)]
pub struct PluginInfo {
    /// `CSIPlugin`.
    #[prost(string, tag = "1")]
    pub r#type: String,
    #[prost(string, tag = "2")]
    pub name: String,
    /// The socket of the services themselves, as the kubelet sees the path.
    #[prost(string, tag = "3")]
    pub endpoint: String,
    #[prost(string, repeated, tag = "4")]
    pub supported_versions: Vec<String>,
}

/// The kubelet's word on whether it has taken the driver, and if not, why.
#[derive(Clone, PartialEq, prost::Message)]
pub struct RegistrationStatus {
    #[prost(bool, tag = "1")]
    pub plugin_registered: bool,
    #[prost(string, tag = "2")]
    pub error: String,
}

/// Acknowledges a `RegistrationStatus`, whatever that said.
#[derive(Clone, PartialEq, prost::Message)]
pub struct RegistrationStatusResponse {}
