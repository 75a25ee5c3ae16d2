//! The objects of one file, and how ranges of them go: for its writer and for metadata servers.

use super::layout::{DATA_OBJECT_BYTES, data_object, data_prefix};
use super::naming::{Naming, unless_absent};
use crate::{ErrorCode, ListCursor, Object, ObjectRequest, Pool, Result};
use futures_util::{StreamExt as _, stream};
use nacre_types::{RangeSet, SnapId};
use nacre_wire::op::SnapList;
use nacre_wire::snapshots::Resolved;
use std::borrow::Cow;
use std::ops::Range;

/// Objects that are removed at once.
const REMOVALS_AT_ONCE: usize = 16;
/// A longer range of objects may be mostly holes: a listing says which exist.
const BLIND_REMOVALS_MAX: u64 = 1024;
const COMPARISONS_AT_ONCE: usize = 16;
const PAGE_NAMES: u32 = 1000;
/// A page of a listing costs about as much as so many removals.
const PAGE_COST: u64 = 16;

/// One generation of a file's data.
pub struct Content<'a> {
    pool: Cow<'a, Pool>,
    naming: Naming,
    ino: u64,
    generation: u64,
}

impl Content<'_> {
    /// `pool` is the data pool, with the file system's namespace.
    pub fn of(pool: &Pool, ino: u64, generation: u64) -> Content<'_> {
        Content { pool: Cow::Borrowed(pool), naming: Naming::default(), ino, generation }
    }

    /// Like [`of`](Self::of), in any tree.
    pub fn named(pool: Pool, naming: &Naming, ino: u64, generation: u64) -> Content<'static> {
        Content { pool: Cow::Owned(pool), naming: naming.clone(), ino, generation }
    }

    /// One of the file's objects, with what it inherits, for reading.
    pub fn object(&self, index: u64) -> Object {
        self.naming.object(&self.pool, &data_object(self.ino, self.generation, index))
    }

    /// Changes one of the file's objects.
    pub(super) async fn change(&self, index: u64, request: ObjectRequest) -> Result<()> {
        self.naming
            .change(&self.pool, &data_object(self.ino, self.generation, index), request)
            .await
    }

    /// Removes a generation that will never be read again, so what it inherits need not be hidden.
    pub async fn purge(self, end: u64) -> Result<()> {
        let objects = 0..end.div_ceil(DATA_OBJECT_BYTES);
        let listed = self.listed(&objects).await?;
        let (naming, pool) = (&self.naming, &*self.pool);
        self.for_each(listed, objects, |name| async move { naming.purge(pool, &name).await }).await
    }

    /// Removes all bytes from an offset on. None lies past `end`.
    pub async fn cut(&self, from: u64, end: u64) -> Result<()> {
        let within = from % DATA_OBJECT_BYTES;
        if within > 0 {
            let truncate = ObjectRequest::new().truncate(within);
            unless_absent(self.change(from / DATA_OBJECT_BYTES, truncate).await)?;
        }
        self.remove(from.div_ceil(DATA_OBJECT_BYTES)..end.div_ceil(DATA_OBJECT_BYTES)).await
    }

    /// Makes the bytes between two offsets read as zeroes.
    pub(super) async fn zero(&self, from: u64, to: u64) -> Result<()> {
        let first = from.next_multiple_of(DATA_OBJECT_BYTES).min(to);
        let last = (to - to % DATA_OBJECT_BYTES).max(first);
        for edge in [from..first, last..to].into_iter().filter(|edge| !edge.is_empty()) {
            let zero =
                ObjectRequest::new().zero(edge.start % DATA_OBJECT_BYTES, edge.end - edge.start);
            unless_absent(self.change(edge.start / DATA_OBJECT_BYTES, zero).await)?;
        }
        self.remove(first / DATA_OBJECT_BYTES..last / DATA_OBJECT_BYTES).await
    }

    /// The ranges that one object stores, in order, as offsets in the file.
    pub(super) async fn extents(&self, index: u64) -> Result<Vec<Range<u64>>> {
        let base = index * DATA_OBJECT_BYTES;
        let in_file = |(offset, length): (u64, u64)| base + offset..base + offset + length;
        match self.object(index).extents(0, DATA_OBJECT_BYTES).await {
            Err(error) if error.code == ErrorCode::NotFound => Ok(Vec::new()),
            extents => Ok(extents?.into_iter().map(in_file).collect()),
        }
    }

    /// The bytes within a range that may differ between two snapshots of the data pool. Fails with
    /// `Canceled` if that is unknown because one was removed.
    pub async fn differences(&self, from: u64, to: u64, within: Range<u64>) -> Result<RangeSet> {
        let objects = within.start / DATA_OBJECT_BYTES..within.end.div_ceil(DATA_OBJECT_BYTES);
        let compare = |index| async move { (index, self.differences_in(index, from, to).await) };
        let mut compared = stream::iter(objects).map(compare).buffered(COMPARISONS_AT_ONCE);
        let mut all = RangeSet::new();
        while let Some((index, ranges)) = compared.next().await {
            let in_file =
                |at: u64| (index * DATA_OBJECT_BYTES + at).max(within.start).min(within.end);
            ranges?.iter().for_each(|(start, end)| all.insert(in_file(start), in_file(end)));
        }
        Ok(all)
    }

    /// The first change of an inherited object preserves it, so the tree's own objects suffice.
    async fn differences_in(&self, index: u64, from: u64, to: u64) -> Result<RangeSet> {
        let name = data_object(self.ino, self.generation, index);
        let at = |snap| self.naming.own(&self.pool.at_snap(SnapId(snap)), &name);
        let states = match at(to).list_snaps().await {
            Err(error) if error.code == ErrorCode::NotFound => SnapList::default(),
            states => states?,
        };
        let position = |snap| match states.resolve(snap, &[]) {
            Resolved::Head => Some(states.clones.len()),
            Resolved::Clone(id) => states.clones.iter().position(|clone| clone.id == id),
            Resolved::Nothing => None,
        };
        let mut ranges = RangeSet::new();
        match (position(from), position(to)) {
            // A trimmed snapshot looks the same, and the OSD refuses this request for it.
            (None, None) => unless_absent(at(from).stat().await.map(drop))?,
            (Some(one), Some(other)) => {
                for clone in &states.clones[one.min(other)..one.max(other)] {
                    let mut start = 0;
                    for same in &clone.overlap {
                        ranges.insert(start, same.offset.min(DATA_OBJECT_BYTES));
                        start = same.offset.saturating_add(same.length).min(DATA_OBJECT_BYTES);
                    }
                    ranges.insert(start, DATA_OBJECT_BYTES);
                }
            }
            _ => ranges.insert(0, DATA_OBJECT_BYTES),
        }
        Ok(ranges)
    }

    async fn remove(&self, objects: Range<u64>) -> Result<()> {
        let listed = self.existing(&objects).await?;
        let erase = |name: String| async move { self.naming.erase(&self.pool, &name).await };
        self.for_each(listed, objects, erase).await
    }

    /// Runs `remove` on the listed objects, or without a listing on all of `objects`.
    async fn for_each<F: Future<Output = Result<()>>>(
        &self,
        listed: Option<Vec<u64>>,
        objects: Range<u64>,
        remove: impl Fn(String) -> F,
    ) -> Result<()> {
        let (listed, blind) = match listed {
            Some(listed) => (listed, 0..0),
            None => (Vec::new(), objects),
        };
        let removals = stream::iter(listed.into_iter().chain(blind))
            .map(|index| data_object(self.ino, self.generation, index))
            .map(remove)
            .buffer_unordered(REMOVALS_AT_ONCE);
        removals.fold(Ok(()), |all, one| async move { all.and(one) }).await
    }

    /// Which of these objects exist; `None` where finding out costs more than removing them all.
    pub(super) async fn existing(&self, objects: &Range<u64>) -> Result<Option<Vec<u64>>> {
        // A listing shows neither inherited objects nor those of snapshots.
        if self.naming.inherits() || !self.pool.read_snap().is_head() {
            return Ok(None);
        }
        self.listed(objects).await
    }

    /// Like [`existing`](Self::existing), for the objects that the tree itself has now.
    async fn listed(&self, objects: &Range<u64>) -> Result<Option<Vec<u64>>> {
        let count = objects.end.saturating_sub(objects.start);
        if count <= BLIND_REMOVALS_MAX {
            return Ok(None);
        }
        let prefix = data_prefix(self.ino, self.generation);
        let index = |name: &str| u64::from_str_radix(name.strip_prefix(&prefix)?, 16).ok();
        let (mut found, mut cursor) = (Vec::new(), ListCursor::default());
        for _ in 0..count / PAGE_COST {
            let (page, next) = self.pool.list_page(cursor, PAGE_NAMES, false).await?;
            let own = page.iter().filter_map(|object| index(self.naming.plain(&object.name)?));
            found.extend(own.filter(|index| objects.contains(index)));
            match next {
                Some(next) => cursor = next,
                None => return Ok(Some(found)),
            }
        }
        Ok(None)
    }
}
