//! Sends one bucket's events to one webhook.
//!
//! One loop tries each event once, and marks those that fail. A second one repeats these, so that they
//! delay only the later events of their own keys. The marks are stored with the events.

use anyhow::Result;
use futures_util::future::join_all;
use nacre_bucket::{Error, EventReader, Store};
use nacre_http_client::Client;
use nacre_index::Event;
use nacre_s3::teams::{self, Integrations, Rule, Webhook};
use nacre_types::{EVersion, fnv1a64};
use std::cell::{Cell, RefCell};
use std::collections::BTreeSet;
use std::rc::Rc;
use std::time::Duration;
use tokio::sync::Semaphore;
use tokio::time::sleep;

/// The pause between passes grows with the number of buckets, and with the reads that find no work.
const PAUSE_MIN: Duration = Duration::from_millis(250);
const PAUSE_PER_READ: Duration = Duration::from_millis(10);
const PAUSE_AFTER_READS_MAX: Duration = Duration::from_secs(10);
/// A repetition waits this long for each one before it that has failed in a row, up to `PAUSE_MAX`.
const PAUSE_PER_FAILURE: Duration = Duration::from_millis(20);
pub const PAUSE_MAX: Duration = Duration::from_secs(2);
/// A subscription without rules and events waits only for its bucket's deletion.
const PAUSE_WHEN_ENDED: Duration = Duration::from_secs(3600);
/// Requests that one loop has open, and that all buckets have open at one webhook.
const LANES: usize = 8;
const REQUESTS_MAX: usize = 256;

pub struct Destination {
    pub hook: Webhook,
    client: Client,
    turns: Semaphore,
}

impl Destination {
    pub fn new(hook: Webhook) -> Result<Destination> {
        let client = Client::new(&hook.url, hook.ca_pem.as_deref())?;
        Ok(Destination { hook, client, turns: Semaphore::new(REQUESTS_MAX) })
    }

    async fn post(&self, records: &[String]) -> Result<()> {
        let _turn = self.turns.acquire().await?;
        let mut request = http::Request::post(&self.hook.url)
            .header("content-type", "application/json")
            .header("user-agent", "Nacre");
        if let Some(value) = &self.hook.authorization {
            request = request.header("authorization", value);
        }
        let request = request.body(format!("{{\"Records\":[{}]}}", records.join(",")))?;
        let status = self.client.send(request).await?.status();
        anyhow::ensure!(status.is_success(), "it replies {status}");
        Ok(())
    }
}

pub struct Feed<'a> {
    pub store: &'a Store,
    /// It has not read anything. Each pass begins with a copy.
    pub reader: &'a EventReader,
    /// Those of all webhooks that still exist.
    pub rules: &'a [Rule],
    /// Of the webhooks, from before they were read.
    pub version: Option<EVersion>,
    /// Without one, it only removes the events that no rule wants.
    pub destination: Option<(&'a str, Rc<Destination>)>,
    pub subscriptions: &'a Cell<u32>,
    /// Sets or clears the reason why events wait.
    pub report: &'a dyn Fn(&str, Option<String>),
    pub has_failed: Cell<bool>,
    /// Repetitions that have failed since the webhook last accepted any event.
    pub failures_in_a_row: Cell<u32>,
}

/// The mark of an event that a webhook has accepted. Its complement marks one that has failed there.
fn mark(webhook: &str) -> u64 {
    fnv1a64(webhook.as_bytes())
}

/// What one pass knows.
#[derive(Default)]
struct Pass {
    is_repetition: bool,
    /// The keys of this page whose further events must wait.
    blocked: RefCell<BTreeSet<Vec<u8>>>,
    has_events: bool,
    has_waiting: Cell<bool>,
}

impl Feed<'_> {
    /// Never returns.
    pub async fn run(self) {
        let first = async {
            loop {
                let mut pass = Pass::default();
                let pause = self.read(&mut pass).await;
                if !pass.has_waiting.get() {
                    (self.report)(self.name(), None);
                }
                let is_ended = !pass.has_events && self.reader.subscription.kinds == 0;
                sleep(pause.map_or(PAUSE_MAX, |it| if is_ended { PAUSE_WHEN_ENDED } else { it }))
                    .await;
            }
        };
        let again = async {
            let mut pass = Pass { is_repetition: true, ..Pass::default() };
            loop {
                sleep(PAUSE_MAX).await;
                if self.has_failed.take() {
                    pass.blocked.take();
                    sleep(self.read(&mut pass).await.unwrap_or_default()).await;
                }
            }
        };
        tokio::join!(first, again);
    }

    fn name(&self) -> &str {
        self.destination.as_ref().map_or("", |(name, _)| name)
    }

    fn fail(&self, pass: &Pass, why: String) {
        pass.has_waiting.set(true);
        (self.report)(
            self.name(),
            Some(format!("bucket '{}': {why}", self.reader.subscription.bucket)),
        );
    }

    async fn is_gone(&self) -> bool {
        match self.store.bucket(&self.reader.subscription.bucket).await {
            Ok(bucket) => bucket.record.id != self.reader.subscription.id,
            Err(error) => matches!(error, Error::NoBucket(_)),
        }
    }

    /// Goes through all events once. Returns the pause before the next pass, unless this has failed.
    async fn read(&self, pass: &mut Pass) -> Option<Duration> {
        let (mut reader, mut pause) = (self.reader.clone(), PAUSE_MIN);
        let passed = async {
            while let Some(events) = reader.next().await? {
                pass.has_events |= !events.is_empty();
                // An event may be for a webhook that has just been added. The feed then starts again.
                if !events.is_empty() && Integrations::version(self.store).await? != self.version {
                    break;
                }
                let receipts = self.send(pass, &events).await;
                pause += PAUSE_PER_READ * u32::from(receipts.is_empty());
                reader.settle(&receipts).await?;
            }
            Ok::<_, Error>(())
        };
        let Err(error) = passed.await else {
            return Some(
                pause.min(PAUSE_AFTER_READS_MAX).max(PAUSE_PER_READ * self.subscriptions.get()),
            );
        };
        // The empty ranges of a deleted bucket are removed from its end.
        if !self.is_gone().await {
            self.fail(pass, error.to_string());
        }
        None
    }

    fn receipt(&self, event: &Event, new: Option<u64>) -> Event {
        let wanted = self.rules.iter().filter(|rule| rule.matches(event));
        event.receipt(new, wanted.map(|rule| mark(&rule.webhook)).collect())
    }

    /// Sends what is due of one page, and returns the receipts.
    async fn send(&self, pass: &Pass, events: &[Event]) -> Vec<Event> {
        let (own, mut due, mut receipts) = (mark(self.name()), Vec::new(), Vec::new());
        let Some(first) = events.first() else { return receipts };
        pass.blocked.borrow_mut().retain(|key| *key == first.key);
        for event in events {
            let rule = self.rules.iter().find(|it| it.webhook == self.name() && it.matches(event));
            let Some(rule) = rule.filter(|_| !event.marks.contains(&own)) else {
                let receipt = self.receipt(event, None);
                let is_done = receipt.wanted.iter().all(|it| event.marks.contains(it));
                receipts.extend(is_done.then_some(receipt));
                continue;
            };
            let has_failed = event.marks.contains(&!own);
            if has_failed == pass.is_repetition && !pass.blocked.borrow().contains(&event.key[..]) {
                due.push((event, rule));
            } else if has_failed && !pass.is_repetition {
                pass.blocked.borrow_mut().insert(event.key.to_vec());
                pass.has_waiting.set(true);
                self.has_failed.set(true);
            }
        }
        let Some((_, destination)) = &self.destination else { return receipts };
        // One record of a batch may have been the cause of its failure.
        let batch = if pass.is_repetition { 1 } else { destination.hook.batch.max(1) };
        let mut lanes = vec![Vec::new(); due.len().div_ceil(batch).min(LANES)];
        for (of_key, at) in due.chunk_by(|a, b| a.0.key == b.0.key).zip((0..lanes.len()).cycle()) {
            lanes[at].extend(of_key);
        }
        let sent = join_all(lanes.iter().map(|lane| self.post(pass, destination, lane, batch)));
        receipts.extend(sent.await.concat());
        receipts
    }

    async fn post(
        &self,
        pass: &Pass,
        destination: &Destination,
        lane: &[(&Event, &Rule)],
        batch: usize,
    ) -> Vec<Event> {
        let (own, mut receipts, mut failed) = (mark(self.name()), Vec::new(), BTreeSet::new());
        for all in lane.chunks(batch) {
            let some = Vec::from_iter(all.iter().filter(|(event, _)| !failed.contains(&event.key)));
            if some.is_empty() {
                continue;
            }
            let bucket = &self.reader.subscription.bucket;
            let records = some.iter().map(|(event, rule)| teams::record(bucket, rule, event));
            let Err(error) = destination.post(&Vec::from_iter(records)).await else {
                self.failures_in_a_row.set(0);
                receipts.extend(some.iter().map(|(event, _)| self.receipt(event, Some(own))));
                continue;
            };
            self.fail(pass, format!("webhook '{}': {}", self.name(), error.root_cause()));
            failed.extend(some.iter().map(|(event, _)| &event.key));
            if pass.is_repetition {
                self.failures_in_a_row.update(|count| count.saturating_add(1));
                sleep(PAUSE_MAX.min(PAUSE_PER_FAILURE * self.failures_in_a_row.get())).await;
            } else {
                receipts.extend(some.iter().map(|(event, _)| self.receipt(event, Some(!own))));
            }
        }
        pass.blocked.borrow_mut().extend(failed.iter().map(|key| key.to_vec()));
        receipts
    }
}
