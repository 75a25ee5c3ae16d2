//! Publishing to a node, for orchestrators that ask for it (`attachRequired: true`).
//!
//! Nothing is attached here: the node takes the volume when it stages it. But what would fail there
//! is refused here already, where fewer things have to be taken back.

use super::Controller;
use crate::check;
use crate::node::READ_ONLY;
use crate::proto::*;
use crate::refused::Refused;
use crate::usage::Usage;
use std::sync::Arc;
use tonic::Code;

impl Controller {
    /// Answers `ControllerPublishVolume`: notes that a node is to have the volume. Sole writing is
    /// `FailedPrecondition` while another node has it.
    pub async fn publish_volume(
        self: Arc<Self>,
        mut request: ControllerPublishVolumeRequest,
    ) -> Result<ControllerPublishVolumeResponse, Refused> {
        check::text("volume_id", &request.volume_id)?;
        check::node(&request.node_id)?;
        self.ceph.drop_types(&mut request.volume_capability);
        let usage = Usage::wanted(request.volume_capability.as_ref(), &request.volume_id)?;
        let nodes = self.nodes.as_ref().ok_or_else(unimplemented)?;
        let volume = self.volumes.find(&request.volume_id).await?;
        let read_only = request.readonly || usage.read_only;
        nodes.publish(&request.node_id, &request.volume_id, read_only).await?;
        let elsewhere = volume.node.filter(|node| *node != request.node_id);
        if let (Some(node), false) = (elsewhere, usage.shared || read_only) {
            nodes.unpublish(Some(&request.node_id), &request.volume_id).await?;
            let holder = volume.holder.unwrap_or_default();
            let text = format!("the volume is in use on node {node}: {holder}");
            return Err(Refused::new(Code::FailedPrecondition, text));
        }
        let publish_context =
            read_only.then(|| (READ_ONLY.to_owned(), "true".to_owned())).into_iter().collect();
        Ok(ControllerPublishVolumeResponse { publish_context })
    }

    /// Always done: what the node does not give back, the cluster takes when its lease ends.
    pub async fn unpublish_volume(
        self: Arc<Self>,
        request: ControllerUnpublishVolumeRequest,
    ) -> Result<ControllerUnpublishVolumeResponse, Refused> {
        check::text("volume_id", &request.volume_id)?;
        let node = Some(request.node_id.as_str()).filter(|node| !node.is_empty());
        node.map(check::node).transpose()?;
        let nodes = self.nodes.as_ref().ok_or_else(unimplemented)?;
        nodes.unpublish(node, &request.volume_id).await?;
        Ok(ControllerUnpublishVolumeResponse {})
    }
}

fn unimplemented() -> Refused {
    Refused::new(Code::Unimplemented, "this driver does not know the nodes, and publishes nothing")
}
