//! The walk: looks at every range, and does what nobody else will. Writers that died, moves that
//! were begun, blobs that nothing names, buckets that are gone: each leaves a row that says so, and
//! this is where those rows end. Any number of walks may go on at once.

use crate::error::unless_full;
use crate::reclaim::{remove_range, sweep};
use crate::records::BucketRecord;
use crate::tree::Tree;
use crate::{Result, Store};
use nacre_client::{ErrorCode, LockRequest};
use nacre_index::CloseRange;
use std::time::Duration;

const LOCK: &str = "walk";
/// A walker that is gone is replaced after this.
const LOCK_DURATION: Duration = Duration::from_secs(60);
/// Between two walks while the pool is full.
const FULL_PERIOD: Duration = Duration::from_secs(5);

/// What a walk found.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Walked {
    pub buckets: u64,
    pub ranges: u64,
    /// Blobs that were removed.
    pub blobs: u64,
}

impl Store {
    /// Walks now and then, if nobody else does. While the pool is full, garbage goes at once. Never
    /// ends.
    pub async fn keep_tidy(&self, period: Duration, aged: Duration, told: &dyn Fn(Result<Walked>)) {
        let cluster = self.pool().cluster();
        loop {
            let due = cluster.now() + period;
            while cluster.now() < due {
                cluster.sleep(FULL_PERIOD.min(period)).await;
                if self.pool().is_full() {
                    told(self.walk(Duration::ZERO).await);
                }
            }
            let mut request = LockRequest::exclusive(LOCK, "");
            request.duration = Some(LOCK_DURATION);
            match self.shared.names.tree.range(0).lease(request).await {
                Ok(lease) => {
                    told(self.walk(aged).await);
                    let _ = lease.unlock().await;
                }
                Err(error) if error.code == ErrorCode::Busy => {}
                Err(error) => told(Err(error.into())),
            }
        }
    }

    /// Looks at every range once. Garbage that is younger than `aged` stays: somebody may be
    /// reading it. So does what a long download holds, unless `aged` is zero.
    pub async fn walk(&self, aged: Duration) -> Result<Walked> {
        let mut walked = Walked::default();
        let shared = &self.shared;
        for tree in [&shared.users.tree, &shared.keys.tree, &shared.names.tree] {
            self.tend(tree, aged, &mut walked).await?;
        }
        for listed in shared.names.all().await? {
            let Some((record, seen)) = shared.names.get(&listed.name).await? else { continue };
            let (record, seen) = self.given_up(&listed.name, record, seen).await?;
            if !record.id.is_empty() {
                walked.buckets += 1;
                self.tend(&self.bucket_tree(&record.id), aged, &mut walked).await?;
            }
            if !record.remains.is_empty() {
                self.bury(&listed.name, record, seen, aged, &mut walked).await?;
            }
        }
        Ok(walked)
    }

    /// Looks at the ranges of a tree. Answers which they are, from the first on.
    async fn tend(&self, tree: &Tree, aged: Duration, walked: &mut Walked) -> Result<Vec<u64>> {
        let mut ranges = vec![0];
        while let Some(&range) = ranges.last() {
            walked.ranges += 1;
            let header = match tree.header(range).await {
                Err(error) if error.is(nacre_index::Reason::NoRange) => break,
                result => result?,
            };
            unless_full(tree.note_in_map(range, &header).await)?;
            unless_full(tree.tend(range, &header).await)?;
            sweep(tree, range).await?;
            walked.blobs += self.clear(tree, range, aged).await?;
            let header = tree.header(range).await?;
            walked.blobs += self.clear_merged(tree, range, &header, aged).await?;
            if header.next == 0 {
                break;
            }
            if !unless_full(tree.merge_next(range, &header).await)? {
                ranges.push(header.next);
            }
        }
        Ok(ranges)
    }

    /// Removes what is left of buckets that are gone.
    async fn bury(
        &self,
        name: &str,
        record: BucketRecord,
        seen: u64,
        aged: Duration,
        walked: &mut Walked,
    ) -> Result<()> {
        let mut remains = Vec::new();
        for id in &record.remains {
            let tree = self.bucket_tree(id);
            // One that was never finished is still open.
            match tree.call(0, CloseRange { reopen: false, decision: seen }).await {
                Err(error) if error.reason().is_some() => {}
                result => drop(result?),
            }
            let ranges = self.tend(&tree, aged, walked).await?;
            let mut is_gone = true;
            // From the last on: the first leads to all others.
            for range in ranges.into_iter().rev() {
                is_gone = is_gone && remove_range(&tree, range).await?;
            }
            if is_gone {
                tree.remove_map().await?;
            } else {
                remains.push(id.clone());
            }
        }
        if remains.is_empty() && record.id.is_empty() && record.making.is_empty() {
            self.shared.names.remove(name, seen).await?;
        } else if remains.len() < record.remains.len() {
            let record = BucketRecord { remains, ..record };
            self.shared.names.put(name, &record, Some(seen)).await?;
        }
        Ok(())
    }
}
