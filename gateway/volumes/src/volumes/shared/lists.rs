//! Lists of both kinds of volumes and snapshots: first the images, then the shared ones by id.

use super::handle::{Handle, PREFIX};
use super::{SharedVolumes, is_kind};
use crate::volumes::catalogue::{Catalogue, Result};
use crate::volumes::notes::{SNAPSHOT, VOLUME};
use crate::volumes::refusal;
use nacre_admin::{fs, subvolume};
use nacre_client::{ErrorCode, OpError};
use nacre_node::{Kind, Page, Refusal, Snapshot, Volume, is_shared};
use nacre_types::Feature;

/// Whether a search may skip a file system: it is gone, or the credential does not cover it.
pub fn is_out_of_reach(error: &OpError) -> bool {
    matches!(error.code, ErrorCode::NotFound | ErrorCode::NotPermitted)
}

fn or_empty<T>(listed: nacre_client::Result<Vec<T>>) -> Result<Vec<T>> {
    listed
        .or_else(|error| if is_out_of_reach(&error) { Ok(Vec::new()) } else { Err(refusal(error)) })
}

impl Catalogue {
    /// Refuses a name that both kinds have. A host that cannot see one may have created the other,
    /// and an empty volume must not hide data.
    pub(in crate::volumes) async fn find_either(&self, name: &str) -> Result<Option<Volume>> {
        match (self.find_by_name(name).await?, self.shared().find_by_name(name).await?) {
            (Some(image), Some(shared)) => {
                let text = format!(
                    "'{name}' is both a block volume ({}) and a shared volume ({}): rename the \
                     image with 'nacre image rename', or remove one of them",
                    image.id, shared.id
                );
                Err(Refusal::new(Kind::Exists, text))
            }
            (image, shared) => Ok(image.or(shared)),
        }
    }

    pub(in crate::volumes) async fn all_volumes(
        &self,
        after: Option<&str>,
        entries_max: usize,
    ) -> Result<Page<Volume>> {
        let (images, shared) = (self.volumes(after, entries_max), self.shared().volumes());
        page(images, shared, |volume| &volume.id, after, entries_max).await
    }

    pub(in crate::volumes) async fn all_snapshots(
        &self,
        volume: Option<&str>,
        after: Option<&str>,
        entries_max: usize,
    ) -> Result<Page<Snapshot>> {
        let images = self.snapshots(volume, after, entries_max);
        let after = match volume.map(is_shared) {
            Some(false) => return images.await,
            Some(true) => after.or(Some(PREFIX)),
            None => after,
        };
        let shared = self.shared().snapshots(volume);
        page(images, shared, |snapshot| &snapshot.id, after, entries_max).await
    }
}

impl SharedVolumes<'_> {
    /// The names of the file systems that can have subvolumes.
    pub(super) async fn file_systems(self) -> Result<Vec<String>> {
        if !self.cluster.osdmap().await.map_err(refusal)?.has(Feature::Subvolumes) {
            return Ok(Vec::new());
        }
        let all = self.cluster.ask(&fs::Ls {}).await.map_err(refusal)?;
        Ok(all.0.into_iter().map(|one| one.name).collect())
    }

    async fn volumes(self) -> Result<Vec<Volume>> {
        let mut volumes = Vec::new();
        for file_system in self.file_systems().await? {
            let all = or_empty(self.of(&file_system).list().await)?;
            let ours = all.iter().filter(|one| is_kind(&one.metadata, VOLUME));
            volumes.extend(ours.map(|one| self.describe(one)));
        }
        Ok(volumes)
    }

    async fn snapshots(self, volume: Option<&str>) -> Result<Vec<Snapshot>> {
        let mut snapshots = Vec::new();
        let mut add = |file_system: &str, all: Vec<subvolume::Snapshot>| {
            let ours = all.iter().filter(|one| is_kind(&one.metadata, SNAPSHOT));
            snapshots.extend(ours.map(|one| self.describe_snapshot(file_system, one)));
        };
        if let Some(id) = volume {
            let Handle { file_system, subvolume, .. } = Handle::parse(id, &self.cluster.fsid())?;
            add(file_system, self.of(file_system).snapshots(&subvolume).await.map_err(refusal)?);
        } else {
            for file_system in self.file_systems().await? {
                add(&file_system, or_empty(self.of(&file_system).all_snapshots(None).await)?);
            }
        }
        Ok(snapshots)
    }
}

/// Fills the last page of images with shared entries. Each future is awaited only if necessary.
async fn page<T>(
    images: impl Future<Output = Result<Page<T>>>,
    shared: impl Future<Output = Result<Vec<T>>>,
    id: impl Fn(&T) -> &String,
    after: Option<&str>,
    entries_max: usize,
) -> Result<Page<T>> {
    let (mut entries, after) = match after.filter(|after| is_shared(after)) {
        Some(after) => (Vec::new(), after),
        None => match images.await? {
            Page { entries, next: None } => (entries, PREFIX),
            page => return Ok(page),
        },
    };
    let mut shared = shared.await?;
    shared.retain(|one| id(one).as_str() > after);
    shared.sort_by(|one, other| id(one).cmp(id(other)));
    let room = entries_max.max(1).saturating_sub(entries.len());
    let has_more = shared.len() > room;
    shared.truncate(room);
    let next = has_more.then(|| shared.last().map_or(after, |last| id(last)).to_owned());
    entries.append(&mut shared);
    Ok(Page { entries, next })
}
