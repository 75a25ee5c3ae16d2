//! Lifecycle rules: which versions, delete markers and uploads are due, and deleting them.
//!
//! A listing finds the candidates. The range checks each again when it deletes it (see
//! [`nacre_index::Expire`]), so nothing expires that has become current, locked or differently tagged.

use crate::{Bucket, Error, Result};
use bytes::Bytes;
use futures_util::future::join_all;
use nacre_index::{Expire, Expiring, Field, Item, List, Listing, Reason};
use std::time::Duration;

/// The name of the rules among a bucket's settings.
pub const LIFECYCLE: &str = "lifecycle";
/// The length of a day outside tests.
pub const DAY: Duration = Duration::from_secs(24 * 3600);
/// Deletions in flight. The bucket's settings are read again before each such batch.
const BATCH: usize = 16;

/// When a current object expires.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Expiry {
    Days(u32),
    /// Wall time in milliseconds.
    Date(u64),
}

/// One enabled rule.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct LifecycleRule {
    pub id: String,
    pub prefix: Bytes,
    /// An object must have all of them.
    pub tags: Vec<Field>,
    pub larger_than: Option<u64>,
    pub smaller_than: Option<u64>,
    pub expiry: Option<Expiry>,
    /// Remove a delete marker as soon as it hides nothing.
    pub removes_lone_markers: bool,
    /// Days from when a version became noncurrent to its removal.
    pub noncurrent_days: Option<u32>,
    /// So many of the newest noncurrent objects stay, whatever their age. At most 100.
    pub noncurrent_kept: u32,
    /// Days from the start of a multipart upload to its abort.
    pub abort_days: Option<u32>,
}

/// The time by which rules are applied.
#[derive(Clone, Copy, Debug)]
pub struct Calendar {
    pub now_ms: u64,
    /// [`DAY`], or less in tests.
    pub day: Duration,
}

impl Calendar {
    /// The time `days` after `from_ms`. As in S3, real days are rounded up to midnight UTC.
    pub fn after(self, from_ms: u64, days: u32) -> u64 {
        let day_ms = self.day.as_millis() as u64;
        let exact = from_ms.saturating_add(day_ms.saturating_mul(days.into()));
        if self.day == DAY { exact.div_ceil(day_ms).saturating_mul(day_ms) } else { exact }
    }

    /// When an object that was written at `modified_ms` expires.
    pub fn expiry_ms(self, expiry: Expiry, modified_ms: u64) -> u64 {
        match expiry {
            Expiry::Days(days) => self.after(modified_ms, days),
            Expiry::Date(at_ms) => at_ms,
        }
    }
}

impl LifecycleRule {
    /// Whether the filter matches an object, not counting tags.
    pub fn matches(&self, key: &[u8], size: u64) -> bool {
        key.starts_with(&self.prefix)
            && self.larger_than.is_none_or(|bound| size > bound)
            && self.smaller_than.is_none_or(|bound| size < bound)
    }

    /// Delete markers have neither size nor tags, so rules that filter by those skip them.
    fn matches_item(&self, item: &Item) -> bool {
        let is_plain = self.tags.is_empty() && self.larger_than.or(self.smaller_than).is_none();
        self.matches(&item.name, item.size) && (is_plain || !item.marker)
    }

    fn due(&self, item: &Item, key: &KeyState, calendar: Calendar) -> Option<Expire> {
        let is_expired = self
            .expiry
            .is_some_and(|expiry| calendar.expiry_ms(expiry, item.modified_ms) <= calendar.now_ms);
        let (expiring, newer) = match key.newer.is_empty() {
            true if item.marker => (is_expired || self.removes_lone_markers)
                .then_some((Expiring::LoneMarker, &[][..]))?,
            true => is_expired.then_some((Expiring::Current, &[][..]))?,
            false => {
                let is_old =
                    calendar.after(key.replaced_ms, self.noncurrent_days?) <= calendar.now_ms;
                let newer = key.newer.get(..=self.noncurrent_kept as usize)?;
                is_old.then_some((Expiring::Noncurrent, newer))?
            }
        };
        Some(Expire {
            key: item.name.clone(),
            order: item.order,
            expiring: expiring as i32,
            tags: self.tags.clone(),
            newer: newer.to_vec(),
            now_ms: calendar.now_ms,
            ..Expire::default()
        })
    }
}

/// What a listing has shown of one key so far.
#[derive(Default)]
struct KeyState {
    name: Bytes,
    /// Orders of the current version and of the first noncurrent objects.
    newer: Vec<u64>,
    /// When the last version that was listed was written, and so made the next one noncurrent.
    replaced_ms: u64,
    /// The removal of the current delete marker, which waits for the versions under it.
    marker: Option<Expire>,
}

impl KeyState {
    /// Takes the next item of the listing, and adds what is due.
    fn take(
        &mut self,
        item: &Item,
        rules: &[LifecycleRule],
        calendar: Calendar,
        due: &mut Vec<Expire>,
    ) {
        if item.name != self.name {
            due.extend(std::mem::take(self).marker);
            self.name = item.name.clone();
        }
        let matching = rules.iter().filter(|rule| rule.matches_item(item));
        let mut found: Vec<Expire> =
            matching.filter_map(|rule| rule.due(item, self, calendar)).collect();
        // What one rule keeps may expire by another, so the rule that keeps least goes first.
        found.sort_by_key(|expire| expire.newer.len());
        if let Some(at) = found.iter().position(|expire| expire.tags.is_empty()) {
            found = vec![found.swap_remove(at)];
        }
        if self.newer.is_empty() && item.marker {
            self.marker = found.pop();
        } else if found.is_empty() {
            self.marker = None;
        }
        due.extend(found);
        if self.newer.is_empty() || !item.marker && self.newer.len() <= 100 {
            self.newer.push(item.order);
        }
        self.replaced_ms = item.modified_ms;
    }
}

/// The rules' prefixes, without those that another one covers.
fn prefixes<'a>(rules: impl Iterator<Item = &'a LifecycleRule>) -> Vec<Bytes> {
    let mut prefixes: Vec<Bytes> = rules.map(|rule| rule.prefix.clone()).collect();
    prefixes.sort();
    prefixes.dedup_by(|longer, shorter| longer.starts_with(shorter));
    prefixes
}

impl Bucket {
    /// Deletes what is due, and returns how many versions, markers and uploads that were. It stops
    /// early if the bucket's [`LIFECYCLE`] setting changes. The cluster must be at level 2.
    pub async fn apply_lifecycle(
        &self,
        rules: &[LifecycleRule],
        calendar: Calendar,
    ) -> Result<u64> {
        self.stop_unread_log().await?;
        let mut deleted = 0;
        let expires = |rule: &&LifecycleRule| {
            rule.expiry.is_some() || rule.noncurrent_days.is_some() || rule.removes_lone_markers
        };
        for prefix in prefixes(rules.iter().filter(expires)) {
            let mut list =
                List { listing: Listing::Versions as i32, prefix, max: 1000, ..List::default() };
            let (mut key, mut more) = (KeyState::default(), true);
            while more {
                let (page, mut due) = (self.list(list.clone()).await?, Vec::new());
                more = page.more;
                for item in page.items {
                    key.take(&item, rules, calendar, &mut due);
                    (list.after, list.after_order) = (item.name, item.order);
                }
                due.extend(key.marker.take_if(|_| !more));
                let (markers, versions): (Vec<_>, Vec<_>) = due
                    .into_iter()
                    .partition(|expire| expire.expiring == Expiring::LoneMarker as i32);
                for batch in versions.chunks(BATCH).chain(markers.chunks(BATCH)) {
                    let Some(bucket) = self.with_same_rules().await? else { return Ok(deleted) };
                    for expired in join_all(batch.iter().map(|expire| bucket.expire(expire))).await
                    {
                        deleted += u64::from(expired?);
                    }
                }
            }
        }
        Ok(deleted + self.abort_old_uploads(rules, calendar).await?)
    }

    /// The bucket as it is now, unless it or its rules have been replaced.
    async fn with_same_rules(&self) -> Result<Option<Bucket>> {
        let now = match self.store.bucket(&self.name).await {
            Err(Error::NoBucket(_)) => return Ok(None),
            result => result?,
        };
        let is_same = now.record.id == self.record.id
            && now.record.setting(LIFECYCLE) == self.record.setting(LIFECYCLE);
        Ok(is_same.then_some(now))
    }

    async fn expire(&self, expire: &Expire) -> Result<bool> {
        let (versioning, owner) = (self.record.versioning, self.record.owner.clone());
        match self.ask(&expire.key, Expire { versioning, owner, ..expire.clone() }).await {
            Err(error) if error.is(Reason::ConditionFailed) || error.is(Reason::Locked) => {
                Ok(false)
            }
            result => result.map(|_| true),
        }
    }

    async fn abort_old_uploads(&self, rules: &[LifecycleRule], calendar: Calendar) -> Result<u64> {
        let is_due = |item: &Item| {
            let days = rules.iter().filter(|rule| item.name.starts_with(&rule.prefix));
            let days = days.filter_map(|rule| rule.abort_days).min();
            days.is_some_and(|days| calendar.after(item.modified_ms, days) <= calendar.now_ms)
        };
        let mut aborted = 0;
        for prefix in prefixes(rules.iter().filter(|rule| rule.abort_days.is_some())) {
            let mut list =
                List { listing: Listing::Uploads as i32, prefix, max: 1000, ..List::default() };
            let mut more = true;
            while more {
                let page = self.list(list.clone()).await?;
                more = page.more;
                for item in page.items {
                    if is_due(&item) {
                        if self.with_same_rules().await?.is_none() {
                            return Ok(aborted);
                        }
                        match self.abort_upload(&item.name, &item.upload).await {
                            Err(error) if error.is(Reason::NoUpload) => {}
                            result => aborted += result.map(|()| 1)?,
                        }
                    }
                    (list.after, list.after_upload) = (item.name, item.upload);
                }
            }
        }
        Ok(aborted)
    }
}
