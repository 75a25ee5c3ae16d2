//! A bucket's change log over all its ranges, and the destinations of replication. All of it needs
//! level 3.

use crate::buckets::ATTEMPTS_MAX;
use crate::error::found;
use crate::{Bucket, Error, Result, Store};
use bytes::Bytes;
use nacre_client::Object;
use nacre_index::{
    Acknowledge, Amend, AmendReplica, Enqueue, GetLogged, LogEntry, Logged, ReadLog, Stored,
    SwitchLog,
};
use nacre_types::Feature;
use std::time::Duration;

/// The name of the replication rules among a bucket's settings. The log is on while they exist.
pub const REPLICATION: &str = "replication";
/// A move that is under way gets this long to finish by itself.
pub(crate) const MOVE_PAUSE: Duration = Duration::from_millis(200);
const ACCOUNTS_BYTES_MAX: u64 = 64 << 10;

/// One pass over the log. It follows keys, so it misses no entry while ranges split or merge.
#[non_exhaustive]
pub struct LogReader {
    bucket: Bucket,
    after: Option<(Bytes, u64)>,
    /// The log was on in all ranges so far.
    pub is_on: bool,
}

impl LogReader {
    /// The next entries, which may be none, or `None` at the end.
    pub async fn next(&mut self) -> Result<Option<Vec<LogEntry>>> {
        let Some((key, order)) = &self.after else { return Ok(None) };
        let page = self.bucket.ask(key, ReadLog::new(key.clone(), *order)).await?;
        self.is_on &= page.is_on;
        self.after = match page.entries.last().filter(|_| page.more) {
            Some(last) => Some((last.key.clone(), last.order)),
            None => (!page.high.is_empty()).then_some((page.high, 0)),
        };
        Ok(Some(page.entries))
    }
}

impl Bucket {
    /// Reads the entries by key, and the oldest version of each key first.
    pub fn read_log(&self) -> LogReader {
        LogReader { bucket: self.clone(), after: Some((Bytes::new(), 0)), is_on: true }
    }

    /// Turns the log on or off, as the bucket's settings now require.
    pub async fn sync_log(&self) -> Result<()> {
        let mut applied = None;
        for _ in 0..ATTEMPTS_MAX {
            let is_on = self.reread().await?.record.setting(REPLICATION).is_some();
            if applied.replace(is_on) == Some(is_on) {
                return Ok(());
            }
            let mut from = self.switch_range(Bytes::new(), is_on).await?;
            while !from.is_empty() {
                from = self.switch_range(from, is_on).await?;
            }
        }
        Err(Error::busy(&format!("bucket '{}'", self.name)))
    }

    /// Finishes an interrupted deletion of the rules. A log without a reader would block expiry.
    pub(crate) async fn stop_unread_log(&self) -> Result<()> {
        let map = self.store.pool().cluster().osdmap().await?;
        if !map.has(Feature::BucketReplication) || self.record.setting(REPLICATION).is_some() {
            return Ok(());
        }
        let mut from = Bytes::new();
        loop {
            let page = self.ask(&from, ReadLog::new(from.clone(), 0)).await?;
            if page.is_on {
                return self.sync_log().await;
            } else if page.high.is_empty() {
                return Ok(());
            }
            from = page.high;
        }
    }

    /// Returns where the range ends.
    async fn switch_range(&self, key: Bytes, is_on: bool) -> Result<Bytes> {
        for _ in 0..ATTEMPTS_MAX {
            let (range, page) = self.tree.ask_range(&key, ReadLog::new(key.clone(), 0)).await?;
            if page.is_on == is_on {
                return Ok(page.high);
            }
            match self.ask(&key, SwitchLog::new(key.clone(), page.high.clone(), is_on)).await {
                Err(error) if error.is_race() => {
                    self.store.pool().cluster().sleep(MOVE_PAUSE).await;
                    self.tree.tend(range, &self.tree.header(range).await?).await?;
                }
                result => return result.map(|_| page.high),
            }
        }
        Err(Error::busy(&format!("bucket '{}'", self.name)))
    }

    /// See [`GetLogged`].
    pub async fn logged(&self, key: &Bytes, order: u64) -> Result<Logged> {
        self.ask(key, GetLogged::new(key.clone(), order)).await
    }

    /// See [`Enqueue`].
    pub async fn enqueue(&self, key: &Bytes, order: u64) -> Result<()> {
        self.ask(key, Enqueue::new(key.clone(), order)).await.map(drop)
    }

    /// See [`Acknowledge`].
    pub async fn acknowledge(&self, entry: &LogEntry, copy: String) -> Result<()> {
        self.ask(&entry.key, Acknowledge::new(entry.clone(), copy)).await.map(drop)
    }

    /// See [`AmendReplica`].
    pub async fn amend_replica(&self, amend: Amend) -> Result<Stored> {
        self.ask(&amend.key.clone(), AmendReplica::new(amend)).await
    }
}

impl Store {
    /// The object that lists the accounts of a destination, one in each line. Gateways read it,
    /// because they may not read the job that it is copied from.
    pub fn destination(&self, name: &str) -> Object {
        self.shared.meta.object(format!("destination.{name}"))
    }

    /// The accounts that may replicate to a destination.
    pub async fn destination_users(&self, name: &str) -> Result<Vec<String>> {
        let bytes = found(self.destination(name).read(0, ACCOUNTS_BYTES_MAX).await)?;
        Ok(String::from_utf8_lossy(&bytes.unwrap_or_default()).lines().map(String::from).collect())
    }
}
