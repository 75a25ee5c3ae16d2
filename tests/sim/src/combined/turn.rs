//! What the modes' scripts have in common: waiting for the budget, commands, and probes.

use super::{Actor, Budget, is_calm};
use crate::cluster::SimCluster;
use crate::network::Trouble;
use crate::options::Options;
use crate::script::{Control, Script};
use futures_util::future::join_all;
use nacre_admin::Command;
use nacre_client::{ErrorCode, OpError};
use nacre_maps::OsdMap;
use nacre_types::{Instant, ObjectId, PgId, Rng};
use std::collections::BTreeSet;
use std::rc::Rc;
use std::time::Duration;

pub(super) type Checked<T = ()> = Result<T, String>;

/// A mode that has waited this long for the budget holds the run, so that it gets its turn.
const STARVED_AFTER: Duration = Duration::from_secs(10);
/// A hold that has not calmed the cluster within this time is given up.
const HOLD_MAX: Duration = Duration::from_secs(25);
/// One step of the safety phase.
const POLL: Duration = Duration::from_millis(100);
/// No workload uses this namespace.
const PROBES: &str = "probes";

/// A mode's access to the run.
pub(super) struct Turn {
    pub control: Control,
    pub options: Options,
    pub rng: Rng,
    pub actor: Actor,
    /// The end of the workloads.
    pub until: Instant,
    /// What befell the network before the verdict that is under way.
    trouble: Option<Trouble>,
}

impl Turn {
    pub fn script(
        options: &Options,
        actor: Actor,
        until: Instant,
        mode: impl AsyncFnOnce(Turn) -> Checked + 'static,
    ) -> Script {
        let rng = super::rng(options, &format!("{actor:?}"));
        let options = options.clone();
        Script::new(async move |control| {
            mode(Turn { control, options, rng, actor, until, trouble: None }).await
        })
    }

    /// Whether a fault may still begin.
    pub fn is_on(&self) -> bool {
        self.control.now() < self.until
    }

    /// Waits for a random time, but not beyond the end of the workloads.
    pub async fn pause(&mut self, from_ms: u64, to_ms: u64) {
        let pause = Duration::from_millis(self.rng.range(from_ms, to_ms));
        self.control.sleep(pause.min(self.until.since(self.control.now()))).await;
    }

    pub async fn map(&self) -> Option<OsdMap> {
        self.control.with(SimCluster::newest_map).await
    }

    /// Repeats an attempt at every step until it has a result, or it is `deadline`.
    pub async fn retry<T: 'static>(
        &self,
        deadline: Instant,
        attempt: impl Fn(&mut SimCluster) -> Option<T> + 'static,
    ) -> Option<T> {
        let attempt = Rc::new(attempt);
        while self.control.now() < deadline {
            let attempt = Rc::clone(&attempt);
            if let Some(result) = self.control.with(move |cluster| attempt(cluster)).await {
                return Some(result);
            }
            self.control.sleep(POLL).await;
        }
        None
    }

    /// By then, all that waited for other faults to end must have happened.
    pub fn last_deadline(&self) -> Instant {
        self.until.max(self.control.now()) + self.options.liveness
    }

    /// The error of a wait that has failed, with what the PGs wait for.
    pub async fn stuck(&self, what: String) -> String {
        let why = self.control.with(SimCluster::why_pgs).await;
        format!("{what}; {}", why.join("; "))
    }

    /// Waits until the budget allows a loss on the host, and `is_ready` holds. Returns whether it
    /// did. The caller must then strike at once.
    pub async fn claim_loss(
        &self,
        host: usize,
        is_ready: impl Fn(&mut SimCluster) -> bool + 'static,
    ) -> bool {
        let actor = self.actor;
        let starved_at = self.control.now() + STARVED_AFTER;
        let claim = move |cluster: &mut SimCluster| {
            if !is_ready(cluster) {
                return None;
            }
            if cluster.world.now >= starved_at {
                cluster.budget.try_hold(actor);
            }
            Budget::try_lose(cluster, actor, host).then_some(())
        };
        let is_claimed = self.retry((starved_at + HOLD_MAX).min(self.until), claim).await.is_some();
        if self.trouble.is_none() {
            self.control.with(move |cluster| cluster.budget.release(actor)).await;
        }
        is_claimed
    }

    /// Holds the run until it is calm. If that succeeds, nothing else fails and the network loses
    /// nothing until `end_verdict`, so that the reaction to one fault can be judged.
    pub async fn begin_verdict(&mut self) -> bool {
        let actor = self.actor;
        let begin = move |cluster: &mut SimCluster| {
            let is_mine = cluster.budget.allowed.verdicts && cluster.budget.try_hold(actor);
            (is_mine && is_calm(cluster)).then(|| {
                let trouble = cluster.world.network.present_trouble();
                cluster.world.network.calm(cluster.world.options.calm());
                cluster.budget.is_judging = true;
                trouble
            })
        };
        self.trouble = self.retry((self.control.now() + HOLD_MAX).min(self.until), begin).await;
        if self.trouble.is_none() {
            self.end_verdict().await;
        }
        self.trouble.is_some()
    }

    pub async fn end_verdict(&mut self) {
        let actor = self.actor;
        let trouble = self.trouble.take().map(|trouble| (trouble, self.rng.fork()));
        let end = move |cluster: &mut SimCluster| {
            cluster.budget.release(actor);
            if let Some((trouble, rng)) = trouble {
                cluster.world.network.calm(cluster.world.options.conditions);
                cluster.world.network.trouble(trouble, rng);
            }
        };
        self.control.with(end).await;
    }

    pub async fn mark(&self, what: &'static str) {
        self.control.with(move |cluster| cluster.world.mark(what)).await;
    }

    /// A command of the administrator's, whose client is on no host and reaches them all.
    pub async fn ask<C: Command>(&self, command: C) -> Result<C::Answer, OpError> {
        self.control.note(command.to_json()).await;
        let admin = self.control.with(|cluster| cluster.admin()).await;
        self.control.on(admin, async move |handle| handle.ask(&command).await).await
    }

    /// Writes to every PG, and returns those that acknowledge it within `limit`. `None` if a pool
    /// is full, which says nothing about its PGs.
    pub async fn probe(&self, map: &OsdMap, limit: Duration) -> Option<BTreeSet<PgId>> {
        let object_in = |pg: PgId| {
            let is_inside = |name: &String| {
                ObjectId::new(pg.pool, PROBES, name).is_ok_and(|it| map.object_pg(&it) == Some(pg))
            };
            let name = (0..).map(|number| format!("probe-{number}")).find(is_inside)?;
            Some((pg, map.pool(pg.pool)?.name.clone(), name))
        };
        let pgs = map.pgs().filter(|&pg| map.coded_pg(pg).is_none());
        let objects = Vec::from_iter(pgs.filter_map(object_in));

        let admin = self.control.with(|cluster| cluster.admin()).await;
        let write_all = async move |handle: nacre_client::Cluster| {
            let write = async |(pg, pool, name): (PgId, String, String)| {
                let pool = handle.pool(&pool).await?.with_namespace(PROBES);
                pool.with_timeout(Some(limit)).object(name).write_full("x").await.map(|()| pg)
            };
            join_all(objects.into_iter().map(write)).await
        };
        let results: Vec<Result<PgId, OpError>> = self.control.on(admin, write_all).await;
        let mut errors = results.iter().filter_map(|result| result.as_ref().err());
        let is_full = errors.any(|error| error.code == ErrorCode::NoSpace);
        (!is_full).then(|| results.into_iter().flatten().collect())
    }
}
