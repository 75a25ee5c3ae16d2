//! Takes out of the list what can still be read.
//!
//! A primary knows which shards are damaged, but not in which rows. So it reports all blocks of such a
//! shard until a rescue has moved the readable ones, and that can wait long for room.

use super::{Group, Scope, Search, TRIALS_AT_ONCE};
use futures_util::{StreamExt as _, stream};
use nacre_admin::osd_daemon::losses::Unreadable;
use nacre_client::{ErrorCode, OpError, Pool};
use nacre_types::{BLOCK_U64, Instant};
use std::time::Duration;

/// How long the trials of a search may take. What they have not reached stays as it was listed.
const TIME: Duration = Duration::from_secs(60);
const TIME_FOR_PG: Duration = Duration::from_secs(5);

/// A start and an end, in bytes.
type Range = (u64, u64);

impl Search<'_> {
    pub(super) async fn drop_readable(&self, groups: &mut [Group]) {
        let time = if matches!(self.scope, Scope::Pg(_)) { TIME_FOR_PG } else { TIME };
        let deadline = self.cluster.now() + time;

        for Group { pool, objects } in groups {
            let listed = stream::iter(std::mem::take(objects));
            let tried = listed.map(|object| self.try_object(pool, object, deadline));
            *objects =
                tried.buffered(TRIALS_AT_ONCE).filter_map(std::future::ready).collect().await;
        }
    }

    /// `None` if all of it can be read. A read would wait for OSDs that may return, and the list does not
    /// say which snapshot has a clone, so neither kind is tried.
    async fn try_object(
        &self,
        pool: &Pool,
        mut object: Unreadable,
        deadline: Instant,
    ) -> Option<Unreadable> {
        let Some(ranges) = object.ranges.take_if(|_| !object.may_return && !object.is_clone) else {
            return Some(object);
        };

        let stored = pool.object(&object.name);
        let fails = async |(start, end): Range| match stored.read(start, end - start).await {
            Err(error) if error.code == ErrorCode::Io => Ok(true),
            read => read.map(|_| false),
        };

        let mut failing: Vec<Range> = Vec::new();
        for range in ranges {
            match self.cluster.now() < deadline {
                true => failing.extend(trimmed(range, &fails).await.unwrap_or(Some(range))),
                false => failing.push(range),
            }
        }
        (!failing.is_empty()).then_some(Unreadable { ranges: Some(failing), ..object })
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
