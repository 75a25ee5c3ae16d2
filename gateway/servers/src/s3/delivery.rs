//! Sends the events of all buckets to their webhooks. One gateway at a time does so, under a lease.
//!
//! An event is removed only after each of its webhooks has accepted it. So a crash, or a second
//! gateway whose lease has ended, can repeat events but loses none.

use super::feed::{Destination, Feed, PAUSE_MAX};
use anyhow::Result;
use futures_util::future::join_all;
use nacre_admin::s3::ReportEvents;
use nacre_bucket::Store;
use nacre_client::{ErrorCode, LockRequest};
use nacre_s3::Seal;
use nacre_s3::teams::{self, Integrations};
use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::time::Duration;
use tokio::task::{AbortHandle, JoinSet};
use tokio::time::sleep;

/// Each renewal changes this object's version, so it cannot be the one that holds the webhooks.
const LEASE_OBJECT: &str = "pool:delivery";
const LEASE: Duration = Duration::from_secs(10);
/// Changes of subscriptions and webhooks are noticed within this time.
const LIST_PERIOD: Duration = Duration::from_secs(2);
const PROBLEMS_REPORTED_MAX: usize = 20;

struct Deliverer {
    store: Store,
    seal: Seal,
    destinations: RefCell<BTreeMap<String, Rc<Destination>>>,
    subscriptions: Cell<u32>,
    /// By subscription and webhook.
    problems: RefCell<BTreeMap<(String, String), String>>,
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
    let lease = match store.meta_object(LEASE_OBJECT).lease(request).await {
        Err(error) if error.code == ErrorCode::Busy => return Ok(()),
        lease => lease?,
    };
    let (destinations, subscriptions, problems) = Default::default();
    let seal = Seal::open(store.pool()).await?;
    let own =
        Rc::new(Deliverer { store: store.clone(), seal, destinations, subscriptions, problems });
    let (mut tasks, mut running) = (JoinSet::new(), BTreeMap::<_, AbortHandle>::new());
    let mut version = None;
    while lease.lost().is_none() {
        // A subscription starts again when it or a webhook has changed.
        let all = BTreeSet::from_iter(store.subscriptions().await?);
        let newest = Integrations::version(store).await?;
        let is_stale = std::mem::replace(&mut version, newest) != newest;
        for ((name, _), task) in running.extract_if(.., |key, _| is_stale || !all.contains(key)) {
            task.abort();
            own.problems.borrow_mut().retain(|(of, _), _| *of != name);
        }
        own.subscriptions.set(all.len() as u32);
        for key in all {
            let start =
                |(name, _): &(String, u64)| tasks.spawn_local(own.clone().run(name.clone()));
            running.entry(key).or_insert_with_key(start);
        }
        while tasks.try_join_next().is_some() {}
        sleep(LIST_PERIOD).await;
        let delayed = own.problems.borrow().values().take(PROBLEMS_REPORTED_MAX).cloned().collect();
        let mut report = ReportEvents::default();
        (report.pool, report.delayed) = (nacre_s3::pool_name(store.pool()), delayed);
        // Events are delivered without a quorum too.
        let _ = store.pool().cluster().ask_within(&report, LIST_PERIOD).await;
    }
    Ok(())
}

impl Deliverer {
    async fn run(self: Rc<Self>, name: String) {
        let report = |webhook: &str, why: Option<String>| {
            let (key, mut problems) = ((name.clone(), webhook.into()), self.problems.borrow_mut());
            let Some(why) = why else { return drop(problems.remove(&key)) };
            if problems.insert(key, why.clone()).is_none() {
                tracing::warn!("events are delayed: {why}");
            }
        };
        while let Err(error) = self.follow(&name, &report).await {
            report("", Some(format!("{error:#}")));
            sleep(PAUSE_MAX).await;
        }
    }

    /// Returns only if it cannot begin, or if the subscription is gone.
    async fn follow(&self, name: &str, report: &dyn Fn(&str, Option<String>)) -> Result<()> {
        let Some(reader) = &self.store.read_events(name).await? else { return Ok(()) };
        let version = Integrations::version(&self.store).await?;
        let all = Integrations::load(&self.store, Some(&self.seal)).await?;
        let mut rules = teams::rules(&reader.subscription)?;
        rules.retain(|rule| all.webhook(&rule.webhook, &rule.owner).is_some());
        let mut destinations = Vec::new();
        for name in BTreeSet::from_iter(rules.iter().map(|rule| rule.webhook.as_str())) {
            let mut known = self.destinations.borrow_mut();
            known.retain(|name, it| all.webhooks.get(name) == Some(&it.hook));
            if !known.contains_key(name) {
                known.insert(name.into(), Destination::new(all.webhooks[name].clone())?.into());
            }
            destinations.push(Some((name, known[name].clone())));
        }
        destinations.resize(destinations.len().max(1), None);
        drop(all);
        report("", None);
        let (store, rules, subscriptions) = (&self.store, &rules, &self.subscriptions);
        let feed = |destination| {
            let (has_failed, failures_in_a_row) = Default::default();
            Feed {
                store,
                reader,
                rules,
                version,
                destination,
                subscriptions,
                report,
                has_failed,
                failures_in_a_row,
            }
            .run()
        };
        join_all(destinations.into_iter().map(feed)).await;
        Ok(())
    }
}
