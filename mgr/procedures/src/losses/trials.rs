//! Takes out of the list what can still be read.
//!
//! A primary knows which shards are damaged, but not in which rows. So it reports all blocks of such a
//! shard until a rescue has moved the readable ones, and that can wait long for room.

use super::{Group, Scope, Search, TRIALS_AT_ONCE};
use futures_util::{StreamExt as _, stream};
use nacre_admin::osd_daemon::losses::Unreadable;
use nacre_client::{Cluster, ErrorCode, OpError, Pool};
use nacre_maps::OsdMap;
use nacre_types::{BLOCK_U64, Instant, SnapId};
use std::cell::Cell;
use std::time::Duration;

/// How long the trials of a search may take. What they have not reached stays as it was listed.
const TIME: Duration = Duration::from_secs(60);
const TIME_FOR_PG: Duration = Duration::from_secs(5);

/// A start and an end, in bytes.
type Range = (u64, u64);

/// What the trials of one search share.
struct Trials<'a> {
    cluster: &'a Cluster,
    map: &'a OsdMap,
    deadline: Instant,
    /// The ranges that stay as they were listed, because of the deadline or of an error.
    untried: Cell<usize>,
}

impl Search<'_> {
    pub(super) async fn drop_readable(&mut self, groups: &mut [Group]) {
        let time = if matches!(self.scope, Scope::Pg(_)) { TIME_FOR_PG } else { TIME };
        let (cluster, deadline) = (self.cluster, self.cluster.now() + time);
        let trials = Trials { cluster, map: &self.map, deadline, untried: Cell::new(0) };

        // Heads go first, or the many snapshots of one of them could take all the time.
        for is_clone in [false, true] {
            for Group { pool, objects } in &mut *groups {
                let its_turn = async |object: Unreadable| match object.is_clone == is_clone {
                    true => trials.try_object(pool, object).await,
                    false => Some(object),
                };
                let tried = stream::iter(std::mem::take(objects)).map(its_turn);
                *objects =
                    tried.buffered(TRIALS_AT_ONCE).filter_map(std::future::ready).collect().await;
            }
        }

        // Whether an image or a file inherits a loss is tried only at the first byte of a range.
        let untried = trials.untried.get();
        if untried > 0 {
            self.unknown.push(format!(
                "{untried} ranges, which may be partly readable, and the clones that share them"
            ));
        }
    }
}

impl Trials<'_> {
    /// `None` if all of it can be read. A read would wait for OSDs that may return, so such an object is
    /// not tried.
    async fn try_object(&self, pool: &Pool, mut object: Unreadable) -> Option<Unreadable> {
        let Some(ranges) = object.ranges.take_if(|_| !object.may_return) else {
            return Some(object);
        };
        let snap = match self.snapshot_of(pool, &object).await {
            Ok(Some(snap)) => snap,
            // Without an error, the clone is about to be trimmed.
            other => {
                self.untried.update(|count| count + usize::from(other.is_err()) * ranges.len());
                return Some(Unreadable { ranges: Some(ranges), ..object });
            }
        };

        let pool = pool.at_snap(snap);
        let stored = pool.object(&object.name);
        let fails = async |(start, end): Range| {
            self.check_time()?;
            match stored.read(start, end - start).await {
                Err(error) if error.code == ErrorCode::Io => Ok(true),
                read => read.map(|_| false),
            }
        };

        let mut failing: Vec<Range> = Vec::new();
        for range in ranges {
            let tried = trimmed(range, &fails).await;
            self.untried.update(|count| count + usize::from(tried.is_err()));
            failing.extend(tried.unwrap_or(Some(range)));
        }
        (!failing.is_empty()).then_some(Unreadable { ranges: Some(failing), ..object })
    }

    fn check_time(&self) -> Result<(), OpError> {
        let is_in_time = self.cluster.now() < self.deadline;
        let late = || OpError::new(ErrorCode::TimedOut, "the trials take too long");
        is_in_time.then_some(()).ok_or_else(late)
    }

    /// A snapshot at which a read gets this head or clone. A clone's own ID will not do, because that
    /// snapshot may have been removed.
    async fn snapshot_of(
        &self,
        pool: &Pool,
        object: &Unreadable,
    ) -> Result<Option<SnapId>, OpError> {
        if !object.is_clone {
            return Ok(Some(SnapId::HEAD));
        }

        self.check_time()?;
        let list = pool.object(&object.name).list_snaps().await?;
        let own = list.clones.into_iter().filter(|clone| Some(clone.id) == object.clone_id);
        let mut snaps = own.flat_map(|clone| clone.snaps).map(SnapId);
        Ok(snaps.find(|&snap| self.map.pool(pool.id()).is_some_and(|it| !it.snap_is_removed(snap))))
    }
}

/// The part of a range from its first block that fails to its last.
async fn trimmed(
    (start, end): Range,
    fails: &impl AsyncFn(Range) -> Result<bool, OpError>,
) -> Result<Option<Range>, OpError> {
    let blocks = (end - start) / BLOCK_U64;
    let head =
        readable_blocks(blocks, async |count| fails((start, start + count * BLOCK_U64)).await);
    let head = head.await?;
    if head == blocks {
        return Ok(None);
    }

    let tail = async |count| fails((end - count * BLOCK_U64, end)).await;
    let tail = readable_blocks(blocks - head - 1, tail).await?;
    Ok(Some((start + head * BLOCK_U64, end - tail * BLOCK_U64)))
}

/// The largest count, up to `most`, whose read does not fail. It tries one block and then all, because a
/// range is usually all lost or all readable.
async fn readable_blocks(
    most: u64,
    fails: impl AsyncFn(u64) -> Result<bool, OpError>,
) -> Result<u64, OpError> {
    let (mut good, mut bad) = (0, most + 1);
    let mut first_counts = [1, most].into_iter();
    while good + 1 < bad {
        let count = first_counts.next().unwrap_or(good.midpoint(bad));
        *(if fails(count).await? { &mut bad } else { &mut good }) = count;
    }
    Ok(good)
}

#[test]
fn a_range_is_trimmed_to_its_first_and_last_failing_block() {
    use futures_util::FutureExt as _;

    let trim = |lost: &[u64]| {
        let fails = async |(start, end): Range| {
            Ok(lost.iter().any(|block| (start..end).contains(&(block * BLOCK_U64))))
        };
        let range = trimmed((10 * BLOCK_U64, 50 * BLOCK_U64), &fails).now_or_never();
        range.unwrap().unwrap().map(|(start, end)| (start / BLOCK_U64, end / BLOCK_U64))
    };
    assert_eq!(trim(&[9, 50]), None);
    assert_eq!(trim(&[13, 44]), Some((13, 45)));
    assert_eq!(trim(&[10, 49]), Some((10, 50)));
    assert_eq!(trim(&[49]), Some((49, 50)));
}
