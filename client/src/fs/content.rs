//! The objects of one file, and how ranges of them go: for its writer and for metadata servers.

use super::layout::{DATA_OBJECT_BYTES, data_object, data_prefix};
use super::naming::{Naming, unless_absent};
use crate::{ErrorCode, ListCursor, Object, Pool, Result};
use futures_util::{StreamExt as _, stream};
use std::borrow::Cow;
use std::ops::Range;

/// Objects that are removed at once.
const REMOVALS_AT_ONCE: usize = 16;
/// A longer range of objects may be mostly holes: a listing says which exist.
const BLIND_REMOVALS_MAX: u64 = 1024;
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

    /// One of the file's objects, with what it inherits.
    pub fn object(&self, index: u64) -> Object {
        self.naming.object(&self.pool, &data_object(self.ino, self.generation, index))
    }

    /// Removes a generation that will never be read again, so what it inherits need not be hidden.
    pub async fn purge(self, end: u64) -> Result<()> {
        Content { naming: self.naming.without_sources(), ..self }.cut(0, end).await
    }

    /// Removes all bytes from an offset on. None lies past `end`.
    pub async fn cut(&self, from: u64, end: u64) -> Result<()> {
        let within = from % DATA_OBJECT_BYTES;
        if within > 0 {
            unless_absent(self.object(from / DATA_OBJECT_BYTES).truncate(within).await)?;
        }
        self.remove(from.div_ceil(DATA_OBJECT_BYTES)..end.div_ceil(DATA_OBJECT_BYTES)).await
    }

    /// Makes the bytes between two offsets read as zeroes.
    pub(super) async fn zero(&self, from: u64, to: u64) -> Result<()> {
        let first = from.next_multiple_of(DATA_OBJECT_BYTES).min(to);
        let last = (to - to % DATA_OBJECT_BYTES).max(first);
        for edge in [from..first, last..to].into_iter().filter(|edge| !edge.is_empty()) {
            let object = self.object(edge.start / DATA_OBJECT_BYTES);
            unless_absent(
                object.zero(edge.start % DATA_OBJECT_BYTES, edge.end - edge.start).await,
            )?;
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

    async fn remove(&self, objects: Range<u64>) -> Result<()> {
        let (listed, blind) = match self.existing(&objects).await? {
            Some(listed) => (listed, 0..0),
            None => (Vec::new(), objects),
        };
        let removals = stream::iter(listed.into_iter().chain(blind))
            .map(|index| data_object(self.ino, self.generation, index))
            .map(|name| async move { self.naming.erase(&self.pool, &name).await })
            .buffer_unordered(REMOVALS_AT_ONCE);
        removals.fold(Ok(()), |all, one| async move { all.and(one) }).await
    }

    /// Which of these objects exist; `None` where finding out costs more than removing them all.
    pub(super) async fn existing(&self, objects: &Range<u64>) -> Result<Option<Vec<u64>>> {
        let count = objects.end.saturating_sub(objects.start);
        // A listing shows neither inherited objects nor those of snapshots.
        if count <= BLIND_REMOVALS_MAX || self.naming.inherits() || !self.pool.reads_head() {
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
