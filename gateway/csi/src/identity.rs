//! `csi.v1.Identity`: who the driver is.

use crate::proto::*;
use crate::refused::Refused;
use std::sync::Arc;

/// The identity service.
pub(crate) struct Identity {
    pub driver: String,
    pub version: String,
    pub has_groups: bool,
    pub has_copies: bool,
}

impl Identity {
    /// Answers `GetPluginInfo` with the driver's name and version.
    pub async fn info(
        self: Arc<Self>,
        _: GetPluginInfoRequest,
    ) -> Result<GetPluginInfoResponse, Refused> {
        Ok(GetPluginInfoResponse {
            name: self.driver.clone(),
            vendor_version: self.version.clone(),
            manifest: Map::new(),
        })
    }

    /// What all the driver's processes can do together, whichever is asked.
    pub async fn capabilities(
        self: Arc<Self>,
        _: GetPluginCapabilitiesRequest,
    ) -> Result<GetPluginCapabilitiesResponse, Refused> {
        let service = PluginService { r#type: PluginServiceType::ControllerService as i32 };
        let expansion = VolumeExpansion { r#type: VolumeExpansionType::Online as i32 };
        let able = [
            PluginCapabilityType::Service(service),
            PluginCapabilityType::VolumeExpansion(expansion),
        ];
        let groups = PluginService { r#type: PluginServiceType::GroupControllerService as i32 };
        let blocks = PluginService { r#type: PluginServiceType::SnapshotMetadataService as i32 };
        let able = able
            .into_iter()
            .chain(self.has_groups.then_some(PluginCapabilityType::Service(groups)))
            .chain(self.has_copies.then_some(PluginCapabilityType::Service(blocks)));
        let capability = |r#type| PluginCapability { r#type: Some(r#type) };
        Ok(GetPluginCapabilitiesResponse { capabilities: able.map(capability).collect() })
    }

    /// Ready as soon as it answers. The cluster is not asked: an orchestrator that restarted the
    /// driver because of a slow cluster would make things worse.
    pub async fn probe(self: Arc<Self>, _: ProbeRequest) -> Result<ProbeResponse, Refused> {
        Ok(ProbeResponse { ready: Some(true) })
    }
}
