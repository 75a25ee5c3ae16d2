//! Finds the data objects of a range that may exist, so that block status skips the others.
//!
//! A missed object would be reported as a hole, and a client can write without owning the image.
//! So only a snapshot's listing is used twice.

use super::Image;
use super::numbers::Numbers;
use crate::Result;
use crate::list::PoolPart;
use nacre_types::mutant;
use std::collections::BTreeSet;
use std::ops::Range;

/// Listing so many objects is taken to cost as much as a request to one.
const ENTRIES_PER_REQUEST: u64 = 16;

#[derive(Default)]
pub(super) struct Stored {
    /// The objects that any listing has found.
    numbers: Numbers,
    /// The parts that need no further listing.
    complete: BTreeSet<PoolPart>,
}

impl Image {
    /// Up to `count` of the objects in a range that may exist, in ascending order.
    pub(super) async fn candidates(&self, range: Range<u64>, count: usize) -> Result<Vec<u64>> {
        let (data, stored) = (self.data(), &self.inner.stored);
        let is_fixed = self.inner.snapshot.is_some() || mutant!(StoredObjectsStale);
        let requests = (range.end - range.start).min(count as u64);
        if !is_fixed && stored.borrow().numbers.len() > requests * ENTRIES_PER_REQUEST {
            return Ok(range.take(count).collect());
        }
        let mut parts = data.parts_of(range.clone()).await?;
        parts.retain(|part| !stored.borrow().complete.contains(part));
        let found = data.stored_in(Some(&parts)).await?;
        let mut stored = stored.borrow_mut();
        found.for_each(|number| stored.numbers.insert(number));
        if is_fixed {
            stored.complete.extend(parts);
        }
        Ok(stored.numbers.within(range).take(count).collect())
    }
}
