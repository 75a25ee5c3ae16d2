//! Making, growing and removing volumes.

use super::Controller;
use crate::check;
use crate::names::mapped;
use crate::node::CLAIM;
use crate::proto::*;
use crate::refused::Refused;
use crate::usage::{Access, Backend, Usage};
use crate::words;
use nacre_node::mounts::FileSystem;
use nacre_node::{NewVolume, Source, Volumes};
use std::sync::Arc;
use tonic::Code;

impl Controller {
    /// Answers `CreateVolume`: a blank volume, or one made from a snapshot or a volume. The same
    /// request again gets the same volume.
    pub async fn create_volume(
        self: Arc<Self>,
        mut request: CreateVolumeRequest,
    ) -> Result<CreateVolumeResponse, Refused> {
        let name = mapped("name", &request.name)?;
        let (mut bytes_min, bytes_max) = check::sizes(request.capacity_range.as_ref())?;
        crate::topology::resolve(&mut request.parameters).await?;
        let class = self.ceph.storage_class(&request.parameters)?;
        let (parameters, changeable) = self.words(&class, &request.mutable_parameters)?;
        self.ceph.drop_types(&mut request.volume_capabilities);
        let usages = Usage::all(&request.volume_capabilities, Backend::of_class(&parameters))?;
        let source = request.volume_content_source.map(source).transpose()?;
        // The kubelet mounts a volume with its first access mode, whatever the others are.
        if let (None, Some(Usage { access: Access::Mount(mounted), read_only, .. })) =
            (&source, usages.first())
        {
            if *read_only {
                return Err(Refused::invalid(
                    "a read-only volume needs content: name a snapshot or a volume as \
                     its source, or list a writable access mode first",
                ));
            }
            let kind: FileSystem = mounted.file_system.unwrap_or_default();
            bytes_max.map(|bytes| kind.check_size(bytes)).transpose()?;
            // Zero asks for the default size, which fits every file system.
            if bytes_min != 0 {
                bytes_min = bytes_min.max(kind.bytes_min());
            }
        }
        let wanted = NewVolume { name, bytes_min, bytes_max, source, parameters, changeable };
        let create = |volumes: Arc<dyn Volumes>| {
            let wanted = wanted.clone();
            async move { volumes.create(wanted).await }
        };
        let found = self.change(&wanted.name, &making(&wanted), create).await?;
        let mut volume = described(found);
        if let Some(claim) = words::claim(&request.parameters) {
            volume.volume_context.insert(CLAIM.into(), claim);
        }
        Ok(CreateVolumeResponse { volume: Some(volume) })
    }

    /// The words of a storage class and of a class of attributes, parted into those that stay and
    /// those that can be changed. The latter class wins.
    fn words(&self, class: &Map, attributes: &Map) -> Result<(Map, Map), Refused> {
        let known = [&self.parameters[..], &self.changeable[..]].concat();
        let (mut changeable, parameters): (Map, Map) = words::of_class(class, &known)?
            .into_iter()
            .partition(|(word, _)| self.changeable.contains(word));
        changeable.extend(words::of_class(attributes, &self.changeable)?);
        Ok((parameters, changeable))
    }

    /// Answers `ControllerModifyVolume`. Parameters that are not configured as changeable are
    /// refused.
    pub async fn modify_volume(
        self: Arc<Self>,
        request: ControllerModifyVolumeRequest,
    ) -> Result<ControllerModifyVolumeResponse, Refused> {
        check::text("volume_id", &request.volume_id)?;
        let id = request.volume_id;
        // Looked for first: a volume that is not there has no words either.
        self.volumes.find(&id).await?;
        let words = words::of_class(&request.mutable_parameters, &self.changeable)?;
        let (key, what) = (id.clone(), format!("changing volume {id} to {words:?}"));
        let change = |volumes: Arc<dyn Volumes>| async move { volumes.modify(&id, words).await };
        self.change(&key, &what, change).await?;
        Ok(ControllerModifyVolumeResponse {})
    }

    /// Answers `DeleteVolume`. One that is absent counts as removed; one that is attached is
    /// `FailedPrecondition`.
    pub async fn delete_volume(
        self: Arc<Self>,
        request: DeleteVolumeRequest,
    ) -> Result<DeleteVolumeResponse, Refused> {
        check::text("volume_id", &request.volume_id)?;
        let id = request.volume_id;
        let (key, what) = (id.clone(), format!("removing volume {id}"));
        self.change(&key, &what, |volumes| async move { volumes.remove(&id).await }).await?;
        Ok(DeleteVolumeResponse {})
    }

    /// Answers `ControllerExpandVolume`: grows the volume in the cluster, and asks for
    /// `NodeExpandVolume` to follow unless it is shared.
    pub async fn expand_volume(
        self: Arc<Self>,
        request: ControllerExpandVolumeRequest,
    ) -> Result<ControllerExpandVolumeResponse, Refused> {
        check::text("volume_id", &request.volume_id)?;
        if request.capacity_range.is_none() {
            return Err(Refused::invalid("capacity_range is missing"));
        }
        let (min, max) = check::sizes(request.capacity_range.as_ref())?;
        // Looked at first: a volume is never made smaller, so one beyond the limit stays there.
        let bytes = self.volumes.find(&request.volume_id).await?.bytes;
        if let Some(max) = max.filter(|max| bytes > *max) {
            let text =
                format!("the volume has {bytes} bytes already, more than the limit of {max}");
            return Err(Refused::new(Code::OutOfRange, text));
        }
        let id = request.volume_id;
        let (key, what) = (id.clone(), format!("growing volume {id} to {min} bytes"));
        let grow = |volumes: Arc<dyn Volumes>| async move { volumes.grow(&id, min).await };
        let grown = self.change(&key, &what, grow).await?;
        // Raw devices too: the kernel has to hear of it.
        Ok(ControllerExpandVolumeResponse {
            capacity_bytes: check::signed(grown.bytes),
            node_expansion_required: Backend::of_volume(&key) == Backend::Image,
        })
    }

    /// Answers `GetCapacity`: bytes that new volumes of a storage class could still take; 0 for a
    /// usage that is not offered.
    pub async fn capacity(
        self: Arc<Self>,
        mut request: GetCapacityRequest,
    ) -> Result<GetCapacityResponse, Refused> {
        let class = self.ceph.storage_class(&request.parameters)?;
        let (parameters, _) = self.words(&class, &Map::new())?;
        let backend = Backend::of_class(&parameters);
        self.ceph.drop_types(&mut request.volume_capabilities);
        let possible =
            request.volume_capabilities.iter().all(|wanted| Usage::of(wanted, backend).is_ok());
        let bytes = if possible { self.volumes.capacity(&parameters).await? } else { 0 };
        Ok(GetCapacityResponse {
            available_capacity: check::signed(bytes),
            maximum_volume_size: None,
            minimum_volume_size: None,
        })
    }

    /// Answers `ValidateVolumeCapabilities`. A usage or parameter that is not offered is no error:
    /// the answer lacks the confirmation, and says why.
    pub async fn validate_capabilities(
        self: Arc<Self>,
        mut request: ValidateVolumeCapabilitiesRequest,
    ) -> Result<ValidateVolumeCapabilitiesResponse, Refused> {
        check::text("volume_id", &request.volume_id)?;
        check::map("volume_context", &request.volume_context)?;
        if request.volume_capabilities.is_empty() {
            return Err(Refused::invalid("volume_capabilities are missing"));
        }
        self.volumes.find(&request.volume_id).await?;
        self.ceph.drop_types(&mut request.volume_capabilities);
        let fits = Usage::all(&request.volume_capabilities, Backend::of_volume(&request.volume_id))
            .and_then(|_| match request.parameters.is_empty() {
                true => Ok(Map::new()),
                false => self.ceph.storage_class(&request.parameters),
            })
            .and_then(|class| self.words(&class, &request.mutable_parameters));
        Ok(match fits {
            Ok(_) => ValidateVolumeCapabilitiesResponse {
                confirmed: Some(Confirmed {
                    volume_context: request.volume_context,
                    volume_capabilities: request.volume_capabilities,
                    parameters: request.parameters,
                    mutable_parameters: request.mutable_parameters,
                }),
                message: String::new(),
            },
            Err(refused) => {
                ValidateVolumeCapabilitiesResponse { confirmed: None, message: refused.message }
            }
        })
    }
}

/// All that a new volume is to be, as part of a sentence.
fn making(wanted: &NewVolume) -> String {
    let NewVolume { name, bytes_min, bytes_max, source, parameters, changeable } = wanted;
    let mut what = format!("creating volume {name} of {bytes_min} bytes");
    if let Some(max) = bytes_max {
        what += &format!(" to {max}");
    }
    match source {
        Some(Source::Snapshot(id)) => what += &format!(" from snapshot {id}"),
        Some(Source::Volume(id)) => what += &format!(" from volume {id}"),
        None => {}
    }
    for (word, value) in parameters.iter().chain(changeable) {
        what += &format!(", {word} {value:?}");
    }
    what
}

fn source(given: VolumeContentSource) -> Result<Source, Refused> {
    match given.r#type {
        Some(ContentSource::Snapshot(SnapshotSource { snapshot_id })) => {
            check::text("snapshot_id", &snapshot_id)?;
            Ok(Source::Snapshot(snapshot_id))
        }
        Some(ContentSource::Volume(VolumeSource { volume_id })) => {
            check::text("volume_id of the source", &volume_id)?;
            Ok(Source::Volume(volume_id))
        }
        None => Err(Refused::invalid("volume_content_source is neither snapshot nor volume")),
    }
}

/// A volume in the protocol's words.
pub(super) fn described(volume: nacre_node::Volume) -> Volume {
    let content_source = volume.source.map(|source| match source {
        Source::Snapshot(snapshot_id) => ContentSource::Snapshot(SnapshotSource { snapshot_id }),
        Source::Volume(volume_id) => ContentSource::Volume(VolumeSource { volume_id }),
    });
    Volume {
        capacity_bytes: check::signed(volume.bytes),
        volume_id: volume.id,
        volume_context: volume
            .parameters
            .into_iter()
            .filter(|(name, _)| name == NewVolume::ENCRYPTED)
            .collect(),
        content_source: content_source.map(|r#type| VolumeContentSource { r#type: Some(r#type) }),
        accessible_topology: Vec::new(),
    }
}
