//! The job of one pool. It polls both sites' records, and starts a task for each mirror with work.
//!
//! Polling is much more frequent than points, so a point leaves soon after it is taken. Neither a
//! long transfer nor a silent peer delays the points of other mirrors.

use crate::pairing::{PEER_TIMEOUT, Session};
use crate::peer::{self, Records, Settings};
use crate::status::lag_ms;
use anyhow::{Context as _, Result, bail};
use nacre_admin::job::{Job, Ls, Outcome};
use nacre_admin::text::human_bytes;
use nacre_client::{Cluster, ErrorCode, OpError, Pool, if_found};
use nacre_console::{Context, sentence};
use nacre_mirroring::{Connect, Link, MIRRORS_MAX, Record, Site, State, is_contention};
use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::time::{Duration, Instant};
use tokio::sync::{Notify, Semaphore};
use tokio::task::{JoinHandle, spawn_local};
use tokio::time::{sleep, timeout};

const POLL_PERIOD_MIN: Duration = Duration::from_millis(250);
const POLL_PERIOD_MAX: Duration = Duration::from_secs(3);
const RETRY_PERIOD_MAX: Duration = Duration::from_secs(15);
/// Each report is a commit of the monitors. One is sent when the outcome changes.
const REPORT_PERIOD_MIN: Duration = Duration::from_secs(2);
const REPORT_PERIOD_MAX: Duration = Duration::from_secs(60);
/// How often a pool that mirrors everything is searched for new images.
const ENROLL_PERIOD_MS: u64 = 10_000;

/// A namespace and a mirror's ID. The task that enrolls new images has the default.
type Key = (String, String);

/// The result of the last poll of the peer.
enum View {
    Pending,
    Unpaired,
    Unreachable(String),
    Reached(Rc<Session>, Records),
}

struct Worker {
    settings: Settings,
    pool: Pool,
    link: Link,
    connect: Connect,
    view: RefCell<Rc<View>>,
    polled: Notify,
    /// Why some of the peer's records cannot be read.
    peer_problems: RefCell<Vec<String>>,
    /// Each kind of work has its own places, so that the longer ones hold up no shorter one.
    short_steps: Semaphore,
    updates: Semaphore,
    first_copies: Semaphore,
}

#[derive(Default)]
struct Task {
    running: Option<JoinHandle<Result<()>>>,
    /// The interval in which it last took a point.
    slot: Option<u64>,
    failure: Option<(Instant, String)>,
}

#[derive(Default)]
struct Tasks(BTreeMap<Key, Task>);

/// Does the work that is due. With `continuous` it goes on, and reports its own outcomes.
pub fn run_job(context: &Context, job: &Job, continuous: bool) -> Result<Outcome> {
    let settings: Settings = serde_json::from_str(&job.rules.spec).context("invalid settings")?;
    settings.check()?;
    context.with_cluster(async |cluster: Cluster| {
        let worker = Rc::new(Worker {
            pool: cluster.pool(&settings.pool).await?,
            connect: crate::mounts::connector(context.credentials()?),
            link: Link::new(settings.bytes_per_second),
            settings,
            view: RefCell::new(Rc::new(View::Pending)),
            polled: Notify::new(),
            peer_problems: RefCell::default(),
            short_steps: Semaphore::new(16),
            updates: Semaphore::new(16),
            first_copies: Semaphore::new(2),
        });
        tokio::select! {
            failure = worker.poll_peer() => failure,
            outcome = worker.run_forever(job), if continuous => outcome,
            outcome = worker.run_once(), if !continuous => outcome,
        }
    })
}

impl Worker {
    fn interval(&self) -> Duration {
        Duration::from_secs(self.settings.every_seconds)
    }

    fn poll_period(&self) -> Duration {
        (self.interval() / 20).clamp(POLL_PERIOD_MIN, POLL_PERIOD_MAX)
    }

    fn view(&self) -> Rc<View> {
        self.view.borrow().clone()
    }

    /// After a failure it connects anew, with the credential that is stored then.
    async fn look(&self) -> Result<View> {
        let session = match &*self.view() {
            View::Reached(session, _) if !session.follow_ca(&self.pool).await? => {
                Some(session.clone())
            }
            _ => Session::to_peer(&self.pool, PEER_TIMEOUT).await?.map(Rc::new),
        };
        let Some(session) = session else { return Ok(View::Unpaired) };
        let (records, problems) =
            self.settings.records(&session.pool).await.context("cannot read the peer")?;
        self.peer_problems.replace(problems);
        Ok(View::Reached(session, records))
    }

    async fn poll_peer(&self) -> Result<Outcome> {
        let mut monitors = Vec::new();
        loop {
            let view =
                self.look().await.unwrap_or_else(|error| View::Unreachable(sentence(&error)));
            if let View::Reached(session, _) = &view {
                session.follow_monitors(&self.pool, &mut monitors).await?;
            }
            let has_failed = matches!(view, View::Unreachable(_));
            self.view.replace(Rc::new(view));
            self.polled.notify_one();
            sleep(if has_failed { POLL_PERIOD_MAX } else { self.poll_period() }).await;
        }
    }

    async fn run_once(self: &Rc<Self>) -> Result<Outcome> {
        let mut tasks = Tasks::default();
        self.polled.notified().await;
        self.start_tasks(&mut tasks, &self.settings.records(&self.pool).await?.0);
        tasks.collect(true).await?;
        let (records, problems) = self.settings.records(&self.pool).await?;
        Ok(self.outcome(&tasks, &records, problems))
    }

    async fn run_forever(self: &Rc<Self>, job: &Job) -> Result<Outcome> {
        let (cluster, mut tasks) = (self.pool.cluster(), Tasks::default());
        let (mut reported, mut reported_at) = (None, Instant::now());
        loop {
            tasks.collect(false).await?;
            let (records, problems) = self.settings.records(&self.pool).await?;
            self.start_tasks(&mut tasks, &records);
            let outcome = self.outcome(&tasks, &records, problems);
            let counts = (records.len(), outcome.split_brains);
            let gist = Some((outcome.point_ms, counts, outcome.problems.clone()));
            let period = if gist == reported { REPORT_PERIOD_MAX } else { REPORT_PERIOD_MIN };
            if reported_at.elapsed() >= period && !matches!(*self.view(), View::Pending) {
                let mut jobs = cluster.ask(&Ls::default()).await?.into_iter();
                let same = jobs.find(|now| now.rules.spec == job.rules.spec);
                cluster.ask(&same.context("the job was replaced")?.final_report(outcome)).await?;
                (reported, reported_at) = (gist, Instant::now());
            }
            let _ = timeout(2 * self.poll_period(), self.polled.notified()).await;
        }
    }

    fn start_tasks(self: &Rc<Self>, tasks: &mut Tasks, records: &Records) {
        let (view, now_ms, enrolling) =
            (self.view(), self.pool.cluster().wall_ms(), Key::default());
        let mut keys: BTreeSet<&Key> = records.keys().collect();
        keys.extend(self.settings.all.then_some(&enrolling));
        if let View::Reached(_, theirs) = &*view {
            let new =
                theirs.iter().filter(|(key, it)| it.is_offered() && !records.contains_key(key));
            // A peer must not fill this site with more records than it can list.
            keys.extend(new.take(MIRRORS_MAX.saturating_sub(records.len())).map(|it| it.0));
        }
        tasks.0.retain(|key, task| task.running.is_some() || keys.contains(key));
        for key in keys {
            let (task, own) = (tasks.0.entry(key.clone()).or_default(), records.get(key));
            let pause = RETRY_PERIOD_MAX.min(self.interval());
            if task.running.is_some()
                || task.failure.as_ref().is_some_and(|it| it.0.elapsed() < pause)
            {
                continue;
            }
            let slot = match own {
                _ if *key == enrolling => now_ms / ENROLL_PERIOD_MS,
                Some(own) => own.slot(now_ms, self.settings.every_seconds),
                None => now_ms / 1000 / self.settings.every_seconds,
            };
            let is_due =
                task.slot.replace(slot) != Some(slot) || own.is_some_and(Record::is_interrupted);
            if *key == enrolling {
                task.running = is_due.then(|| spawn_local(self.clone().enroll()));
            } else if is_due || view.has_news(key, own) {
                task.running =
                    Some(spawn_local(self.clone().step(key.clone(), own.cloned(), is_due)));
            }
        }
    }

    async fn enroll(self: Rc<Self>) -> Result<()> {
        let mut result = Ok(());
        for namespace in self.settings.namespaces(&self.pool).await? {
            let site = self.settings.site(&self.pool, &namespace);
            for (kind, name) in site.unmirrored(&site.list_readable().await?.0).await? {
                // This process outlives `nacre mirror disable` by a moment.
                let present = peer::find(self.pool.cluster(), &self.settings.pool).await?;
                if present.is_some_and(|peer| peer.settings.all) {
                    let enabled = if_found(Box::pin(site.enable(kind, &name)).await).map(drop);
                    result = result.and(enabled.context(self.settings.path(&namespace, &name)));
                }
            }
        }
        result
    }

    async fn step(self: Rc<Self>, key: Key, own: Option<Record>, is_due: bool) -> Result<()> {
        let (site, mut advanced) = (self.settings.site(&self.pool, &key.0), Ok(()));
        if is_due && own.is_some() {
            let _place = self.short_steps.acquire().await?;
            advanced = Box::pin(site.advance(&key.1)).await;
        }
        let synced = self.sync(&site, &key, own.as_ref()).await;
        advanced?;
        synced
    }

    async fn sync(&self, site: &Site, key: &Key, own: Option<&Record>) -> Result<()> {
        let (session, theirs) = match &*self.view() {
            view if !view.has_news(key, own) => return Ok(()),
            View::Reached(session, all) => (Some(session.clone()), all.get(key).cloned()),
            _ => (None, None),
        };
        let places = match (own, &theirs) {
            (Some(own), Some(theirs)) if !own.is_behind(theirs) => &self.short_steps,
            (Some(own), Some(theirs)) if own.common_point(theirs).is_some() => &self.updates,
            (_, Some(_)) => &self.first_copies,
            (_, None) => &self.short_steps,
        };
        let ((namespace, id), _place) = (key, places.acquire().await?);
        // If the peer was lost meanwhile, each task in the queue would wait for its own timeout.
        let session = session.filter(|_| matches!(*self.view(), View::Reached(..)));
        let Some(session) = session else { return Ok(Box::pin(site.mark_unreachable(id)).await?) };
        if own.is_none() && !namespace.is_empty() {
            self.pool.create_image_namespace(namespace).await?;
        }
        let peer = session.site(&self.settings, namespace);
        let site = site.clone().connecting(self.connect.clone());
        Ok(Box::pin(site.sync(id, &peer, &self.link)).await?)
    }

    fn outcome(&self, tasks: &Tasks, records: &Records, problems: Vec<String>) -> Outcome {
        let (mut outcome, now_ms) = (Outcome::default(), self.pool.cluster().wall_ms());
        let count = |state| records.values().filter(|record| record.state() == state).count();
        let lags = || records.values().map(|record| lag_ms(record, now_ms));
        let new = lags().filter(Option::is_none).count();
        // Without anything to copy, this still changes only once in an interval.
        let idle_ms = now_ms % (self.settings.every_seconds * 1000);
        let lag_ms = lags().flatten().fold(idle_ms, u64::max);
        outcome.point_ms = (new == 0).then_some(now_ms - lag_ms);
        outcome.split_brains = Some(count(State::SplitBrain) as u64);
        outcome.summary = format!(
            "{} mirrored, {new} without a copy yet, {} received",
            records.len(),
            human_bytes(self.link.total_bytes())
        );
        outcome.problems = problems;
        outcome.problems.extend(self.peer_problems.borrow().iter().map(|it| format!("peer: {it}")));
        match &*self.view() {
            View::Unreachable(why) => outcome.problems.push(why.clone()),
            View::Unpaired => outcome.summary = "waiting for `nacre mirror peer add`".into(),
            _ => {}
        }
        for (key, task) in &tasks.0 {
            let path = self.settings.path(&key.0, records.get(key).map_or(&key.1, |it| &it.name));
            outcome.problems.extend(task.failure.iter().map(|(_, why)| format!("{path}: {why}")));
        }
        outcome
    }
}

impl View {
    fn has_news(&self, key: &Key, own: Option<&Record>) -> bool {
        match self {
            View::Pending => false,
            View::Reached(_, theirs) => own.is_none_or(|own| own.needs_sync(theirs.get(key))),
            _ => own.is_some_and(Record::expects_peer),
        }
    }
}

impl Tasks {
    /// Records the results of finished tasks. It fails if only a new process can go on.
    async fn collect(&mut self, waits: bool) -> Result<()> {
        for task in self.0.values_mut() {
            let Some(running) = task.running.take_if(|it| waits || it.is_finished()) else {
                continue;
            };
            task.failure = None;
            let Err(error) = running.await? else { continue };
            task.slot = None;
            match error.downcast_ref::<OpError>() {
                Some(cause) if cause.code == ErrorCode::Fenced => bail!(error),
                Some(cause) if is_contention(cause) => {}
                _ => task.failure = Some((Instant::now(), sentence(&error))),
            }
        }
        Ok(())
    }
}
