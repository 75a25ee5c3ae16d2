//! Lifecycle rules remove only what is due and not locked, and in the end all of that.

mod model;

pub use model::{Change, Model, Seen, Version};

use super::buckets::{LIMIT, await_room, clear_away};
use crate::cluster::SimCluster;
use crate::run::admin;
use crate::workload::lifecycle::{BUCKETS, NAMESPACE, PASS, WAIT_MS_MAX, look, now_ms, set_rules};
use crate::workload::{Shared, buckets, gateways};
use bytes::Bytes;
use nacre_bucket::{Error, Store};
use nacre_index::Listing;
use std::time::Duration;

/// An object expires, then its noncurrent version, then its delete marker; and each of three rules
/// can lose a pass because another removes a version that it keeps.
const PASSES_MAX: usize = 7;

/// Lets everything fall due at the end of a run, and judges what the passes leave.
pub fn check(cluster: &mut SimCluster, history: &Shared) -> Result<(), String> {
    if !cluster.world.options.work.lifecycle {
        return Ok(());
    }
    if let Some(complaint) = history.borrow().complaints().first() {
        return Err(complaint.clone());
    }
    if !await_room(cluster) {
        return Ok(());
    }
    let history = history.clone();
    admin(cluster, LIMIT, "lifecycle: in the end", async move |handle| {
        let store = gateways::open(&handle, NAMESPACE, None).await.map_err(text)?;
        for bucket in 0..BUCKETS {
            set_rules(&store, &history, bucket, true).await.map_err(text)?;
        }
        expire_all(&store).await?;
        for bucket in 0..BUCKETS {
            judge(&store, &history, bucket).await?;
        }
        Ok(())
    })?;
    clear_away(cluster, NAMESPACE)
}

fn text(error: Error) -> String {
    error.to_string()
}

async fn expire_all(store: &Store) -> Result<(), String> {
    for _ in 0..PASSES_MAX {
        store.pool().cluster().sleep(Duration::from_millis(2 * WAIT_MS_MAX)).await;
        let report = store.collect(PASS).await.map_err(text)?;
        if let Some((what, error)) = report.failures.first() {
            return Err(format!("{what}: {error}"));
        }
        if report.expired == 0 {
            return Ok(());
        }
    }
    Err(format!("something still expires in pass {PASSES_MAX}"))
}

async fn judge(store: &Store, history: &Shared, number: usize) -> Result<(), String> {
    let (bucket, cluster) =
        (gateways::bucket(store, number).await.map_err(text)?, store.pool().cluster());
    let keys = history.borrow().lifecycle.keys(number);
    for key in keys {
        let began_ms = now_ms(cluster);
        let seen = look(&bucket, &key).await.map_err(text)?;
        for version in &seen {
            let read =
                buckets::read(&bucket, &String::from_utf8_lossy(&key), Some(version.order)).await;
            if read.map_err(text)? == Some(u64::MAX) {
                return Err(format!("{version:?} of {key:?} has the wrong content"));
            }
        }
        let (model, key) = (&mut history.borrow_mut().lifecycle, (number, key));
        model.observe(key.clone(), None, &seen, began_ms..now_ms(cluster))?;
        model.check_nothing_due(&key, began_ms)?;
    }
    let uploads = gateways::items(&bucket, Listing::Uploads, &Bytes::new()).await.map_err(text)?;
    let model = &history.borrow().lifecycle;
    match uploads.iter().find(|upload| model.must_abort(number, &upload.name)) {
        Some(upload) => Err(format!("an upload of {:?} is due, but open", upload.name)),
        None => Ok(()),
    }
}
