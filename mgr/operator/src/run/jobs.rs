//! What mirrors and backups share. The monitors run both, and the operator only sets them up.
//!
//! Each has a Secret, which is written first and shows that the operator owns the job. Setting up
//! waits for another site, so it runs beside the rounds, which must be free for a failover.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, anyhow, bail};
use nacre_admin::job::{self, Id, Job};
use serde_json::{Value, json};
use tokio::task::{JoinHandle, spawn_local};
use tokio::time::timeout;

use super::Pending;
use super::api::{Type, annotation};
use super::objects::hash;
use super::round::Round;

/// The hash of what the job was last set up with.
const APPLIED_ANNOTATION: &str = "nacre.io/applied";
const SETUP_TIMEOUT: Duration = Duration::from_mins(2);
const RETRY_PERIOD: Duration = Duration::from_secs(30);

#[derive(Default)]
struct Setup {
    hash: String,
    task: Option<JoinHandle<Result<()>>>,
    failure: Option<(Instant, String)>,
}

/// The setups that are under way or have failed, by the name of their Secret.
#[derive(Default)]
pub struct Setups(BTreeMap<String, Setup>);

impl Setups {
    /// Succeeds once `work` has. Until then, the error says what it waits for.
    async fn poll(&mut self, secret: &str, hash: &str, work: Pending<'static, ()>) -> Result<()> {
        if self.0.get(secret).is_some_and(|setup| setup.hash != hash) {
            self.cancel(secret);
        }
        let new = || Setup { hash: hash.into(), ..Setup::default() };
        let setup = self.0.entry(secret.into()).or_insert_with(new);
        if let Some(task) = setup.task.take_if(|task| task.is_finished()) {
            let Err(error) = task.await? else {
                self.cancel(secret);
                return Ok(());
            };
            setup.failure = Some((Instant::now(), format!("{error:#}")));
        }
        if setup.failure.as_ref().is_none_or(|(at, _)| at.elapsed() > RETRY_PERIOD) {
            let work = async { timeout(SETUP_TIMEOUT, work).await.context("no reply")? };
            setup.task.get_or_insert_with(|| spawn_local(work));
        }
        bail!("{}", setup.failure.as_ref().map_or("setting up", |(_, why)| why))
    }

    pub fn cancel(&mut self, secret: &str) {
        if let Some(task) = self.0.remove(secret).and_then(|setup| setup.task) {
            task.abort();
        }
    }
}

impl Round<'_> {
    /// A Secret of the user's. The operator lists only its own.
    pub async fn given_secret(&self, name: &str) -> Result<Value> {
        let found = self.objects.kubernetes.get(Type::Secret, name).await?;
        found.ok_or_else(|| anyhow!("the Secret {name} does not exist: create it"))
    }

    /// Runs `work` unless the job exists and was set up with these `inputs`, which are not secret.
    pub async fn set_up(
        &mut self,
        setups: &mut Setups,
        id: &Id,
        secret: &str,
        inputs: Value,
        work: Pending<'static, ()>,
    ) -> Result<Job> {
        let own = self.objects.require(Type::Secret, secret)?;
        // A restored Secret has another UID, and proves nothing about the cluster.
        let wanted = hash(&json!([inputs, own["metadata"]["uid"]]));
        let applied = annotation(&own, APPLIED_ANNOTATION);
        if applied != wanted || self.find_job(id).await?.is_none() {
            // An attempt that fails may have changed a part, which a reverted spec must undo.
            self.mark(secret, APPLIED_ANNOTATION, "").await?;
            setups.poll(secret, &wanted, work).await?;
            self.mark(secret, APPLIED_ANNOTATION, &wanted).await?;
        }
        self.find_job(id).await?.context("its job was removed")
    }

    pub async fn mark(&mut self, secret: &str, key: &str, value: &str) -> Result<()> {
        let seen = self.objects.require(Type::Secret, secret)?;
        if annotation(&seen, key) == value {
            return Ok(());
        }
        let patch = json!({"metadata": {"annotations": {key: value}}});
        self.objects.merge(Type::Secret, &seen, patch).await
    }

    async fn find_job(&self, id: &Id) -> Result<Option<Job>> {
        let jobs = self.cluster()?.ask(&job::Ls::default()).await?;
        Ok(jobs.into_iter().find(|job| job.rules.id.0 == *id))
    }
}
