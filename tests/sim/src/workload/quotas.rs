//! Gateways keep the buckets of one account at their quotas with puts, overwrites, copies and
//! multipart uploads, while the limits change and ranges split and merge.
//!
//! A key is used by one request at a time. After a request with an unknown outcome, it is only
//! deleted.

use super::gateways::{self, ACCOUNT, GC, SIZES, is_versioned};
use super::{Worker, patience};
use crate::checkers::quotas::{Generations, Usage};
use bytes::Bytes;
use futures_util::future::{join_all, join3, select};
use nacre_bucket::{Bucket, Error, Limits, Place, QuotaSubject, Result, Store};
use nacre_client::Cluster;
use nacre_index::{Choice, Delete, Get, Listing, Object, Put, Target};
use nacre_types::reached;
use std::cell::RefCell;
use std::collections::BTreeMap;
use std::pin::pin;
use std::rc::Rc;
use std::time::Duration;

/// The namespace of the store.
pub const NAMESPACE: &str = "quotas";
/// Buckets of the account.
pub const BUCKETS: usize = 3;
/// Requests that one gateway serves at once.
const TASKS: usize = 3;
const STALL_ODDS: u64 = 600;
const PASS_PERIOD: Duration = Duration::from_secs(2);

#[derive(Clone)]
struct Key {
    bucket: usize,
    name: Bytes,
    /// The sizes of its versions.
    versions: Vec<u64>,
    upload: Option<Bytes>,
    /// The sizes of that upload's parts, by number.
    parts: BTreeMap<u32, u64>,
}

impl Key {
    fn usage(&self) -> Usage {
        [self.versions.iter().chain(self.parts.values()).sum(), self.versions.len() as u64]
    }

    fn with_version(&self, size: u64) -> Key {
        let kept = self.versions.iter().copied().filter(|_| is_versioned(self.bucket));
        Key { versions: kept.chain([size]).collect(), ..self.clone() }
    }
}

/// The keys of all gateways.
#[derive(Default)]
pub struct Keys {
    idle: Vec<Key>,
    /// By name, with the gateway whose request uses it.
    busy: BTreeMap<Bytes, (usize, Key)>,
    /// Their content is unknown.
    abandoned: Vec<Key>,
}

/// The store with its account.
pub async fn open(cluster: &Cluster, timeout: Option<Duration>) -> Result<Store> {
    let store = gateways::open(cluster, NAMESPACE, timeout).await?;
    match store.create_user(ACCOUNT).await {
        Ok(()) | Err(Error::UserExists(_)) => Ok(store),
        Err(error) => Err(error),
    }
}

/// A bucket by its number, or for [`BUCKETS`] the account.
pub async fn subject(store: &Store, number: usize) -> Result<QuotaSubject> {
    Ok(match number {
        BUCKETS => QuotaSubject::Account(ACCOUNT.into()),
        _ => QuotaSubject::Bucket(Box::new(gateways::bucket(store, number).await?)),
    })
}

/// Removes all versions and uploads of the keys with a prefix.
pub async fn clear(bucket: &Bucket, prefix: &Bytes) -> Result<()> {
    for item in gateways::items(bucket, Listing::Versions, prefix).await? {
        let target = Target { key: item.name, version: Some(item.order), condition: None };
        bucket.delete_one(target, Delete::default()).await?;
    }
    for item in gateways::items(bucket, Listing::Uploads, prefix).await? {
        bucket.abort_upload(&item.name, &item.upload).await?;
    }
    Ok(())
}

/// A gateway, as often as it is started again. The first one also changes the limits.
pub async fn serve(mut worker: Worker, keys: Rc<RefCell<Keys>>) {
    while worker.is_on() {
        let process = process(worker.fork(worker.number), &keys);
        let process = gateways::stalling(worker.fork(worker.number), STALL_ODDS, process);
        gateways::live(&mut worker, process).await;
        let Keys { busy, abandoned, .. } = &mut *keys.borrow_mut();
        for (_, (_, key)) in busy.extract_if(.., |_, (gateway, _)| *gateway == worker.number) {
            reached("quotas: a gateway died during a request");
            abandoned.push(key);
        }
    }
}

async fn process(mut worker: Worker, keys: &RefCell<Keys>) {
    let Ok(store) = open(&worker.cluster, patience(worker.number)).await else {
        return worker.pause(5.0).await;
    };
    let (number, clock) = (worker.number, worker.clock.clone());
    let task = |_| QuotaTask { worker: worker.fork(number), store: &store, keys }.run();
    let tasks = pin!(join_all((0..TASKS).map(task).collect::<Vec<_>>()));
    let history = worker.history.clone();
    let passes = async {
        loop {
            for bucket in 0..BUCKETS {
                // Events stay until they are settled, so the next pass finds them.
                let _ = crate::checkers::events::deliver(&store, &history, bucket, false).await;
            }
            clock.sleep(PASS_PERIOD).await;
            // The next pass tries again.
            let _ = store.collect(GC).await;
        }
    };
    let changes = async {
        while worker.number == 0 {
            // If it fails, the checker accepts both the old and the new limits.
            let _ = set_limits(&mut worker, &store).await;
            clock.sleep(Duration::from_millis(worker.rng.range(10, 1500))).await;
        }
    };
    select(tasks, pin!(join3(store.work(&|_| {}), passes, changes))).await;
}

async fn set_limits(worker: &mut Worker, store: &Store) -> Result<()> {
    // The account twice as often as a bucket, and with twice the room.
    let number = (worker.rng.below(BUCKETS as u64 + 2) as usize).min(BUCKETS);
    let factor = if number == BUCKETS { 2 } else { 1 };
    let mut limit =
        |low, high| worker.rng.chance(3, 4).then(|| factor * worker.rng.range(low, high));
    let limits = Limits { bytes: limit(20, 60).map(|kb| kb * 1000), objects: limit(4, 16) };
    let usage = [limits.bytes, limits.objects].map(|limit| limit.unwrap_or(u64::MAX));
    let subject = subject(store, number).await?;
    worker.history.borrow_mut().quotas.begin_set(number, usage);
    store.set_quota(&subject, limits).await?;
    worker.history.borrow_mut().quotas.end_set(number, usage);
    Ok(())
}

struct QuotaTask<'a> {
    worker: Worker,
    store: &'a Store,
    keys: &'a RefCell<Keys>,
}

impl QuotaTask<'_> {
    async fn run(mut self) {
        while self.worker.is_on() {
            let abandoned = self.keys.borrow_mut().abandoned.pop();
            let kind = if abandoned.is_some() { 0 } else { self.worker.rng.below(100) };
            let mut key = abandoned.unwrap_or_else(|| self.choose());
            self.keys.borrow_mut().busy.insert(key.name.clone(), (self.worker.number, key.clone()));
            let result = self.act(&mut key, kind).await;
            self.put_back(key, result);
            self.worker.clock.sleep(Duration::from_millis(5)).await;
            self.worker.pause(4.0).await;
        }
    }

    fn choose(&mut self) -> Key {
        let (idle, rng) = (&mut self.keys.borrow_mut().idle, &mut self.worker.rng);
        if !idle.is_empty() && rng.chance(2, 3) {
            return idle.swap_remove(rng.below(idle.len() as u64) as usize);
        }
        let id = self.worker.history.borrow_mut().fresh_id();
        let (bucket, name) =
            (rng.below(BUCKETS as u64) as usize, format!("{}-{id}.", rng.below(100)));
        Key {
            bucket,
            name: name.into(),
            versions: Vec::new(),
            upload: None,
            parts: BTreeMap::new(),
        }
    }

    fn put_back(&self, key: Key, result: Result<()>) {
        let mut keys = self.keys.borrow_mut();
        keys.busy.remove(&key.name);
        self.worker.history.borrow_mut().count();
        match result {
            Ok(()) if key.versions.is_empty() && key.upload.is_none() => {}
            Ok(()) => keys.idle.push(key),
            Err(_) => keys.abandoned.push(key),
        }
    }

    async fn act(&mut self, key: &mut Key, kind: u64) -> Result<()> {
        let bucket = gateways::bucket(self.store, key.bucket).await?;
        let size = *self.worker.rng.pick(&SIZES).expect("sizes");
        let put =
            Put { key: key.name.clone(), object: gateways::object(1, size), ..Put::default() };
        match (kind, key.upload.clone()) {
            (0..20, _) => self.delete(&bucket, key, kind == 1).await,
            (20..24, _) => bucket.split_at(&key.name).await,
            (24..32, _) => self.copy(&bucket, key).await,
            (32..47, Some(upload)) if !key.parts.is_empty() => {
                let choice = |&number: &u32| Choice { number, etag: put.object.etag.clone() };
                let open = bucket.upload(&key.name, &upload).await?;
                let sealed = open.seal(key.parts.keys().map(choice).collect(), 0).await?;
                let size = key.parts.values().sum();
                let after = Key { upload: None, parts: BTreeMap::new(), ..key.with_version(size) };
                let put = Put { object: Object { size, ..put.object }, ..put };
                self.grow(key, after, bucket.complete_upload(&upload, sealed.list, put)).await
            }
            (47..70, upload) => {
                let upload = match upload {
                    Some(upload) => upload,
                    None => bucket.start_upload(&key.name, Object::default(), None).await?,
                };
                let open = bucket.upload(&key.name, key.upload.insert(upload)).await?;
                let (mut after, number) = (key.clone(), self.worker.rng.range(1, 4) as u32);
                after.parts.insert(number, size);
                self.grow(key, after, checked_put(Place::Part(open, number), put)).await
            }
            _ => {
                let (after, place) = (key.with_version(size), Place::Key(bucket, key.name.clone()));
                self.grow(key, after, checked_put(place, put)).await
            }
        }
    }

    async fn delete(&self, bucket: &Bucket, key: &mut Key, adds_marker: bool) -> Result<()> {
        (key.versions, key.upload, key.parts) = Default::default();
        self.worker.history.borrow_mut().quotas.store(key.bucket, &key.name, key.usage());
        if adds_marker {
            let target = Target { key: key.name.clone(), ..Target::default() };
            bucket.delete_one(target, Delete::default()).await?;
        }
        clear(bucket, &key.name).await
    }

    /// Copies another key's object, from any bucket.
    async fn copy(&mut self, bucket: &Bucket, key: &mut Key) -> Result<()> {
        let from = self.worker.rng.pick(&self.keys.borrow().idle).cloned();
        let Some(from) = from.filter(|from| !from.versions.is_empty()) else { return Ok(()) };
        let source = gateways::bucket(self.store, from.bucket).await?;
        let got = source.get(Get { key: from.name.clone(), ..Get::default() }).await?;
        let put = Put { object: got.version.object.clone(), ..Put::default() };
        let after = key.with_version(put.object.size);
        let copy = bucket.copy((&source, &from.name), &got, key.name.clone(), put);
        self.grow(key, after, copy).await
    }

    /// Sends a request that changes `key` to `after` unless a quota refuses it, and checks quotas.
    async fn grow<T>(
        &self,
        key: &mut Key,
        after: Key,
        request: impl Future<Output = Result<T>>,
    ) -> Result<()> {
        let (old, new, history) = (key.usage(), after.usage(), &self.worker.history);
        let began: Generations = history.borrow().quotas.generations();
        let least = [0, 1].map(|unit| old[unit].min(new[unit]));
        history.borrow_mut().quotas.store(key.bucket, &key.name, least);
        let is_part = after.upload.is_some() && after.versions == key.versions;
        let has_event = !is_part && history.borrow().events.subscribed.contains(&key.bucket);
        let result = request.await;
        let mut history = history.borrow_mut();
        match result {
            Ok(_) => {
                history.quotas.grew(key.bucket, [0, 1].map(|unit| new[unit] > old[unit]), began);
                *history.events.owed.entry(key.name.clone()).or_default() += usize::from(has_event);
                *key = after;
            }
            Err(Error::QuotaExceeded(_)) => reached("quotas: a put was refused"),
            Err(error) => return Err(error),
        }
        history.quotas.store(key.bucket, &key.name, key.usage());
        if let Err(why) = history.quotas.check() {
            history.complain(format!("quotas: {why}"));
        }
        Ok(())
    }
}

/// As a gateway does, it asks for room before it receives a large object.
async fn checked_put(place: Place, put: Put) -> Result<()> {
    if put.object.size > nacre_bucket::SMALL_BYTES {
        place.check_room(put.object.size).await?;
    }
    gateways::put(place, put).await.map(drop)
}
