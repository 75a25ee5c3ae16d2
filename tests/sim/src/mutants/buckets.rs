//! Requests to a bucket in orders that chance seldom finds.

use super::probes::cluster;
use crate::checkers::index::Condition::Nothing;
use crate::run::{POOL, admin};
use crate::workload::buckets::{BUCKET, list, put};
use bytes::Bytes;
use futures_util::future::{join, maybe_done, poll_immediate, try_join_all};
use nacre_bucket::{Bucket, BucketRecord, Error, Limits, Place, QuotaSubject, Result, Store, hex};
use nacre_index::{Choice, Condition, Delete, Get, List, Mover, Object, Put, Reason, Step, Target};
use std::pin::pin;
use std::time::Duration;

const KEY: Bytes = Bytes::from_static(b"key");
const SECOND: Duration = Duration::from_secs(1);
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
        let other = on_other_gateway(&bucket).await?;
        let limits = Limits { bytes: Some(16), objects: None };
        other.store().set_quota(&QuotaSubject::Bucket(Box::new(other.clone())), limits).await?;
        other.split_at(&KEY).await?;
        let over = put(Place::Key(bucket, "z".into()), 2, 2, 8, Nothing).await;
        Ok(matches!(over, Err(Error::QuotaExceeded(_))))
    })
}

/// A mover stalls after each of its steps, until a burst of puts to the moving keys has completed.
pub fn puts_during_split(print: bool) -> Verdict {
    const BURST: usize = 40;
    probe(print, "a split neither holds up nor loses a put", async |bucket| {
        let pool = bucket.store().pool();
        let (mut mover, mut stored) = (Mover::split(0, 1).unthrottled(), 0);
        let mut before_split = None;
        loop {
            let place = |number| Place::Key(bucket.clone(), format!("{number:05}").into());
            let began = pool.cluster().now();
            try_join_all((stored..stored + BURST).map(|at| put(place(at), 1, 1, 8, Nothing)))
                .await?;
            stored += BURST;
            let took = pool.cluster().now().since(began);
            // The handover adds round trips. Waiting for the mover would add a second.
            if took > *before_split.get_or_insert(took) + SECOND / 4 {
                return Ok(false);
            }
            let Step::Ask(range, call) = mover.step() else { break };
            let range = pool.object(format!("b-{}.{range:x}", hex(&bucket.record.id)));
            mover.answered(Some(&range.index_call(call).await?));
        }
        let listed = list(&bucket, List { max: 1000, ..List::default() }).await?;
        Ok(mover.step() == Step::Done && listed.len() == stored)
    })
}

/// Another gateway's view of the same bucket.
async fn on_other_gateway(bucket: &Bucket) -> Result<Bucket> {
    Store::open(bucket.store().pool().clone()).await?.bucket(BUCKET).await
}

/// A gateway is paused with a reply on its way, and a key is revoked. Later requests are refused,
/// also if the one that began their read is cancelled.
pub fn revoked_during_read(print: bool) -> Verdict {
    probe(print, "a revoked key is refused at once", async |bucket| {
        let (gateway, other) = (bucket.store(), on_other_gateway(&bucket).await?);
        gateway.create_user("sim").await?;
        gateway.create_key("sim", "id", Bytes::new()).await?;
        let mut earlier = pin!(gateway.key("id"));
        let is_sent = poll_immediate(&mut earlier).await.is_none();
        gateway.pool().cluster().sleep(SECOND).await;
        other.store().remove_key("id").await?;
        let [mut first, mut cancelled, mut last] =
            [(); 3].map(|()| Box::pin(maybe_done(gateway.key("id"))));
        for request in [&mut first, &mut cancelled, &mut last] {
            poll_immediate(request).await;
        }
        drop(cancelled);
        for mut request in [last, first] {
            request.as_mut().await;
            if !matches!(request.as_mut().take_output(), Some(Err(Error::NoKey(_)))) {
                return Ok(false);
            }
        }
        Ok(is_sent && earlier.await.is_ok())
    })
}

/// An object is deleted, and then its bucket is made public. A lookup that read the object before
/// and the record after does not combine the two.
pub fn published_during_lookup(print: bool) -> Verdict {
    probe(print, "an object is judged by the policy of its time", async |bucket| {
        let (gateway, other) = (bucket.store(), on_other_gateway(&bucket).await?);
        let look_up = || gateway.look_up(BUCKET, Some(Get { key: KEY, ..Get::default() }));
        put(Place::Key(other.clone(), KEY), 1, 1, 8, Nothing).await?;
        look_up().await?;
        let is_prefetched = matches!(look_up().await?.1, Some(Ok(_)));
        // The second lookup reads the object now, and the record after the first one.
        let mut first = pin!(look_up());
        poll_immediate(&mut first).await;
        gateway.pool().cluster().sleep(SECOND / 1_000_000).await;
        let mut both = pin!(join(first, look_up()));
        let is_sent = poll_immediate(&mut both).await.is_none();
        gateway.pool().cluster().sleep(SECOND).await;
        other.delete_one(Target { key: KEY, ..Target::default() }, Delete::default()).await?;
        let publish = |record: &mut BucketRecord| {
            record.set("policy", Some("public".into()));
            true
        };
        other.change(publish).await?;
        let (current, got) = both.await.1?;
        let is_public = current.record.setting("policy").is_some();
        Ok(is_prefetched && is_sent && is_public && !matches!(got, Some(Ok(_))))
    })
}
