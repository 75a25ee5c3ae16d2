//! Sparse files: where data and holes are, and how much space a file takes.
//!
//! Inodes store neither. Both come from the extent maps of the file's objects, with a bound on the
//! objects that one call examines. Past a bound, a hole is reported as data, never the reverse.

use super::data::errno_of;
use super::layout::{DATA_OBJECT_BYTES, is_file};
use super::names::GONE;
use super::{Answer, Content, FileSystem};
use futures_util::future::{Either, select};
use futures_util::{Stream, StreamExt as _, TryStreamExt as _, stream};
use nacre_types::Instant;
use nacre_wire::messages::{FsHold, FsInode};
use std::ops::Range;
use std::pin::pin;
use std::time::Duration;

/// The OSDs allocate space in blocks of this size.
const BLOCK_BYTES: u64 = 4096;
/// A file of up to this size counts as fully allocated, so that `ls -l` asks no OSD about it.
const DENSE_BYTES_MAX: u64 = 64 << 10;
/// A file counts as fully allocated if this many objects, evenly spread, have no hole.
const SAMPLES: u64 = 32;
/// Objects that one search or count examines one by one.
const OBJECTS_MAX: u64 = 1024;
const OBJECTS_AT_ONCE: usize = 16;
/// `stat` does not hang on OSDs that are down: after this time the file counts as fully allocated.
const COUNT_TIMEOUT: Duration = Duration::from_secs(2);
/// How long an estimate stands in for a count.
const ESTIMATE_LIFETIME: Duration = Duration::from_secs(1);
/// How long a count that failed is not repeated.
const RETRY_AFTER: Duration = Duration::from_secs(30);

/// How much of a file is allocated, as far as the present capability has shown.
#[derive(Clone, Copy, PartialEq, Default, Debug)]
pub(super) enum Allocation {
    #[default]
    Unknown,
    Dense,
    Counted(u64),
    /// An upper bound.
    Estimated {
        bytes: u64,
        until: Instant,
    },
}

impl Allocation {
    /// Accounts for a write of `range` to a file of `size` bytes.
    pub(super) fn written(&mut self, size: u64, range: &Range<u64>, now: Instant) {
        let added =
            range.end.next_multiple_of(BLOCK_BYTES) - range.start / BLOCK_BYTES * BLOCK_BYTES;
        let until = now + ESTIMATE_LIFETIME;
        *self = match if size == 0 { Allocation::Dense } else { *self } {
            Allocation::Unknown => Allocation::Unknown,
            Allocation::Dense if range.start <= size.next_multiple_of(BLOCK_BYTES) => {
                Allocation::Dense
            }
            Allocation::Dense => Allocation::Estimated { bytes: size + added, until },
            Allocation::Counted(bytes) => Allocation::Estimated { bytes: bytes + added, until },
            Allocation::Estimated { bytes, until } => {
                Allocation::Estimated { bytes: bytes.saturating_add(added), until }
            }
        };
    }

    /// Whether a later count may give another result for a file of this size.
    pub(super) fn is_estimate(self, size: u64) -> bool {
        size > DENSE_BYTES_MAX && matches!(self, Allocation::Estimated { .. })
    }

    fn bytes(self, size: u64, now: Instant) -> Option<u64> {
        match self {
            Allocation::Unknown => None,
            Allocation::Dense => Some(size),
            Allocation::Counted(bytes) => Some(bytes.min(size)),
            Allocation::Estimated { bytes, until } => (now < until).then_some(bytes.min(size)),
        }
    }
}

/// The stored ranges of each of these objects, in order, as offsets in the file.
fn extent_maps<'a>(
    content: &'a Content<'a>,
    objects: impl Iterator<Item = u64> + 'a,
) -> impl Stream<Item = Answer<(u64, Vec<Range<u64>>)>> + 'a {
    let map = move |index: u64| async move {
        content.extents(index).await.map(|all| (index, all)).map_err(|error| errno_of(&error))
    };
    stream::iter(objects).map(map).buffered(OBJECTS_AT_ONCE)
}

/// The allocated bytes of some objects of a file, and how many they would be without holes.
async fn count(
    content: &Content<'_>,
    size: u64,
    objects: impl Iterator<Item = u64>,
) -> Answer<(u64, u64)> {
    let add = async |(stored, room): (u64, u64), (index, extents): (u64, Vec<Range<u64>>)| {
        let length = |extent: &Range<u64>| extent.end.min(size).saturating_sub(extent.start);
        let object = index * DATA_OBJECT_BYTES..(index + 1) * DATA_OBJECT_BYTES;
        Ok((stored + extents.iter().map(length).sum::<u64>(), room + length(&object)))
    };
    extent_maps(content, objects).try_fold((0, 0), add).await
}

/// Up to `most` of a file's objects, evenly spread from the first to the last.
fn spread(objects: u64, most: u64) -> impl Iterator<Item = u64> {
    let taken = objects.min(most);
    (0..taken).map(move |at| at * (objects - 1) / (taken - 1).max(1))
}

async fn measure(content: &Content<'_>, size: u64) -> Answer<Allocation> {
    let objects = size.div_ceil(DATA_OBJECT_BYTES);
    let (stored, room) = count(content, size, spread(objects, SAMPLES)).await?;
    if stored == room {
        return Ok(Allocation::Dense);
    }
    if objects <= SAMPLES {
        return Ok(Allocation::Counted(stored));
    }
    let listed = content.existing(&(0..objects)).await.map_err(|error| errno_of(&error))?;
    if let Some(listed) = listed.filter(|listed| listed.len() as u64 <= OBJECTS_MAX) {
        return Ok(Allocation::Counted(count(content, size, listed.into_iter()).await?.0));
    }
    let (stored, room) = count(content, size, spread(objects, OBJECTS_MAX)).await?;
    let scaled = (u128::from(stored) * u128::from(size) / u128::from(room)) as u64;
    // tar takes a file without blocks for one hole, so only an exact count may say zero.
    Ok(Allocation::Counted(if room < size { scaled.max(BLOCK_BYTES) } else { scaled }))
}

async fn find_data(content: &Content<'_>, offset: u64, size: u64) -> Answer<u64> {
    let first_of = async |objects: Vec<u64>| {
        let mut maps = pin!(extent_maps(content, objects.into_iter()));
        while let Some((_, extents)) = maps.try_next().await? {
            if let Some(extent) = extents.iter().find(|extent| extent.end > offset) {
                return Ok(Some(extent.start.max(offset)));
            }
        }
        Answer::Ok(None)
    };
    let (first, end) = (offset / DATA_OBJECT_BYTES, size.div_ceil(DATA_OBJECT_BYTES));
    // Mostly it is in the same object, which costs one request.
    let near = end.min(first + 2 * OBJECTS_MAX);
    for objects in [first..first + 1, first + 1..near] {
        if let Some(found) = first_of(objects.collect()).await? {
            return Ok(found);
        }
    }
    let rest = match content.existing(&(near..end)).await.map_err(|error| errno_of(&error))? {
        Some(mut listed) => {
            listed.sort_unstable();
            listed
        }
        None if end - near <= OBJECTS_MAX => (near..end).collect(),
        None => return Ok(near * DATA_OBJECT_BYTES),
    };
    Ok(first_of(rest).await?.unwrap_or(size))
}

async fn find_hole(content: &Content<'_>, offset: u64, size: u64) -> Answer<u64> {
    let (first, end) = (offset / DATA_OBJECT_BYTES, size.div_ceil(DATA_OBJECT_BYTES));
    let mut at = offset;
    for objects in [first..first + 1, first + 1..end.min(first + OBJECTS_MAX)] {
        let mut maps = pin!(extent_maps(content, objects));
        while let Some((index, extents)) = maps.try_next().await? {
            for extent in extents {
                at = if extent.contains(&at) { extent.end } else { at };
            }
            if at < (index + 1) * DATA_OBJECT_BYTES {
                return Ok(at);
            }
        }
    }
    Ok(size)
}

impl FileSystem {
    /// The first offset from `offset` on that may contain data; `None` if only a hole follows.
    pub async fn seek_data(&self, ino: u64, offset: u64) -> Answer<Option<u64>> {
        let find = async |content: Option<&Content<'_>>, size: u64| {
            let Some(content) = content else { return Ok(Some(offset)) };
            find_data(content, offset, size).await.map(|found| (found < size).then_some(found))
        };
        self.seek(ino, offset, find).await
    }

    /// The first hole from `offset` on, which may be the end of the file; `None` past the end.
    pub async fn seek_hole(&self, ino: u64, offset: u64) -> Answer<Option<u64>> {
        let find = async |content: Option<&Content<'_>>, size: u64| {
            let Some(content) = content else { return Ok(Some(size)) };
            find_hole(content, offset, size).await.map(|found| Some(found.min(size)))
        };
        self.seek(ino, offset, find).await
    }

    /// `find` gets the file's objects and size; no objects if the whole file is to count as data.
    async fn seek(
        &self,
        ino: u64,
        offset: u64,
        find: impl AsyncFnOnce(Option<&Content<'_>>, u64) -> Answer<Option<u64>>,
    ) -> Answer<Option<u64>> {
        let mount = &self.mount;
        mount.collect_mapped_writes(ino).await;
        mount.pass_fence(ino, 0..0).await?;
        let _used = mount.using(ino, FsHold::Shared, 0).await?;
        let inode = mount.with_node(ino, |node| node.inode.clone()).ok_or(GONE)?;
        if offset >= inode.size {
            return Ok(None);
        }
        let is_stored = mount.until_flushed(ino).await.is_ok();
        let content = mount.content(ino, inode.generation)?;
        find(is_stored.then_some(&content), inode.size).await
    }

    /// The bytes that a file takes, if no OSD has to be asked; else its size.
    pub fn known_allocation(&self, inode: &FsInode) -> u64 {
        self.cached_allocation(inode).unwrap_or(inode.size)
    }

    pub(super) fn cached_allocation(&self, inode: &FsInode) -> Option<u64> {
        if !is_file(inode) || inode.size <= DENSE_BYTES_MAX {
            return Some(inode.size);
        }
        let nodes = self.mount.nodes.borrow();
        let node = nodes.get(inode.ino).filter(|node| node.hold >= FsHold::Shared)?;
        let least = if node.pages.may_be_dirty() { BLOCK_BYTES } else { 0 };
        node.allocation.bytes(inode.size, self.mount.cluster.now()).map(|bytes| bytes.max(least))
    }

    /// The bytes that a file takes, holes left out. It is the size where that cannot be determined.
    pub async fn allocation(&self, inode: &FsInode) -> u64 {
        if let Some(bytes) = self.cached_allocation(inode) {
            return bytes;
        }
        let (mount, ino) = (&self.mount, inode.ino);
        let state = || mount.with_node(ino, |node| (node.grant, node.wrote, node.inode.ctime));
        let before = state();
        let measured = pin!(async {
            mount.until_flushed(ino).await?;
            measure(&mount.content(ino, inode.generation)?, inode.size).await
        });
        let allocation = match select(measured, pin!(mount.cluster.sleep(COUNT_TIMEOUT))).await {
            Either::Left((Ok(allocation), _)) => allocation,
            _ => Allocation::Estimated {
                bytes: inode.size,
                until: mount.cluster.now() + RETRY_AFTER,
            },
        };
        let bytes = allocation.bytes(inode.size, mount.cluster.now()).unwrap_or(inode.size);
        if state() != before {
            return bytes.max(BLOCK_BYTES);
        }
        mount.with_node(ino, |node| node.allocation = allocation);
        self.cached_allocation(inode).unwrap_or(bytes)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn samples_include_both_ends_and_all_objects_of_a_short_file() {
        assert_eq!(spread(1, 32).collect::<Vec<_>>(), [0]);
        assert_eq!(spread(5, 32).collect::<Vec<_>>(), [0, 1, 2, 3, 4]);
        assert_eq!(spread(101, 3).collect::<Vec<_>>(), [0, 50, 100]);
    }

    #[test]
    fn a_file_written_in_order_needs_no_count() {
        let (mut allocation, now) = (Allocation::Unknown, Instant::ZERO);
        allocation.written(0, &(0..5000), now);
        allocation.written(5000, &(5000..9000), now);
        assert_eq!(allocation, Allocation::Dense);
        allocation.written(9000, &(1 << 20..(1 << 20) + 1), now);
        assert_eq!(allocation.bytes(1 << 21, now), Some(9000 + 4096));
        assert_eq!(allocation.bytes(1 << 21, now + ESTIMATE_LIFETIME), None);
    }
}
