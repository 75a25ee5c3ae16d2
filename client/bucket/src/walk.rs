//! The walk: looks at every range, and does what nobody else will. Writers that died, moves that
//! were begun, blobs that nothing names, buckets that are gone: each leaves a row that says so, and
//! this is where those rows end. Any number of walks may go on at once.

use crate::error::unless_full;
use crate::reclaim::{remove_range, sweep};
use crate::records::BucketRecord;
use crate::tree::Tree;
use crate::{DAY, Error, Gc, GcReport, Result, Store};
use nacre_index::{CloseRange, Reason};
use std::time::Duration;

/// Only a single key can have so many versions in one range.
const VERSIONS_WARNED: u64 = 100_000;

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
        let gc = Gc { period, aged, rules: None, day: DAY, repeats_lifecycle: false };
        self.run_gc(gc, &|report| told(report.and_then(GcReport::into_result))).await;
    }

    /// Looks at every range once. Garbage that is younger than `aged` stays: somebody may be
    /// reading it. So does what a long download holds, unless `aged` is zero.
    pub async fn walk(&self, aged: Duration) -> Result<Walked> {
        self.walk_all(aged, &|_| ()).await.into_result()
    }

    /// Goes on after a bucket that fails.
    pub(crate) async fn walk_all(&self, aged: Duration, progress: &dyn Fn(f64)) -> GcReport {
        let (mut report, shared) = (GcReport::default(), &self.shared);
        for tree in [&shared.users.tree, &shared.keys.tree, &shared.names.tree] {
            let tended = self.tend(tree, aged, &mut report).await;
            report.note(|| format!("tree '{}'", tree.name()), tended);
        }
        let (quotas, documents) = (&shared.quotas.ledgers.tree, &shared.documents.records.tree);
        for tree in [
            &shared.accounts.tree,
            &shared.master_keys.tree,
            quotas,
            documents,
            &shared.subscriptions.tree,
        ] {
            let tended = self.tend(tree, aged, &mut GcReport::default()).await;
            report.note(|| format!("tree '{}'", tree.name()), tended);
        }
        let names = report.note(|| "the list of buckets".into(), shared.names.all().await);
        let names = names.unwrap_or_default();
        for (done, listed) in names.iter().enumerate() {
            progress(done as f64 / names.len() as f64);
            let known = report.many_versions.len();
            let walked = self.walk_bucket(&listed.name, aged, &mut report).await;
            let what = || format!("bucket '{}'", listed.name);
            report.note(what, walked);
            report.many_versions[known..]
                .iter_mut()
                .for_each(|item| *item = format!("{}: {item}", what()));
        }
        report
    }

    async fn walk_bucket(&self, name: &str, aged: Duration, report: &mut GcReport) -> Result<()> {
        let Some((record, seen)) = self.shared.names.get(name).await? else { return Ok(()) };
        let (record, seen) = self.given_up(name, record, seen).await?;
        if !record.id.is_empty() {
            report.walked.buckets += 1;
            let tree = self.bucket_tree(&record.id);
            let ranges = self.tend(&tree, aged, report).await?;
            // A bucket's record changes before its ranges are removed.
            if let Some(range) = missing_range(&tree, &ranges).await?
                && self.shared.names.get(name).await?.is_some_and(|(_, now)| now == seen)
            {
                let name = tree.range(range).name().to_string();
                return Err(Error::Gone(format!("index object {name} is missing")));
            }
        }
        if !record.remains.is_empty() {
            self.bury(name, record, seen, aged, report).await?;
        }
        Ok(())
    }

    /// Looks at the ranges of a tree. Answers which they are, from the first on.
    async fn tend(&self, tree: &Tree, aged: Duration, report: &mut GcReport) -> Result<Vec<u64>> {
        let mut ranges = vec![0];
        while let Some(&range) = ranges.last() {
            report.walked.ranges += 1;
            let header = match tree.header(range).await {
                Err(error) if error.is(Reason::NoRange) => break,
                result => result?,
            };
            if header.counters.versions > VERSIONS_WARNED {
                let (versions, low) =
                    (header.counters.versions, String::from_utf8_lossy(&header.low));
                report
                    .many_versions
                    .push(format!("{versions} versions of the first key from '{low}' on"));
            }
            unless_full(tree.note_in_map(range, &header).await)?;
            unless_full(tree.tend(range, &header).await)?;
            sweep(tree, range).await?;
            report.walked.blobs += self.clear(tree, range, aged).await?;
            let header = tree.header(range).await?;
            report.walked.blobs += self.clear_merged(tree, range, &header, aged).await?;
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
        report: &mut GcReport,
    ) -> Result<()> {
        let mut remains = Vec::new();
        for id in &record.remains {
            let tree = self.bucket_tree(id);
            // One that was never finished is still open.
            match tree.call(0, CloseRange { reopen: false, decision: seen }).await {
                Err(error) if error.reason().is_some() => {}
                result => drop(result?),
            }
            let ranges = self.tend(&tree, aged, report).await?;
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

/// The last of the ranges that a walk has followed, if it does not exist although the tree needs it.
async fn missing_range(tree: &Tree, ranges: &[u64]) -> Result<Option<u64>> {
    let next_of = async |range| match tree.header(range).await {
        Err(error) if error.is(Reason::NoRange) => Ok(None),
        header => header.map(|header| Some(header.next)),
    };
    let Some((&last, before)) = ranges.split_last() else { return Ok(None) };
    if next_of(last).await?.is_some() {
        return Ok(None);
    }
    // A merge may have removed it meanwhile.
    match before.last() {
        Some(&previous) if next_of(previous).await? != Some(last) => Ok(None),
        _ => Ok(Some(last)),
    }
}
