//! What is done to images for the calls about volumes, on the thread of the cluster's client:
//! finding them, listing them, and what is kept with them.

use super::limits::{BANDWIDTH, BURST, IOPS};
use super::making::SIZE_STEP;
use super::mirrors::has_had_mirrors;
use super::notes::{BLANK_UNTIL, FORMATTING, Found, KIND, STATE, VOLUME, note_changeable};
use super::{VolumeId, refusal};
use crate::image_spec::ImageSpec;
use crate::opening::{beside_others, machine, to_read};
use crate::roster::Roster;
use futures_util::stream::{self, StreamExt as _, TryStreamExt as _};
use nacre_client::{Cluster, ErrorCode, Pool};
use nacre_node::{Content, Kind, NewVolume, Page, Refusal, Volume};
use nacre_types::PoolId;
use std::collections::BTreeMap;

pub(super) type Result<T> = std::result::Result<T, Refusal>;

/// Headers that are read at once for a list.
const HEADERS_AT_ONCE: usize = 16;
pub(super) const POOL: &str = "pool";
/// What a volume is to be formatted with: kept for whoever mounts it.
const FILE_SYSTEM: &str = "fstype";
/// What makers of volumes may say beside name, size and source.
pub const PARAMETERS: &[&str] = &[POOL, NewVolume::ENCRYPTED];
/// What becomes of a volume that is removed: `trash` keeps it for a day.
pub(super) const DELETION: &str = "deletion";
pub(super) const NOW: &str = "now";
/// What may be said then, and changed later.
pub const CHANGEABLE: &[&str] = &[DELETION, IOPS, BANDWIDTH, BURST];

pub struct Catalogue {
    pub cluster: Cluster,
    /// Where volumes are made whose maker names none.
    pub pool: String,
}

pub(super) fn invalid<T>(text: String) -> Result<T> {
    Err(Refusal::new(Kind::Invalid, text))
}

/// A volume's or image's name, and that of a snapshot of it where one is meant.
pub(super) fn parts(id: &str) -> (&str, Option<&str>) {
    match id.split_once('@') {
        Some((volume, snapshot)) => (volume, Some(snapshot)),
        None => (id, None),
    }
}

/// Refuses a handle with `@SNAP`, for calls that would otherwise act on the snapshot's image.
pub(super) fn check_no_snapshot(id: &str, action: &str) -> Result<()> {
    match parts(id) {
        (image, Some(_)) => invalid(format!(
            "cannot {action} {id}: it is a read-only snapshot of {image}. Create a volume from it, \
             or manage it with 'nacre image snap'"
        )),
        (_, None) => Ok(()),
    }
}

pub(super) fn check_changeable(values: &BTreeMap<String, String>) -> Result<()> {
    match values
        .iter()
        .filter(|(name, _)| ![IOPS, BANDWIDTH, BURST].contains(&name.as_str()))
        .find(|(name, text)| *name != DELETION || ![NOW, "trash"].contains(&&***text))
    {
        Some((name, _)) if name != DELETION => invalid(format!(
            "'{name}' of a volume cannot be changed, but '{}'",
            CHANGEABLE.join("', '")
        )),
        Some((_, text)) => invalid(format!(
            "{DELETION} is '{NOW}' or 'trash', which keeps it for a day: not '{text}'"
        )),
        None => Ok(()),
    }
}

/// Whether a clone that has no data of its own shows any of its parent's.
async fn inherits_data(Found { pool, image }: &Found) -> nacre_client::Result<bool> {
    let open = pool.open_image(&image.name, to_read("node serve")).await?;
    let found = async {
        let mut written = open.changed(None).await?;
        while let Some(ranges) = written.next().await? {
            if !ranges.is_empty() {
                return Ok(true);
            }
        }
        Ok(false)
    };
    let found = found.await;
    open.close().await.and(found)
}

impl Catalogue {
    pub(super) fn id(&self, found: &Found) -> String {
        VolumeId::new(
            &self.cluster.fsid(),
            found.pool.id().0,
            found.pool.namespace(),
            &found.image.id,
        )
        .handle(found.was_created_encrypted())
    }

    pub(super) async fn pool_of(&self, parameters: &BTreeMap<String, String>) -> Result<Pool> {
        let known = |name: &str| PARAMETERS.contains(&name) || name == FILE_SYSTEM;
        if let Some(unknown) = parameters.keys().find(|name| !known(name)) {
            return invalid(format!(
                "'{unknown}' is not a parameter of block volumes: there are '{POOL}' and 'encrypted'"
            ));
        }
        let name = parameters.get(POOL).unwrap_or(&self.pool);
        self.cluster.image_pool(name).await.map_err(refusal)
    }

    /// Where volumes may lie. A credential for one namespace cannot list that.
    pub(crate) async fn pools(&self) -> Result<Vec<Pool>> {
        let mut pools = self.cluster.image_pools().await.map_err(refusal)?;
        if self.pool.contains('/') && !pools.iter().any(|pool| pool.path() == self.pool) {
            pools.push(self.cluster.image_pool(&self.pool).await.map_err(refusal)?);
        }
        Ok(pools)
    }

    pub async fn roster(&self) -> nacre_client::Result<Roster> {
        Ok(Roster(self.cluster.image_pool(&self.pool).await?))
    }

    /// An image by its volume's id, or as `POOL/IMAGE`; also by the id of a snapshot of it.
    pub(super) async fn locate(&self, id: &str) -> Result<Found> {
        let found = self.locate_any(id).await?;
        if found.image.removing {
            let text = format!("{} is being removed", found.image.name);
            return Err(Refusal::new(Kind::NotFound, text));
        }
        Ok(found)
    }

    /// The same, also while it is being removed.
    pub(super) async fn locate_any(&self, id: &str) -> Result<Found> {
        let (id, _) = parts(id);
        if let Ok(id) = id.parse::<VolumeId>() {
            if !id.is_of(&self.cluster.fsid()) {
                return Box::pin(self.locate_copy(&id)).await;
            }
            let pool = nacre_client::if_found(self.cluster.pool_of_id(PoolId(id.pool)).await);
            let absent =
                || Refusal::new(Kind::NotFound, format!("the pool of volume {id} does not exist"));
            let pool = pool.map_err(refusal)?.ok_or_else(absent)?.with_namespace(&id.namespace);
            let image = pool.image_of_id(&id.image).await.map_err(refusal);
            let is_absent = image.as_ref().is_err_and(|refused| refused.kind == Kind::NotFound);
            if is_absent && has_had_mirrors(&pool).await? {
                return Box::pin(self.locate_copy(&id)).await;
            }
            return Ok(Found { pool, image: image? });
        }
        let spec = id.parse::<ImageSpec>().map_err(|text| Refusal::new(Kind::NotFound, text))?;
        let pool = self.cluster.image_pool(&spec.pool).await.map_err(refusal)?;
        let image = pool.image_info(&spec.image).await.map_err(refusal)?;
        Ok(Found { pool, image })
    }

    /// Where the data of a volume or snapshot is, for its device.
    pub async fn image(&self, id: &str) -> Result<ImageSpec> {
        let snapshot = parts(id).1.map(str::to_owned);
        let found = self.locate(id).await?;
        Ok(ImageSpec { pool: found.pool.path(), image: found.image.name, snapshot })
    }

    pub(super) async fn volume(&self, found: Found) -> Result<Volume> {
        let owners = match found.pool.image_owners(&found.image.name).await {
            // Removed meanwhile.
            Err(error) if error.code == ErrorCode::NotFound => Vec::new(),
            // Readers rely on "no holder".
            owners => owners.map_err(refusal)?,
        };
        let now_ms = self.cluster.wall_ms();
        let holders: Vec<String> = owners.iter().map(|owner| owner.sentence(now_ms)).collect();
        Ok(Volume {
            id: self.id(&found),
            source: found.source(),
            parameters: found.present_parameters(),
            bytes: found.usable_bytes(),
            holder: (!holders.is_empty()).then(|| holders.join(", ")),
            // An owner whose lease has ended keeps no other node from using the volume.
            node: owners
                .iter()
                .find(|owner| !owner.lease_left.is_zero())
                .and_then(|owner| machine(&owner.place))
                .map(str::to_owned),
            name: found.image.name,
        })
    }

    pub async fn find(&self, id: &str) -> Result<Volume> {
        self.volume(self.locate(id).await?).await
    }

    pub async fn find_by_name(&self, name: &str) -> Result<Option<Volume>> {
        for pool in self.pools().await? {
            match pool.image_info(name).await {
                // One that is half removed is none: whoever makes it anew finishes that.
                Ok(image)
                    if !image.removing
                        && image.metadata.get(KIND).is_some_and(|kind| kind == VOLUME) =>
                {
                    return self.volume(Found { pool, image }).await.map(Some);
                }
                Err(error) if error.code != ErrorCode::NotFound => return Err(refusal(error)),
                _ => {}
            }
        }
        Ok(None)
    }

    pub async fn grow(&self, id: &str, bytes: u64) -> Result<Volume> {
        check_no_snapshot(id, "expand")?;
        let found = self.locate(id).await?;
        if bytes > found.usable_bytes() {
            self.check_size(bytes).await?;
        }
        let bytes = bytes.saturating_add(found.header_bytes());
        let bytes = bytes.checked_next_multiple_of(SIZE_STEP).unwrap_or(bytes);
        if found.image.size < bytes {
            let open = found.pool.open_image(&found.image.name, beside_others("node serve")).await;
            let open = open.map_err(refusal)?;
            // Somebody else may have made it larger meanwhile.
            let grown = if open.size() < bytes { open.resize(bytes).await } else { Ok(()) };
            open.close().await.map_err(refusal)?;
            grown.map_err(refusal)?;
        }
        self.find(id).await
    }

    /// Changes what may be changed of a volume that is there.
    pub async fn modify(&self, id: &str, values: BTreeMap<String, String>) -> Result<()> {
        check_no_snapshot(id, "modify")?;
        let found = self.locate(id).await?;
        check_changeable(&values)?;
        let change = found.pool.change_image_metadata(&found.image.name, |metadata| {
            note_changeable(metadata, &values);
            Ok(())
        });
        change.await.map(drop).map_err(refusal)
    }

    pub async fn capacity(&self, parameters: &BTreeMap<String, String>) -> Result<u64> {
        let pool = self.pool_of(parameters).await?;
        let space = self.cluster.ask(&nacre_admin::status::Df::default()).await.map_err(refusal)?;
        let found = space.pools.iter().find(|one| one.name == pool.name());
        Ok(found.map_or(0, |one| one.stats.max_avail))
    }

    /// Images of one kind, in the order of pools and names, with the cursor behind each.
    pub(super) async fn list(
        &self,
        kind: &str,
        after: Option<&str>,
        entries_max: usize,
        wanted: impl Fn(&Found) -> bool,
    ) -> Result<Page<Found>> {
        if let Some(after) = after.filter(|after| !after.contains('/')) {
            return Err(Refusal::new(Kind::NotFound, format!("'{after}' is no place in a list")));
        }
        let mut names = Vec::new();
        for pool in self.pools().await? {
            let images = pool.images().await.map_err(refusal)?;
            names.extend(images.into_iter().map(|image| (pool.clone(), image)));
        }
        let cursor = |pool: &Pool, image: &str| format!("{}/{image}", pool.path());
        names.sort_by_cached_key(|(pool, image)| cursor(pool, image));
        let start = after.map_or(0, |after| {
            names.partition_point(|(pool, image)| *cursor(pool, image) <= *after)
        });
        let mut entries = Vec::new();
        for some in names[start..].chunks(HEADERS_AT_ONCE) {
            let read = |(pool, name): &(Pool, String)| {
                let (pool, name) = (pool.clone(), name.clone());
                async move {
                    match pool.migrated_image_info(&name).await {
                        Ok(image) => Ok(Some(Found { pool, image })),
                        // Removed meanwhile, or older than volumes.
                        Err(error) if error.code == ErrorCode::NotFound => Ok(None),
                        Err(error) => Err(refusal(error)),
                    }
                }
            };
            let found = stream::iter(some).map(read).buffered(HEADERS_AT_ONCE);
            let found: Vec<Option<Found>> = found.try_collect().await?;
            let of_kind = |found: &Found| {
                found.note(KIND) == Some(kind) && !found.image.incomplete && wanted(found)
            };
            for found in found.into_iter().flatten().filter(of_kind) {
                if entries.len() == entries_max {
                    let last: &Found = &entries[entries_max - 1];
                    let next = Some(cursor(&last.pool, &last.image.name));
                    return Ok(Page { entries, next });
                }
                entries.push(found);
            }
        }
        Ok(Page { entries, next: None })
    }

    pub async fn volumes(&self, after: Option<&str>, most: usize) -> Result<Page<Volume>> {
        let page = self.list(VOLUME, after, most.max(1), |_| true).await?;
        let volume = |found| self.volume(found);
        let entries = stream::iter(page.entries).map(volume).buffered(HEADERS_AT_ONCE);
        let entries = entries.try_collect().await?;
        Ok(Page { entries, next: page.next })
    }

    pub async fn content(&self, id: &str) -> Result<Content> {
        let found = self.locate(id).await?;
        let usage = found.pool.image_usage(&found.image.name, &|_| ()).await.map_err(refusal)?;
        Ok(match usage.total() == 0 && usage.unknown_objects == 0 {
            true if found.image.parent.is_some()
                && inherits_data(&found).await.map_err(refusal)? =>
            {
                Content::Data
            }
            true => Content::Blank,
            false if found.is_formatting() => Content::Formatting,
            false => Content::Data,
        })
    }

    pub async fn note_formatting(&self, id: &str, done: bool) -> Result<()> {
        let found = self.locate(id).await?;
        if done && found.note(STATE).is_none() {
            return Ok(());
        }
        if !done && self.content(id).await? == Content::Data {
            let text = format!("{} holds data: it is not formatted", found.image.name);
            return Err(Refusal::new(Kind::Exists, text));
        }
        let change = found.pool.change_image_metadata(&found.image.name, |metadata| {
            let newest = found.image.snapshots.iter().map(|one| one.id).max().filter(|_| !done);
            metadata.remove(BLANK_UNTIL);
            metadata.extend(newest.map(|id| (BLANK_UNTIL.into(), id.to_string())));
            match done {
                true => metadata.remove(STATE),
                false => metadata.insert(STATE.into(), FORMATTING.into()),
            };
            Ok(())
        });
        change.await.map(drop).map_err(refusal)
    }
}
