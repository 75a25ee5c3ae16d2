//! A volume that is here is shown to a pod, and taken away from it.

use super::Node;
use crate::check;
use crate::proto::*;
use crate::refused::Refused;
use crate::usage::{Access, Usage};
use nacre_node::mounts::View;
use nacre_node::{Kind, Refusal};
use std::path::PathBuf;
use std::sync::Arc;
use tonic::Code;

/// Where and how a volume is to be shown.
#[derive(Clone)]
struct Wanted {
    volume: String,
    staged: PathBuf,
    target: PathBuf,
    usage: Usage,
    read_only: bool,
}

impl Node {
    /// Answers `NodePublishVolume`: binds the staged file system, or the raw device, to a pod's
    /// path. A volume for one pod alone is refused while another pod has it.
    pub async fn publish(
        self: Arc<Self>,
        mut request: NodePublishVolumeRequest,
        encoded: bytes::Bytes,
    ) -> Result<NodePublishVolumeResponse, Refused> {
        request.volume_id = self.resolve(&request.volume_id)?;
        let target = check::path("target_path", &request.target_path)?;
        self.ceph.drop_types(&mut request.volume_capability);
        let usage = Usage::wanted(request.volume_capability.as_ref(), &request.volume_id)?;
        if request.staging_target_path.is_empty() {
            let text = "staging_target_path is missing: a volume is staged before it is published";
            return Err(Refused::new(Code::FailedPrecondition, text));
        }
        let staged = check::path("staging_target_path", &request.staging_target_path)?;
        self.restage_if_lost(&request.volume_id, &staged, &usage, encoded).await?;
        let read_only = request.readonly || usage.read_only;
        let wanted = Wanted { volume: request.volume_id, staged, target, usage, read_only };
        if wanted.usage.alone {
            // One after the other, so that of two at once the second sees the first.
            let what =
                format!("publishing volume {} at {}", wanted.volume, wanted.target.display());
            let (node, volume) = (self.clone(), wanted.volume.clone());
            let show = async move {
                node.nowhere_else(&wanted).await?;
                node.show(&wanted).await
            };
            self.works.run(&volume, &what, |_| show).await?;
        } else {
            self.show(&wanted).await?;
        }
        Ok(NodePublishVolumeResponse {})
    }

    /// Answers `NodeUnpublishVolume`: unmounts a pod's path and removes it. The volume stays
    /// staged.
    pub async fn unpublish(
        self: Arc<Self>,
        mut request: NodeUnpublishVolumeRequest,
    ) -> Result<NodeUnpublishVolumeResponse, Refused> {
        request.volume_id = self.resolve(&request.volume_id)?;
        let target = check::path("target_path", &request.target_path)?;
        self.mounts.unbind(&request.volume_id, &target).await?;
        Ok(NodeUnpublishVolumeResponse {})
    }

    /// What a path shows of a volume, as the kernel has it now.
    pub(super) async fn view(&self, volume: &str, path: &str) -> Result<View, Refused> {
        if path.is_empty() {
            return Err(Refused::invalid("volume_path is missing"));
        }
        let nothing = || {
            let path: String = path.chars().take(200).collect();
            Refused::new(Code::NotFound, format!("{path:?} is not a mount of volume {volume}"))
        };
        let path = check::path("volume_path", path).map_err(|_| nothing())?;
        self.mounts.view(volume, &path).await?.ok_or_else(nothing)
    }

    async fn show(&self, wanted: &Wanted) -> Result<(), Refusal> {
        let Wanted { volume, staged, target, usage, read_only } = wanted;
        // The reverse is allowed: an interrupted read-only bind mount is writable until a retry.
        let is_read_only = |view: View| view.read_only;
        match self.mounts.view(volume, target).await?.map(is_read_only) {
            None => self.mounts.check_no_other(volume, target).await?,
            Some(true) if !*read_only => {
                let staged: Option<View> = self.mounts.view(volume, staged).await?;
                if !staged.is_some_and(is_read_only) {
                    let text: String =
                        format!("{} is published read-only: unpublish it first", target.display());
                    return Err(Refusal::new(Kind::Exists, text));
                }
            }
            Some(_) => {}
        }
        match &usage.access {
            Access::Block if *read_only => self.mounts.bind_device_read_only(volume, target).await,
            Access::Block => self.mounts.bind_device(volume, target).await,
            &Access::Shared(mut options) => {
                options.read_only = usage.read_only;
                self.mounts.bind_shared(volume, staged, target, options, *read_only).await
            }
            Access::Mount(_) => self.mounts.bind(volume, staged, target, *read_only).await,
        }
    }

    /// Refuses if a volume for one pod alone is shown to another one.
    async fn nowhere_else(&self, wanted: &Wanted) -> Result<(), Refusal> {
        let Wanted { volume, staged, target, .. } = wanted;
        if self.mounts.view(volume, target).await?.is_some() {
            // A repeated call. Other mounts are the kubelet's own, for `subPath` or a raw device.
            return Ok(());
        }
        let staged: Option<View> = self.mounts.view(volume, staged).await?;
        let views = self.mounts.views(volume).await?;
        let Some(other) = views.into_iter().find(|view| Some(view) != staged.as_ref()) else {
            return Ok(());
        };
        let other = other.path.display();
        let message =
            format!("the volume is ReadWriteOncePod, and is already published at {other}");
        Err(Refusal::new(Kind::InUse, message))
    }
}
