//! What mirroring needs of an image. Its items are for `nacre-mirroring`, and can change.
//!
//! A *point* is a snapshot that users do not see. An image that is not the primary is *sealed*:
//! only mirroring changes its content, and any other opening shows the point that the seal names.
//!
//! | An opening of a sealed image | Shows | May |
//! |---|---|---|
//! | At a snapshot | That snapshot | Read |
//! | Read-only | The seal's point | Read |
//! | Without ownership | The seal's point | Read, and remove snapshots that are not mirrored |
//! | As an owner | Nothing: it is refused | |
//! | By [`open`] | The head | Change anything |

mod delta;
mod receive;

pub use crate::concurrent::all as concurrently;
pub use crate::mirror_guard::REGISTRY;
pub use delta::Delta;
pub use receive::{
    create_copy, describe, labels, record_snapshot, rename, rename_group, retire_snapshots,
    write_ranges,
};

use super::header::Header;
use super::layout::header_name;
use super::relocate::following;
use super::{Image, ImageInfo, OpenOptions, Snapshot, handover, owner, protection, succession};
use crate::{ErrorCode, OpError, Pool, Result, mirror_guard};
use bytes::Bytes;
use std::collections::BTreeMap;
use std::time::Duration;

const POINT: &str = ".nacre-mirror.";
/// The question of which points are open. The reply is a point's name.
const WHICH_POINT: &str = "point";
const REPLY_TIMEOUT: Duration = Duration::from_secs(1);
/// Beyond so many points, a reader that does not reply loses its own, and gets an error.
const SILENT_POINTS_MAX: usize = 16;
/// How the names of the snapshots begin that keep the losing side of a split brain.
pub const KEPT: &str = "split-brain-";

#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Seal {
    /// The mirror, and the image's place in it.
    #[prost(string, tag = "1")]
    pub member: String,
    /// Absent until the first point is complete.
    #[prost(fixed64, optional, tag = "2")]
    pub point: Option<u64>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Purpose {
    Plain,
    /// A user's opening of a sealed image, which may remove the snapshots that are not mirrored.
    ManageCopy,
    /// It passes the seal.
    Mirroring,
}

/// An image with what users do not see of it.
pub struct Inspected {
    pub info: ImageInfo,
    pub points: BTreeMap<u64, Snapshot>,
    pub seal: Option<Seal>,
}

pub fn point_name(point: u64) -> String {
    format!("{POINT}{point:016x}")
}

pub fn point_of(name: &str) -> Option<u64> {
    u64::from_str_radix(name.strip_prefix(POINT).filter(|digits| digits.len() == 16)?, 16).ok()
}

pub(super) fn is_point(name: &str) -> bool {
    point_of(name).is_some()
}

/// Whether a user's snapshot belongs on both sites.
pub fn is_mirrored(snapshot: &Snapshot) -> bool {
    !snapshot.is_of_group()
        && !super::relocate::is_temporary(snapshot)
        && !snapshot.name.starts_with(KEPT)
}

/// Whether a key of the metadata belongs on both sites. Others name pools, clients or snapshot IDs.
pub fn is_mirrored_key(key: &str) -> bool {
    ["volume.", "rbd.", "disk."].iter().any(|prefix| key.starts_with(prefix))
}

pub(super) fn refusal(name: &str) -> OpError {
    let text = format!(
        "image '{name}' is a read-only mirror: run `nacre mirror promote`, and open it again"
    );
    OpError::new(ErrorCode::ReadOnly, text)
}

impl Header {
    /// A promotion would pass a user's change to a copy on to the other site.
    pub(super) fn must_be_unsealed(&self) -> Result<()> {
        if self.fields.seal.is_none() {
            return Ok(());
        }
        Err(mirror_guard::sealed(&format!("image '{}'", self.fields.name)))
    }

    pub(super) async fn check_removable(&self, pool: &Pool, id: &str) -> Result<()> {
        if self.fields.seal.is_none() {
            return Ok(());
        }
        Box::pin(mirror_guard::check_removable(pool, id)).await
    }
}

/// What a user's opening shows.
pub(super) fn shown(header: &Header, options: &OpenOptions) -> Result<(Option<Snapshot>, Purpose)> {
    if let Some(name) = &options.snapshot {
        return Ok((Some(header.snapshot(name)?), Purpose::Plain));
    }
    let Some(seal) = &header.fields.seal else { return Ok((None, Purpose::Plain)) };
    let name = &header.fields.name;
    let Some(point) = seal.point else {
        let text = format!("the mirror '{name}' is not complete yet: see `nacre mirror status`");
        return Err(OpError::new(ErrorCode::Busy, text));
    };
    let purpose = match (options.read_only, options.owner) {
        (true, _) => Purpose::Plain,
        (false, None) => Purpose::ManageCopy,
        (false, Some(_)) => return Err(refusal(name)),
    };
    Ok((Some(header.snapshot(&point_name(point))?), purpose))
}

impl Image {
    /// Fails if the image was sealed under this opening, or if the point that it shows is gone.
    pub(super) fn check_view(&self, header: &Header) -> Result<()> {
        let name = &header.fields.name;
        let is_gone = |id: u64| header.snaps.get(&id).is_none_or(|record| !record.usable());
        match &self.inner.snapshot {
            None if header.fields.seal.is_some() && self.inner.purpose != Purpose::Mirroring => {
                Err(refusal(name))
            }
            Some(point) if is_point(&point.name) && is_gone(point.id) => {
                let text = format!("the mirror '{name}' has dropped this point: open it again");
                Err(OpError::new(ErrorCode::NotFound, text))
            }
            _ => Ok(()),
        }
    }

    pub(super) fn check_may_name(&self, snapshot: &str) -> Result<()> {
        match self.inner.purpose {
            Purpose::Mirroring => Ok(()),
            _ => protection::check_not_reserved(snapshot),
        }
    }

    pub(super) fn check_may_remove(&self, header: &Header, snapshot: &str) -> Result<()> {
        let is_shared = |one: &Snapshot| one.name == snapshot && is_mirrored(one);
        if self.inner.purpose != Purpose::Mirroring && header.snapshots().iter().any(is_shared) {
            header.must_be_unsealed()?;
        }
        Ok(())
    }

    pub(super) fn point_reply(&self, request: &Bytes) -> Option<Bytes> {
        let shown = self.inner.snapshot.as_ref().filter(|_| request == WHICH_POINT)?;
        Some(shown.name.clone().into())
    }
}

/// It only reads. `NotFound` once the image's removal has begun.
pub async fn inspect(pool: &Pool, id: &str) -> Result<Inspected> {
    let header = Header::read(pool, id).await?;
    header.must_stay().map_err(|error| OpError::new(ErrorCode::NotFound, error.message))?;
    let all = header.snapshots_and_points().into_iter();
    let points = all.filter_map(|one| Some((point_of(&one.name)?, one))).collect();
    Ok(Inspected { info: header.info(id), points, seal: header.fields.seal })
}

/// Opens an image past its seal. The opening has no watch, so that nobody waits for a killed job.
pub async fn open(pool: &Pool, id: &str, options: OpenOptions) -> Result<Image> {
    let mut header = Header::read(pool, id).await?;
    let mut pool = pool.clone();
    let mut lease = None;

    if let Some(ownership) = options.owner {
        let object = pool.object(header_name(id));
        let owned = owner::acquire(&object, &header.fields.name, ownership, &options).await?;
        // A write that timed out could still land after the lock is released.
        pool = pool.under_lease(lease.insert(owned)).with_timeout(None);
        // The previous owner may have changed the header until now.
        header = Header::read(&pool, id).await?;
        header = succession::count_owner(&pool, id, header, ownership).await?;
    }

    header.must_stay()?;
    let is_sole_owner = options.owner == Some(super::Ownership::Alone);
    let image = Image::new((pool, id.into()), header, (None, Purpose::Mirroring), options, lease)?;
    image.recovered(is_sole_owner).await
}

/// Sets, moves or removes the seal. No earlier call takes effect after this one.
pub async fn set_seal(pool: &Pool, id: &str, seal: Option<Seal>) -> Result<()> {
    handover::check_may_write(pool, id).await?;
    let update = Header::update(pool, id, |header| {
        header.fields.seal.clone_from(&seal);
        Ok(())
    });
    update.await.map(drop)
}

/// Removes the points that are not listed. With `spares_open`, those that a client reads stay.
pub async fn prune(image: &Image, keep: &[u64], spares_open: bool) -> Result<()> {
    let is_unlisted = |name: &str| point_of(name).is_some_and(|point| !keep.contains(&point));
    let header = image.inner.state.borrow().header.clone();
    let count = header.snaps.values().filter(|it| !it.removed && is_unlisted(&it.name)).count();
    if count > 0 {
        let told = image.notify(WHICH_POINT, REPLY_TIMEOUT).await?;
        // A silent reader may show any point. Its watch expires if it is dead.
        let spares_all = !told.missed.is_empty() && count <= SILENT_POINTS_MAX;
        let is_open = |name: &str| spares_all || told.acks.iter().any(|ack| ack.reply == name);

        let remove = &mut |header: &mut Header| {
            for record in header.snaps.values_mut().filter(|record| is_unlisted(&record.name)) {
                let is_spared = spares_open && is_open(&record.name);
                record.removed |= !is_spared;
            }
            header.drop_unneeded();
            Ok(())
        };
        image.change(remove).await?;
    }

    image.finish_removals().await?;
    Box::pin(release_reverted(image)).await
}

/// A rollback to a point keeps that point's data until the image is flattened.
async fn release_reverted(image: &Image) -> Result<()> {
    let header = image.inner.state.borrow().header.clone();
    let mut targets = header.fields.rollbacks.iter().filter_map(|one| header.snaps.get(&one.to));
    let holds_removed_point = targets.any(|one| one.removed && is_point(&one.name));
    // Flattening a cloned image would also copy its parent, which no user has asked for.
    if !holds_removed_point || image.info().parent.is_some() {
        return Ok(());
    }

    if header.fields.seal.is_some() {
        return image.settle(&|_| ()).await;
    }

    // A primary has other clients, whose notifications need a watch and a reply meanwhile.
    let options = OpenOptions { place: image.inner.place.clone(), ..OpenOptions::default() };
    let watching = image.pool().open_image_by_id(image.id(), options).await?;
    following(&[&watching], watching.settle(&|_| ())).await.and(watching.close().await)
}
