//! Every put that was acknowledged after a subscription has an event, whoever dies or moves keys.
//! It runs on the buckets of the quota workload.

use crate::workload::{Shared, gateways};
use bytes::Bytes;
use nacre_bucket::{Result, Store};
use nacre_index::Event;
use nacre_types::Feature;
use std::collections::{BTreeMap, BTreeSet};

const CREATED: u32 = Event::PUT | Event::COMPLETED;

#[derive(Debug, Default)]
pub struct Model {
    /// The buckets whose subscription is in force.
    pub subscribed: BTreeSet<usize>,
    /// How many events each key must at least have.
    pub owed: BTreeMap<Bytes, usize>,
    read: BTreeMap<Bytes, BTreeSet<u64>>,
}

impl Model {
    pub fn check(&self) -> std::result::Result<(), String> {
        let read = |key| self.read.get(key).map_or(0, BTreeSet::len);
        match self.owed.iter().find(|(key, owed)| read(*key) < **owed) {
            Some((key, owed)) => Err(format!("{key:?} had {owed} puts, and {} events", read(key))),
            None => Ok(()),
        }
    }
}

/// Subscribes to a bucket, or ends that, and reads its events.
pub async fn deliver(store: &Store, history: &Shared, number: usize, is_last: bool) -> Result<()> {
    if !store.pool().cluster().osdmap().await?.has(Feature::S3Teams) {
        return Ok(());
    }
    let bucket = gateways::bucket(store, number).await?;
    if is_last || !history.borrow().events.subscribed.contains(&number) {
        bucket.subscribe(if is_last { 0 } else { CREATED }, "").await?;
        history.borrow_mut().events.subscribed.insert(number);
    }
    let Some(mut reader) = bucket.read_events().await? else { return Ok(()) };
    while let Some(events) = reader.next().await? {
        for Event { key, sequence, .. } in &events {
            history.borrow_mut().events.read.entry(key.clone()).or_default().insert(*sequence);
        }
        reader
            .settle(&Vec::from_iter(events.iter().map(|it| it.receipt(None, Vec::new()))))
            .await?;
    }
    Ok(())
}
