//! Creating shared volumes: empty, from a snapshot, or from another volume.
//!
//! A volume is cloned through a temporary snapshot that is named after the clone. If the call is
//! interrupted, its repetition removes that snapshot, and so does the removal of the source.

use super::parameters::Parameters;
use super::{SharedVolumes, is_kind, optional, round_up};
use crate::volumes::catalogue::{Catalogue, Result, check_changeable, invalid};
use crate::volumes::making::{PASSING_MS_MAX, SIZE_DEFAULT};
use crate::volumes::notes::{self, KIND, SOURCE, VOLUME, source_text};
use crate::volumes::refusal;
use nacre_admin::subvolume::{Metadata, Snapshot, Subvolume, by_id};
use nacre_client::fs::subvolume::NewSubvolume;
use nacre_node::{Kind, NewVolume, Refusal, Source, Volume, is_shared};

/// The kind of a snapshot that exists only until it has been cloned.
pub const TEMPORARY: &str = "temporary";

impl SharedVolumes<'_> {
    pub async fn create(self, wanted: &NewVolume) -> Result<Volume> {
        check_changeable(&wanted.changeable)?;
        let parameters = Parameters::parse(&wanted.parameters)?;
        parameters.data_pool(self.cluster).await?;
        let (subvolumes, name) = (self.of(parameters.file_system), &wanted.name);
        let existing = async || optional(subvolumes.get(name).await.map_err(refusal));
        // Before the source is looked up: that may be gone when a request is repeated.
        let created = match existing().await? {
            Some(found) => Ok(found),
            None => match self.create_new(wanted, &parameters).await {
                // A concurrent call may have been faster.
                Err(refusal) => existing().await?.ok_or(refusal),
                created => created,
            },
        };
        if let Some(Source::Volume(id)) = &wanted.source
            && let Some(source) = optional(self.locate(id).await)?
            && let Some(snapshot) = self.temporary_snapshot(&source, wanted).await?
        {
            self.discard(&source.filesystem, &snapshot).await?;
        }
        self.check_same(&created?, wanted)
    }

    async fn create_new(self, wanted: &NewVolume, given: &Parameters<'_>) -> Result<Subvolume> {
        let Parameters { file_system, uid, gid, mode, .. } = *given;
        let (subvolumes, name) = (self.of(file_system), &wanted.name);
        let mut metadata = Metadata::from([(KIND.into(), VOLUME.into())]);
        notes::note_parameters(&mut metadata, &wanted.parameters);
        notes::note_changeable(&mut metadata, &wanted.changeable);
        let Some(source) = &wanted.source else {
            let new = NewSubvolume { size: size(wanted, 0)?, uid, gid, mode, metadata };
            return subvolumes.create(name, new).await.map_err(refusal);
        };
        metadata.insert(SOURCE.into(), source_text(source));
        let from = self.source_snapshot(source, file_system, wanted).await?;
        let (tree, size) = (by_id(from.tree), size(wanted, from.size.max(from.bytes_used))?);
        let cloned = subvolumes.clone_snapshot(&tree, &from.name, name, Some(size), metadata);
        cloned.await.map_err(refusal)
    }

    async fn source_snapshot(
        self,
        source: &Source,
        file_system: &str,
        wanted: &NewVolume,
    ) -> Result<Snapshot> {
        let check_place = |found: &str| match found == file_system {
            true => Ok(()),
            false => invalid(format!(
                "the source of '{}' is in file system {found}: create its clone there",
                wanted.name
            )),
        };
        let source = match source {
            Source::Snapshot(id) => {
                let (found, snapshot) = self.locate_snapshot(id).await?;
                return check_place(found).map(|()| snapshot);
            }
            Source::Volume(id) => self.locate(id).await?,
        };
        check_place(&source.filesystem)?;
        if let Some(left) = self.temporary_snapshot(&source, wanted).await? {
            if self.cluster.wall_ms().saturating_sub(left.created_ms) < PASSING_MS_MAX {
                return Ok(left);
            }
            self.discard(file_system, &left).await?;
        }
        let (tree, name) = (by_id(source.id), temporary_name(wanted));
        self.take_snapshot(file_system, &tree, &name, TEMPORARY).await
    }

    async fn temporary_snapshot(
        self,
        source: &Subvolume,
        wanted: &NewVolume,
    ) -> Result<Option<Snapshot>> {
        let (tree, name) = (by_id(source.id), temporary_name(wanted));
        let found = self.of(&source.filesystem).snapshot(&tree, &name).await.map_err(refusal);
        Ok(optional(found)?.filter(|found| is_kind(&found.metadata, TEMPORARY)))
    }

    /// `Exists` unless the subvolume is what the request asks for.
    fn check_same(self, subvolume: &Subvolume, wanted: &NewVolume) -> Result<Volume> {
        let found = self.describe(subvolume);
        let sizes = wanted.bytes_min..=wanted.bytes_max.unwrap_or(u64::MAX);
        let difference = if !is_kind(&subvolume.metadata, VOLUME) {
            "it is a subvolume that was created manually: choose another name".into()
        } else if found.source != wanted.source {
            let from = found.source.as_ref().map(|source| format!("from {}", source_text(source)));
            format!("it was created {}", from.as_deref().unwrap_or("empty"))
        } else if found.parameters != wanted.parameters {
            format!("its parameters are {:?}", found.parameters)
        } else if !sizes.contains(&found.bytes) {
            format!("it has {} bytes", found.bytes)
        } else {
            return Ok(found);
        };
        let text = format!("there is a volume '{}' already, and {difference}", wanted.name);
        Err(Refusal::new(Kind::Exists, text))
    }
}

impl Catalogue {
    /// Creates a volume of the kind that its parameters select.
    pub(in crate::volumes) async fn create_either(&self, wanted: NewVolume) -> Result<Volume> {
        let shared = wanted.parameters.contains_key(NewVolume::FS_NAME);
        if let Some(Source::Snapshot(id) | Source::Volume(id)) = &wanted.source
            && is_shared(id) != shared
        {
            if shared {
                // A source that does not exist is `NotFound`.
                self.locate(id).await?;
            }
            return invalid(format!(
                "only one of '{}' and its source is a shared volume: use the source's \
                 StorageClass, or in Docker its option 'fs'",
                wanted.name
            ));
        }
        let limits = self.limits_in(&wanted.changeable).await?;
        let whole = limits.unwrap_or_default().map(|value| value.or(Some(0)));
        nacre_admin::qos::Set::default().to(whole).check().or_else(invalid)?;
        let volume =
            if shared { self.shared().create(&wanted).await } else { self.create(wanted).await }?;
        self.set_limits(&volume.id, limits).await?;
        Ok(volume)
    }
}

fn temporary_name(wanted: &NewVolume) -> String {
    format!("cloning-to-{}", wanted.name)
}

/// The size of a new volume whose source needs `source_bytes`.
fn size(wanted: &NewVolume, source_bytes: u64) -> Result<u64> {
    let bytes_max = wanted.bytes_max.unwrap_or(u64::MAX);
    let bytes = match wanted.bytes_min.max(source_bytes) {
        0 => SIZE_DEFAULT.min(bytes_max),
        bytes => bytes,
    };
    if bytes > bytes_max {
        let text = format!("'{}' needs at least {bytes} bytes: more than allowed", wanted.name);
        return Err(Refusal::new(Kind::OutOfRange, text));
    }
    Ok(round_up(bytes).min(bytes_max))
}
