//! Spreads the clones of one snapshot over several families.
//!
//! Object N of every image in a family is in the same PG. So once a snapshot's family is full, the
//! next clone is a full copy, and starts a family. It takes a hidden *base* snapshot, from which
//! the following clones are made. A base is an ordinary removed snapshot that clones need, so it is
//! cleaned up like any other, also by older clients.
//!
//! [`Spread`] only steers placement. If it is lost or miscounted, a family is larger or smaller
//! than planned; no clone depends on it.

use super::data::Data;
use super::header::{Fields, Header, Parent, SnapshotRecord};
use super::{CreateOptions, Image, ImageInfo, Metadata, OpenOptions};
use crate::{ErrorCode, OpError, Pool, Result};
use nacre_admin::status::Df;
use nacre_types::{Feature, buggify, mutant};
use prost::Message;
use std::time::Duration;

/// Clones that every family has room for.
const PLACES_MIN: u32 = 16;
/// A large image has larger families, so that the copies cost no more than this per clone.
const COPIED_BYTES_PER_CLONE: u64 = 128 << 20;
/// A client that has claimed the copy has this long to open the new image.
const CLAIM_MS: u64 = 10_000;
pub(super) const POLL_PERIOD: Duration = Duration::from_millis(250);

/// Where the clones of a snapshot go.
#[derive(Clone, PartialEq, Eq, Message)]
pub(super) struct Spread {
    /// Clones made directly from it. A flattened one stays in the family. A base never counts
    /// down, so that it is not kept for clones that will not come.
    #[prost(uint32, tag = "1")]
    pub(super) members: u32,
    /// How many there may be; 0 until [`PLACES_MIN`] is reached.
    #[prost(uint32, tag = "2")]
    pub(super) places: u32,
    /// The base of the newest other family.
    #[prost(message, optional, tag = "3")]
    pub(super) base: Option<Parent>,
    /// The name of the clone that is being made as a copy, and since when.
    #[prost(string, tag = "4")]
    pub(super) copying: String,
    #[prost(uint64, tag = "5")]
    pub(super) copying_since_ms: u64,
}

impl Spread {
    /// Puts off the next copy by half a family.
    fn admit_more(&mut self) {
        (self.members, self.copying) = (self.places / 2, String::new());
    }

    fn has_room(&self) -> bool {
        self.members < if self.places == 0 { PLACES_MIN } else { self.places }
    }
}

impl SnapshotRecord {
    /// A user's snapshot always has a name.
    pub(super) fn is_base(&self) -> bool {
        self.name.is_empty() && !self.removing
    }

    pub(super) fn awaits_clones(&self) -> bool {
        self.is_base() && self.spread.as_ref().is_some_and(Spread::has_room)
    }
}

/// How to make a clone.
pub(super) enum Placement {
    /// From this snapshot: the one that was asked for, or a base.
    Share(Parent),
    /// As a copy that starts a family with so many places.
    Copy { places: u32 },
}

pub(super) fn snapshot_removed() -> OpError {
    OpError::new(ErrorCode::NotFound, "the snapshot to clone was removed")
}

/// Changes the [`Spread`] of a snapshot that can be cloned; `NotFound` if it cannot.
async fn update<T>(
    pool: &Pool,
    snapshot: &Parent,
    mut change: impl FnMut(&mut Spread) -> T,
) -> Result<T> {
    let mut result = None;
    let updated = Header::update(pool, &snapshot.image, |header| {
        let is_staying = !header.fields.removing;
        let record = header.snaps.get_mut(&snapshot.snapshot);
        let record = record.filter(|one| one.usable() || (one.is_base() && is_staying));
        let record = record.ok_or_else(snapshot_removed)?;
        let members = record.clones.len() as u32;
        result = Some(change(record.spread.get_or_insert(Spread { members, ..Spread::default() })));
        Ok(())
    });
    updated.await?;
    result.ok_or_else(snapshot_removed)
}

/// Takes a place in the snapshot's own family. Without one, returns its state.
pub(super) async fn take_place(pool: &Pool, snapshot: &Parent) -> Result<Option<Spread>> {
    update(pool, snapshot, |spread| {
        let has_room = spread.has_room();
        spread.members += u32::from(has_room);
        (!has_room).then(|| spread.clone())
    })
    .await
}

/// Decides where the clone `name` of `origin` goes. Waits while another client makes a copy.
pub(super) async fn place(pool: &Pool, origin: &Parent, name: &str) -> Result<Placement> {
    if !pool.cluster().osdmap().await?.has(Feature::CloneFamilies) {
        return Ok(Placement::Share(origin.clone()));
    }
    if buggify("client: small family of clones") {
        update(pool, origin, |spread| (spread.members, spread.places) = (2, 2)).await?;
    }
    loop {
        let Some(seen) = take_place(pool, origin).await? else {
            return Ok(Placement::Share(origin.clone()));
        };
        let mut next = seen.clone();
        if seen.places == 0 {
            next.places = places(pool, origin).await?;
        } else if seen.copying != name && is_copying(pool, &seen).await? {
            pool.cluster().sleep(POLL_PERIOD).await;
            continue;
        } else {
            let base = next.base.take();
            let is_removed = match &base {
                None => false,
                Some(base) => match take_place(pool, base).await {
                    Ok(None) => return Ok(Placement::Share(base.clone())),
                    Ok(Some(_)) => false,
                    Err(error) if error.code == ErrorCode::NotFound => is_gone(pool, base).await?,
                    Err(error) => return Err(error),
                },
            };
            // After a removed one, each short-lived clone beyond a full family would be a copy.
            if is_removed || !has_space(pool, (pool, origin)).await? {
                next.admit_more();
            } else {
                (next.copying, next.copying_since_ms) = (name.into(), pool.cluster().wall_ms());
            }
        }
        let swap = |spread: &mut Spread| (*spread == seen).then(|| *spread = next.clone());
        if update(pool, origin, swap).await?.is_some() && seen.places > 0 && next.copying == name {
            return Ok(Placement::Copy { places: next.places });
        }
    }
}

/// How many clones of a snapshot one family has room for.
pub(super) async fn places(pool: &Pool, origin: &Parent) -> Result<u32> {
    let places = stored_bytes(pool, origin).await? / COPIED_BYTES_PER_CLONE;
    Ok(u32::try_from(places).unwrap_or(u32::MAX).max(PLACES_MIN))
}

/// At least what a copy takes.
async fn stored_bytes(pool: &Pool, origin: &Parent) -> Result<u64> {
    let header = Header::read(pool, &origin.image).await?;
    let objects = Data::of(pool, &origin.image, &header)?.all_stored().await?.len();
    Ok(objects.saturating_mul(header.layout()?.object_bytes()))
}

/// Whether a copy takes at most a quarter of the pool's free space and quota: nobody has asked for
/// it, so it must not stop other writers. True if this client may not ask.
pub(super) async fn has_space(pool: &Pool, (from, origin): (&Pool, &Parent)) -> Result<bool> {
    let Ok(space) = pool.cluster().ask(&Df::default()).await else { return Ok(true) };
    let Some(own) = space.pools.iter().find(|one| one.id == pool.id().0) else { return Ok(true) };
    let stats = &own.stats;
    let quota = if stats.quota_bytes == 0 {
        u64::MAX
    } else {
        stats.quota_bytes.saturating_sub(stats.stored)
    };
    Ok(stored_bytes(from, origin).await? <= stats.max_avail.min(quota) / 4)
}

/// Lets the newest base of a snapshot that was removed go with its last clone.
pub(super) async fn close_base(pool: &Pool, spread: Option<Spread>) -> Result<()> {
    let Some(base) = spread.and_then(|spread| spread.base) else { return Ok(()) };
    Header::update(pool, &base.image, |header| {
        if let Some(record) = header.snaps.get_mut(&base.snapshot) {
            record.spread = None;
        }
        header.drop_unneeded();
        Ok(())
    })
    .await?;
    super::clones::finish_removals(pool, &base.image).await.map(drop)
}

async fn is_gone(pool: &Pool, base: &Parent) -> Result<bool> {
    match Header::read(pool, &base.image).await {
        Err(error) if error.code == ErrorCode::NotFound => Ok(true),
        header => Ok(header?.fields.removing),
    }
}

/// Whether the client that claimed the copy is still making it.
pub(super) async fn is_copying(pool: &Pool, spread: &Spread) -> Result<bool> {
    if spread.copying.is_empty() {
        return Ok(false);
    }
    if pool.cluster().wall_ms().abs_diff(spread.copying_since_ms) < CLAIM_MS {
        return Ok(true);
    }
    let is_open = async {
        let is_incomplete = pool.image_info(&spread.copying).await?.incomplete;
        Ok::<_, OpError>(
            is_incomplete
                && pool
                    .image_owners(&spread.copying)
                    .await?
                    .iter()
                    .any(|it| !it.lease_left.is_zero()),
        )
    };
    is_open
        .await
        .or_else(|error| if error.code == ErrorCode::NotFound { Ok(false) } else { Err(error) })
}

impl Pool {
    /// Makes the clone `name` as a full copy of `origin`, with a base for further clones.
    pub(super) async fn start_family(
        &self,
        origin: &Parent,
        name: &str,
        places: u32,
        metadata: Metadata,
    ) -> Result<ImageInfo> {
        let publish = async |base: Option<Parent>| {
            update(self, origin, |spread| {
                (spread.base, spread.copying) = (base.clone(), String::new())
            })
            .await
        };
        let made = self.copy_clone((self, origin), name, None, places, metadata, publish).await;
        if let Err(error) = &made {
            // If this fails too, the claim expires.
            let lacked_space = matches!(error.code, ErrorCode::NoSpace | ErrorCode::QuotaExceeded);
            let release = |spread: &mut Spread| match spread.copying == name {
                true if lacked_space => spread.admit_more(),
                true => spread.copying.clear(),
                false => {}
            };
            let _ = update(self, origin, release).await;
        }
        made
    }

    /// Makes a clone by copying. It gets a base, which `publish` receives.
    pub(super) async fn copy_clone(
        &self,
        (from, origin): (&Pool, &Parent),
        name: &str,
        order: Option<u32>,
        places: u32,
        metadata: Metadata,
        publish: impl AsyncFnOnce(Option<Parent>) -> Result<()>,
    ) -> Result<ImageInfo> {
        let parent = from.stored_image(&origin.image).await?;
        let snapshot = parent.snapshots.iter().find(|one| one.id == origin.snapshot);
        let snapshot = snapshot.ok_or_else(snapshot_removed)?;
        let options = CreateOptions { size: snapshot.size, order: order.unwrap_or(parent.order) };
        let fields = Fields { origin: Some(origin.clone()), metadata, ..Fields::default() };
        let image = self.begin(name, options, fields, OpenOptions::default()).await?;
        let filled = async {
            let source = from.open_snapshot(&parent.id, snapshot).await?;
            let copied = match mutant!(FamilyBaseEmpty) {
                true => Ok(0),
                false => image.copy_changes(&source, None, &|_| ()).await,
            };
            source.close().await?;
            copied.map_err(
                |it| if it.code == ErrorCode::Canceled { snapshot_removed() } else { it },
            )?;
            source.labels().copy_to(&image.labels()).await?;
            let snapshot = image.take_base(places).await?;
            publish(Some(Parent { image: image.id().into(), snapshot })).await?;
            image.complete().await
        };
        let filled = filled.await;
        self.finish_clone(image, name, filled).await
    }
}

impl Image {
    /// The image is incomplete, so there is no other writer to tell.
    async fn take_base(&self, places: u32) -> Result<u64> {
        self.change_numbered(|header, number| {
            let spread = Some(Spread { members: 1, places, ..Spread::default() });
            let record = SnapshotRecord {
                size: header.fields.size,
                removed: true,
                spread,
                ..SnapshotRecord::default()
            };
            header.snaps.insert(number, record);
            Ok(())
        })
        .await
    }
}
