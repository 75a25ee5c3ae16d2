//! Shared volumes: subvolumes of a file system, for the CSI driver and the Docker plugin.
//!
//! The monitors' subvolume catalogue is their only record. A subvolume's metadata has the same
//! keys as an image's, and is stored in the step that creates it. The monitors expire the trash.

mod create;
mod handle;
mod lists;
mod parameters;
mod snapshots;

pub use parameters::SHARED_PARAMETERS;

use super::catalogue::{Catalogue, DELETION, NOW, Result, check_changeable, invalid};
use super::making::SIZE_STEP;
use super::notes::{self, KIND, VOLUME};
use super::refusal;
use crate::trash::KEEP_DEFAULT;
use handle::{Handle, volume_id};
use nacre_admin::status::Df;
use nacre_admin::subvolume::{Metadata, State, Subvolume, by_id};
use nacre_client::fs::Subvolumes;
use nacre_client::{Cluster, ErrorCode};
use nacre_node::{Kind, Refusal, ShareMount, Volume};
use parameters::Parameters;
use std::collections::BTreeMap;
use std::time::Duration;

/// The operations on shared volumes, on the thread of the cluster's client.
#[derive(Clone, Copy)]
pub(super) struct SharedVolumes<'a> {
    cluster: &'a Cluster,
}

impl Catalogue {
    pub(super) fn shared(&self) -> SharedVolumes<'_> {
        SharedVolumes { cluster: &self.cluster }
    }
}

/// Turns `NotFound` into `None`.
fn optional<T>(result: Result<T>) -> Result<Option<T>> {
    match result {
        Err(refusal) if refusal.kind == Kind::NotFound => Ok(None),
        result => result.map(Some),
    }
}

/// Whether the driver created a subvolume or snapshot with this metadata as a `kind`.
fn is_kind(metadata: &Metadata, kind: &str) -> bool {
    metadata.get(KIND).is_some_and(|found| found == kind)
}

fn round_up(bytes: u64) -> u64 {
    bytes.checked_next_multiple_of(SIZE_STEP).unwrap_or(bytes)
}

impl SharedVolumes<'_> {
    fn of(self, file_system: &str) -> Subvolumes {
        Subvolumes::new(self.cluster, file_system)
    }

    fn describe(self, subvolume: &Subvolume) -> Volume {
        Volume {
            id: volume_id(&self.cluster.fsid(), &subvolume.filesystem, subvolume.id),
            name: subvolume.name.clone(),
            bytes: subvolume.size,
            source: notes::source(&subvolume.metadata),
            parameters: notes::parameters(&subvolume.metadata),
            holder: None,
            node: None,
        }
    }

    /// The subvolume of a volume. `NotFound` once it has been removed.
    pub(super) async fn locate(self, id: &str) -> Result<Subvolume> {
        let handle = Handle::parse(id, &self.cluster.fsid())?;
        if handle.snapshot.is_some() {
            return invalid(format!("{id} is a snapshot, not a volume: create a volume from it"));
        }
        let found = self.of(handle.file_system).get(&handle.subvolume).await.map_err(refusal)?;
        if found.state != State::Active {
            let Subvolume { name, filesystem, .. } = found;
            let text = format!("volume {name} was deleted: see 'nacre fs trash ls {filesystem}'");
            return Err(Refusal::new(Kind::NotFound, text));
        }
        Ok(found)
    }

    pub async fn find(self, id: &str) -> Result<Volume> {
        Ok(self.describe(&self.locate(id).await?))
    }

    pub async fn find_by_name(self, name: &str) -> Result<Option<Volume>> {
        for file_system in self.file_systems().await? {
            match self.of(&file_system).get(name).await {
                Ok(found) if is_kind(&found.metadata, VOLUME) && found.name == name => {
                    return Ok(Some(self.describe(&found)));
                }
                Err(error) if !lists::is_out_of_reach(&error) => return Err(refusal(error)),
                _ => {}
            }
        }
        Ok(None)
    }

    pub async fn locate_share(self, id: &str) -> Result<ShareMount> {
        if let Some(file_system) = handle::whole_file_system(id) {
            let (volume, file_system) = (id.into(), file_system.into());
            return Ok(ShareMount { volume, file_system, ..ShareMount::default() });
        }
        let found = self.locate(id).await?;
        Ok(ShareMount {
            volume: id.into(),
            file_system: found.filesystem,
            subvolume: found.name,
            subvolume_id: Some(found.id),
            ..ShareMount::default()
        })
    }

    pub async fn grow(self, id: &str, bytes: u64) -> Result<Volume> {
        let mut found = self.locate(id).await?;
        if found.size == 0 {
            // It was created by hand without a limit, so it is large enough.
            return Ok(Volume { bytes, ..self.describe(&found) });
        }
        if bytes > 0 {
            let subvolumes = self.of(&found.filesystem);
            found = subvolumes.expand(&by_id(found.id), round_up(bytes)).await.map_err(refusal)?;
        }
        Ok(self.describe(&found))
    }

    pub async fn modify(self, id: &str, values: &BTreeMap<String, String>) -> Result<()> {
        let found = self.locate(id).await?;
        check_changeable(values)?;
        let mut metadata = Metadata::new();
        notes::note_changeable(&mut metadata, values);
        let subvolumes = self.of(&found.filesystem);
        subvolumes.set_metadata(&by_id(found.id), metadata).await.map(drop).map_err(refusal)
    }

    pub async fn has_deletion_policy(self, id: &str) -> Result<bool> {
        let found = optional(self.locate(id).await)?;
        Ok(found.is_some_and(|found| notes::changeable(&found.metadata, DELETION).is_some()))
    }

    pub async fn remove(self, id: &str) -> Result<()> {
        let Some(found) = optional(self.locate(id).await)? else { return Ok(()) };
        let at_once = notes::changeable(&found.metadata, DELETION) == Some(NOW);
        let keep = if at_once { Duration::ZERO } else { KEEP_DEFAULT };
        let retain = self.prepare_snapshots_for_removal(&found).await?;
        match self.of(&found.filesystem).remove(&by_id(found.id), keep, retain).await {
            Err(error) if error.code != ErrorCode::NotFound => Err(refusal(error)),
            _ => Ok(()),
        }
    }

    pub async fn capacity(self, parameters: &BTreeMap<String, String>) -> Result<u64> {
        let pool = Parameters::parse(parameters)?.data_pool(self.cluster).await?;
        let space = self.cluster.ask(&Df::default()).await.map_err(refusal)?;
        Ok(space.pools.iter().find(|one| one.name == pool).map_or(0, |one| one.stats.max_avail))
    }
}
