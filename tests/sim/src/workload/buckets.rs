//! A bucket that several gateways serve, each of which is killed now and then. What clients see of
//! a key is judged like calls on a range of an index: a listing counts as a look at each key.

use super::index::{KEYS, bytes, entry, id_of};
use super::{Units, Worker, patience};
use crate::checkers::index::{Action, Answer, Condition};
use futures_util::future::{join, join_all, select};
use nacre_bucket::{Bucket, Error, Place, Result, SMALL_BYTES, Store};
use nacre_index::testing::{Expected, Model};
use nacre_index::{
    Choice, Delete, Deletion, Get, Got, List, Listing, Object, Put, Reason, Stored, Target,
    Versioning,
};
use std::collections::BTreeMap;
use std::pin::pin;
use std::time::Duration;

/// What histories of a bucket's keys are called.
pub const PREFIX: &str = "key-";
/// The namespace of the pool in which the store of buckets lies.
pub const NAMESPACE: &str = "buckets";
/// The name of the one bucket that all gateways serve.
pub const BUCKET: &str = "bucket";
/// Pauses between two walks of one gateway.
const WALK_EVERY: Duration = Duration::from_secs(3);
/// Some content lies in the range, some in a blob.
const SIZES: [usize; 4] = [8, 400, SMALL_BYTES as usize + 8, 60_000];

/// A gateway, as often as it is started again.
pub struct Gateway {
    pub worker: Worker,
    pub tasks: usize,
    /// The bucket keeps versions.
    pub versions: bool,
}

impl Gateway {
    /// Serves until time is up. After random lives all its work is dropped where it stands, as by a
    /// kill, and it begins anew.
    pub async fn run(mut self) {
        while self.worker.is_on() {
            let life = self.worker.think * self.worker.rng.range(50, 1000) as u32;
            let clock = self.worker.clock.clone();
            let (serving, killed) = (pin!(self.serve()), pin!(clock.sleep(life)));
            select(serving, killed).await;
        }
    }

    async fn serve(&mut self) {
        let Ok(bucket) = self.open().await else { return self.worker.pause(5.0).await };
        let store = bucket.store().clone();
        let number = self.worker.number;
        let task = |task| {
            let worker = self.worker.fork(number * 100 + task);
            let (bucket, versions) = (bucket.clone(), self.versions);
            BucketTask { worker, bucket, versions, seen: BTreeMap::new(), old: BTreeMap::new() }
                .run()
        };
        let tasks = pin!(join_all((0..self.tasks).map(task).collect::<Vec<_>>()));
        let walks = async {
            loop {
                self.worker.clock.sleep(WALK_EVERY).await;
                // What did not work is tried again.
                let _ = store.walk(Duration::ZERO).await;
            }
        };
        let chores = pin!(join(store.work(&|_| {}), walks));
        select(tasks, chores).await;
    }

    async fn open(&self) -> Result<Bucket> {
        let patience = patience(self.worker.number);
        let pool = self.worker.pool(patience).await?.with_namespace(NAMESPACE);
        let store = Store::open(pool).await?;
        let bucket = match store.create_bucket(BUCKET, "sim").await {
            Err(Error::BucketExists { .. }) => store.bucket(BUCKET).await?,
            result => result?,
        };
        if self.versions && bucket.record.versioning != Versioning::Enabled as i32 {
            bucket.set_versioning(Versioning::Enabled).await?;
        }
        store.bucket(BUCKET).await
    }
}

struct BucketTask {
    worker: Worker,
    bucket: Bucket,
    versions: bool,
    /// What a key had when this task saw it last, so that some of its conditions hold.
    seen: BTreeMap<&'static str, u64>,
    /// Ids and orders of versions that may be deleted for good.
    old: BTreeMap<&'static str, Vec<(u64, u64)>>,
}

impl BucketTask {
    async fn run(mut self) {
        while self.worker.is_on() {
            let key = *self.worker.rng.pick(&KEYS).expect("keys");
            match self.worker.rng.below(100) {
                // Whatever comes of it.
                0..4 => drop(self.bucket.split_at(&bytes(key)).await),
                4..12 => self.list().await,
                12..18 => self.give_up(key).await,
                _ => self.act(key).await,
            }
            self.worker.pause(2.0).await;
        }
    }

    async fn act(&mut self, key: &'static str) {
        let id = self.worker.history.borrow_mut().fresh_id();
        let (null, off) = (!self.versions, !self.versions);
        let condition = match (self.worker.rng.below(4), self.seen.get(key)) {
            (0, Some(&id)) => Condition::Is(id),
            (1, _) => Condition::Absent,
            _ => Condition::Nothing,
        };
        let kind = self.worker.rng.below(80);
        let mut order = None;
        let action = match kind {
            0..25 => Action::Get { key },
            25..30 => Action::Versions,
            30..40 => Action::Delete { key, id, null, off },
            40..50 => match self.old.get_mut(key).and_then(Vec::pop) {
                Some((id, of)) => {
                    order = Some(of);
                    Action::DeleteVersion { key, id }
                }
                None => Action::Get { key },
            },
            50..68 => Action::Put { key, id, condition, null },
            // Copies and uploads.
            _ => Action::Put { key, id, condition: Condition::Nothing, null },
        };
        let name = format!("{PREFIX}{}", key.escape_debug());
        let (number, now) = (self.worker.number, self.worker.clock.now());
        let invocation =
            self.worker.history.borrow_mut().invoke_index(number, &name, now, action.clone());
        let answer = match (&action, kind) {
            (Action::Put { .. }, 68..74) => self.copy(key, id).await,
            (Action::Put { .. }, 74..) => self.upload(key, id).await,
            _ => self.perform(key, &action, order).await,
        };
        let answer = answer.unwrap_or_else(|error| self.judge(key, &action, &error));
        if let (Action::Put { id, .. }, Answer::Stored) | (_, Answer::Object(Some(id))) =
            (&action, &answer)
        {
            self.seen.insert(key, *id);
        }
        let now = self.worker.clock.now();
        self.worker.history.borrow_mut().answer_index(&invocation, now, answer);
    }

    /// What an error says of the object.
    fn judge(&self, key: &str, action: &Action, error: &Error) -> Answer {
        match (error.reason(), action) {
            (Some(Reason::ConditionFailed | Reason::NotFound), Action::Put { condition, .. })
                if *condition != Condition::Nothing =>
            {
                Answer::Refused
            }
            (Some(Reason::NotFound), Action::Get { .. }) => Answer::Object(None),
            // The source of a copy went, or clocks jumped and a writer seemed to be dead for long.
            (Some(Reason::NotFound | Reason::NoIntent), Action::Put { .. }) => Answer::Unknown,
            (None, _) if !matches!(error, Error::Gone(_)) => Answer::Unknown,
            _ => {
                self.worker.complain(format!("bucket: {action:?} of '{key}' says: {error}"));
                Answer::Unknown
            }
        }
    }

    async fn perform(
        &mut self,
        key: &'static str,
        action: &Action,
        order: Option<u64>,
    ) -> Result<Answer> {
        Ok(match action {
            Action::Get { .. } => Answer::Object(read(&self.bucket, key, None).await?),
            Action::Versions => {
                let found = versions(&self.bucket, key).await?;
                let kept = self.worker.rng.below(2) as usize;
                let old = found.iter().skip(kept).map(|(entry, order)| (entry.id, *order));
                self.old.insert(key, old.collect());
                let entries: Vec<_> = found.into_iter().map(|(entry, _)| entry).collect();
                let keys = [(key.as_bytes().to_vec(), entries)].into_iter();
                Answer::Versions(Model { keys: keys.filter(|(_, v)| !v.is_empty()).collect() })
            }
            Action::Delete { id, .. } => delete(&self.bucket, key, None, *id).await?,
            Action::DeleteVersion { id, .. } => delete(&self.bucket, key, order, *id).await?,
            Action::Put { id, condition, .. } => {
                let size = *self.worker.rng.pick(&SIZES).expect("sizes");
                let place = Place::Key(self.bucket.clone(), bytes(key));
                put(place, *id, *id, size, *condition).await?;
                nacre_types::reached("work: a key stored");
                Answer::Stored
            }
            Action::List { .. } => Answer::Unknown,
        })
    }

    /// Copies what another key has.
    async fn copy(&mut self, key: &str, id: u64) -> Result<Answer> {
        let from = bytes(self.worker.rng.pick(&KEYS).expect("keys"));
        let got = self.bucket.get(Get { key: from.clone(), ..Get::default() }).await?;
        if got.version.marker {
            return Ok(Answer::Unknown);
        }
        let object = Object { etag: id.to_string().into(), ..got.version.object.clone() };
        let put = Put { object, ..Put::default() };
        self.bucket.copy((&self.bucket, &from), &got, bytes(key), put).await?;
        Ok(Answer::Stored)
    }

    /// An object in two parts. Who completes it twice gets the same answer twice, and who aborts it
    /// at the same time wins or loses.
    async fn upload(&mut self, key: &str, id: u64) -> Result<Answer> {
        let key = bytes(key);
        let upload = self.bucket.start_upload(&key, Object::default(), None).await?;
        let open = self.bucket.upload(&key, &upload).await?;
        let mut size = 0;
        // The first is sent twice, the last is not chosen.
        for number in [1, 1, 2, 3] {
            let part = *self.worker.rng.pick(&SIZES).expect("sizes");
            let place = Place::Part(open.clone(), number);
            put(place, id, u64::from(number), part, Condition::Nothing).await?;
        }
        let choice = |number: u32| Choice { number, etag: number.to_string().into() };
        let sealed = open.seal(vec![choice(1), choice(2)], 0).await?;
        size += sealed.head.bytes;
        let etag = id.to_string().into();
        let object = Object { size, etag, owner: id.to_string(), ..Object::default() };
        let put = Put { key: key.clone(), object, ..Put::default() };
        let complete = self.bucket.complete_upload(&upload, sealed.list, put.clone());
        let completed = if self.worker.rng.chance(1, 4) {
            let (completed, aborted) =
                join(complete, self.bucket.abort_upload(&key, &upload)).await;
            if completed.is_ok() && aborted.is_ok() {
                self.worker.complain(format!("bucket: upload {id} was completed and aborted"));
            }
            completed
        } else {
            complete.await
        };
        let stored = match completed {
            Err(error) if error.reason() == Some(Reason::NoUpload) => return Ok(Answer::Unknown),
            result => result?,
        };
        let again = self.bucket.complete_upload(&upload, sealed.list + 1, put).await;
        let is_wrong = match again {
            Ok(again) => again.order != stored.order,
            Err(error) => error.reason().is_some(),
        };
        if is_wrong {
            self.worker.complain(format!("bucket: upload {id} was completed, and then was not"));
        }
        Ok(Answer::Stored)
    }

    /// Begins an object, or an upload, that will never be.
    async fn give_up(&mut self, key: &str) {
        let place = Place::Key(self.bucket.clone(), bytes(key));
        if self.worker.rng.chance(1, 2) {
            let _ = self.bucket.start_upload(&bytes(key), Object::default(), None).await;
        } else if let Ok(mut writer) = place.write(SMALL_BYTES * 2, None).await {
            let _ = writer.push(Units(SMALL_BYTES as usize).encode(0)).await;
        }
    }

    /// Shows each key once at most, in order, and what it has.
    async fn list(&mut self) {
        let (number, now) = (self.worker.number, self.worker.clock.now());
        let mut looks = Vec::new();
        for key in KEYS {
            let name = format!("{PREFIX}{}", key.escape_debug());
            let action = Action::Get { key };
            let mut history = self.worker.history.borrow_mut();
            looks.push((key, history.invoke_index(number, &name, now, action)));
        }
        let max = self.worker.rng.range(1, 8) as u32;
        let Ok(found) = list(&self.bucket, List { max, ..List::default() }).await else { return };
        if !found.is_sorted_by(|a, b| a.name < b.name) {
            let names: Vec<_> = found.iter().map(|item| &item.name).collect();
            self.worker.complain(format!("bucket: a listing is out of order: {names:?}"));
        }
        let now = self.worker.clock.now();
        for (key, look) in looks {
            let item = found.iter().find(|item| item.name == key);
            let answer = Answer::Object(item.map(|item| id_of(&item.etag)));
            self.worker.history.borrow_mut().answer_index(&look, now, answer);
        }
    }
}

/// Puts content that tells whose it is: the owner of the object says it, too.
pub async fn put(place: Place, id: u64, etag: u64, size: usize, when: Condition) -> Result<Stored> {
    let mut condition = nacre_index::Condition::default();
    match when {
        Condition::Nothing => {}
        Condition::Absent => condition.if_none_match.push(bytes("*")),
        Condition::Is(id) => condition.if_match.push(id.to_string().into()),
    }
    let (content, condition) = (Units(size).encode(id), Some(condition));
    let object = Object {
        size: content.len() as u64,
        etag: etag.to_string().into(),
        owner: id.to_string(),
        ..Object::default()
    };
    let put = Put { object, condition: condition.clone(), ..Put::default() };
    if content.len() as u64 <= SMALL_BYTES {
        return place.put(Put { bytes: content, ..put }).await;
    }
    let mut writer = place.write(content.len() as u64, condition).await?;
    writer.push(content).await?;
    writer.put(put).await
}

/// The id of an object, whose content is all there. `Gone`: its version still is, its content not.
pub async fn read(bucket: &Bucket, key: &str, version: Option<u64>) -> Result<Option<u64>> {
    loop {
        let get = Get { key: bytes(key), version, ..Get::default() };
        let got = bucket.get(get.clone()).await?;
        if got.version.marker {
            return Ok(None);
        }
        match content(bucket, &got).await {
            Ok(true) => return Ok(Some(id_of(&got.version.object.etag))),
            Ok(false) => return Ok(Some(u64::MAX)),
            // It may have been deleted since.
            Err(Error::Gone(why)) => {
                let version = Some(got.version.order);
                match bucket.get(Get { version, ..get }).await {
                    Err(error) if error.reason() == Some(Reason::NotFound) => {}
                    result => return result.and(Err(Error::Gone(why))),
                }
            }
            Err(error) => return Err(error),
        }
    }
}

async fn content(bucket: &Bucket, got: &Got) -> Result<bool> {
    let object = &got.version.object;
    let mut content = bucket.content(got, 0..object.size).await?;
    let mut all = Vec::new();
    while let Some(bytes) = content.next().await? {
        all.extend_from_slice(&bytes);
    }
    Ok(all == Units(object.size as usize).encode(id_of(object.owner.as_bytes())))
}

async fn delete(bucket: &Bucket, key: &str, version: Option<u64>, id: u64) -> Result<Answer> {
    let target = Target { key: bytes(key), version, condition: None };
    let delete = Delete { owner: id.to_string(), ..Delete::default() };
    Ok(match bucket.delete_one(target, delete).await?.outcome {
        Deletion::NotFound => Answer::Deleted(Expected::NotFound),
        Deletion::Removed => Answer::Deleted(Expected::Removed),
        Deletion::RemovedMarker => Answer::Deleted(Expected::RemovedMarker),
        Deletion::Marked => Answer::Deleted(Expected::Marked),
        _ => Answer::Object(Some(u64::MAX)),
    })
}

/// All of a listing, page by page.
pub async fn list(bucket: &Bucket, mut list: List) -> Result<Vec<nacre_index::Item>> {
    let mut found: Vec<nacre_index::Item> = Vec::new();
    loop {
        let page = bucket.list(list.clone()).await?;
        found.extend(page.items);
        match found.last().filter(|_| page.more) {
            None => return Ok(found),
            Some(last) => {
                (list.after, list.after_order) = (last.name.clone(), last.order);
                list.after_upload = last.upload.clone();
            }
        }
    }
}

/// The versions of one key with their orders, the newest first.
async fn versions(bucket: &Bucket, key: &str) -> Result<Vec<(nacre_index::testing::Entry, u64)>> {
    // In one answer: they are of one moment.
    let all = List {
        listing: Listing::Versions as i32,
        prefix: bytes(key),
        max: 1000,
        ..List::default()
    };
    let found = bucket.list(all).await?.items;
    Ok(found.iter().filter(|i| i.name == key).map(|i| (entry(i), i.order)).collect())
}

/// Removes all there is, as a person would.
pub async fn remove(bucket: &Bucket) -> Result<()> {
    let listing = Listing::Versions as i32;
    for item in list(bucket, List { listing, max: 1000, ..List::default() }).await? {
        let version = Some(item.order);
        let target = Target { key: item.name, version, condition: None };
        bucket.delete_one(target, Delete::default()).await?;
    }
    bucket.remove_with_uploads().await
}

/// Leaves nothing but the newest version of each key: no older one, and no upload.
pub async fn thin_out(bucket: &Bucket) -> Result<()> {
    let listing = Listing::Versions as i32;
    let versions = list(bucket, List { listing, max: 1000, ..List::default() }).await?;
    for item in versions.chunk_by(|a, b| a.name == b.name).flat_map(|of_key| &of_key[1..]) {
        let target = Target { key: item.name.clone(), version: Some(item.order), condition: None };
        bucket.delete_one(target, Delete::default()).await?;
    }
    let listing = Listing::Uploads as i32;
    for item in list(bucket, List { listing, max: 1000, ..List::default() }).await? {
        bucket.abort_upload(&item.name, &item.upload).await?;
    }
    Ok(())
}

/// What is still there after all has been cleared away.
pub async fn left(store: &Store) -> Result<Vec<String>> {
    let mut left = Vec::new();
    // Garbage may have garbage of its own.
    for _ in 0..8 {
        store.walk(Duration::ZERO).await?;
        let objects = store.pool().list("").await?;
        left = objects.into_iter().map(|object| object.name).collect();
        let is_system = |name: &String| {
            ["users.", "keys.", "names."].iter().any(|prefix| name.starts_with(prefix))
        };
        left.retain(|name| !is_system(name));
        if left.is_empty() {
            break;
        }
    }
    Ok(left)
}
