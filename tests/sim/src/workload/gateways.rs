//! What the lifecycle and quota workloads share: gateways that stall and die, and their requests.

use super::buckets::list;
use super::index::id_of;
use super::{Units, Worker};
use crate::executor::Sleep;
use crate::run::POOL;
use bytes::Bytes;
use futures_util::future::select;
use nacre_bucket::{Bucket, BucketRecord, DAY, Error, Gc, Place, Result, SMALL_BYTES, Store};
use nacre_client::Cluster;
use nacre_index::{Amend, Item, List, Listing, Object, Put, Stored, Versioning};
use std::future::poll_fn;
use std::pin::{Pin, pin};
use std::task::ready;
use std::time::Duration;

/// The owner of all buckets.
pub const ACCOUNT: &str = "sim";
/// A pass that removes garbage at once, and applies no lifecycle rules.
pub const GC: Gc =
    Gc { period: DAY, aged: Duration::ZERO, rules: None, day: DAY, repeats_lifecycle: true };
/// Objects in a range, and one in a blob.
pub const SIZES: [u64; 4] = [8, 400, 4000, SMALL_BYTES + 8];
const STALL_MS_MAX: u64 = 800;

/// The store in a namespace, as a gateway sees it that has just started.
pub async fn open(cluster: &Cluster, namespace: &str, timeout: Option<Duration>) -> Result<Store> {
    Store::open(cluster.pool(POOL).await?.with_timeout(timeout).with_namespace(namespace)).await
}

/// Buckets with an even number keep versions.
pub fn is_versioned(bucket: usize) -> bool {
    bucket.is_multiple_of(2)
}

/// The bucket of that number, which its first user creates.
pub async fn bucket(store: &Store, number: usize) -> Result<Bucket> {
    let name = format!("bucket-{number}");
    match store.bucket(&name).await {
        Err(Error::NoBucket(_)) => {}
        result => return result,
    }
    let versioning = if is_versioned(number) { Versioning::Enabled } else { Versioning::Off };
    let (owner, versioning) = (ACCOUNT.into(), versioning as i32);
    let first = BucketRecord { owner, versioning, ..BucketRecord::default() };
    match store.create_bucket_with(&name, first).await {
        Err(Error::BucketExists { .. }) => store.bucket(&name).await,
        result => result,
    }
}

/// Runs a gateway process until it ends or is killed, after 1 to 10 s.
pub async fn live(worker: &mut Worker, process: impl Future<Output = ()>) {
    let killed = worker.clock.sleep(Duration::from_millis(worker.rng.range(1000, 10_000)));
    select(pin!(process), killed).await;
}

/// Delays one in `odds` of the steps of `work`, which lets others act between two of its requests.
pub async fn stalling<T>(mut worker: Worker, odds: u64, work: impl Future<Output = T>) -> T {
    let (mut work, mut stall) = (pin!(work), None::<Sleep>);
    poll_fn(|context| {
        if stall.is_none() && worker.rng.chance(1, odds) {
            stall = Some(worker.clock.sleep(Duration::from_millis(worker.rng.below(STALL_MS_MAX))));
        }
        if let Some(sleep) = &mut stall {
            ready!(Pin::new(sleep).poll(context));
            stall = None;
        }
        work.as_mut().poll(context)
    })
    .await
}

/// An object whose ETag and content tell its ID, as `buckets::read` expects.
pub fn object(id: u64, size: u64) -> Object {
    Object { size, etag: id.to_string().into(), owner: id.to_string(), ..Object::default() }
}

/// Writes the content of `put.object`, and puts it.
pub async fn put(place: Place, put: Put) -> Result<Stored> {
    let (id, size) = (id_of(put.object.owner.as_bytes()), put.object.size);
    let bytes = Units(size as usize).encode(id);
    if size <= SMALL_BYTES {
        return place.put(Put { bytes, ..put }).await;
    }
    let mut writer = place.write(size, None).await?;
    writer.push(bytes).await?;
    writer.put(put).await
}

/// All versions or uploads of the keys with a prefix.
pub async fn items(bucket: &Bucket, listing: Listing, prefix: &Bytes) -> Result<Vec<Item>> {
    let (listing, prefix) = (listing as i32, prefix.clone());
    list(bucket, List { listing, prefix, max: 1000, ..List::default() }).await
}

/// Removes the legal holds of all versions.
pub async fn release_holds(bucket: &Bucket) -> Result<()> {
    for item in items(bucket, Listing::Versions, &Bytes::new()).await? {
        if !item.marker {
            let (key, version) = (item.name, Some(item.order));
            bucket.amend(Amend { key, version, hold: Some(false), ..Amend::default() }).await?;
        }
    }
    Ok(())
}
