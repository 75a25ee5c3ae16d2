//! Subscriptions to the events of buckets, and reading those. All of it needs level 3.

use crate::buckets::ATTEMPTS_MAX;
use crate::log::MOVE_PAUSE;
use crate::records::Record;
use crate::tree::Tree;
use crate::{Bucket, Error, Result, Store, hex};
use bytes::Bytes;
use nacre_index::{Event, EventPage, ReadEvents, Reason, RecordEvents, SettleEvents};
use prost::Message as _;

/// With its framing, a call of this size stays below the limit of a row.
const RECEIPTS_BYTES_MAX: usize = 24 << 10;

/// It outlasts its bucket until the last event has been delivered.
#[derive(Clone, PartialEq, Eq, prost::Message)]
#[non_exhaustive]
pub struct Subscription {
    #[prost(string, tag = "1")]
    pub bucket: String,
    #[prost(bytes = "bytes", tag = "2")]
    pub id: Bytes,
    #[prost(string, tag = "3")]
    pub owner: String,
    /// The kinds of event to record. With none, the rules apply only to earlier events.
    #[prost(uint32, tag = "4")]
    pub kinds: u32,
    /// Only gateways read these.
    #[prost(string, tag = "5")]
    pub rules: String,
}

impl Record for Subscription {}

/// One pass over a bucket's events. It also brings each range up to the subscription.
pub struct EventReader {
    pub subscription: Subscription,
    version: u64,
    store: Store,
    tree: Tree,
    after: Option<(Bytes, u64)>,
}

impl Store {
    /// The names of all subscriptions, each with the time of its last change.
    pub async fn subscriptions(&self) -> Result<Vec<(String, u64)>> {
        let all = self.shared.subscriptions.all().await?.into_iter();
        Ok(all.map(|listed| (listed.name, listed.modified_ms)).collect())
    }

    /// Begins a pass, if the subscription exists.
    pub async fn read_events(&self, name: &str) -> Result<Option<EventReader>> {
        Ok(self.shared.subscriptions.get(name).await?.map(|(subscription, version)| EventReader {
            tree: self.bucket_tree(&subscription.id),
            subscription,
            version,
            store: self.clone(),
            after: Some(Default::default()),
        }))
    }
}

impl Bucket {
    /// Begins a pass, if the bucket has ever had a subscription.
    pub async fn read_events(&self) -> Result<Option<EventReader>> {
        self.store.read_events(&hex(&self.record.id)).await
    }

    /// Once this returns, every change of these kinds is recorded.
    pub async fn subscribe(&self, kinds: u32, rules: &str) -> Result<()> {
        let set = |it: &mut Subscription| {
            (it.bucket, it.id, it.kinds) = (self.name.clone(), self.record.id.clone(), kinds);
            if kinds != 0 {
                (it.owner, it.rules) = (self.record.owner.clone(), rules.into());
            }
        };
        self.store.shared.subscriptions.update(&hex(&self.record.id), set).await?;
        let reader = self.read_events().await?.ok_or_else(|| Error::NoBucket(self.name.clone()))?;
        let mut from = reader.page(&Bytes::new(), 0).await?.high;
        while !from.is_empty() {
            from = reader.page(&from, 0).await?.high;
        }
        Ok(())
    }
}

impl EventReader {
    async fn page(&self, key: &Bytes, sequence: u64) -> Result<EventPage> {
        let (tree, kinds) = (&self.tree, self.subscription.kinds);
        for _ in 0..ATTEMPTS_MAX {
            let (range, page) = tree.ask_range(key, ReadEvents::new(key.clone(), sequence)).await?;
            if page.subscription >= self.version {
                return Ok(page);
            }
            match tree
                .ask(key, RecordEvents::new(key.clone(), page.high, kinds, self.version))
                .await
            {
                Err(error) if error.is_race() => {
                    tree.pool().cluster().sleep(MOVE_PAUSE).await;
                    tree.tend(range, &tree.header(range).await?).await?;
                }
                result => drop(result?),
            }
        }
        Err(Error::busy(&format!("bucket '{}'", self.subscription.bucket)))
    }

    /// The next events, which may be none, or `None` at the end. A newer subscription also ends the
    /// pass, because its events need its rules.
    pub async fn next(&mut self) -> Result<Option<Vec<Event>>> {
        let Some((key, sequence)) = self.after.take() else { return Ok(None) };
        let page = match self.page(&key, sequence).await {
            // The first range of a deleted bucket goes last, when no event is left.
            Err(error) if error.is(Reason::NoRange) && key.is_empty() => {
                let name = hex(&self.subscription.id);
                return self
                    .store
                    .shared
                    .subscriptions
                    .remove(&name, self.version)
                    .await
                    .map(|_| None);
            }
            page => page?,
        };
        if page.subscription > self.version {
            return Ok(None);
        }
        self.after = match page.events.last().filter(|_| page.more) {
            Some(last) => Some((last.key.clone(), last.sequence)),
            None => (!page.high.is_empty()).then_some((page.high, 0)),
        };
        Ok(Some(page.events))
    }

    /// Stores the receipts for one page. See [`SettleEvents`].
    pub async fn settle(&self, receipts: &[Event]) -> Result<()> {
        let largest = receipts.iter().map(Event::encoded_len).max().unwrap_or(0);
        for some in receipts.chunks((RECEIPTS_BYTES_MAX / (largest + 1)).max(1)) {
            self.tree.ask(&some[0].key, SettleEvents::new(some.to_vec())).await?;
        }
        Ok(())
    }
}
