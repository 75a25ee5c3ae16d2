//! Commands of jobs and their remotes. The monitors keep them, and `nacre job run` does the work.

use super::{Context, Done, Failure, upgrade};
use crate::draft::Draft;
use crate::service::Service;
use crate::service::job::{Runs, StoredJob, StoredRemote};
use crate::service::support::Effect;
use nacre_admin::job::{Add, Id, Job, Remote, Report, TEXT_BYTES_MAX};
use nacre_admin::text::printable;
use nacre_types::{EntityName, Feature};
use nacre_wire::ErrorCode;

/// There can be this many jobs, and as many remotes.
const COUNT_MAX: usize = 100;
const SPEC_BYTES_MAX: usize = 8 << 10;
const SECRET_BYTES_MAX: usize = 32 << 10;
const ADDRESS_BYTES_MAX: usize = 2 << 10;
const SECONDS_MAX: u64 = 366 * 86_400;

fn require(is_met: bool, rule: &str) -> Result<(), Failure> {
    if is_met { Ok(()) } else { Err(Failure::invalid(rule)) }
}

fn require_client(context: &Context<'_>) -> Result<(), Failure> {
    match context.entity {
        EntityName::Client(_) => Ok(()),
        _ => Err(Failure::new(ErrorCode::NotPermitted, "daemons may not use jobs or remotes")),
    }
}

fn find(draft: &Draft<'_>, id: &Id) -> Result<StoredJob, Failure> {
    let missing = || Failure::not_found(format!("there is no job {id}: see `nacre job ls`"));
    draft.jobs().remove(&id.to_string()).cloned().ok_or_else(missing)
}

fn store(draft: &mut Draft<'_>, id: &Id, job: StoredJob, verb: &str) -> Result<Done, Failure> {
    draft.change_support(&id.to_string(), Effect::SetJob(job));
    Ok(Done::new(format!("{verb} the job {id}.")))
}

pub(super) fn add(
    draft: &mut Draft<'_>,
    context: &Context<'_>,
    order: &Add,
) -> Result<Done, Failure> {
    upgrade::require_finished(draft, Feature::Jobs, "a job")?;
    require_client(context)?;
    let Add { every_seconds, offset_seconds, paused, .. } = *order;
    require((1..=SECONDS_MAX).contains(&every_seconds), "the interval must be from 1s to 366d")?;
    require(offset_seconds < every_seconds, "the start must lie within the interval")?;
    require(order.spec.len() <= SPEC_BYTES_MAX, "the job's settings exceed 8 KiB: split the job")?;
    if let Some(remote) = &order.remote
        && !draft.remotes().contains_key(&remote.to_string())
    {
        return Err(no_remote(remote));
    }
    let old = find(draft, &order.id).ok();
    require(old.is_some() || draft.jobs().len() < COUNT_MAX, "there are 100 jobs: remove one")?;
    let verb = if old.is_some() { "Replaced" } else { "Added" };
    let (remote, spec) = (order.remote.as_ref().map(ToString::to_string), order.spec.clone());
    // Earlier runs say nothing about other data, or about another destination.
    let same = old.filter(|old| old.remote == remote && old.spec == spec);
    let (added_ms, runs) =
        same.map_or((draft.at_ms, Runs::default()), |old| (old.added_ms, old.runs));
    let owner = context.entity.to_string();
    let job =
        StoredJob { owner, remote, spec, every_seconds, offset_seconds, paused, added_ms, runs };
    store(draft, &order.id, job, verb)
}

pub(super) fn rm(draft: &mut Draft<'_>, id: &Id) -> Result<Done, Failure> {
    find(draft, id)?;
    draft.change_support(&id.to_string(), Effect::RemoveJob(()));
    Ok(Done::new(format!("Removed the job {id}. What it has copied stays.")))
}

pub(super) fn pause(draft: &mut Draft<'_>, id: &Id) -> Result<Done, Failure> {
    let mut job = find(draft, id)?;
    (job.paused, job.runs.progress) = (true, None);
    store(draft, id, job, "Paused")
}

pub(super) fn start(draft: &mut Draft<'_>, id: &Id) -> Result<Done, Failure> {
    let job = find(draft, id)?;
    let runs = Runs { done_ms: None, failures: 0, requested_ms: draft.at_ms, ..job.runs };
    store(draft, id, StoredJob { paused: false, runs, ..job }, "Started")
}

pub(super) fn report(draft: &mut Draft<'_>, report: &Report) -> Result<Done, Failure> {
    let (mut job, now_ms) = (find(draft, &report.id)?, draft.at_ms);
    let is_during_run = |ms: u64| report.started_ms < ms && ms <= now_ms;
    require(!is_during_run(job.added_ms), "the job was replaced during this run")?;
    let (runs, text) = (&mut job.runs, printable(&report.text, TEXT_BYTES_MAX));
    runs.reported_ms = now_ms;
    runs.point_ms = report.point_ms.map(|ms| ms.min(now_ms)).or(runs.point_ms);
    runs.split_brains = report.split_brains.unwrap_or(runs.split_brains);
    if report.finished {
        (runs.summary, runs.progress) = (text, None);
        runs.error = report.error.as_ref().map(|error| printable(error, TEXT_BYTES_MAX));
        (runs.done_ms, runs.failures) = match runs.error {
            _ if is_during_run(runs.requested_ms) => (None, 0),
            Some(_) => (None, runs.failures.saturating_add(1)),
            None => (Some(report.started_ms.min(now_ms)), 0),
        };
    } else {
        runs.progress = Some(text);
    }
    store(draft, &report.id, job, "Updated")
}

pub(crate) fn ls(state: &Service, wall_ms: u64) -> Vec<Job> {
    let describe = |(id, stored): (&String, &StoredJob)| {
        let remote = stored.remote.as_ref().and_then(|id| id.parse().ok());
        let (mut job, runs) = (Job::default(), stored.runs.clone());
        job.rules = Add::new(id.parse().ok()?, remote, stored.spec.clone(), stored.every_seconds);
        (job.rules.offset_seconds, job.rules.paused) = (stored.offset_seconds, stored.paused);
        (job.owner, job.listed_ms, job.late) =
            (stored.owner.clone(), wall_ms, stored.is_late(wall_ms));
        (job.point_ms, job.split_brains) = (runs.point_ms, runs.split_brains);
        (job.summary, job.progress, job.problem) = (runs.summary, runs.progress, runs.error);
        if !stored.owner_may_run(&state.auth) {
            let cause = "is removed or lacks 'mon=allow *': add the job again";
            job.problem = Some(format!("its owner {} {cause}", job.owner));
        }
        Some(job)
    };
    state.support.jobs.iter().filter_map(describe).collect()
}

fn no_remote(id: &Id) -> Failure {
    Failure::not_found(format!("no {} destination is called '{}': add it first", id.kind, id.name))
}

pub(super) fn set_remote(
    draft: &mut Draft<'_>,
    context: &Context<'_>,
    order: &Remote,
) -> Result<Done, Failure> {
    upgrade::require_finished(draft, Feature::Jobs, "a destination for copies")?;
    require_client(context)?;
    let (key, all) = (order.id.to_string(), draft.remotes());
    require(all.contains_key(&key) || all.len() < COUNT_MAX, "there are 100 remotes: remove one")?;
    require(order.address.len() <= ADDRESS_BYTES_MAX, "the address exceeds 2 KiB")?;
    require(order.secret.len() <= SECRET_BYTES_MAX, "the keys and certificates exceed 32 KiB")?;
    let remote = StoredRemote { address: order.address.clone(), secret: order.secret.clone() };
    draft.change_support(&key, Effect::SetRemote(remote));
    Ok(Done::new(format!("Stored {key}.")))
}

pub(super) fn rm_remote(draft: &mut Draft<'_>, id: &Id) -> Result<Done, Failure> {
    let key = id.to_string();
    draft.remotes().get(&key).ok_or_else(|| no_remote(id))?;
    if let Some((job, _)) = draft.jobs().iter().find(|(_, job)| job.remote.as_ref() == Some(&key)) {
        let text = format!("a job uses '{}': first run `nacre job rm {job}`", id.name);
        return Err(Failure::new(ErrorCode::Busy, text));
    }
    draft.change_support(&key, Effect::RemoveRemote(()));
    Ok(Done::new(format!("Removed {key}. The data there stays.")))
}

pub(super) fn remote(state: &Service, context: &Context<'_>, id: &Id) -> Result<Remote, Failure> {
    require_client(context)?;
    let stored = state.support.remotes.get(&id.to_string()).ok_or_else(|| no_remote(id))?;
    Ok(Remote::new(id.clone(), stored.address.clone(), stored.secret.clone()))
}

pub(super) fn remotes(state: &Service) -> Vec<Remote> {
    let without_secret = |(id, stored): (&String, &StoredRemote)| {
        Some(Remote::new(id.parse().ok()?, stored.address.clone(), String::new()))
    };
    state.support.remotes.iter().filter_map(without_secret).collect()
}
