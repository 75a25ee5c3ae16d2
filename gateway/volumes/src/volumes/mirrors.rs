//! Volumes that are mirrored to another cluster. A volume has the same handle on both sites.

use super::catalogue::{Catalogue, Result, check_no_snapshot, invalid};
use super::notes::{Found, VOLUME};
use super::{VolumeId, refusal};
use crate::opening::to_write;
use nacre_client::image::ImageInfo;
use nacre_client::{ErrorCode, OpError, Pool, if_found};
use nacre_mirroring::{Kind::Image, Record, Role, Site, State};
use nacre_node::{Kind, MirrorChange, MirrorStatus, Refusal, is_shared};
use std::time::Duration;

/// How long the mirror job gets to reach the peer, or to give up.
const RECHECK_TIMEOUT: Duration = Duration::from_secs(60);

/// A copy has the ID of its original, unless an earlier copy in the trash still has that. So this
/// note has the ID too, with the name, which tells the volume from a restored duplicate.
const ORIGIN: &str = "volume.origin";
/// An omap with the handles of other clusters whose volumes have been here.
const HANDLES: &str = "volume_handles";

impl VolumeId {
    /// Whether this is the handle of the image, or of the one that it is a mirror of.
    pub(crate) fn names(&self, image: &ImageInfo) -> bool {
        let origin = format!("{} {}", self.image, image.name);
        self.image == image.id || image.metadata.get(ORIGIN) == Some(&origin)
    }
}

pub(super) async fn has_had_mirrors(pool: &Pool) -> Result<bool> {
    let registry = Site::images(pool, to_write("csi")).registry();
    Ok(if_found(registry.stat().await).map_err(refusal)?.is_some())
}

/// Whether a volume is known to have been in the pool, so that its absence means it is deleted.
async fn has_had(pool: &Pool, id: &VolumeId) -> nacre_client::Result<bool> {
    let noted = if_found(pool.object(HANDLES).omap_get([id.to_string()]).await)?;
    Ok(noted.is_some_and(|pairs| !pairs.is_empty())
        || pool.trash().await?.iter().any(|trashed| trashed.id == id.image))
}

impl Found {
    fn site(&self) -> Site {
        Site::images(&self.pool, to_write("csi"))
    }

    async fn enable(&self) -> Result<()> {
        let ImageInfo { id, name, .. } = &self.image;
        if self.note(ORIGIN).is_none() && !self.is_copy().await? {
            let noted = self.pool.change_image_metadata(name, |metadata| {
                metadata.insert(ORIGIN.into(), format!("{id} {name}"));
                Ok(())
            });
            noted.await.map_err(refusal)?;
        }
        self.site().enable(Image, name).await.map_err(refusal)
    }

    async fn record(&self) -> Result<Record> {
        let found = self.site().find(Image, &self.image.name).await.map_err(refusal)?;
        let text = format!("the volume {} is not mirrored", self.image.name);
        found.ok_or_else(|| Refusal::new(Kind::NotFound, text))
    }

    /// Whether it is mirrored, and this site is not its primary.
    pub(super) async fn is_copy(&self) -> Result<bool> {
        let records = self.site().list().await.map_err(refusal)?;
        let mut own = records.iter().filter(|record| record.members.contains(&self.image.id));
        Ok(own.any(|record| matches!(record.role(), Role::Copy | Role::Demoted)))
    }
}

impl Catalogue {
    /// Finds a volume that is not where its handle says, because it has come from another cluster.
    pub(super) async fn locate_copy(&self, id: &VolumeId) -> Result<Found> {
        let (fsid, mut mirrored) = (self.cluster.fsid(), Vec::new());
        for pool in self.pools().await?.into_iter().filter(|it| it.namespace() == id.namespace) {
            if !has_had_mirrors(&pool).await? {
                continue;
            }
            mirrored.push(pool.clone());
            if let Some(image) = if_found(pool.image_of_id(&id.image).await).map_err(refusal)? {
                return Ok(Found { pool, image });
            }
        }
        if !mirrored.is_empty() {
            let mut page = self.list(VOLUME, None, 1, |found| id.names(&found.image)).await?;
            if let Some(found) = page.entries.pop() {
                return Ok(found);
            }
        }
        let mut is_known = id.is_of(&fsid);
        for pool in &mirrored {
            is_known = is_known || has_had(pool, id).await.map_err(refusal)?;
        }
        match is_known {
            true => Err(Refusal::new(Kind::NotFound, format!("there is no volume {id} here"))),
            false => invalid(format!(
                "volume {id} is of another cluster: this one is {fsid}, and has no copy of it"
            )),
        }
    }

    /// Notes a handle of another cluster, for [`has_had`].
    pub(super) async fn note_handle(&self, handle: &str, found: &Found) -> Result<()> {
        let foreign = handle.parse::<VolumeId>().ok().filter(|id| !id.is_of(&self.cluster.fsid()));
        let Some(id) = foreign else { return Ok(()) };
        match found.pool.object(HANDLES).omap_set([(id.to_string(), "")]).await {
            // A full pool must stop neither a deletion nor a failover.
            Err(it) if matches!(it.code, ErrorCode::NoSpace | ErrorCode::QuotaExceeded) => Ok(()),
            noted => noted.map_err(refusal),
        }
    }

    async fn mirrorable(&self, id: &str) -> Result<Found> {
        if is_shared(id) {
            return invalid(format!("{id} is a shared volume: mirror it with `nacre mirror`"));
        }
        check_no_snapshot(id, "mirror")?;
        self.locate(id).await
    }

    pub(super) async fn mirror(&self, id: &str, change: MirrorChange) -> Result<()> {
        let found = match self.mirrorable(id).await {
            // A resource that could never be enabled must still be deletable.
            Err(refused) if change == MirrorChange::Disable && refused.kind == Kind::Invalid => {
                return Ok(());
            }
            found => found?,
        };
        self.note_handle(id, &found).await?;
        let site = found.site();
        if let MirrorChange::Enable(_) = change {
            found.enable().await?;
        }
        let record = found.record().await?;
        let changed = match change {
            MirrorChange::Enable(Some((every, start))) => {
                site.set_interval(&record.id, every.as_secs(), start).await
            }
            MirrorChange::Enable(None) => Ok(()),
            MirrorChange::Disable if found.is_copy().await? => Ok(()),
            MirrorChange::Disable => site.disable(&record.id).await,
            MirrorChange::Promote => return promote(&site, &record.id).await,
            MirrorChange::ForcePromote => site.promote(&record.id, true).await,
            MirrorChange::Demote => site.demote(&record.id).await,
            // With `autoResync`, every secondary is told to yield, also the one with the new data.
            MirrorChange::Resync if record.state() != State::SplitBrain => Ok(()),
            MirrorChange::Resync if record.is_newer_than_peer() => {
                let text = "split brain, and this site was promoted last: resync the other site, \
                            or give up this one's changes with `nacre mirror resync`";
                return invalid(text.into());
            }
            MirrorChange::Resync => site.resync(&record.id).await,
            _ => return invalid(format!("{change:?} is not supported")),
        };
        changed.map_err(refusal)
    }

    pub(super) async fn mirror_status(&self, id: &str) -> Result<MirrorStatus> {
        let record = self.mirrorable(id).await?.record().await?;
        let problem = match record.state() {
            _ if record.is_resyncing() => Some("the copy is being resynchronized"),
            State::Following | State::Promotable => None,
            State::Unknown => Some("no peer has been seen yet: check the pool's mirroring"),
            State::Copying => Some("the first copy is not complete yet"),
            State::Finishing => Some("the last changes are being copied"),
            State::SplitBrain => Some("split brain: demote and resync the site that shall lose"),
            State::Unreachable => Some("the peer cannot be reached"),
            State::NoPrimary => Some("neither site is the primary"),
        };
        let mut status = MirrorStatus::default();
        (status.problem, status.synced_ms) = (problem.map(String::from), record.synced_ms);
        (status.sent_bytes, status.sent_in_ms) = (record.sent_bytes, record.sent_in_ms);
        Ok(status)
    }
}

/// The caller replies to `InUse` with force. So that must come neither from an outdated view of a
/// peer that has just been demoted, nor from a passing conflict.
async fn promote(site: &Site, id: &str) -> Result<()> {
    let later = |error: OpError| Refusal::new(Kind::Unavailable, error.message);
    site.recheck(id, RECHECK_TIMEOUT).await.map_err(later)?;
    let record = site.get(id).await.map_err(later)?;
    let is_stale = record.state() == State::SplitBrain && !record.is_newer_than_peer();
    if matches!(record.role(), Role::Copy | Role::Demoted) && (is_stale || record.is_resyncing()) {
        let text = "this site lacks its peer's changes: resync first, or give them up with \
                    `nacre mirror promote --force`";
        return Err(Refusal::new(Kind::Unavailable, text));
    }
    site.promote(id, false).await.map_err(|error| match error.code {
        ErrorCode::InvalidArgument => Refusal::new(Kind::InUse, error.message),
        _ => later(error),
    })
}
