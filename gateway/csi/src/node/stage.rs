//! A volume comes to this machine, grows, and leaves.

use super::Node;
use crate::check;
use crate::proto::*;
use crate::refused::Refused;
use crate::usage::{Access, Usage};
use bytes::Bytes;
use nacre_node::mounts::Stage;
use nacre_node::{Attach, Passphrases, Refusal, is_shared};
use std::path::Path;
use std::sync::Arc;

/// Where a volume's context names the claim that it was made for.
pub(crate) const CLAIM: &str = "claim";
/// Where the controller says that a volume was published for reading only.
pub(crate) const READ_ONLY: &str = "readOnly";

impl Node {
    /// Takes the volume and mounts it on the staging path; a raw device needs nothing there.
    pub async fn stage(
        self: Arc<Self>,
        mut request: NodeStageVolumeRequest,
        encoded: Bytes,
    ) -> Result<NodeStageVolumeResponse, Refused> {
        check::text("volume_id", &request.volume_id)?;
        check::map("volume_context", &request.volume_context)?;
        let id = self.ceph.volume_id(&request.volume_id, &request.volume_context)?;
        let handle = std::mem::replace(&mut request.volume_id, id);
        let path = check::path("staging_target_path", &request.staging_target_path)?;
        self.ceph.drop_types(&mut request.volume_capability);
        let usage = Usage::wanted(request.volume_capability.as_ref(), &request.volume_id)?;
        let purpose = match request.volume_context.get(CLAIM) {
            Some(claim) => format!("claim {claim}"),
            None => "a claim of Kubernetes".into(),
        };
        check::map("publish_context", &request.publish_context)?;
        let published = request.publish_context.get(READ_ONLY).is_some_and(|text| text == "true");
        let read_only = usage.read_only || published;
        if !read_only && request.volume_id.contains('@') && !is_shared(&request.volume_id) {
            return Err(Refused::invalid(format!(
                "{} is a snapshot and cannot be written: use the access mode ReadOnlyMany, or \
                 create a volume from it",
                request.volume_id
            )));
        }
        let keys = self.keys_for(&handle, &request, encoded, &usage).await?;
        self.set_alias(&handle, &request.volume_id).await?;
        let attach = Attach { read_only, shared: usage.shared, purpose };
        self.stage_as(&request.volume_id, &path, &usage, attach, keys.clone()).await?;
        self.staged_keys().extend(Some(request.volume_id.clone()).zip(keys));
        self.forget_restage(&request.volume_id)?;
        Ok(NodeStageVolumeResponse {})
    }

    pub(super) async fn stage_as(
        &self,
        volume: &str,
        path: &Path,
        usage: &Usage,
        attach: Attach,
        keys: Option<Passphrases>,
    ) -> Result<(), Refusal> {
        match usage.access.clone() {
            Access::Block => self.mounts.attach_with(volume, attach, keys).await.map(drop),
            Access::Shared(mut options) => {
                options.read_only = attach.read_only;
                self.mounts.stage_shared(volume, path, options).await
            }
            Access::Mount(mounted) => {
                let wanted =
                    Stage { attach, file_system: mounted.file_system, options: mounted.flags };
                self.mounts.stage_with(volume, path, wanted, keys).await.map(drop)
            }
        }
    }

    /// Answers `NodeUnstageVolume`: unmounts the staging path and gives the volume's device back.
    pub async fn unstage(
        self: Arc<Self>,
        request: NodeUnstageVolumeRequest,
    ) -> Result<NodeUnstageVolumeResponse, Refused> {
        check::text("volume_id", &request.volume_id)?;
        let path = check::path("staging_target_path", &request.staging_target_path)?;
        let volume = self.resolve(&request.volume_id)?;
        self.mounts.unstage(&volume, &path).await?;
        self.staged_keys().remove(&volume);
        self.forget_restage(&volume)?;
        self.remove_alias(&request.volume_id)?;
        Ok(NodeUnstageVolumeResponse {})
    }

    /// Makes device and file system as large as the volume is now. How large that is was settled
    /// with the controller.
    pub async fn expand(
        self: Arc<Self>,
        mut request: NodeExpandVolumeRequest,
    ) -> Result<NodeExpandVolumeResponse, Refused> {
        request.volume_id = self.resolve(&request.volume_id)?;
        let view = self.view(&request.volume_id, &request.volume_path).await?;
        if is_shared(&request.volume_id) {
            // The metadata server enforces the size, so there is nothing to grow here.
            let volume = self.mounts.volumes().find(&request.volume_id).await?;
            return Ok(NodeExpandVolumeResponse { capacity_bytes: check::signed(volume.bytes) });
        }
        let files = (!view.raw).then_some(view.path.as_path());
        let device = self.mounts.grow(&request.volume_id, files).await?;
        Ok(NodeExpandVolumeResponse { capacity_bytes: check::signed(device.bytes) })
    }
}
