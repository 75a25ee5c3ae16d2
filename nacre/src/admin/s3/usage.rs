//! `nacre s3 usage`.

use super::open;
use super::quotas::{account, with_sizes};
use crate::admin::Context;
use crate::output;
use clap::Args;
use nacre_bucket::{DAY, Error, QuotaSubject};
use nacre_client::Cluster;
use nacre_console::times;
use serde_json::{Value, json};

#[derive(Args)]
pub struct UsageArgs {
    /// Show only the buckets and the requests of this account.
    #[arg(long = "account", visible_alias = "user", value_name = "ACCOUNT")]
    user: Option<String>,
    /// Count the requests of this many days in UTC, today included. Also takes a duration of
    /// whole days, such as 2w.
    #[arg(long, default_value_t = 30, value_name = "DURATION", value_parser = days)]
    days: u64,
}

fn days(text: &str) -> Result<u64, String> {
    match times::count(&times::with_unit(text, Some(times::DAYS)), times::DAYS)? {
        days @ 1..=366 => Ok(days),
        _ => Err("it must be from 1 to 366 days".into()),
    }
}

impl UsageArgs {
    pub fn run(self, context: &Context, pool: &str) -> anyhow::Result<()> {
        context.with_cluster(async |cluster: Cluster| {
            let store = open(&cluster, pool).await?;
            if let Some(user) = &self.user {
                account(&store, user.clone()).await?;
            }
            let mut storage = Vec::new();
            let (buckets, _) = store.buckets(self.user.as_deref(), "", "", usize::MAX).await?;
            let bar = output::progress::items(buckets.len() as u64, "usage", "buckets");
            for info in bar.wrap_iter(buckets.into_iter()) {
                let used = async {
                    store
                        .usage(&QuotaSubject::Bucket(Box::new(store.bucket(&info.name).await?)))
                        .await
                };
                let used = match used.await {
                    Err(Error::NoBucket(_)) => continue,
                    used => used?,
                };
                storage.push(json!({
                    "owner": info.owner,
                    "bucket": info.name,
                    "bytes": used.bytes,
                    "objects": used.objects,
                }));
            }
            let today = cluster.wall_ms() / 1000 / DAY.as_secs();
            let rows =
                store.traffic(today.saturating_sub(self.days - 1)..=today).await?.into_iter();
            let rows =
                rows.filter(|row| self.user.as_ref().is_none_or(|user| *user == row.account));
            let traffic: Value = rows
                .map(|row| {
                    json!({
                        "user": row.account,
                        "bucket": row.bucket,
                        "requests": row.traffic.requests,
                        "errors": row.traffic.errors,
                        "received_bytes": row.traffic.received_bytes,
                        "sent_bytes": row.traffic.sent_bytes,
                    })
                })
                .collect();
            output::print(
                context.format,
                &json!({ "storage": storage, "traffic": traffic }),
                |all| {
                    let storage = [
                        ("OWNER", "owner"),
                        ("BUCKET", "bucket"),
                        ("SIZE", "bytes"),
                        ("OBJECTS", "objects"),
                    ];
                    let traffic = [
                        ("USER", "user"),
                        ("BUCKET", "bucket"),
                        ("REQUESTS", "requests"),
                        ("ERRORS", "errors"),
                        ("RECEIVED", "received_bytes"),
                        ("SENT", "sent_bytes"),
                    ];
                    format!(
                        "{}\n\n{}",
                        with_sizes(&all["storage"], &storage),
                        with_sizes(&all["traffic"], &traffic)
                    )
                },
            );
            Ok(())
        })
    }
}
