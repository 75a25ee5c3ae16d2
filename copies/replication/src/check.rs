//! How far a bucket's destination is behind, and whether both show the same objects.

use crate::listing::{Findings, Items, text};
use anyhow::Result;
use nacre_bucket::Bucket;
use nacre_index::{Item, Listing};
use nacre_s3::replication::{BACKFILL, Rules};
use nacre_s3_client::{Client, Entry, Request};

#[derive(Default, serde::Serialize)]
pub struct Status {
    bucket: String,
    destination: String,
    destination_bucket: String,
    /// It includes those that failed.
    pending: u64,
    failed: u64,
    lag_seconds: u64,
    /// Existing objects are still to be added to the log.
    scanning: bool,
}

impl Status {
    pub async fn of(bucket: &Bucket, rules: &Rules) -> Result<Status> {
        let mut status = Status {
            bucket: bucket.name.clone(),
            destination: rules.destination.clone(),
            destination_bucket: rules.bucket.clone(),
            scanning: bucket.record.setting(BACKFILL).is_some(),
            ..Status::default()
        };
        let (mut log, now_ms) = (bucket.read_log(), bucket.store().pool().cluster().wall_ms());
        while let Some(entries) = log.next().await? {
            for entry in entries {
                let age = now_ms.saturating_sub(entry.since_ms) / 1000;
                status.lag_seconds = status.lag_seconds.max(age);
                status.pending += 1;
                status.failed += u64::from(entry.failed);
            }
        }
        Ok(status)
    }

    pub fn require_idle(&self) -> Result<()> {
        let advice =
            format!("stop the writers, and run `nacre job run replication/{}`", self.destination);
        anyhow::ensure!(self.pending == 0, "{} changes are pending: {advice}", self.pending);
        anyhow::ensure!(!self.scanning, "existing objects are pending: {advice}");
        Ok(())
    }
}

#[derive(Default, serde::Serialize)]
pub struct Comparison {
    pub equal: u64,
    pub differences: Findings,
}

impl Comparison {
    /// Compares the current objects on both sides, also those that no rule covers.
    pub async fn of(client: &Client, bucket: &Bucket, rules: &Rules, prefix: &str) -> Result<Self> {
        let (mut found, mut token) = (Comparison::default(), None::<String>);
        let mut items = Items::new(bucket, Listing::Objects, prefix, "");
        loop {
            let page = client.list(&rules.bucket, prefix, token.as_deref()).await?;
            for entry in page.entries {
                let key = entry.key.as_bytes();
                while let Some(item) = items.next_if(|own| own < key).await? {
                    found.differs(&item.name, "is missing");
                }
                match items.next_if(|own| own == key).await? {
                    None => found.differs(key, "exists only"),
                    Some(item) if is_same(client, bucket, rules, &item, &entry).await? => {
                        found.equal += 1
                    }
                    Some(_) => found.differs(key, "has other content"),
                }
            }
            token = page.next;
            if token.is_none() {
                break;
            }
        }
        while let Some(item) = items.next().await? {
            found.differs(&item.name, "is missing");
        }
        Ok(found)
    }

    fn differs(&mut self, key: &[u8], how: &str) {
        self.differences.add(format!("{:?} {how} at the destination", text(key)));
    }
}

async fn is_same(
    client: &Client,
    bucket: &Bucket,
    rules: &Rules,
    item: &Item,
    entry: &Entry,
) -> Result<bool> {
    if item.size != entry.size || item.etag == entry.etag {
        return Ok(item.size == entry.size);
    }
    // Other stores give an encrypted object an ETag that does not follow from its content.
    let logged = bucket.logged(&item.name, item.order).await?;
    let Some(id) = rules.copy_id(&logged) else { return Ok(false) };
    let head = client.send(&Request::new("HEAD", &rules.bucket, &entry.key)).await?;
    Ok(head.header("x-amz-version-id") == Some(id))
}
