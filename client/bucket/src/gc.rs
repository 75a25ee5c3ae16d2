//! Passes of background work over all buckets: lifecycle rules, garbage collection and quota checks.
//! A bucket that fails is reported, and the pass goes on with the next.

use crate::error::{found, unless_full};
use crate::records::Record;
use crate::{Bucket, Calendar, DAY, Error, LIFECYCLE, LifecycleRule, Result, Store, Walked};
use nacre_client::{ErrorCode, LockRequest};
use nacre_types::fnv1a64;
use std::time::Duration;

const LOCK: &str = "walk";
/// Another gateway takes over this long after one has died.
const LOCK_DURATION: Duration = Duration::from_secs(60);
/// How often a gateway checks whether a pass is due, or the pool is full.
const POLL_PERIOD: Duration = Duration::from_secs(5);
/// The least pause after a pass with failures.
const RETRY_MS_MIN: u64 = 30_000;
const STATUS: &str = "status";
/// An empty record whose write shows an OSD's clock.
const CLOCK: &str = "clock";
/// An xattr of a bucket's first range: the day and the rules of the last lifecycle pass.
const APPLIED: &str = "lifecycle";
/// Items in each list of the stored status, and the length of each.
const ITEMS_MAX: usize = 10;
const ITEM_CHARS_MAX: usize = 120;

/// Reads a bucket's lifecycle document, or says why it cannot.
pub type RulesReader = fn(&str) -> std::result::Result<Vec<LifecycleRule>, String>;

/// How passes run.
#[derive(Clone, Copy, Debug)]
pub struct Gc {
    /// Between two passes of all gateways together.
    pub period: Duration,
    /// Younger garbage stays, because a download may still read it.
    pub aged: Duration,
    /// `None` leaves lifecycle rules alone.
    pub rules: Option<RulesReader>,
    /// The length of a day in lifecycle rules.
    pub day: Duration,
    /// Apply the rules even to buckets that have had their pass today.
    pub repeats_lifecycle: bool,
}

/// What one pass did.
#[derive(Clone, PartialEq, Debug, Default)]
pub struct GcReport {
    pub walked: Walked,
    /// Versions, delete markers and uploads that lifecycle rules removed.
    pub expired: u64,
    /// What failed, such as `bucket 'b'`, and why.
    pub failures: Vec<(String, Error)>,
    /// Quotas that are 80 % used.
    pub near_quota: Vec<String>,
    /// Buckets in which one range has more than 100,000 versions, and so cannot be split.
    pub many_versions: Vec<String>,
}

impl GcReport {
    /// Notes a failure of `what`.
    pub(crate) fn note<T>(
        &mut self,
        what: impl FnOnce() -> String,
        result: Result<T>,
    ) -> Option<T> {
        result.map_err(|error| self.failures.push((what(), error))).ok()
    }

    pub(crate) fn into_result(self) -> Result<Walked> {
        self.failures.into_iter().next().map_or(Ok(self.walked), |(_, error)| Err(error))
    }
}

/// The last pass of any gateway. Times are wall times, and 0 means never.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct GcStatus {
    #[prost(uint64, tag = "1")]
    pub began_ms: u64,
    #[prost(uint64, tag = "2")]
    pub finished_ms: u64,
    /// The end of the last pass in which nothing failed.
    #[prost(uint64, tag = "3")]
    pub complete_ms: u64,
    #[prost(string, repeated, tag = "4")]
    pub failures: Vec<String>,
    #[prost(string, repeated, tag = "5")]
    pub near_quota: Vec<String>,
    #[prost(string, repeated, tag = "6")]
    pub many_versions: Vec<String>,
}

impl Record for GcStatus {}

impl GcStatus {
    fn is_due(&self, now_ms: u64, period: Duration) -> bool {
        let mut pause_ms = period.as_millis() as u64;
        if !self.failures.is_empty() {
            let took_ms = self.finished_ms.saturating_sub(self.began_ms);
            pause_ms = pause_ms.min(took_ms.saturating_mul(4).max(RETRY_MS_MIN));
        }
        // A time in the future comes from a wrong clock.
        now_ms.abs_diff(self.finished_ms) >= pause_ms
    }
}

fn shortened(items: impl ExactSizeIterator<Item = String>) -> Vec<String> {
    let more = items.len().checked_sub(ITEMS_MAX).filter(|more| *more > 0);
    let items = items.take(ITEMS_MAX).map(|item| item.chars().take(ITEM_CHARS_MAX).collect());
    items.chain(more.map(|more| format!("and {more} more"))).collect()
}

impl Store {
    /// The result of the last pass.
    pub async fn gc_status(&self) -> Result<GcStatus> {
        Ok(self.shared.gc.get(STATUS).await?.unwrap_or_default().0)
    }

    /// Runs a pass whenever one is due and no other gateway runs it. While the pool is full, garbage
    /// is removed at once. Never returns.
    pub async fn run_gc(&self, gc: Gc, done: &dyn Fn(Result<GcReport>)) {
        let cluster = self.pool().cluster();
        // A full pool cannot store the status, so each gateway also keeps its own pace.
        let mut next = cluster.now();
        loop {
            cluster.sleep(POLL_PERIOD.min(gc.period)).await;
            if self.pool().is_full() {
                done(Ok(self.walk_all(Duration::ZERO, &|_| ()).await));
            }
            if cluster.now() >= next
                && let Some(result) = self.collect_if_due(gc).await.transpose()
            {
                next = cluster.now() + gc.period.min(Duration::from_millis(RETRY_MS_MIN));
                done(result);
            }
        }
    }

    async fn collect_if_due(&self, gc: Gc) -> Result<Option<GcReport>> {
        let is_due = async || {
            Ok::<_, Error>(
                self.gc_status().await?.is_due(self.pool().cluster().wall_ms(), gc.period),
            )
        };
        if !is_due().await? {
            return Ok(None);
        }
        let mut request = LockRequest::exclusive(LOCK, "");
        request.duration = Some(LOCK_DURATION);
        let lease = match self.shared.names.tree.range(0).lease(request).await {
            Err(error) if error.code == ErrorCode::Busy => return Ok(None),
            result => result?,
        };
        let report =
            async { if is_due().await? { self.collect(gc).await.map(Some) } else { Ok(None) } }
                .await;
        // It expires by itself.
        let _ = lease.unlock().await;
        report
    }

    /// Runs one pass now, and stores its result.
    pub async fn collect(&self, gc: Gc) -> Result<GcReport> {
        self.collect_with_progress(gc, &|_| ()).await
    }

    /// Like [`Store::collect`]. `progress` receives the completed fraction, by buckets. Lifecycle
    /// rules count as the first half.
    pub async fn collect_with_progress(&self, gc: Gc, progress: &dyn Fn(f64)) -> Result<GcReport> {
        let (cluster, mut lifecycle) = (self.pool().cluster(), GcReport::default());
        let began_ms = cluster.wall_ms();
        let agreed_ms = lifecycle.note(|| "reading an OSD's clock".into(), self.agreed_ms().await);
        if let (Some(rules), Some(now_ms)) = (gc.rules, agreed_ms) {
            let progress = |done| progress(done / 2.0);
            let applied = self.apply_all_rules(gc, rules, now_ms, &mut lifecycle, &progress).await;
            lifecycle.note(|| "lifecycle rules".into(), applied);
        }
        let walked = self.walk_all(gc.aged, &|done| progress(0.5 + done / 2.0)).await;
        let mut report = GcReport { expired: lifecycle.expired, ..walked };
        report.failures.extend(lifecycle.failures);
        let ledgers = self.shared.quotas.ledgers.all().await;
        for ledger in report.note(|| "quotas".into(), ledgers).unwrap_or_default() {
            let near = self.check_quota(&ledger.name).await;
            let near = report.note(|| format!("quota {}", ledger.name), near);
            report.near_quota.extend(near.flatten());
        }
        let before = self.gc_status().await?;
        if let Some(now_ms) = agreed_ms {
            report.note(|| "large settings".into(), self.collect_documents(now_ms).await);
            if before.began_ms > 0 {
                let day = |at_ms: u64| at_ms / DAY.as_millis() as u64;
                let expired = self.expire_traffic(day(before.began_ms), day(now_ms)).await;
                report.note(|| "traffic counters".into(), expired);
            }
        }
        let finished_ms = cluster.wall_ms();
        let status = GcStatus {
            began_ms,
            finished_ms,
            complete_ms: if report.failures.is_empty() { finished_ms } else { before.complete_ms },
            failures: shortened(
                report.failures.iter().map(|(what, error)| format!("{what}: {error}")),
            ),
            near_quota: shortened(report.near_quota.iter().cloned()),
            many_versions: shortened(report.many_versions.iter().cloned()),
        };
        unless_full(self.shared.gc.update(STATUS, |stored| *stored = status.clone()).await)?;
        Ok(report)
    }

    /// The earlier of this host's time and an OSD's, so that one clock that is ahead expires nothing.
    async fn agreed_ms(&self) -> Result<u64> {
        let key = bytes::Bytes::from_static(CLOCK.as_bytes());
        self.shared.gc.tree.ensure().await?;
        // A full pool accepts this too, once the record exists.
        let stored =
            self.shared.gc.tree.put(nacre_index::Put { key, ..Default::default() }).await?;
        Ok(self.pool().cluster().wall_ms().min(stored.modified_ms))
    }

    async fn apply_all_rules(
        &self,
        gc: Gc,
        rules: RulesReader,
        now_ms: u64,
        report: &mut GcReport,
        progress: &dyn Fn(f64),
    ) -> Result<()> {
        let (buckets, _) = self.buckets(None, "", "", usize::MAX).await?;
        for (done, info) in buckets.iter().enumerate() {
            progress(done as f64 / buckets.len() as f64);
            let applied = async {
                self.apply_rules(&self.bucket(&info.name).await?, gc, rules, now_ms).await
            };
            match applied.await {
                Err(Error::NoBucket(_)) => {}
                result => {
                    let what = || format!("lifecycle rules of bucket '{}'", info.name);
                    report.expired += report.note(what, result).unwrap_or(0);
                }
            }
        }
        Ok(())
    }

    /// Rules fall due at midnight, so one pass a day is enough unless they change.
    async fn apply_rules(
        &self,
        bucket: &Bucket,
        gc: Gc,
        rules: RulesReader,
        now_ms: u64,
    ) -> Result<u64> {
        let Some(document) = self.document(&bucket.record, LIFECYCLE).await? else { return Ok(0) };
        let calendar = Calendar { now_ms, day: gc.day };
        let today = calendar.now_ms / DAY.as_millis() as u64;
        let (first, mark) =
            (bucket.tree.range(0), format!("{today} {:x}", fnv1a64(document.as_bytes())));
        let seen = found(first.run(nacre_client::ObjectRequest::new().get_xattrs()).await)?;
        let Some(seen) = seen else { return Ok(0) };
        let is_done =
            seen.pairs(0)?.0.iter().any(|(name, value)| name == APPLIED && *value == mark);
        if is_done && !gc.repeats_lifecycle {
            return Ok(0);
        }
        let expired =
            bucket.apply_lifecycle(&rules(&document).map_err(Error::Gone)?, calendar).await?;
        if !is_done {
            // `stat` fails if the bucket was removed meanwhile, so this does not create the range again.
            let note = nacre_client::ObjectRequest::new().stat().set_xattr(APPLIED, mark);
            unless_full(found(first.run(note).await).map(drop).map_err(Error::from))?;
        }
        Ok(expired)
    }
}
