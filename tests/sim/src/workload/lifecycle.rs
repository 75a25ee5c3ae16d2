//! Clients write, tag, lock and delete versions while the lifecycle rules change and gateways apply
//! them. Each key has one writer, which lists its versions after every request for the checker.

use super::gateways::{self, ACCOUNT, GC, SIZES, is_versioned};
use super::index::id_of;
use super::{Shared, Worker, patience};
use crate::checkers::lifecycle::{Change, Seen, Version};
use crate::world::WALL_START_MS;
use bytes::Bytes;
use futures_util::future::{join, join_all};
use nacre_bucket::{
    Bucket, Calendar, Error, Expiry, Gc, LIFECYCLE, LifecycleRule, Place, Result, Store,
};
use nacre_client::Cluster;
use nacre_index::{
    Amend, Choice, Delete, Deletion, Field, Listing, Lock, Object, Put, Reason, Retention, Tags,
    Target,
};
use nacre_types::{Rng, reached};
use std::time::Duration;

/// The namespace of the store.
pub const NAMESPACE: &str = "lifecycle";
/// One keeps versions, and one does not.
pub const BUCKETS: usize = 2;
/// The length of a day in the rules.
pub const DAY_MS: u64 = 300;
/// No rule and no retention waits longer.
pub const WAIT_MS_MAX: u64 = 2000;
/// A pass that applies the rules.
pub const PASS: Gc = Gc { rules: Some(rules), day: Duration::from_millis(DAY_MS), ..GC };
/// The buckets of the keys that one client writes.
const KEYS: [usize; 8] = [0, 0, 0, 0, 0, 0, 1, 1];
/// A writer adds no version to a key that has so many.
const VERSIONS_MAX: usize = 6;
/// A listing that still fails so long after the faults have ended fails the run.
const HEALED: Duration = Duration::from_secs(120);
const STALL_ODDS: u64 = 4;

/// The true wall time, whatever this client's clock shows.
pub fn now_ms(cluster: &Cluster) -> u64 {
    WALL_START_MS + cluster.now().as_millis()
}

fn tags(is_tagged: bool) -> Vec<Field> {
    is_tagged.then(|| Field { name: "old".into(), value: "yes".into() }).into_iter().collect()
}

/// A document is a time, from which random rules are drawn.
fn rules(document: &str) -> std::result::Result<Vec<LifecycleRule>, String> {
    let stored_ms: u64 = document.parse().map_err(|_| format!("'{document}' is no time"))?;
    let mut rng = Rng::new(stored_ms);
    let count = rng.range(1, 4);
    let rule = |number: u64| {
        let mut days = |odds| rng.chance(odds, 6).then(|| rng.range(1, 5) as u32);
        let (days, noncurrent_days, abort_days) = (days(3), days(4), days(3));
        let date = rng.chance(1, 6).then(|| Expiry::Date(stored_ms + rng.below(WAIT_MS_MAX)));
        LifecycleRule {
            id: number.to_string(),
            prefix: (*rng.pick(&["", "", "", "a", "b"]).expect("prefixes")).into(),
            tags: tags(rng.chance(1, 4)),
            larger_than: rng.chance(1, 8).then_some(400),
            smaller_than: rng.chance(1, 8).then_some(4000),
            expiry: days.map(Expiry::Days).or(date),
            removes_lone_markers: rng.chance(1, 2),
            noncurrent_days,
            noncurrent_kept: *rng.pick(&[0, 0, 0, 1, 2]).expect("counts"),
            abort_days,
        }
    };
    Ok((0..count).map(rule).collect())
}

/// Gives a bucket new rules, or none. Calls for one bucket must not overlap.
pub async fn set_rules(store: &Store, history: &Shared, number: usize, any: bool) -> Result<()> {
    let (bucket, cluster) = (gateways::bucket(store, number).await?, store.pool().cluster());
    let stored_ms = now_ms(cluster);
    let document = any.then(|| stored_ms.to_string());
    let new = document.iter().flat_map(|document| rules(document).expect("a time")).collect();
    let setting = match document {
        Some(document) if stored_ms.is_multiple_of(2) => {
            Some(bucket.store_document(&document).await?)
        }
        document => document,
    };
    history.borrow_mut().lifecycle.begin_rules(number, new);
    let set = |record: &mut nacre_bucket::BucketRecord| {
        record.set(LIFECYCLE, setting.clone());
        true
    };
    bucket.change(set).await?;
    history.borrow_mut().lifecycle.end_rules(number, now_ms(cluster));
    Ok(())
}

/// The versions of a key at one moment, oldest first.
pub async fn look(bucket: &Bucket, key: &Bytes) -> Result<Vec<Seen>> {
    let items = gateways::items(bucket, Listing::Versions, key).await?;
    let seen = items.into_iter().rev().map(|item| {
        let is_by_rule = item.marker && item.owner == ACCOUNT;
        let id = match item.marker {
            true if is_by_rule => item.order,
            true => id_of(item.owner.as_bytes()),
            false => id_of(&item.etag),
        };
        Seen { id, order: item.order, written_ms: item.modified_ms, is_by_rule }
    });
    Ok(seen.collect())
}

/// A gateway that applies the rules again and again.
pub async fn collect(mut worker: Worker) {
    while worker.is_on() {
        let process = run_passes(worker.fork(worker.number));
        gateways::live(&mut worker, process).await;
    }
}

async fn run_passes(mut worker: Worker) {
    let store = gateways::open(&worker.cluster, NAMESPACE, patience(worker.number)).await;
    worker.clock.sleep(Duration::from_millis(50)).await;
    let Ok(store) = store else { return };
    while worker.is_on() {
        // Most requests of a whole pass are not about rules, and stalls there would find nothing.
        let errors: Vec<Error> = if worker.rng.chance(1, 5) {
            let failures = store.collect(PASS).await.unwrap_or_default().failures;
            failures.into_iter().map(|(_, error)| error).collect()
        } else {
            let applied = apply_rules(&store, worker.rng.below(BUCKETS as u64) as usize);
            let applied = gateways::stalling(worker.fork(worker.number), STALL_ODDS, applied);
            applied.await.err().into_iter().collect()
        };
        if let Some(error) = errors.iter().find(|error| matches!(error, Error::Gone(_))) {
            worker.complain(format!("lifecycle: {error}"));
        }
        worker.clock.sleep(Duration::from_millis(worker.rng.range(10, DAY_MS))).await;
    }
}

async fn apply_rules(store: &Store, number: usize) -> Result<u64> {
    let bucket = gateways::bucket(store, number).await?;
    let Some(document) = store.document(&bucket.record, LIFECYCLE).await? else { return Ok(0) };
    let calendar = Calendar { now_ms: now_ms(store.pool().cluster()), day: PASS.day };
    bucket.apply_lifecycle(&rules(&document).map_err(Error::Gone)?, calendar).await
}

/// The writers of one client. They have no timeout and are not killed, so no request of theirs
/// takes effect after it has returned. The first client also changes the rules.
pub async fn write(mut worker: Worker) {
    let store = loop {
        match gateways::open(&worker.cluster, NAMESPACE, None).await {
            Ok(store) => break store,
            Err(_) if worker.is_on() => worker.pause(5.0).await,
            Err(_) => return,
        }
    };
    let client = worker.number;
    let writer = |(at, bucket): (usize, usize)| {
        let key = format!("{}{client:02}{at}", ["a", "b"][at % 2]).into();
        let (worker, store) = (worker.fork(client), store.clone());
        KeyWriter { worker, store, bucket, key, seen: Vec::new(), upload: None }.run()
    };
    let writers = join_all(KEYS.into_iter().enumerate().map(writer).collect::<Vec<_>>());
    let changes = async {
        while client == 0 && worker.is_on() {
            for bucket in 0..BUCKETS {
                // If it fails, the checker accepts both the old and the new rules.
                let _ = set_rules(&store, &worker.history, bucket, !worker.rng.chance(1, 8)).await;
            }
            worker.clock.sleep(Duration::from_millis(worker.rng.range(500, 6000))).await;
        }
    };
    join(writers, changes).await;
}

struct KeyWriter {
    worker: Worker,
    store: Store,
    bucket: usize,
    key: Bytes,
    seen: Vec<Seen>,
    /// An open upload, and a time before its start.
    upload: Option<(Bytes, u64)>,
}

impl KeyWriter {
    async fn run(mut self) {
        while self.worker.is_on() {
            let most_ms = *self.worker.rng.pick(&[50, DAY_MS, 4 * DAY_MS]).expect("pauses");
            self.worker.clock.sleep(Duration::from_millis(self.worker.rng.range(1, most_ms))).await;
            let Ok(bucket) = gateways::bucket(&self.store, self.bucket).await else { continue };
            let mut change = None;
            let is_certain = self.act(&bucket, &mut change).await.is_ok();
            let began_ms = self.now_ms();
            self.seen = loop {
                match look(&bucket, &self.key).await {
                    Ok(seen) => break seen,
                    Err(error) if self.worker.clock.now() > self.worker.until + HEALED => {
                        return self.worker.complain(format!("lifecycle: listing: {error}"));
                    }
                    Err(_) => self.worker.clock.sleep(Duration::from_millis(DAY_MS)).await,
                }
            };
            let (key, when) = ((self.bucket, self.key.clone()), began_ms..self.now_ms());
            let mut history = self.worker.history.borrow_mut();
            history.count();
            let change = change.map(|change| (change, is_certain));
            if let Err(why) = history.lifecycle.observe(key, change, &self.seen, when) {
                return history.complain(format!("lifecycle: {why}"));
            }
        }
    }

    fn now_ms(&self) -> u64 {
        now_ms(&self.worker.cluster)
    }

    /// Sends a random request, and sets `change` to what it does if it succeeds.
    async fn act(&mut self, bucket: &Bucket, change: &mut Option<Change>) -> Result<()> {
        let id = self.worker.history.borrow_mut().fresh_id();
        let any = self.worker.rng.pick(&self.seen).copied();
        let first = if self.seen.len() < VERSIONS_MAX { 0 } else { 55 };
        let result = match (self.worker.rng.range(first, 100), any) {
            (0..6, _) => self.upload(bucket, id, change).await,
            (6..12, _) => self.copy(bucket, id, change).await,
            (12..22, _) if is_versioned(self.bucket) => {
                let marker = Version { is_marker: true, ..Version::new(id, 0, self.now_ms()) };
                *change = Some(Change::Add(marker));
                let target = Target { key: self.key.clone(), ..Target::default() };
                let delete = Delete { owner: id.to_string(), ..Delete::default() };
                bucket.delete_one(target, delete).await.map(drop)
            }
            // Removing the newest makes an older version current again.
            (55..70, Some(_)) => self.remove(bucket, self.seen[self.seen.len() - 1], change).await,
            (70..75, Some(any)) => self.remove(bucket, any, change).await,
            (75..95, Some(any)) => self.amend(bucket, any, change).await,
            (95..97, _) => bucket.split_at(&self.key).await,
            (97.., _) => Ok(()),
            _ => {
                let size = *self.worker.rng.pick(&SIZES).expect("sizes");
                let put = self.new_version(gateways::object(id, size), change);
                gateways::put(Place::Key(bucket.clone(), self.key.clone()), put).await.map(drop)
            }
        };
        if result.as_ref().is_err_and(|error| error.reason().is_some()) {
            *change = None;
        }
        result
    }

    /// A put of an object with random tags and lock.
    fn new_version(&mut self, object: Object, change: &mut Option<Change>) -> Put {
        let mut version = Version::new(id_of(&object.etag), object.size, self.now_ms());
        version.is_tagged = self.worker.rng.chance(1, 2);
        let lock = (is_versioned(self.bucket) && self.worker.rng.chance(1, 6))
            .then(|| Lock { hold: self.worker.rng.chance(1, 3), ..self.retention() });
        if let Some(lock) = lock {
            (version.is_held, version.retained_ms) = (lock.hold, lock.until_ms);
        }
        let object = Object { tags: tags(version.is_tagged), ..object };
        *change = Some(Change::Add(version));
        Put { key: self.key.clone(), object, lock, ..Put::default() }
    }

    fn retention(&mut self) -> Lock {
        let modes = [Retention::Governance, Retention::Compliance];
        let retention = *self.worker.rng.pick(&modes).expect("modes") as i32;
        Lock {
            retention,
            until_ms: self.now_ms() + self.worker.rng.range(1, WAIT_MS_MAX),
            hold: false,
        }
    }

    /// Copies the current object onto its own key, so that two versions share a blob.
    async fn copy(&mut self, bucket: &Bucket, id: u64, change: &mut Option<Change>) -> Result<()> {
        let got =
            bucket.get(nacre_index::Get { key: self.key.clone(), ..Default::default() }).await?;
        if got.version.marker {
            return Ok(());
        }
        let object = Object { etag: id.to_string().into(), ..got.version.object.clone() };
        let put = self.new_version(object, change);
        bucket.copy((bucket, &self.key), &got, self.key.clone(), put).await.map(drop)
    }

    /// Starts an upload, or completes the open one unless a rule has aborted it.
    async fn upload(
        &mut self,
        bucket: &Bucket,
        id: u64,
        change: &mut Option<Change>,
    ) -> Result<()> {
        let Some((upload, started_ms)) = self.upload.take() else {
            let started_ms = self.now_ms();
            let upload = bucket.start_upload(&self.key, Object::default(), None).await?;
            self.upload = Some((upload, started_ms));
            return Ok(());
        };
        let object = gateways::object(id, *self.worker.rng.pick(&SIZES).expect("sizes"));
        let (etag, put) = (object.etag.clone(), self.new_version(object.clone(), change));
        let completed = async {
            let open = bucket.upload(&self.key, &upload).await?;
            gateways::put(Place::Part(open.clone(), 1), Put { object, ..Put::default() }).await?;
            let list = open.seal(vec![Choice { number: 1, etag }], 0).await?.list;
            bucket.complete_upload(&upload, list, put).await.map(drop)
        };
        let completed = completed.await;
        if completed.as_ref().is_err_and(|error| error.reason() == Some(Reason::NoUpload)) {
            reached("lifecycle: an upload was aborted");
            let (mut history, age) = (self.worker.history.borrow_mut(), started_ms..self.now_ms());
            if !history.lifecycle.may_abort(self.bucket, &self.key, age) {
                history
                    .complain(format!("lifecycle: an upload of {:?} was aborted early", self.key));
            }
        }
        completed
    }

    async fn remove(&self, bucket: &Bucket, seen: Seen, change: &mut Option<Change>) -> Result<()> {
        *change = Some(Change::Remove(seen.id));
        let target = Target { key: self.key.clone(), version: Some(seen.order), condition: None };
        let outcome = bucket.delete_one(target, Delete::default()).await?.outcome;
        if !matches!(outcome, Deletion::Removed | Deletion::RemovedMarker) {
            *change = None;
        }
        Ok(())
    }

    async fn amend(
        &mut self,
        bucket: &Bucket,
        seen: Seen,
        change: &mut Option<Change>,
    ) -> Result<()> {
        let mut amend =
            Amend { key: self.key.clone(), version: Some(seen.order), ..Amend::default() };
        let is_on = self.worker.rng.chance(1, 3);
        *change =
            Some(match self.worker.rng.below(if is_versioned(self.bucket) { 4 } else { 1 }) {
                0 => {
                    amend.tags = Some(Tags { tags: tags(is_on) });
                    Change::Tag(seen.id, is_on)
                }
                1 => Change::Retain(seen.id, amend.retention.insert(self.retention()).until_ms),
                _ => Change::Hold(seen.id, *amend.hold.insert(is_on)),
            });
        bucket.amend(amend).await.map(drop)
    }
}
