//! No quota is overshot, usage is counted exactly, and no grant is lost for good.

mod model;

pub use model::{Generations, Model, Usage};

use super::buckets::{LIMIT, await_room, clear_away};
use crate::cluster::SimCluster;
use crate::run::admin;
use crate::workload::quotas::{BUCKETS, NAMESPACE, clear, open, subject};
use crate::workload::{Shared, gateways};
use bytes::Bytes;
use nacre_bucket::{Error, Place, Store};
use nacre_index::{Listing, Put};
use std::collections::BTreeMap;
use std::time::Duration;

/// Compares usage with listings at the end of a run, then empties the buckets and fills a quota.
pub fn check(cluster: &mut SimCluster, history: &Shared) -> Result<(), String> {
    if !cluster.world.options.work.quotas {
        return Ok(());
    }
    if let Some(complaint) = history.borrow().complaints().first() {
        return Err(complaint.clone());
    }
    if !await_room(cluster) {
        return Ok(());
    }
    let history = history.clone();
    admin(cluster, LIMIT, "quotas: in the end", async move |handle| {
        let stores =
            [open(&handle, None).await.map_err(text)?, open(&handle, None).await.map_err(text)?];
        // Until an interrupted move is finished, its keys count twice.
        stores[0].walk(Duration::ZERO).await.map_err(text)?;
        for bucket in 0..BUCKETS {
            compare(&stores[0], &history, bucket).await?;
            super::events::deliver(&stores[0], &history, bucket, true).await.map_err(text)?;
        }
        history.borrow().events.check()?;
        for bucket in 0..BUCKETS {
            let bucket = gateways::bucket(&stores[0], bucket).await.map_err(text)?;
            clear(&bucket, &Bytes::new()).await.map_err(text)?;
        }
        fill(&stores).await
    })?;
    clear_away(cluster, NAMESPACE)
}

fn text(error: Error) -> String {
    error.to_string()
}

/// A listing also shows what gateways stored just before they died.
async fn compare(store: &Store, history: &Shared, number: usize) -> Result<(), String> {
    let bucket = gateways::bucket(store, number).await.map_err(text)?;
    for upload in gateways::items(&bucket, Listing::Uploads, &Bytes::new()).await.map_err(text)? {
        bucket.abort_upload(&upload.name, &upload.upload).await.map_err(text)?;
    }
    let items = gateways::items(&bucket, Listing::Versions, &Bytes::new()).await.map_err(text)?;
    let usage = store.usage(&subject(store, number).await.map_err(text)?).await.map_err(text)?;
    let listed = [items.iter().map(|item| item.size).sum(), items.len() as u64];
    if listed != [usage.bytes, usage.objects] {
        return Err(format!("bucket {number} lists {listed:?}, but its usage is {usage:?}"));
    }
    let mut keys: BTreeMap<&Bytes, Usage> = BTreeMap::new();
    for item in items.iter().filter(|item| !item.marker) {
        let [bytes, objects] = keys.entry(&item.name).or_default();
        (*bytes, *objects) = (*bytes + item.size, *objects + 1);
    }
    let model = &mut history.borrow_mut().quotas;
    keys.into_iter().for_each(|(key, usage)| model.store(number, key, usage));
    model.check()
}

/// Two gateways in turn can use all of the first bucket's quota, and no more.
async fn fill(stores: &[Store; 2]) -> Result<(), String> {
    let mut limits = Vec::new();
    for number in [0, BUCKETS] {
        let subject = subject(&stores[0], number).await.map_err(text)?;
        limits.push(stores[0].quota(&subject).await.map_err(text)?);
    }
    let bytes = limits.iter().filter_map(|limits| limits.bytes).min();
    let objects = limits.iter().filter_map(|limits| limits.objects).min();
    let put = async |number: u64, size: u64| {
        let bucket = gateways::bucket(&stores[number as usize % 2], 0).await?;
        let put = Put { object: gateways::object(number, size), ..Put::default() };
        gateways::put(Place::Key(bucket, number.to_string().into()), put).await
    };
    let count = objects.unwrap_or(4);
    for number in 1..=count {
        let size =
            if number < count { 8 } else { bytes.map_or(8, |bytes| bytes - 8 * (count - 1)) };
        let refused = |error| format!("put {number} of {count} under {limits:?}: {error}");
        put(number, size).await.map_err(refused)?;
    }
    match (put(count + 1, 8).await, bytes.or(objects)) {
        (Err(Error::QuotaExceeded(_)), Some(_)) | (Ok(_), None) => Ok(()),
        (other, _) => Err(format!("one more put under {limits:?} ends with {other:?}")),
    }
}
