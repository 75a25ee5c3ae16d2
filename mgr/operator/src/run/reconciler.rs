//! One reconciliation: observe, plan, act, and write the statuses.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use anyhow::Result;
use nacre_client::{ErrorCode, OpError};

use super::api::{Type, is_deleting};
use super::buckets::Buckets;
use super::custom::{self, Custom};
use super::environment::{Conflict, Environment};
use super::jobs::Setups;
use super::lock::Lock;
use super::nodes::Nodes;
use super::objects::Objects;
use super::observe::Outages;
use super::rook_services::RookServices;
use super::round::{ADMIN, Round};
use super::steps::Step;
use super::storage::{Report, Session};
use super::stuck_pods::StuckPods;
use super::volumes::with_volumes;
use super::warnings::Warnings;
use super::watch::Watches;
use super::{Administration, Options, companions, is_fatal, stall, status};
use crate::planner::{Action, Desired, Observed, Plan, Progress, Storage, plan_with};
use crate::render::{Context, csi};
use crate::resources::{Kind, Phase, spec};

const DETECTION_PERIOD: Duration = Duration::from_secs(30);
/// The rest of a plan that takes longer is dropped, because its observations are out of date.
const PLAN_AGE_MAX: Duration = Duration::from_secs(10);
/// Shorter failures are normal: a watch that is resumed, or a write that conflicts.
const STALL_GRACE: Duration = Duration::from_secs(10);

/// The first error for each resource. `None` stands for the `Cluster`.
type Failures = BTreeMap<Option<(Kind, String)>, String>;

/// Holds only caches and timers, which a restart may lose.
pub struct Reconciler<'a> {
    options: &'a Options,
    extensions: &'a csi::Extensions,
    administration: &'a dyn Administration,
    watches: &'a Watches,
    lock: Lock,
    buckets: Buckets,
    objects: Objects,
    nodes: Nodes,
    stuck_pods: StuckPods,
    rook_services: Option<RookServices>,
    environment: Environment,
    detected_at: Instant,
    session: Session,
    outages: Outages,
    setups: Setups,
    failing_since: Option<Instant>,
}

impl<'a> Reconciler<'a> {
    pub async fn start(
        options: &'a Options,
        extensions: &'a csi::Extensions,
        administration: &'a dyn Administration,
        watches: &'a Watches,
    ) -> Result<Self> {
        Ok(Self {
            options,
            extensions,
            administration,
            watches,
            buckets: Buckets::default(),
            environment: Environment::detect(&watches.kubernetes, options).await?,
            detected_at: Instant::now(),
            lock: Lock::take(&watches.kubernetes, &options.pod).await?,
            objects: Objects::watch(watches, options.apis()),
            nodes: Nodes::watch(watches),
            stuck_pods: StuckPods::watch(watches),
            rook_services: options.rook.then(|| RookServices::watch(watches)),
            session: Session::default(),
            outages: Outages::default(),
            setups: Setups::default(),
            failing_since: None,
        })
    }

    /// Returns whether any resource is progressing.
    pub async fn reconcile(&mut self, warnings: &mut Warnings) -> Result<bool> {
        let outcome = self.round(warnings).await;
        let mut is_current = outcome.is_ok();
        match &outcome {
            Err(error) if !is_fatal(error) => {
                if self.failing_since.get_or_insert_with(Instant::now).elapsed() > STALL_GRACE {
                    let cause = format!("{error:#}");
                    is_current =
                        stall::report(&mut self.objects, self.options.apis(), &cause, warnings)
                            .await;
                }
            }
            _ => self.failing_since = None,
        }
        if is_current {
            stall::show_progress();
        }
        outcome
    }

    async fn round(&mut self, warnings: &mut Warnings) -> Result<bool> {
        self.lock.check(&self.objects.kubernetes).await?;
        if self.detected_at.elapsed() > DETECTION_PERIOD {
            match Environment::detect(&self.objects.kubernetes, self.options).await {
                Ok(environment) => self.environment = environment,
                Err(error) if error.is::<Conflict>() => return Err(error),
                Err(error) => warnings.report(format!("cannot detect optional APIs: {error:#}")),
            }
            self.detected_at = Instant::now();
        }
        self.buckets.watch(self.watches, &self.environment.bucket_types);
        self.objects.refresh(self.environment.has_prometheus).await?;
        let (mut resources, desired) = custom::read(&self.objects, self.options.apis());
        let Some((spec, desired)) = desired else {
            return self.without_cluster(&resources, warnings).await;
        };
        self.with_cluster(&mut resources, &spec, &desired, warnings).await
    }

    /// It must not fail after it has written a status, which a stall would overwrite in each round.
    async fn without_cluster(
        &mut self,
        resources: &[Custom],
        warnings: &mut Warnings,
    ) -> Result<bool> {
        // The daemons of a `Cluster` that has become invalid still serve volumes.
        let is_running =
            resources.iter().any(|one| one.kind == Kind::Cluster && one.has_finalizer());
        stall::close_budgets(&mut self.objects).await?;
        if !is_running {
            companions::release_all(&mut self.objects).await?;
        }
        for resource in resources {
            let name = resource.name();
            if is_deleting(&resource.object) && !is_running {
                match resource.set_finalizer(&mut self.objects, false).await {
                    Ok(()) => tracing::info!("action: release the {:?} {name}", resource.kind),
                    Err(error) => warnings.report(format!("cannot release {name}: {error:#}")),
                }
                continue;
            }
            let message = "waiting for a valid cluster resource in this namespace".into();
            let progress =
                refusal(resource).unwrap_or(Progress { phase: Phase::Progressing, message });
            let details = status::lasting_details(resource);
            if let Err(error) = status::write(&mut self.objects, resource, progress, &details).await
            {
                warnings.report(format!("cannot write the status of {name}: {error:#}"));
            }
        }
        Ok(false)
    }

    async fn with_cluster(
        &mut self,
        resources: &mut [Custom],
        spec: &spec::Cluster,
        desired: &Desired,
        warnings: &mut Warnings,
    ) -> Result<bool> {
        let Options { namespace, rook, image, .. } = self.options;
        let asks_encryption = spec.storage.encrypted;
        let is_own = |one: &Custom| one.kind == Kind::Cluster && !one.is_duplicate;
        let mut round = Round {
            context: Context { namespace, rook: *rook, spec: &desired.cluster },
            spec,
            desired,
            image: desired.cluster.image.as_ref().unwrap_or(image),
            is_own_image: desired.cluster.image.as_ref().is_none_or(|chosen| chosen == image),
            environment: &self.environment,
            extensions: self.extensions,
            administration: self.administration,
            nodes: &self.nodes,
            objects: &mut self.objects,
            connected: None,
            is_stopping: false,
            is_encrypted: asks_encryption == Some(true),
            tuning: spec.tuning(),
            labels: self.nodes.labels()?,
            specs: resources
                .iter()
                .filter_map(|one| Some(((one.kind, one.name().into()), one.spec.clone()?)))
                .collect(),
            pools: resources
                .iter()
                .flat_map(Custom::pools)
                .map(|(name, pool)| (name, pool.clone()))
                .collect(),
        };
        if round.spec.external.enable {
            let is_progressing = round.reconcile_external(resources, &mut self.session).await?;
            let warn = |error| warnings.report(format!("cannot reconcile buckets: {error:#}"));
            let buckets = self.buckets.reconcile(&round).await;
            return Ok(buckets.map_err(warn).unwrap_or(true) || is_progressing);
        }
        if let Err(error) = round.check_identity() {
            for cluster in resources.iter_mut().filter(|one| one.kind == Kind::Cluster) {
                cluster.refusal.get_or_insert(format!("{error:#}"));
            }
            return self.without_cluster(resources, warnings).await;
        }
        let mut failures = add_finalizers(round.objects, resources).await?;
        round.record_spec().await?;
        if let Some(kind) = round.objects.undefined.first().map(|of| of.kind()) {
            let advice = "apply common.yaml again, or run `helm upgrade`";
            failures.insert(None, format!("the CRD of {kind} is missing: {advice}"));
        }

        if let Err(error) = round.follow_claims().await {
            warnings.report(format!("cannot record the nodes of daemons on claims: {error:#}"));
        }

        // The monitors are consulted last, so that their report is the newest observation.
        let mut observed = round.observe().await?;
        let report = consult(&round, &mut self.session, warnings, &mut failures).await?;
        if let Some(Report { cluster, storage, keys, .. }) = &report {
            // A spec that has lost the field must not put replicas on a plain disk.
            round.is_encrypted = asks_encryption.unwrap_or(!keys.disks.is_empty());
            round.connected = Some(cluster.clone());
            let stoppable_nodes = round.stoppable_nodes(&observed, storage).await;
            observed.storage = Some(Storage { stoppable_nodes, ..storage.clone() });
        }
        self.outages.measure(&mut observed);
        for cluster in
            resources.iter_mut().filter(|one| is_own(one) && asks_encryption == Some(true))
        {
            cluster.ignored.extend(report.as_ref().and_then(Report::describe_plain_osds));
        }

        for resource in resources.iter_mut() {
            let note =
                report.as_ref().and_then(|report| report.describe_early_compression(resource));
            resource.ignored.extend(note);
        }

        let desired = with_volumes(&round, desired, report.as_ref()).await?;
        round.is_stopping = desired.is_stopping();
        let layout = round.layout(&observed, report.as_ref());
        let mut plan = plan_with(&desired, &observed, &layout);
        if round.mark_volumes(&plan, &mut observed).await {
            plan = plan_with(&desired, &observed, &layout);
        }
        let mut steps = round.steps(&plan.actions, &observed, report.as_ref())?;
        let compression = |one| round.compression(one, &plan, report.as_ref()?);
        steps.extend(resources.iter().filter_map(compression));
        let conversion = |one| round.conversion(one, &plan, report.as_ref()?);
        steps.extend(resources.iter().filter_map(conversion));
        for action in &plan.actions {
            if let Action::Release(Kind::BlockPool, pool) = action {
                self.setups.cancel(&super::mirrors::token_secret(pool));
            }
        }
        failures.extend(act(&mut round, &self.lock, &steps, resources, &observed, warnings).await?);
        self.lock.check(&round.objects.kubernetes).await?;
        let cluster = resources.iter().find(|one| is_own(one)).filter(|_| !round.is_stopping);
        if let Some(cluster) = cluster {
            for problem in keep_up(&mut round, cluster, &plan, &observed, report.as_ref()).await {
                failures
                    .entry(None)
                    .and_modify(|all| *all += &format!("; {problem}"))
                    .or_insert(problem.clone());
                warnings.report(problem);
            }
        }

        let mut unused = self.environment.unused.clone();
        unused.extend(report.iter().flat_map(|report| round.unused_labels(report)));
        unused.extend(round.context.spec.storage.missing_disks(&observed.nodes));
        if let Some(services) = &self.rook_services {
            match services.reconcile(&round.context, round.objects).await {
                Ok(lines) => unused.extend(lines),
                Err(error) => warnings.report(format!("cannot serve Rook's Services: {error:#}")),
            }
        }
        resources
            .iter_mut()
            .filter(|one| is_own(one))
            .for_each(|one| one.ignored.append(&mut unused));
        let (stuck, mut is_progressing) = (self.stuck_pods.reasons(round.objects).await, false);
        for resource in resources.iter() {
            let key =
                (resource.kind != Kind::Cluster).then(|| (resource.kind, resource.name().into()));
            let planned = key.as_ref().map_or(Some(&plan.cluster), |key| plan.resources.get(key));
            let inert = Progress { phase: Phase::Ready, message: String::new() };
            let progress = if resource.is_inert { Some(&inert) } else { planned }
                .filter(|planned| {
                    let is_deleting = key.is_some() && planned.phase == Phase::Deleting;
                    !resource.is_duplicate && (is_deleting || resource.refusal.is_none())
                })
                .map(|planned| with_failure(planned.clone(), failures.get(&key)))
                .or_else(|| refusal(resource));
            let Some(mut progress) = progress else { continue };
            if progress.phase == Phase::Progressing {
                is_progressing = true;
                progress
                    .message
                    .extend(stuck.of(resource.kind, resource.name()).map(|why| format!("; {why}")));
            }
            let mut details = round.details(resource, &plan, report.as_ref());
            if (resource.kind, progress.phase) == (Kind::BlockPool, Phase::Ready)
                && let Err(error) = round
                    .reconcile_mirror(&mut self.setups, resource, report.as_ref(), &mut details)
                    .await
            {
                progress = with_failure(progress, Some(&format!("mirroring: {error:#}")));
            }
            if let Err(error) = status::write(round.objects, resource, progress, &details).await {
                warnings
                    .report(format!("cannot write the status of {}: {error:#}", resource.name()));
            }
        }
        let backups = round.reconcile_backups(&mut self.setups).await;
        if let Err(error) = backups.and(round.reconcile_rbd_mirrors().await) {
            warnings.report(format!("cannot reconcile backups and mirrors: {error:#}"));
        }
        // These wait for the OSDs, so they come last and only while all PGs are active.
        let is_available = report.is_some_and(|it| it.storage.is_available) && !round.is_stopping;
        let mut outcomes = vec![round.reconcile_companions(is_available, &stuck).await];
        if is_available {
            outcomes.push(self.buckets.reconcile(&round).await);
        }
        for outcome in outcomes {
            let warn =
                |error| warnings.report(format!("cannot reconcile clients or buckets: {error:#}"));
            is_progressing |= outcome.map_err(warn).unwrap_or(true);
        }
        Ok(is_progressing)
    }
}

/// Does for the `Cluster` what the planner has no actions for. Returns what is in the way.
async fn keep_up(
    round: &mut Round<'_>,
    cluster: &Custom,
    plan: &Plan,
    seen: &Observed,
    report: Option<&Report>,
) -> Vec<String> {
    let mut outcomes = vec![round.reconcile_recovery(seen, cluster).await];
    if let Some(report) = report {
        outcomes.push(round.reconcile_topology(seen, report).await);
        // A new OSD could get the id of one whose objects still exist.
        if !plan.actions.iter().any(|action| matches!(action, Action::RemoveOsd { .. })) {
            outcomes.push(round.reconcile_claims(seen, &report.storage).await);
        }
    }
    outcomes.into_iter().filter_map(Result::err).map(|error| format!("{error:#}")).collect()
}

/// Only the finalizer of the `Cluster` is a precondition for the rest of the round.
async fn add_finalizers(objects: &mut Objects, resources: &[Custom]) -> Result<Failures> {
    let mut failures = Failures::new();
    for one in resources
        .iter()
        .filter(|one| one.refusal.is_none() && !one.is_inert && !one.has_finalizer())
    {
        match one.set_finalizer(objects, true).await {
            Err(error) if one.kind != Kind::Cluster => {
                let message = format!("cannot add the finalizer: {error:#}");
                failures.insert(Some((one.kind, one.name().into())), message);
            }
            added => added?,
        }
    }
    Ok(failures)
}

/// `None` if there are no monitors yet, or they have no quorum.
async fn consult(
    round: &Round<'_>,
    session: &mut Session,
    warnings: &mut Warnings,
    failures: &mut Failures,
) -> Result<Option<Report>> {
    if round.of_component(Type::Deployment, "mon").next().is_none() {
        *session = Session::default();
        return Ok(None);
    }
    let report = session.observe(&round.admin_secret()?).await;
    if let Err(error) = &report
        && error.downcast_ref().is_some_and(|error: &OpError| error.code == ErrorCode::NotPermitted)
    {
        let secret = round.context.name(ADMIN);
        let message = format!(
            "the monitors refuse the credential in the Secret {secret}: put an administrator's \
             credential file into it"
        );
        failures.insert(None, message);
    }
    Ok(report
        .map_err(|error| warnings.report(format!("cannot query the monitors: {error:#}")))
        .ok())
}

async fn act(
    round: &mut Round<'_>,
    lock: &Lock,
    steps: &[Step<'_>],
    resources: &[Custom],
    seen: &Observed,
    warnings: &mut Warnings,
) -> Result<Failures> {
    let (began, mut failures) = (Instant::now(), Failures::new());
    for step in steps {
        lock.check(&round.objects.kubernetes).await?;
        if began.elapsed() > PLAN_AGE_MAX {
            break;
        }
        match round.execute(step, resources, seen).await {
            Ok(()) => tracing::info!("action: {}", step.describe()),
            Err(error) => {
                let message = format!("cannot {}: {error:#}", step.describe());
                failures.entry(round.subject(step)).or_insert_with(|| message.clone());
                warnings.report(message);
            }
        }
    }
    Ok(failures)
}

fn refusal(resource: &Custom) -> Option<Progress> {
    Some(Progress { phase: Phase::Failure, message: resource.refusal.clone()? })
}

/// A failed step is retried, so it does not make the phase `Failure`.
fn with_failure(planned: Progress, failure: Option<&String>) -> Progress {
    match (planned.phase, failure.cloned()) {
        (_, None) => planned,
        (Phase::Ready, Some(message)) => Progress { phase: Phase::Progressing, message },
        (phase, Some(failure)) => {
            Progress { phase, message: format!("{failure}; {}", planned.message) }
        }
    }
}
