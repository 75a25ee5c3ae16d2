//! Buckets on the client's fake cluster: what S3 promises, through splits, copies, lost answers and
//! writers that die; and that nothing is left behind.

#[allow(dead_code, reason = "it is the client's, whose tests use all of it")]
#[path = "../../src/tests/fake.rs"]
mod fake;
mod gc;
mod objects;
mod quotas;
mod random;
mod removal;
mod shared_reads;
mod uploads;

use crate::*;
use bytes::Bytes;
use fake::Fake;
use nacre_index::{Delete, Get, Got, Item, List, Object, Put, Reason, Stored, Target};
use std::collections::BTreeSet;
use std::time::Duration;

fn bytes(text: &str) -> Bytes {
    Bytes::copy_from_slice(text.as_bytes())
}

/// Content that tells where each of its bytes belongs.
fn content(seed: u8, length: usize) -> Bytes {
    (0..length).map(|at| (at / 251) as u8 ^ at as u8 ^ seed).collect()
}

async fn store(fake_cluster: &nacre_client::Cluster) -> Store {
    Store::open(fake_cluster.pool("rbd").await.unwrap()).await.unwrap()
}

/// Runs what the store does in the background while `work` goes on.
async fn tended<T>(store: &Store, work: impl Future<Output = T>) -> T {
    let failed = |error: &Error| panic!("{error}");
    let mut background = std::pin::pin!(store.work(&failed));
    let mut work = std::pin::pin!(work);
    std::future::poll_fn(|cx| {
        let _never = background.as_mut().poll(cx);
        work.as_mut().poll(cx)
    })
    .await
}

/// Puts content as a gateway does.
async fn put_at(place: Place, content: Bytes, etag: &str) -> Result<Stored> {
    let object = Object { size: content.len() as u64, etag: bytes(etag), ..Object::default() };
    let put = Put { object, ..Put::default() };
    if content.len() as u64 <= SMALL_BYTES {
        return place.put(Put { bytes: content, ..put }).await;
    }
    let mut writer = place.write(content.len() as u64, None).await?;
    for part in content.chunks(1_000_000) {
        writer.push(content.slice_ref(part)).await?;
    }
    writer.put(put).await
}

async fn put(bucket: &Bucket, key: &str, content: Bytes) -> Stored {
    put_at(Place::Key(bucket.clone(), bytes(key)), content, key).await.unwrap()
}

async fn got(bucket: &Bucket, key: &str) -> Result<Got> {
    bucket.get(Get { key: bytes(key), ..Get::default() }).await
}

async fn read_range(bucket: &Bucket, got: &Got, range: std::ops::Range<u64>) -> Result<Vec<u8>> {
    let mut content = bucket.content(got, range).await?;
    let mut all = Vec::new();
    while let Some(bytes) = content.next().await? {
        all.extend_from_slice(&bytes);
    }
    Ok(all)
}

async fn read(bucket: &Bucket, key: &str) -> Result<Vec<u8>> {
    let got = got(bucket, key).await?;
    read_range(bucket, &got, 0..got.version.object.size).await
}

async fn delete(bucket: &Bucket, key: &str) -> Deleted {
    let target = Target { key: bytes(key), ..Target::default() };
    bucket.delete_one(target, Delete::default()).await.unwrap()
}

fn names(items: &[Item]) -> Vec<String> {
    let name = |item: &Item| {
        String::from_utf8_lossy(&item.name).into_owned() + if item.prefix { "*" } else { "" }
    };
    items.iter().map(name).collect()
}

/// Objects of the pool that belong to no account, key or name.
fn left(fake: &Fake) -> BTreeSet<String> {
    let system =
        |name: &String| ["users.", "keys.", "names."].iter().any(|prefix| name.starts_with(prefix));
    fake.head_names().into_iter().filter(|name| !system(name)).collect()
}

/// As many walks as it takes for one to find nothing.
async fn clear(store: &Store) {
    for _ in 0..10 {
        if store.walk(Duration::ZERO).await.unwrap().blobs == 0 {
            return;
        }
    }
    panic!("garbage comes without end");
}
