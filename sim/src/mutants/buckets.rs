//! Requests to a bucket in orders that chance seldom finds.

use super::probes::cluster;
use crate::checkers::index::Condition::Nothing;
use crate::run::{POOL, admin};
use crate::workload::buckets::{BUCKET, put};
use bytes::Bytes;
use nacre_bucket::{Bucket, Error, Limits, Place, QuotaSubject, Result, Store};
use nacre_index::{Choice, Condition, Delete, Get, Object, Put, Reason, Target};
use std::time::Duration;

const KEY: Bytes = Bytes::from_static(b"key");
const MINUTE: Duration = Duration::from_secs(60);

type Verdict = std::result::Result<(), String>;

/// Runs something on a new bucket, which answers whether `claim` held.
fn probe(
    print: bool,
    claim: &str,
    work: impl AsyncFnOnce(Bucket) -> Result<bool> + 'static,
) -> Verdict {
    admin(&mut cluster(print)?, 30 * MINUTE, &format!("bucket: {claim}"), async |handle| {
        let held = async {
            let store = Store::open(handle.pool(POOL).await?).await?;
            work(store.create_bucket(BUCKET, "sim").await?).await
        };
        held.await.map_err(|error| error.to_string())?.then_some(()).ok_or("not so".into())
    })
}

fn if_absent() -> Option<Condition> {
    Some(Condition { if_none_match: vec!["*".into()], ..Condition::default() })
}

fn failed_its_condition<T>(result: Result<T>) -> bool {
    result.is_err_and(|error| error.reason() == Some(Reason::ConditionFailed))
}

/// A slow download reads all of an object that was deleted meanwhile, and its blob goes afterwards.
pub fn long_download(print: bool) -> Verdict {
    probe(print, "a download outlasts its object", async |bucket| {
        put(Place::Key(bucket.clone(), KEY), 1, 1, 6 << 20, Nothing).await?;
        let got = bucket.get(Get { key: KEY, ..Get::default() }).await?;
        let mut content = bucket.content(&got, 0..6 << 20).await?;
        bucket.delete_one(Target { key: KEY, ..Target::default() }, Delete::default()).await?;
        let (store, cluster) = (bucket.store(), bucket.store().pool().cluster());
        cluster.sleep(6 * MINUTE).await;
        while content.next().await?.is_some() {
            store.walk(MINUTE).await?;
        }
        cluster.sleep(16 * MINUTE).await;
        Ok(store.walk(MINUTE).await?.blobs == 1)
    })
}

/// A put on condition that the key is absent fails if another put came while it wrote its blob.
pub fn overtaken_put(print: bool) -> Verdict {
    probe(print, "a condition is judged with the change", async |bucket| {
        let place = Place::Key(bucket, KEY);
        let mut writer = place.write(60_000, if_absent()).await?;
        writer.push(vec![1; 60_000].into()).await?;
        put(place, 2, 2, 8, Nothing).await?;
        let object = Object { size: 60_000, ..Object::default() };
        Ok(failed_its_condition(
            writer.put(Put { object, condition: if_absent(), ..Put::default() }).await,
        ))
    })
}

/// An open upload keeps its bucket from being removed, and can be completed after a completion
/// failed its condition.
pub fn upload_goes_on(print: bool) -> Verdict {
    probe(print, "an upload keeps its bucket and its parts", async |bucket| {
        let id = bucket.start_upload(&KEY, Object::default(), None).await?;
        let upload = bucket.upload(&KEY, &id).await?;
        for number in [1, 2] {
            put(Place::Part(upload.clone(), number), 1, 1, 60_000, Nothing).await?;
        }
        let stays = matches!(bucket.remove().await, Err(Error::BucketNotEmpty(_)));
        put(Place::Key(bucket.clone(), KEY), 2, 2, 8, Nothing).await?;
        let complete = async |number, condition| {
            let list = upload.seal(vec![Choice { number, etag: "1".into() }], 0).await?.list;
            let object = Object { size: 60_000, ..Object::default() };
            bucket
                .complete_upload(&id, list, Put { key: KEY, object, condition, ..Put::default() })
                .await
        };
        let is_refused = failed_its_condition(complete(1, if_absent()).await);
        complete(2, None).await?;
        Ok(stays && is_refused)
    })
}

/// A gateway whose grant predates a quota cannot use it in a range that was split off since.
pub fn stale_grant_after_split(print: bool) -> Verdict {
    probe(print, "a split keeps grants cancelled", async |bucket| {
        for key in ["a", "m"] {
            put(Place::Key(bucket.clone(), key.into()), 1, 1, 8, Nothing).await?;
        }
        let other = Store::open(bucket.store().pool().clone()).await?.bucket(BUCKET).await?;
        let limits = Limits { bytes: Some(16), objects: None };
        other.store().set_quota(&QuotaSubject::Bucket(Box::new(other.clone())), limits).await?;
        other.split_at(&KEY).await?;
        let over = put(Place::Key(bucket, "z".into()), 2, 2, 8, Nothing).await;
        Ok(matches!(over, Err(Error::QuotaExceeded(_))))
    })
}
