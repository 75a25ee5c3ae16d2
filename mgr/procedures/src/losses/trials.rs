//! Takes out of the list what can still be read.
//!
//! A primary knows which shards are damaged, but not in which rows. So it reports all blocks of such a
//! shard until a rescue has moved the readable ones, and that can wait long for room.

use super::{Group, TRIALS_AT_ONCE};
use futures_util::{StreamExt as _, stream};
use nacre_admin::osd_daemon::losses::Unreadable;
use nacre_client::{ErrorCode, Pool};
use nacre_types::BLOCK_U64;

/// A start and an end, in bytes.
type Range = (u64, u64);

impl Group {
    pub(super) async fn drop_readable(&mut self) {
        let listed = stream::iter(std::mem::take(&mut self.objects));
        let tried = listed.map(|object| try_object(&self.pool, object)).buffered(TRIALS_AT_ONCE);
        self.objects = tried.filter_map(std::future::ready).collect().await;
    }
}

/// `None` if all of it can be read. A read would wait for OSDs that may return, so those are not tried.
async fn try_object(pool: &Pool, mut object: Unreadable) -> Option<Unreadable> {
    let Some(ranges) = object.ranges.take_if(|_| !object.may_return && !object.is_clone) else {
        return Some(object);
    };

    let mut failing: Vec<Range> = Vec::new();
    for range in ranges {
        failing.extend(failing_part(pool, &object.name, range).await);
    }
    (!failing.is_empty()).then_some(Unreadable { ranges: Some(failing), ..object })
}

/// Halves a range for as long as one half can be read, so a range that is all lost costs few reads.
async fn failing_part(pool: &Pool, name: &str, mut range: Range) -> Option<Range> {
    let object = pool.object(name);
    let read = async |(start, end): Range| object.read(start, end - start).await;
    let mut error = read(range).await.err()?;

    while error.code == ErrorCode::Io && range.1 - range.0 >= 2 * BLOCK_U64 {
        let middle = range.0 + (range.1 - range.0) / BLOCK_U64 / 2 * BLOCK_U64;
        let [first, second] = [(range.0, middle), (middle, range.1)];
        (range, error) = match (read(first).await, read(second).await) {
            (Err(error), Ok(_)) => (first, error),
            (Ok(_), Err(error)) => (second, error),
            _ => break,
        };
    }
    Some(range)
}
