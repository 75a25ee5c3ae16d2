//! Sends the events of all buckets to their webhooks. One gateway at a time does so, under a lease.
//!
//! An event is removed only after each of its webhooks has accepted it. So a crash, or a second
//! gateway whose lease has ended, can repeat events but loses none.

use anyhow::Result;
use futures_util::future::join_all;
use nacre_admin::s3::ReportEvents;
use nacre_bucket::{Error, Store, Subscription};
use nacre_client::{ErrorCode, LockRequest};
use nacre_http_client::Client;
use nacre_index::Event;
use nacre_s3::Seal;
use nacre_s3::teams::{self, Integrations, Rule, Webhook};
use nacre_types::fnv1a64;
use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::time::{Duration, Instant};
use tokio::task::{AbortHandle, JoinSet};
use tokio::time::sleep;

const LEASE: Duration = Duration::from_secs(10);
/// New subscriptions are noticed within this time.
const LIST_PERIOD: Duration = Duration::from_secs(2);
/// The pause between a bucket's passes grows with the number of buckets, and with its ranges.
const PAUSE_MIN: Duration = Duration::from_millis(250);
const PAUSE_PER_READ: Duration = Duration::from_millis(10);
const PAUSE_AFTER_REFUSAL: Duration = Duration::from_millis(100);
const PAUSE_AFTER_FAILURE: Duration = Duration::from_secs(2);
/// A subscription without rules and events waits only for its bucket's deletion.
const PAUSE_WHEN_ENDED: Duration = Duration::from_secs(3600);
/// Requests that one bucket has open at one webhook.
const LANES: usize = 8;

struct Destination {
    hook: Webhook,
    client: Client,
    /// Until when it is left alone, and why.
    outage: RefCell<Option<(Instant, String)>>,
}

struct Deliverer {
    store: Store,
    seal: Seal,
    destinations: RefCell<BTreeMap<String, Rc<Destination>>>,
    subscriptions: Cell<u32>,
    /// By subscription.
    problems: RefCell<BTreeMap<String, String>>,
}

/// Never returns.
pub async fn run(store: &Store) {
    loop {
        sleep(LIST_PERIOD).await;
        if teams::has_level(store)
            && let Err(error) = lead(store).await
        {
            tracing::warn!("the delivery of events pauses: {error:#}");
        }
    }
}

async fn lead(store: &Store) -> Result<()> {
    if store.subscriptions().await?.is_empty() {
        return Ok(());
    }
    let mut request = LockRequest::exclusive("deliver", "");
    request.duration = Some(LEASE);
    let lease = match store.meta_object(teams::INTEGRATIONS).lease(request).await {
        Err(error) if error.code == ErrorCode::Busy => return Ok(()),
        lease => lease?,
    };
    let (destinations, subscriptions, problems) = Default::default();
    let seal = Seal::open(store.pool()).await?;
    let own =
        Rc::new(Deliverer { store: store.clone(), seal, destinations, subscriptions, problems });
    let (mut tasks, mut running) = (JoinSet::new(), BTreeMap::<_, AbortHandle>::new());
    while lease.lost().is_none() {
        // A subscription that has changed starts again.
        let all = BTreeSet::from_iter(store.subscriptions().await?);
        for ((name, _), task) in
            running.extract_if(.., |key, task| !all.contains(key) || task.is_finished())
        {
            task.abort();
            own.problems.borrow_mut().remove(&name);
        }
        own.subscriptions.set(all.len() as u32);
        for key in all {
            running.entry(key).or_insert_with_key(|(name, _)| {
                tasks.spawn_local(own.clone().follow(name.clone()))
            });
        }
        while tasks.try_join_next().is_some() {}
        sleep(LIST_PERIOD).await;
        let delayed = own.problems.borrow().values().take(20).cloned().collect();
        let report = ReportEvents { pool: nacre_s3::pool_name(store.pool()), delayed };
        // Events are delivered without a quorum too.
        let _ = store.pool().cluster().ask_within(&report, LIST_PERIOD).await;
    }
    Ok(())
}

impl Destination {
    fn outage(&self) -> Option<String> {
        self.outage
            .borrow()
            .clone()
            .filter(|(until, _)| Instant::now() < *until)
            .map(|(_, why)| why)
    }

    async fn post(&self, records: Vec<String>) -> Result<(), String> {
        self.outage().map_or(Ok(()), Err)?;
        let mut request = http::Request::post(&self.hook.url)
            .header("content-type", "application/json")
            .header("user-agent", "Nacre");
        if let Some(value) = &self.hook.authorization {
            request = request.header("authorization", value);
        }
        let (began, body) = (Instant::now(), format!("{{\"Records\":[{}]}}", records.join(",")));
        let why = match async { self.client.send(request.body(body)?).await }
            .await
            .map(|reply| reply.status())
        {
            Ok(status) if status.is_success() => return Ok(()),
            // These can be about one event, which must not hold up those of other keys.
            Ok(status) if matches!(status.as_u16(), 400 | 409 | 413 | 422 | 500) => {
                sleep(PAUSE_AFTER_REFUSAL).await;
                return Err(format!("it replies {status}"));
            }
            Ok(status) => format!("it replies {status}"),
            Err(error) => error.root_cause().to_string(),
        };
        self.outage
            .replace(Some((Instant::now() + PAUSE_AFTER_FAILURE + began.elapsed(), why.clone())));
        Err(why)
    }
}

/// One webhook during one pass over a bucket.
struct Feed<'a> {
    id: u64,
    destination: Rc<Destination>,
    rules: Vec<&'a Rule>,
    /// The keys that have failed. Their later events wait, which keeps them in order.
    blocked: RefCell<BTreeSet<Vec<u8>>>,
    failure: RefCell<Option<String>>,
}

impl Feed<'_> {
    fn rule(&self, event: &Event) -> Option<&Rule> {
        self.rules
            .iter()
            .copied()
            .find(|rule| rule.matches(event) && !event.delivered.contains(&self.id))
    }

    /// Returns the positions of the events that it has delivered.
    async fn send(&self, subscription: &Subscription, events: &[Event]) -> Vec<usize> {
        self.blocked.borrow_mut().retain(|key| *key == events[0].key);
        let due = Vec::from_iter(
            events
                .iter()
                .enumerate()
                .filter_map(|(at, event)| Some((at, event, self.rule(event)?))),
        );
        let batch = self.destination.hook.batch.max(1);
        let mut lanes = vec![Vec::new(); due.len().div_ceil(batch).min(LANES)];
        for (of_key, lane) in due.chunk_by(|a, b| a.1.key == b.1.key).zip((0..lanes.len()).cycle())
        {
            lanes[lane].extend(of_key);
        }
        let send = async |lane: Vec<&(usize, &Event, &Rule)>| {
            let mut sent = Vec::new();
            let mut batches = Vec::from_iter(lane.chunks(batch).rev());
            while let Some(all) = batches.pop() {
                let some = Vec::from_iter(
                    all.iter().filter(|it| !self.blocked.borrow().contains(&it.1.key[..])),
                );
                if some.is_empty() {
                    continue;
                }
                let records =
                    some.iter().map(|(_, event, rule)| teams::record(subscription, rule, event));
                match self.destination.post(records.collect()).await {
                    Ok(()) => sent.extend(some.iter().map(|it| it.0)),
                    // One of them may be the cause.
                    Err(_) if all.len() > 1 && self.destination.outage().is_none() => {
                        batches.extend(all.chunks(1).rev())
                    }
                    Err(why) => {
                        self.blocked.borrow_mut().extend(some.iter().map(|it| it.1.key.to_vec()));
                        self.failure
                            .replace(Some(format!("webhook '{}': {why}", self.rules[0].webhook)));
                    }
                }
            }
            sent
        };
        join_all(lanes.into_iter().map(&send)).await.concat()
    }
}

impl Deliverer {
    async fn follow(self: Rc<Self>, name: String) {
        loop {
            let began = Instant::now();
            let pause = match self.pass(&name).await {
                Ok(pause) => {
                    self.problems.borrow_mut().remove(&name);
                    pause
                }
                Err(error) => {
                    if self
                        .problems
                        .borrow_mut()
                        .insert(name.clone(), format!("{error:#}"))
                        .is_none()
                    {
                        tracing::warn!("events are delayed: {error:#}");
                    }
                    PAUSE_AFTER_FAILURE.max(began.elapsed().min(LEASE))
                }
            };
            sleep(pause.max(PAUSE_PER_READ * self.subscriptions.get())).await;
        }
    }

    /// The webhooks are read after the rules, so one that is missing has been taken away.
    async fn feeds<'a>(&self, rules: &'a [Rule], account: &str) -> Result<Vec<Feed<'a>>> {
        let (all, mut feeds) =
            (Integrations::load(&self.store, Some(&self.seal)).await?, Vec::new());
        let mut known = self.destinations.borrow_mut();
        known.retain(|name, it| all.webhooks.get(name) == Some(&it.hook));
        for name in BTreeSet::from_iter(rules.iter().map(|rule| &rule.webhook)) {
            let Some(hook) = all.webhook(name, account).cloned() else { continue };
            if !known.contains_key(name) {
                let client = Client::new(&hook.url, hook.ca_pem.as_deref())?;
                known
                    .insert(name.clone(), Destination { hook, client, outage: None.into() }.into());
            }
            let (rules, (blocked, failure)) =
                (rules.iter().filter(|rule| rule.webhook == *name).collect(), Default::default());
            feeds.push(Feed {
                id: fnv1a64(name.as_bytes()),
                destination: known[name].clone(),
                rules,
                blocked,
                failure,
            });
        }
        Ok(feeds)
    }

    async fn is_gone(&self, subscription: &Subscription) -> bool {
        match self.store.bucket(&subscription.bucket).await {
            Ok(bucket) => bucket.record.id != subscription.id,
            Err(error) => matches!(error, Error::NoBucket(_)),
        }
    }

    /// Returns the pause before the next pass.
    async fn pass(&self, name: &str) -> Result<Duration> {
        let Some(mut reader) = self.store.read_events(name).await? else {
            return Ok(PAUSE_WHEN_ENDED);
        };
        let subscription = &reader.subscription.clone();
        let (rules, mut feeds, mut pause) = (teams::rules(&subscription.rules)?, None, PAUSE_MIN);
        let mut checked = Instant::now();
        loop {
            let mut events = match reader.next().await {
                Ok(Some(events)) => events,
                Ok(None) => break,
                // The empty ranges of a deleted bucket are removed from its end.
                Err(_) if self.is_gone(subscription).await => {
                    pause = LEASE;
                    break;
                }
                Err(error) => anyhow::bail!("bucket '{}': {error}", subscription.bucket),
            };
            if events.is_empty() {
                pause += PAUSE_PER_READ;
                continue;
            }
            // A long pass ends when a webhook changes.
            if let Some(old) = &feeds
                && checked.elapsed() > LIST_PERIOD
            {
                let ids = |all: &Vec<Feed<'_>>| {
                    Vec::from_iter(all.iter().map(|it| Rc::as_ptr(&it.destination)))
                };
                if ids(&self.feeds(&rules, &subscription.owner).await?) != ids(old) {
                    break;
                }
                checked = Instant::now();
            }
            let feeds = match &mut feeds {
                Some(feeds) => feeds,
                none => none.insert(self.feeds(&rules, &subscription.owner).await?),
            };
            let sent = join_all(feeds.iter().map(|feed| feed.send(subscription, &events))).await;
            for (feed, positions) in feeds.iter().zip(&sent) {
                positions.iter().for_each(|&at| events[at].delivered.push(feed.id));
            }
            let receipt = |(at, event): (usize, &Event)| match feeds
                .iter()
                .any(|feed| feed.rule(event).is_some())
            {
                true => sent
                    .iter()
                    .any(|it| it.contains(&at))
                    .then(|| event.receipt(event.delivered.clone())),
                false => Some(event.receipt(Vec::new())),
            };
            reader.settle(&Vec::from_iter(events.iter().enumerate().filter_map(receipt))).await?;
            if !feeds.is_empty()
                && feeds
                    .iter()
                    .all(|it| it.failure.borrow().is_some() && it.destination.outage().is_some())
            {
                break;
            }
        }
        match feeds.iter().flatten().find_map(|feed| feed.failure.take()) {
            Some(why) => anyhow::bail!("bucket '{}': {why}", subscription.bucket),
            None if feeds.is_none() && subscription.kinds == 0 => Ok(PAUSE_WHEN_ENDED),
            None => Ok(pause),
        }
    }
}
