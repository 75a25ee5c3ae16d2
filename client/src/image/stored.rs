//! Remembers which data objects may exist, so that block status skips the others.
//!
//! A missing object would be reported as a hole. So the set is used only while nobody else can
//! write: at a snapshot, for the only owner, or while a header without owners keeps its version,
//! which every new lock changes.

use super::Image;
use super::data::Data;
use super::numbers::Numbers;
use super::owner::OWNER_LOCK;
use crate::{ErrorCode, Result};
use nacre_types::{EVersion, mutant};
use std::ops::Range;
use std::time::Duration;

/// A PG that is down must not hold up a range that has no object in it.
const LISTING_TIMEOUT: Duration = Duration::from_secs(2);

#[derive(Default)]
pub(super) struct Stored {
    numbers: Numbers,
    /// What [`Image::quiet_since`] returned before the last listing.
    listed: Option<EVersion>,
}

impl Image {
    /// Call it inside the write gate, before the write.
    pub(super) fn note_write(&self, offset: u64, length: u64) {
        if let Some(stored) = &mut *self.inner.stored.borrow_mut() {
            let pieces = self.inner.layout.pieces(offset, length);
            pieces.for_each(|piece| stored.numbers.insert(piece.object));
        }
    }

    /// A value that stays the same while nobody else can write. `None` if somebody can now.
    async fn quiet_since(&self) -> Result<Option<EVersion>> {
        if self.inner.snapshot.is_some() || mutant!(StoredObjectsStale) {
            return Ok(Some(EVersion::ZERO));
        }
        let header = self.header_object();
        let (holders, version) = header.versioned_lock_holders(OWNER_LOCK).await?;
        let is_owner = self.inner.lease.borrow().as_ref().is_some_and(|it| it.check().is_ok());
        Ok(match &holders[..] {
            [] => Some(version),
            [only] if is_owner && !only.shared => Some(EVersion::ZERO),
            _ => None,
        })
    }

    /// Up to `count` of the objects in a range that may exist, in ascending order.
    pub(super) async fn candidates(&self, range: Range<u64>, count: usize) -> Result<Vec<u64>> {
        let Some(since) = self.quiet_since().await? else { return Ok(range.take(count).collect()) };
        if self.inner.stored.borrow_mut().get_or_insert_default().listed != Some(since) {
            // Writes are noted from here on, and the listing finds the earlier ones.
            self.inner.writes.drain().await;
            let pool = self.pool().with_timeout(Some(LISTING_TIMEOUT));
            let data = Data::of(&pool, self.id(), &self.inner.state.borrow().header)?;
            let found = match data.all_stored().await {
                Err(error) if error.code == ErrorCode::TimedOut => {
                    return Ok(range.take(count).collect());
                }
                found => found?,
            };
            let mut stored = self.inner.stored.borrow_mut();
            let stored = stored.get_or_insert_default();
            found.for_each(|number| stored.numbers.insert(number));
            stored.listed = Some(since);
        }
        let mut stored = self.inner.stored.borrow_mut();
        Ok(stored.get_or_insert_default().numbers.within(range).take(count).collect())
    }
}
