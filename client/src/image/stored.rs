//! Finds the data objects of a range that may exist, so that block status skips the others.
//!
//! A missed object would be reported as a hole. So a listing is used again only while nobody else
//! can write: at a snapshot, for the only owner, or while a header without owners keeps its version,
//! which every new lock changes. A writer without a lock marks the header, which ends that for good.

use super::Image;
use super::numbers::Numbers;
use super::owner::OWNER_LOCK;
use crate::list::PoolPart;
use crate::{ObjectRequest, Result, if_found};
use nacre_types::{EVersion, Feature, mutant};
use std::collections::BTreeSet;
use std::ops::Range;

/// Listing so many objects is taken to cost as much as a request to one.
const ENTRIES_PER_REQUEST: u64 = 16;
/// An xattr of the header, once a client has written without owning the image.
const OWNERLESS: &str = "ownerless";

#[derive(Default)]
pub(super) struct Stored {
    /// The objects that any listing has found, or that were written here since the first.
    numbers: Numbers,
    is_in_use: bool,
    /// The parts that need no further listing while [`Image::quiet_since`] returns `since`.
    complete: BTreeSet<PoolPart>,
    since: Option<EVersion>,
    has_marked: bool,
}

impl Image {
    fn has_marks(&self) -> bool {
        self.pool().cluster().current_osdmap().is_some_and(|map| map.has(Feature::ImageManagement))
    }

    pub(super) fn must_mark_ownerless(&self) -> bool {
        self.inner.lease.borrow().is_none()
            && !self.inner.stored.borrow().has_marked
            && self.has_marks()
    }

    pub(super) async fn mark_ownerless(&self) -> Result<()> {
        let _alone = self.inner.refreshes.close().await;
        if self.must_mark_ownerless() {
            // The `stat` keeps a removed header from coming back.
            self.header_object().run(ObjectRequest::new().stat().set_xattr(OWNERLESS, "1")).await?;
            self.inner.stored.borrow_mut().has_marked = true;
        }
        Ok(())
    }

    /// Call it inside the write gate, before the write.
    pub(super) fn note_write(&self, offset: u64, length: u64) {
        let mut stored = self.inner.stored.borrow_mut();
        if stored.is_in_use {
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
        if !self.has_marks() || if_found(header.get_xattr(OWNERLESS).await)?.is_some() {
            return Ok(None);
        }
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
        let (since, stored) = (self.quiet_since().await?, &self.inner.stored);
        let requests = (range.end - range.start).min(count as u64);
        if since.is_none() && stored.borrow().numbers.len() > requests * ENTRIES_PER_REQUEST {
            return Ok(range.take(count).collect());
        }
        let mut parts = self.data().parts_of(range.clone()).await?;
        if since.is_some() && stored.borrow().since == since {
            parts.retain(|part| !stored.borrow().complete.contains(part));
        }
        if !parts.is_empty() {
            // Writes are noted from here on, and the listing finds the earlier ones.
            stored.borrow_mut().is_in_use = true;
            self.inner.writes.drain().await;
            let found = self.data().stored_in(Some(&parts)).await?;
            let mut stored = stored.borrow_mut();
            found.for_each(|number| stored.numbers.insert(number));
            if std::mem::replace(&mut stored.since, since) != since {
                stored.complete.clear();
            }
            stored.complete.extend(parts);
        }
        Ok(stored.borrow().numbers.within(range).take(count).collect())
    }
}
