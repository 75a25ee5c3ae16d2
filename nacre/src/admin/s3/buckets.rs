//! `nacre s3 bucket`, `nacre s3 gc` and `nacre s3 status`.

use super::open;
use crate::admin::Context;
use crate::output::{self, progress};
use clap::{Args, Subcommand};
use nacre_bucket::Gc;
use nacre_client::Cluster;
use nacre_servers::s3::{AGED, GC};
use serde_json::{Value, json};
use std::time::Duration;

#[derive(Subcommand)]
pub enum BucketCommand {
    /// List buckets and their owners.
    Ls {
        /// List only the buckets of this account.
        #[arg(long = "account", visible_alias = "user", value_name = "ACCOUNT")]
        user: Option<String>,
    },
    /// Give a bucket, and its owner's objects in it, to another account.
    ///
    /// Its notifications end. A replicated bucket is refused.
    Chown {
        /// Bucket, as BUCKET or POOL/BUCKET.
        bucket: String,
        /// The new owner's account.
        #[arg(value_name = "ACCOUNT")]
        user: String,
        /// Keep the bucket's policy, ACL and lifecycle rules, which may grant access to the former
        /// owner or delete the new one's objects.
        #[arg(long)]
        keep_settings: bool,
    },
    /// Delete an empty bucket.
    Rm {
        /// Bucket, as BUCKET or POOL/BUCKET.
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
                BucketCommand::Chown { bucket, user, keep_settings } => {
                    let bucket = store.bucket(&bucket).await?;
                    nacre_s3::teams::require_level(&store).await?;
                    anyhow::ensure!(
                        bucket.record.setting(nacre_bucket::REPLICATION).is_none(),
                        "the bucket is replicated for its present owner: delete those rules first"
                    );
                    let record = &bucket.record;
                    let mut grants = record.acl.iter().flat_map(|acl| &acl.grants);
                    let settings = [
                        ("a policy", record.setting("policy").is_some()),
                        ("an ACL for others", grants.any(|grant| grant.user != record.owner)),
                        ("lifecycle rules", record.setting(nacre_bucket::LIFECYCLE).is_some()),
                    ];
                    let kept = Vec::from_iter(settings.iter().filter(|it| it.1).map(|it| it.0));
                    anyhow::ensure!(
                        keep_settings || kept.is_empty(),
                        "the bucket has {}, which would also apply to '{user}': review that, and \
                         add --keep-settings",
                        kept.join(" and ")
                    );
                    let reader = bucket.read_events().await?;
                    if reader.is_some_and(|it| it.subscription.kinds != 0)
                        && bucket.record.owner != user
                    {
                        eprintln!(
                            "warning: the bucket's notifications end: '{user}' can set new ones"
                        );
                    }
                    bucket.set_owner(&super::quotas::account(&store, user).await?).await?;
                }
                BucketCommand::Rm { bucket } => {
                    let _progress = progress::waiting("removing the bucket");
                    store.remove_bucket(&bucket).await?;
                }
            }
            Ok(())
        })
    }
}

impl GcArgs {
    pub fn run(self, context: &Context, pool: &str) -> anyhow::Result<()> {
        context.with_cluster(async |cluster: Cluster| {
            let store = open(&cluster, pool).await?;
            let aged = if self.now { Duration::ZERO } else { AGED };
            let bar = progress::fraction("gc");
            let show = |share| progress::set_fraction(&bar, share);
            let gc = Gc { aged, repeats_lifecycle: true, ..GC };
            let report = store.collect_with_progress(gc, &show).await?;
            drop(bar);
            let (walked, expired) = (&report.walked, report.expired);
            let failures: Vec<String> =
                report.failures.iter().map(|(what, error)| format!("{what}: {error}")).collect();
            let found = json!({
                "buckets": walked.buckets,
                "ranges": walked.ranges,
                "removed": walked.blobs,
                "expired": expired,
                "failures": failures,
            });
            output::print(context.format, &found, |_| {
                let rules = if expired > 0 {
                    format!("; lifecycle rules expired {expired} items")
                } else {
                    String::new()
                };
                format!(
                    "looked at {} buckets, removed {} blobs{rules}",
                    walked.buckets, walked.blobs
                )
            });
            anyhow::ensure!(
                failures.is_empty(),
                "garbage collection failed for {}",
                failures.join("; ")
            );
            Ok(())
        })
    }
}

pub fn status(context: &Context, pool: &str) -> anyhow::Result<()> {
    context.with_cluster(async |cluster: Cluster| {
        let status = open(&cluster, pool).await?.gc_status().await?;
        let [last, complete] =
            [status.finished_ms, status.complete_ms].map(|at_ms| (at_ms > 0).then_some(at_ms));
        let found = json!({
            "gc_finished_ms": last,
            "gc_complete_ms": complete,
            "gc_failures": status.failures,
            "near_quota": status.near_quota,
            "many_versions": status.many_versions,
        });
        output::print(context.format, &found, |_| {
            let age = |at_ms: Option<u64>| {
                at_ms.map_or("never".into(), |at_ms| {
                    format!("{} s ago", cluster.wall_ms().saturating_sub(at_ms) / 1000)
                })
            };
            let mut lines = vec![
                format!("last garbage collection: {}", age(last)),
                format!("last one without failures: {}", age(complete)),
            ];
            for (label, items) in [
                ("failed", &status.failures),
                ("near its quota", &status.near_quota),
                ("too many versions", &status.many_versions),
            ] {
                lines.extend(
                    items.iter().map(|item| format!("{label}: {}", output::harmless(item))),
                );
            }
            lines.join("\n")
        });
        Ok(())
    })
}
