//! `nacre s3 bucket` and `nacre s3 gc`.

use super::open;
use crate::admin::Context;
use crate::output;
use clap::{Args, Subcommand};
use nacre_client::Cluster;
use serde_json::{Value, json};
use std::time::Duration;

/// Readers of what was deleted or replaced have at least that long.
pub const AGED: Duration = Duration::from_secs(900);

#[derive(Subcommand)]
pub enum BucketCommand {
    /// List buckets and their owners.
    Ls {
        /// List only the buckets of this account.
        #[arg(long)]
        user: Option<String>,
    },
    /// Delete an empty bucket.
    Rm {
        /// Bucket name.
        bucket: String,
    },
}

#[derive(Args)]
pub struct GcArgs {
    /// Also free objects that were deleted in the last 15 minutes. Downloads of them that are in
    /// progress fail.
    #[arg(long)]
    now: bool,
}

impl BucketCommand {
    pub fn run(self, context: &Context, pool: &str) -> anyhow::Result<()> {
        context.with_cluster(async |cluster: Cluster| {
            let store = open(&cluster, pool).await?;
            match self {
                BucketCommand::Ls { user } => {
                    let (buckets, _) = store.buckets(user.as_deref(), "", "", usize::MAX).await?;
                    let buckets = buckets.into_iter().map(|bucket| {
                        json!({
                            "bucket": bucket.name,
                            "owner": bucket.owner,
                            "created_ms": bucket.created_ms,
                        })
                    });
                    let list = Value::Array(buckets.collect());
                    output::print(context.format, &list, |list| {
                        output::rows(list, &[("BUCKET", "bucket"), ("OWNER", "owner")])
                    });
                }
                BucketCommand::Rm { bucket } => store.remove_bucket(&bucket).await?,
            }
            Ok(())
        })
    }
}

impl GcArgs {
    pub fn run(self, context: &Context, pool: &str) -> anyhow::Result<()> {
        context.with_cluster(async |cluster: Cluster| {
            let store = open(&cluster, pool).await?;
            let walked = store.walk(if self.now { Duration::ZERO } else { AGED }).await?;
            let found = json!({
                "buckets": walked.buckets,
                "ranges": walked.ranges,
                "removed": walked.blobs,
            });
            output::print(context.format, &found, |_| {
                format!("looked at {} buckets, removed {} blobs", walked.buckets, walked.blobs)
            });
            Ok(())
        })
    }
}
