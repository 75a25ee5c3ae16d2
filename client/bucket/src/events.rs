//! Subscriptions to the events of buckets, and reading those. All of it needs level 3.

use crate::buckets::ATTEMPTS_MAX;
use crate::log::MOVE_PAUSE;
use crate::records::Record;
use crate::tree::Tree;
use crate::{Bucket, Error, Result, Store, hex};
use bytes::Bytes;
use nacre_index::{Event, EventPage, ReadEvents, Reason, RecordEvents, SettleEvents};
use prost::Message as _;
use std::collections::BTreeSet;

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
    /// It grows with each change of the rules, and each event has that of its time.
    #[prost(uint64, tag = "3")]
    pub generation: u64,
    /// The kinds of event to record.
    #[prost(uint32, tag = "4")]
    pub kinds: u32,
    /// The present ones, and earlier ones that may still have events.
    #[prost(message, repeated, tag = "5")]
    pub rules: Vec<EventRules>,
}

/// The rules of one generation.
#[derive(Clone, PartialEq, Eq, prost::Message)]
#[non_exhaustive]
pub struct EventRules {
    #[prost(uint64, tag = "1")]
    pub generation: u64,
    /// The bucket's owner at that time.
    #[prost(string, tag = "2")]
    pub owner: String,
    /// Only gateways read it.
    #[prost(string, tag = "3")]
    pub text: String,
}

impl Subscription {
    /// The rules that are in force.
    pub fn current(&self) -> Option<&EventRules> {
        self.rules.last().filter(|rules| rules.generation == self.generation)
    }
}

impl Record for Subscription {}

/// One pass over a bucket's events. It also brings each range up to the subscription.
#[derive(Clone)]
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

    /// Once this returns, every change of these kinds is recorded. It is refused as too large if the
    /// earlier rules that still have events leave no room.
    pub async fn subscribe(&self, kinds: u32, text: &str) -> Result<()> {
        let is_same = |old: &EventRules| old.text == text && old.owner == self.record.owner;
        let reader = match self.read_events().await? {
            None if kinds == 0 => return Ok(()),
            // Storing it again would restart its delivery.
            Some(old)
                if old.subscription.kinds == kinds
                    && old.subscription.current().is_none_or(is_same) =>
            {
                old
            }
            old => self.resubscribe(old, kinds, text).await?,
        };
        let mut from = reader.page(&Bytes::new(), 0).await?.high;
        while !from.is_empty() {
            from = reader.page(&from, 0).await?.high;
        }
        Ok(())
    }

    async fn resubscribe(
        &self,
        old: Option<EventReader>,
        kinds: u32,
        text: &str,
    ) -> Result<EventReader> {
        let (seen, spent) = match old {
            Some(old) => (old.subscription.generation, old.spent_generations().await?),
            None => Default::default(),
        };
        let set = |it: &mut Subscription| {
            it.rules.retain(|old| it.generation != seen || !spent.contains(&old.generation));
            (it.bucket, it.id, it.kinds) = (self.name.clone(), self.record.id.clone(), kinds);
            it.generation += 1;
            let (generation, owner) = (it.generation, self.record.owner.clone());
            it.rules.extend((kinds != 0).then(|| EventRules {
                generation,
                owner,
                text: text.into(),
            }));
        };
        self.store.shared.subscriptions.update(&hex(&self.record.id), set).await?;
        self.read_events().await?.ok_or_else(|| Error::NoBucket(self.name.clone()))
    }

    /// Ends the subscription if it is another account's.
    pub async fn unsubscribe_others(&self, account: &str) -> Result<()> {
        let current = self.read_events().await?.and_then(|it| it.subscription.current().cloned());
        match current.is_some_and(|rules| rules.owner != account) {
            true => self.subscribe(0, "").await,
            false => Ok(()),
        }
    }
}

impl EventReader {
    /// The earlier generations that have no events any more.
    async fn spent_generations(mut self) -> Result<BTreeSet<u64>> {
        let mut spent = BTreeSet::from_iter(self.subscription.rules.iter().map(|it| it.generation));
        spent.remove(&self.subscription.generation);
        while !spent.is_empty()
            && let Some(events) = self.next().await?
        {
            spent.retain(|it| events.iter().all(|event| event.generation != *it));
        }
        Ok(spent)
    }

    async fn page(&self, key: &Bytes, sequence: u64) -> Result<EventPage> {
        let (tree, Subscription { kinds, generation, .. }) = (&self.tree, &self.subscription);
        for _ in 0..ATTEMPTS_MAX {
            let (range, page) = tree.ask_range(key, ReadEvents::new(key.clone(), sequence)).await?;
            if page.subscription >= *generation {
                return Ok(page);
            }
            match tree
                .ask(key, RecordEvents::new(key.clone(), page.high, *kinds, *generation))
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
        if page.subscription > self.subscription.generation {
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
