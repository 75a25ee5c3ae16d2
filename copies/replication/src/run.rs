//! One run of a destination's job: a pass over the change logs of the buckets that replicate to it.

use crate::listing::{Findings, Items, text};
use crate::send::Sender;
use anyhow::{Context as _, Result, ensure};
use futures_util::{TryStreamExt as _, stream};
use nacre_admin::job::{GetRemote, Id, Job, Kind, Outcome};
use nacre_bucket::{Bucket, BucketRecord, REPLICATION, Store};
use nacre_client::{Cluster, ErrorCode, Lease, LockRequest};
use nacre_console::Context;
use nacre_index::{Get, Item, Listing, LogEntry, Reason};
use nacre_s3::archive::Archive;
use nacre_s3::replication::{BACKFILL, Rules, is_replica};
use nacre_s3_client::Client;
use serde::{Deserialize, Serialize};
use std::cell::{Cell, RefCell};
use std::time::Duration;

/// Each transfer holds up to 6 MiB.
const BUCKETS_AT_ONCE: usize = 3;
const KEYS_AT_ONCE: usize = 8;
/// A killed run delays the next one by this.
const LEASE: Duration = Duration::from_secs(15);
const LEASE_POLL: Duration = Duration::from_millis(200);
const REPORT_PERIOD: Duration = Duration::from_secs(10);
/// The position among the existing versions is stored after so many.
const BACKFILL_BATCH: usize = 1000;

/// The settings of the job.
#[derive(Serialize, Deserialize)]
pub struct Spec {
    pub pool: String,
    pub users: Vec<String>,
}

impl Spec {
    pub fn of(job: &Job) -> Result<Spec> {
        serde_json::from_str(&job.rules.spec).context("the job's settings cannot be read")
    }

    /// Lets the gateways know which accounts may use the destination.
    pub async fn publish(&self, store: &Store, name: &str) -> Result<()> {
        if store.destination_users(name).await? != self.users {
            store.destination(name).write_full(self.users.join("\n")).await?;
        }
        Ok(())
    }
}

pub async fn open(cluster: &Cluster, pool: &str) -> Result<Store> {
    let store = Store::open(cluster.pool(pool).await?).await?;
    Archive::new(store.clone()).check_level()?;
    Ok(store)
}

pub async fn connect(cluster: &Cluster, name: &str) -> Result<Client> {
    let remote = cluster.ask(&GetRemote::new(Id::new(Kind::Replication, name))).await?;
    let config = serde_json::from_str(&remote.secret).ok();
    Ok(Client::new(&config.context("the destination cannot be read: add it again")?)?)
}

/// Whether the whole store has failed. One object that always fails must not hold up the others.
pub async fn is_outage(error: &anyhow::Error, client: &Client, bucket: &str) -> bool {
    error.downcast_ref().is_some_and(nacre_s3_client::Error::is_transient)
        && client.versioning(bucket).await.is_err_and(|error| error.is_transient())
}

pub struct Run {
    pub client: Client,
    pub archive: Archive,
    pub bytes: Cell<u64>,
    destination: String,
    /// Without it, overlapping runs would create duplicates in a store that assigns its own IDs.
    lease: Lease,
    examined: Cell<u64>,
    sent: Cell<u64>,
    problems: RefCell<Findings>,
}

pub fn run_job(context: &Context, job: &Job) -> Result<Outcome> {
    context.with_cluster(async |cluster: Cluster| {
        let (spec, name) = (Spec::of(job)?, &job.rules.id.name);
        let store = open(&cluster, &spec.pool).await?;
        spec.publish(&store, name).await?;
        let run = Run {
            client: connect(&cluster, name).await?,
            archive: Archive::for_tenants(store.clone()),
            bytes: Cell::new(0),
            destination: name.clone(),
            lease: lease(&store, name).await?,
            examined: Cell::new(0),
            sent: Cell::new(0),
            problems: RefCell::default(),
        };
        tokio::select! {
            result = run.all_buckets(&store, &spec) => result?,
            () = run.report_progress(&cluster, job) => {}
        }
        let mut outcome = Outcome::default();
        (outcome.summary, outcome.problems) = (run.summary(), run.problems.take().examples);
        outcome.point_ms = outcome.problems.is_empty().then_some(job.listed_ms);
        // It expires by itself.
        let _ = run.lease.unlock().await;
        Ok(outcome)
    })
}

async fn lease(store: &Store, name: &str) -> Result<Lease> {
    loop {
        let mut request = LockRequest::exclusive("run", "");
        request.duration = Some(LEASE);
        match store.destination(name).lease(request).await {
            Err(error) if error.code == ErrorCode::Busy => tokio::time::sleep(LEASE_POLL).await,
            lease => return Ok(lease?),
        }
    }
}

impl Run {
    fn summary(&self) -> String {
        format!("{} changes, {} MiB sent", self.sent.get(), self.bytes.get() >> 20)
    }

    async fn report_progress(&self, cluster: &Cluster, job: &Job) {
        loop {
            let before = (self.examined.get(), self.bytes.get());
            tokio::time::sleep(REPORT_PERIOD).await;
            if before != (self.examined.get(), self.bytes.get()) {
                // The copy can go on while the monitors elect a leader.
                let _ = cluster.ask(&job.progress_report(self.summary())).await;
            }
        }
    }

    async fn all_buckets(&self, store: &Store, spec: &Spec) -> Result<()> {
        let (buckets, _) = store.buckets(None, "", "", usize::MAX).await?;

        let replicate = |name| async move {
            if let Err(error) = self.bucket(store, spec, name).await
                && !matches!(error.downcast_ref(), Some(nacre_bucket::Error::NoBucket(_)))
            {
                self.problems.borrow_mut().add(format!("{name}: {error:#}"));
            }
            Ok(())
        };
        let names = stream::iter(buckets.iter().map(|bucket| Ok(bucket.name.as_str())));
        names.try_for_each_concurrent(BUCKETS_AT_ONCE, replicate).await
    }

    async fn bucket(&self, store: &Store, spec: &Spec, name: &str) -> Result<()> {
        loop {
            let bucket = store.bucket(name).await?;
            let rules =
                Rules::of(&bucket).await?.filter(|rules| rules.destination == self.destination);
            let Some(rules) = rules else { return Ok(()) };
            let owner = &bucket.record.owner;
            ensure!(
                spec.users.contains(owner),
                "'{owner}' may no longer use this destination: allow it, or delete the rules"
            );
            self.backfill(&bucket, &rules).await?;
            if self.drain(&Sender { run: self, bucket: &bucket, rules: &rules }).await? {
                return Ok(());
            }
        }
    }

    /// Adds the versions that are older than the rules to the log.
    async fn backfill(&self, bucket: &Bucket, rules: &Rules) -> Result<()> {
        let Some(after) = bucket.record.setting(BACKFILL) else { return Ok(()) };
        bucket.sync_log().await?;
        let mut items = Items::new(bucket, Listing::Versions, "", after);
        let mut position = Some(after.to_string());
        while let Some(stored) = position {
            let mut batch = Vec::new();
            while batch.len() < BACKFILL_BATCH
                && let Some(item) = items.next().await?
            {
                batch.push(item);
            }
            let enqueue = |item| self.enqueue_existing(bucket, rules, item);
            stream::iter(batch.iter().map(Ok))
                .try_for_each_concurrent(KEYS_AT_ONCE, enqueue)
                .await?;
            // The last key may have more versions.
            position = batch.last().map(|last| {
                let complete = batch.iter().rfind(|item| item.name != last.name);
                complete.map_or(stored.clone(), |item| text(&item.name))
            });
            let advance = |record: &mut BucketRecord| {
                let is_same = record.setting(BACKFILL) == Some(&stored);
                record.set(BACKFILL, position.clone());
                is_same && record.setting(REPLICATION) == bucket.record.setting(REPLICATION)
            };
            if !bucket.change(advance).await? {
                break;
            }
        }
        Ok(())
    }

    async fn enqueue_existing(&self, bucket: &Bucket, rules: &Rules, item: &Item) -> Result<()> {
        self.examined.update(|count| count + 1);
        let (key, order) = (&item.name, item.order);
        let get = Get { key: key.clone(), version: Some(order), head: true, condition: None };
        let version = match bucket.get(get).await {
            Err(error) if error.reason() == Some(Reason::NotFound) => return Ok(()),
            got => got?.version,
        };
        if rules.select(key, &version).is_some_and(|rule| rule.existing)
            && !is_replica(&version)
            && rules.copy_id(&bucket.logged(key, order).await?).is_none()
        {
            bucket.enqueue(key, order).await?;
        }
        Ok(())
    }

    /// Sends what the log has. Returns `false` if the pass has to begin again.
    async fn drain(&self, sender: &Sender<'_>) -> Result<bool> {
        let (bucket, target) = (sender.bucket, &sender.rules.bucket);
        let (mut log, mut is_checked) = (bucket.read_log(), false);
        while let Some(entries) = log.next().await? {
            if !log.is_on {
                bucket.sync_log().await?;
                return Ok(false);
            }
            if entries.is_empty() {
                continue;
            }
            // An entry must not be dropped by rules that are older than it.
            let current = bucket.reread().await?.record;
            if current.setting(REPLICATION) != bucket.record.setting(REPLICATION) {
                return Ok(false);
            }
            if !std::mem::replace(&mut is_checked, true) {
                let versioning = self.client.versioning(target).await?;
                ensure!(
                    versioning == "Enabled",
                    "enable versioning on the destination's '{target}'"
                );
            }
            let keys = stream::iter(entries.chunk_by(|a, b| a.key == b.key).map(Ok));
            keys.try_for_each_concurrent(KEYS_AT_ONCE, |entries| self.key(sender, entries)).await?;
        }
        Ok(true)
    }

    /// Sends the versions of one key, oldest first.
    async fn key(&self, sender: &Sender<'_>, entries: &[LogEntry]) -> Result<()> {
        for entry in entries {
            self.lease.check()?;
            self.examined.update(|count| count + 1);
            match sender.process(entry).await {
                Ok(sent) => self.sent.update(|count| count + u64::from(sent)),
                Err(error) if is_outage(&error, &self.client, &sender.rules.bucket).await => {
                    return Err(error);
                }
                Err(error) => {
                    let name = format!("{}/{}", sender.bucket.name, text(&entry.key));
                    self.problems.borrow_mut().add(format!("{name}: {error:#}"));
                    let mut failed = entry.clone();
                    if !std::mem::replace(&mut failed.failed, true) {
                        sender.bucket.acknowledge(&failed, String::new()).await?;
                    }
                }
            }
        }
        Ok(())
    }
}
