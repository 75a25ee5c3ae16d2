//! Counts what buckets and accounts store, for a gateway's metrics.

use nacre_bucket::{Error, Limits, QuotaSubject, Result, Store};
use nacre_index::Amount;
use nacre_metrics::{Samples, table};
use std::cell::RefCell;
use std::collections::BTreeMap;
use std::time::{Duration, Instant};

const PAUSE_MIN: Duration = Duration::from_secs(60);
/// A pause is at least this many times as long as the count before it.
const PAUSE_FACTOR: u32 = 50;
/// More would not fit into a report to the monitors.
const ROWS_MAX: [usize; 2] = [2000, 500];

struct Row {
    /// The account, and then the bucket.
    labels: Vec<String>,
    used: Amount,
    quota: Limits,
}

/// The rows of buckets, and those of accounts.
#[derive(Default)]
pub struct Usage(RefCell<[Vec<Row>; 2]>);

async fn count(store: &Store) -> Result<[Vec<Row>; 2]> {
    let (mut rows, mut sums) = ([Vec::new(), Vec::new()], BTreeMap::<String, Amount>::new());
    for info in store.buckets(None, "", "", usize::MAX).await?.0 {
        let counted = async {
            let subject = QuotaSubject::Bucket(store.bucket(&info.name).await?.into());
            Ok((store.usage(&subject).await?, store.quota(&subject).await?))
        };
        let (used, quota) = match counted.await {
            Err(Error::NoBucket(_)) => continue,
            counted => counted?,
        };
        sums.entry(info.owner.clone()).and_modify(|sum| *sum = sum.plus(used)).or_insert(used);
        rows[0].push(Row { labels: vec![info.owner, info.name], used, quota });
    }
    for user in store.users().await? {
        let quota = store.quota(&QuotaSubject::Account(user.name.clone())).await?;
        rows[1].push(Row {
            used: sums.remove(&user.name).unwrap_or_default(),
            labels: vec![user.name],
            quota,
        });
    }
    for (rows, most) in rows.iter_mut().zip(ROWS_MAX) {
        rows.sort_by_key(|row| std::cmp::Reverse(row.used.bytes));
        rows.truncate(most);
    }
    Ok(rows)
}

impl Usage {
    /// Never returns. After a failure it reports nothing, and not old values.
    pub async fn keep_current(&self, store: &Store) {
        loop {
            let began = Instant::now();
            let counted = count(store).await.ok();
            let pause = counted
                .as_ref()
                .map_or(PAUSE_MIN, |_| PAUSE_MIN.max(began.elapsed() * PAUSE_FACTOR));
            self.0.replace(counted.unwrap_or_default());
            tokio::time::sleep(pause).await;
        }
    }

    pub fn collect(&self, pool: &str, samples: &mut Samples) {
        let metrics = [
            [
                table::nacre_s3_bucket_bytes,
                table::nacre_s3_bucket_objects,
                table::nacre_s3_bucket_quota_bytes,
                table::nacre_s3_bucket_quota_objects,
            ],
            [
                table::nacre_s3_account_bytes,
                table::nacre_s3_account_objects,
                table::nacre_s3_account_quota_bytes,
                table::nacre_s3_account_quota_objects,
            ],
        ];
        for (rows, metrics) in self.0.borrow().iter().zip(metrics) {
            for Row { labels, used, quota } in rows {
                let labels =
                    Vec::from_iter([pool].into_iter().chain(labels.iter().map(String::as_str)));
                for (metric, value) in metrics.iter().zip([
                    Some(used.bytes),
                    Some(used.objects),
                    quota.bytes,
                    quota.objects,
                ]) {
                    value.inspect(|value| samples.add_u64(metric, &labels, *value));
                }
            }
        }
    }
}
