//! Counters of requests and bytes, by day, account and bucket.
//!
//! Each gateway process writes its own running totals to the omap of `traffic.DAY`, so a write that
//! is repeated counts nothing twice. A reader adds them up.

use crate::error::found;
use crate::{Result, Store};
use prost::Message as _;
use std::collections::BTreeMap;

/// Days for which counters are kept.
const DAYS_KEPT: u64 = 400;
const ROWS_PER_WRITE: usize = 500;

/// What was served.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct Traffic {
    #[prost(uint64, tag = "1")]
    pub requests: u64,
    /// Requests with a status of 400 or above.
    #[prost(uint64, tag = "2")]
    pub errors: u64,
    #[prost(uint64, tag = "3")]
    pub received_bytes: u64,
    #[prost(uint64, tag = "4")]
    pub sent_bytes: u64,
}

impl Traffic {
    /// Adds `other` to each counter.
    pub fn add(&mut self, other: Traffic) {
        self.requests = self.requests.saturating_add(other.requests);
        self.errors = self.errors.saturating_add(other.errors);
        self.received_bytes = self.received_bytes.saturating_add(other.received_bytes);
        self.sent_bytes = self.sent_bytes.saturating_add(other.sent_bytes);
    }
}

/// The traffic of one account on one bucket.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct TrafficRow {
    /// Who signed the requests, or [`crate::ANONYMOUS`].
    pub account: String,
    /// Empty for requests that reached no bucket.
    pub bucket: String,
    pub traffic: Traffic,
}

impl Store {
    fn traffic_object(&self, day: u64) -> nacre_client::Object {
        self.shared.meta.object(format!("traffic.{day}"))
    }

    /// Replaces the totals of the process `gateway` for a day, counted from 1970 in UTC.
    pub async fn put_traffic(&self, day: u64, gateway: &str, rows: &[TrafficRow]) -> Result<()> {
        for rows in rows.chunks(ROWS_PER_WRITE) {
            let pair = |row: &TrafficRow| {
                (format!("{}/{}/{gateway}", row.account, row.bucket), row.traffic.encode_to_vec())
            };
            self.traffic_object(day).omap_set(rows.iter().map(pair)).await?;
        }
        Ok(())
    }

    /// The traffic of those days, sorted by account and bucket.
    pub async fn traffic(&self, days: std::ops::RangeInclusive<u64>) -> Result<Vec<TrafficRow>> {
        let mut sums: BTreeMap<(String, String), Traffic> = BTreeMap::new();
        for day in days {
            for (key, value) in found(self.traffic_object(day).omap("").await)?.unwrap_or_default()
            {
                let key = String::from_utf8_lossy(&key);
                if let [account, bucket, _] = key.split('/').collect::<Vec<_>>()[..] {
                    let sum = sums.entry((account.into(), bucket.into())).or_default();
                    sum.add(Traffic::decode(value).unwrap_or_default());
                }
            }
        }
        let row = |((account, bucket), traffic)| TrafficRow { account, bucket, traffic };
        Ok(sums.into_iter().map(row).collect())
    }

    /// Removes the counters that have become too old between those two days.
    pub(crate) async fn expire_traffic(&self, before: u64, today: u64) -> Result<()> {
        for day in before.saturating_sub(DAYS_KEPT)..today.saturating_sub(DAYS_KEPT).min(before + 1)
        {
            found(self.traffic_object(day).remove().await)?;
        }
        Ok(())
    }
}
