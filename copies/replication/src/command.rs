//! `nacre s3 replication`.

use crate::check::{Comparison, Status};
use crate::listing::Items;
use crate::run::{Spec, connect, open};
use anyhow::{Context as _, Result, ensure};
use clap::{Args, Subcommand};
use nacre_admin::job::{Add, Id, Kind, Ls, LsRemotes, Remote, Rm, RmRemote};
use nacre_bucket::{Bucket, Store};
use nacre_client::Cluster;
use nacre_console::{Context, output, times};
use nacre_index::Listing;
use nacre_s3::replication::Rules;
use nacre_s3_client::{AccessArgs, Client, Request};
use serde_json::{Value, json};

#[derive(Subcommand)]
pub enum ReplicationCommand {
    /// Add or replace a destination: another S3 store that accounts may replicate buckets to.
    Add(AddArgs),
    /// List the destinations.
    Ls,
    /// Remove a destination and its job. Refused while a bucket's rules name it.
    Rm {
        /// Destination name.
        #[arg(value_parser = id)]
        name: Id,
        /// Also delete the replication rules of those buckets. Pending changes are not sent.
        #[arg(long)]
        delete_rules: bool,
    },
    /// Show how many changes each replicated bucket has yet to send.
    Status,
    /// Fail unless nothing is pending, and the destination has the same current objects.
    Check(Selection),
    /// Send all versions again, including replicas, to a destination that has lost them.
    Resync(Selection),
}

#[derive(Args)]
pub struct AddArgs {
    /// Destination name. Rules refer to it with the role `arn:aws:iam:::role/NAME`.
    #[arg(value_parser = id)]
    name: Id,
    /// URL of the other store, without a bucket.
    endpoint: String,
    /// Account that may write wherever the store's key can; repeat for more.
    #[arg(long = "account", visible_alias = "user", value_name = "ACCOUNT", required = true)]
    user: Vec<String>,
    /// How often to send changes.
    #[arg(long, default_value = "10s", value_name = "DURATION", value_parser = times::seconds)]
    every: u64,
    #[command(flatten)]
    access: AccessArgs,
}

#[derive(Args)]
pub struct Selection {
    /// Bucket, as BUCKET or POOL/BUCKET.
    bucket: String,
    /// Only the keys that begin with this.
    #[arg(long)]
    prefix: Option<String>,
}

fn id(name: &str) -> Result<Id, String> {
    format!("{}/{name}", Kind::Replication).parse()
}

async fn replicated(store: &Store) -> Result<Vec<(Bucket, Rules)>> {
    let mut found = Vec::new();
    for listed in store.buckets(None, "", "", usize::MAX).await?.0 {
        let bucket = match store.bucket(&listed.name).await {
            Err(nacre_bucket::Error::NoBucket(_)) => continue,
            bucket => bucket?,
        };
        found.extend(Rules::of(&bucket).await?.map(|rules| (bucket, rules)));
    }
    Ok(found)
}

/// Whether the job exists. Names are shared by all pools, so it refuses that of another pool.
async fn has_job(store: &Store, id: &Id) -> Result<bool> {
    let jobs = store.pool().cluster().ask(&Ls::default()).await?;
    let Some(job) = jobs.iter().find(|job| *job.rules.id == *id) else { return Ok(false) };
    let pool = Spec::of(job)?.pool;
    ensure!(pool == store.pool().name(), "the job {id} belongs to pool '{pool}': see --pool");
    Ok(true)
}

impl ReplicationCommand {
    pub fn run(self, context: &Context, pool: &str) -> Result<()> {
        context.with_cluster(async |cluster: Cluster| {
            let store = open(&cluster, pool).await?;
            match self {
                Self::Add(args) => args.run(context, &store).await,
                Self::Ls => list(context, &cluster).await,
                Self::Rm { name, delete_rules } => remove(&store, name, delete_rules).await,
                Self::Status => status(context, &store).await,
                Self::Check(selection) => selection.check(context, &store).await,
                Self::Resync(selection) => selection.resync(context, &store).await,
            }
        })
    }
}

impl AddArgs {
    async fn run(self, context: &Context, store: &Store) -> Result<()> {
        let (cluster, id) = (store.pool().cluster(), self.name);
        has_job(store, &id).await?;
        for user in &self.user {
            ensure!(store.has_user(user).await?, "there is no account '{user}'");
        }
        let config = self.access.config(&self.endpoint)?;
        match Client::new(&config)?.send(&Request::new("GET", "", "")).await {
            // The key is valid, and need not list buckets.
            Err(error) if error.code() == "AccessDenied" => {}
            reply => drop(reply?.xml("ListAllMyBucketsResult")?),
        }
        let spec = Spec { pool: store.pool().name().into(), users: self.user };
        let secret = serde_json::to_string(&config)?;
        cluster.ask(&Remote::new(id.clone(), config.endpoint, secret)).await?;
        let job = Add::new(id.clone(), Some(id.clone()), serde_json::to_string(&spec)?, self.every);
        cluster.ask(&job).await?;
        spec.publish(store, &id.name).await?;
        let role = format!("arn:aws:iam:::role/{}", id.name);
        output::print(context.format, &json!({ "job": id.to_string(), "role": role }), |_| {
            format!("Added the job {id}. Replication rules name it with the role {role}")
        });
        Ok(())
    }
}

async fn list(context: &Context, cluster: &Cluster) -> Result<()> {
    let (jobs, mut list) = (cluster.ask(&Ls::default()).await?, Vec::new());
    let remotes = cluster.ask(&LsRemotes::default()).await?;
    for remote in remotes.iter().filter(|remote| remote.id.kind == Kind::Replication) {
        let spec = jobs.iter().find(|job| *job.rules.id == *remote.id).map(Spec::of).transpose()?;
        let (pool, users) = spec.map(|spec| (spec.pool, spec.users)).unzip();
        let (name, endpoint) = (&remote.id.name, &remote.address);
        list.push(json!({ "name": name, "endpoint": endpoint, "pool": pool, "users": users }));
    }
    let columns =
        [("NAME", "name"), ("ENDPOINT", "endpoint"), ("POOL", "pool"), ("USERS", "users")];
    output::print(context.format, &Value::Array(list), |list| output::rows(list, &columns));
    Ok(())
}

async fn remove(store: &Store, id: Id, delete_rules: bool) -> Result<()> {
    let (cluster, has_job) = (store.pool().cluster(), has_job(store, &id).await?);
    for (bucket, _) in replicated(store).await?.iter().filter(|it| it.1.destination == id.name) {
        ensure!(delete_rules, "bucket '{}' replicates to it: add --delete-rules", bucket.name);
        let edit = |record: &mut nacre_bucket::BucketRecord| {
            record.set(nacre_bucket::REPLICATION, None);
            true
        };
        bucket.change(edit).await?;
        bucket.sync_log().await?;
    }
    if has_job {
        cluster.ask(&Rm::new(id.clone())).await?;
    }
    if !store.destination_users(&id.name).await?.is_empty() {
        store.destination(&id.name).remove().await?;
    }
    Ok(cluster.ask(&RmRemote::new(id)).await?)
}

async fn status(context: &Context, store: &Store) -> Result<()> {
    let mut list = Vec::new();
    for (bucket, rules) in replicated(store).await? {
        list.push(Status::of(&bucket, &rules).await?);
    }
    let columns = [
        ("BUCKET", "bucket"),
        ("DESTINATION", "destination"),
        ("TO BUCKET", "destination_bucket"),
        ("PENDING", "pending"),
        ("FAILED", "failed"),
        ("LAG (s)", "lag_seconds"),
        ("SCANNING", "scanning"),
    ];
    output::print(context.format, &json!(list), |list| output::rows(list, &columns));
    Ok(())
}

impl Selection {
    async fn open(&self, store: &Store) -> Result<(Bucket, Rules, &str)> {
        let bucket = store.bucket(&self.bucket).await?;
        let rules = Rules::of(&bucket).await?.context("the bucket has no replication rules")?;
        Ok((bucket, rules, self.prefix.as_deref().unwrap_or_default()))
    }

    async fn check(self, context: &Context, store: &Store) -> Result<()> {
        let (bucket, rules, prefix) = self.open(store).await?;
        let progress = output::progress::waiting("comparing");
        Status::of(&bucket, &rules).await?.require_idle()?;
        let client = connect(store.pool().cluster(), &rules.destination).await?;
        let found = Comparison::of(&client, &bucket, &rules, prefix).await?;
        Status::of(&bucket, &rules).await?.require_idle()?;
        drop(progress);
        output::print(context.format, &json!(found), |_| {
            let lines = found.differences.lines("different");
            format!("{lines}Nothing is pending, and {} objects are equal.", found.equal)
        });
        ensure!(found.differences.count == 0, "{} objects differ", found.differences.count);
        Ok(())
    }

    async fn resync(self, context: &Context, store: &Store) -> Result<()> {
        let (bucket, _, prefix) = self.open(store).await?;
        let progress = output::progress::waiting("queueing versions");
        bucket.sync_log().await?;
        let (mut items, mut count) = (Items::new(&bucket, Listing::Versions, prefix, ""), 0_u64);
        while let Some(item) = items.next().await? {
            bucket.enqueue(&item.name, item.order).await?;
            count += 1;
        }
        drop(progress);
        output::print(context.format, &json!({ "queued": count }), |_| {
            format!("Queued {count} versions. See `nacre s3 replication status`.")
        });
        Ok(())
    }
}
