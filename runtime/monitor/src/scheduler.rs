//! Starts `nacre job run` and `nacre schedule run` on the leading monitor when they are due.
//!
//! Each run is a child process with a credential of its owner, which keeps tenants' data out of the
//! monitor. Leadership is a job's lease: its process is killed when this monitor stops leading, and
//! when the job is paused, replaced or removed. Snapshots need no lease, because runs may overlap.

use crate::web::{Incarnation, MonHandle, issue};
use anyhow::Context as _;
use futures_util::FutureExt as _;
use nacre_admin::job::{Id, Kind, TEXT_BYTES_MAX};
use nacre_admin::text::printable;
use nacre_mon::RunnableJob;
use nacre_runtime::clock::Clock;
use nacre_types::EntityName;
use std::collections::BTreeMap;
use std::time::{Duration, Instant};
use tokio::task::{JoinHandle, spawn_local};
use tokio::time::{sleep, timeout};

const CHECK_PERIOD: Duration = Duration::from_millis(500);
/// A job that reports no progress for this long is killed, and counts as failed.
const SILENCE_MAX: Duration = Duration::from_secs(3_600);
/// A run of snapshot schedules is killed after this long. The next continues with what is due.
const SNAPSHOTS_TIMEOUT: Duration = Duration::from_secs(600);
const PAUSE_AFTER_FAILURE: Duration = Duration::from_secs(10);
/// Each kind has its own limit, so that long backups do not hold up replication.
const PROCESSES_PER_KIND_MAX: usize = 4;
/// Within this time, only two jobs of a kind start beside each other. The other slots keep two
/// first copies, which can take days, from stopping all other jobs.
const SHORT_RUN: Duration = Duration::from_secs(300);

/// What one process works on.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
enum Task {
    Job(Id),
    /// All snapshot schedules of this owner that are due.
    Snapshots(EntityName),
}

impl Task {
    /// `None` stands for snapshots.
    fn kind(&self) -> Option<Kind> {
        match self {
            Task::Job(id) => Some(id.kind),
            Task::Snapshots(_) => None,
        }
    }

    /// Whether it may start beside the `running` tasks, which have these ages.
    fn has_slot<'a>(&self, running: impl Iterator<Item = (&'a Task, Duration)>) -> bool {
        let of_kind = Vec::from_iter(running.filter(|(task, _)| task.kind() == self.kind()));
        let recent = of_kind.iter().filter(|(_, age)| *age < SHORT_RUN).count();
        let is_below_limit = of_kind.len() < PROCESSES_PER_KIND_MAX;
        match self.kind() {
            Some(kind) => kind.is_continuous() || (is_below_limit && recent < 2),
            None => is_below_limit,
        }
    }
}

async fn runnable(mon: &MonHandle) -> Vec<RunnableJob> {
    mon.with(|mon, _| mon.runnable_jobs(Clock::start().wall_ms())).await
}

pub async fn run_forever(mon: MonHandle) {
    let mut running: BTreeMap<Task, (Instant, JoinHandle<()>)> = BTreeMap::new();
    loop {
        sleep(CHECK_PERIOD).await;
        running.retain(|_, (_, run)| !run.is_finished());

        let jobs = runnable(&mon).await.into_iter().filter(|job| job.is_due);
        let jobs =
            jobs.map(|job| (Task::Job(job.id.clone()), run_job(mon.clone(), job).boxed_local()));
        let owners = mon.with(|mon, _| mon.due_schedule_owners(Clock::start().wall_ms())).await;
        let snapshots = owners.into_iter().map(|owner| {
            (Task::Snapshots(owner.clone()), run_snapshots(mon.clone(), owner).boxed_local())
        });

        for (task, run) in jobs.chain(snapshots) {
            if task.has_slot(running.iter().map(|(task, (start, _))| (task, start.elapsed()))) {
                running.entry(task).or_insert_with(|| (Instant::now(), spawn_local(run)));
            }
        }
    }
}

async fn run_snapshots(mon: MonHandle, owner: EntityName) {
    let run = timeout(SNAPSHOTS_TIMEOUT, run_as(&mon, owner.clone(), &["schedule", "run"]));
    if let Err(error) = run.await.unwrap_or_else(|elapsed| Err(elapsed.into())) {
        tracing::warn!("the snapshot schedules of {owner} did not all run: {error:#}");
        sleep(PAUSE_AFTER_FAILURE).await;
    }
}

/// The process reports its own errors, so a failure here means that it could not.
async fn run_job(mon: MonHandle, job: RunnableJob) {
    let id = job.id.to_string();
    let words = ["job", "run", &id, "--supervised"];
    let result = tokio::select! {
        result = run_as(&mon, job.owner.clone(), &words) => result,
        result = until_unwanted(&mon, &job) => result,
    };
    if let Err(error) = result {
        let cause = printable(&format!("the run was cut short: {error:#}"), TEXT_BYTES_MAX);
        tracing::warn!("job {id}: {cause}");
        if run_as(&mon, job.owner, &["job", "fail", &id, &cause]).await.is_err() {
            sleep(PAUSE_AFTER_FAILURE).await;
        }
    }
}

async fn until_unwanted(mon: &MonHandle, job: &RunnableJob) -> anyhow::Result<()> {
    let (mut reported_ms, mut heard) = (job.reported_ms, Instant::now());
    let is_same = |now: &RunnableJob| {
        (&now.id, &now.owner, now.added_ms) == (&job.id, &job.owner, job.added_ms)
    };
    // The process cannot renew its certificate, so it starts again with a new one.
    let trust = async || {
        let owner = job.owner.clone();
        mon.with(move |mon, _| {
            (
                mon.authority().map(|it| it.0.to_owned()),
                mon.authmap().first_issues.get(&owner).copied(),
            )
        })
        .await
    };
    let at_start = trust().await;
    while let Some(now) = runnable(mon).await.into_iter().find(is_same)
        && trust().await == at_start
    {
        if now.reported_ms != reported_ms {
            (reported_ms, heard) = (now.reported_ms, Instant::now());
        }
        anyhow::ensure!(heard.elapsed() < SILENCE_MAX, "it made no progress for an hour");
        sleep(CHECK_PERIOD).await;
    }
    Ok(())
}

/// Runs the command line. Dropping the future kills the process.
async fn run_as(mon: &MonHandle, owner: EntityName, words: &[&str]) -> anyhow::Result<()> {
    let entity = owner.clone();
    let incarnation = mon.with(move |mon, _| Incarnation::of(mon.authmap(), &entity)).await;
    let credentials = issue(mon, owner, incarnation.context("it was removed")?).await?;

    let arguments: Vec<String> = words.iter().map(ToString::to_string).collect();
    let output = nacre_web::run_nacre(&credentials, &arguments).await?;
    let errors = String::from_utf8_lossy(&output.stderr);
    anyhow::ensure!(output.status.success(), "{} ({})", errors.trim(), output.status);
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_kind_has_its_own_slots() {
        let job = |kind| Task::Job(Id::new(kind, "a"));
        let snapshots = Task::Snapshots("client.a".parse().unwrap());
        let starts = |task: &Task, beside: &Task, count, age| {
            task.has_slot(std::iter::repeat_n((beside, age), count))
        };
        let backup = job(Kind::Backup);

        assert!(starts(&backup, &backup, 1, Duration::ZERO));
        assert!(!starts(&backup, &backup, 2, Duration::ZERO));
        assert!(starts(&backup, &backup, 3, SHORT_RUN));
        assert!(!starts(&backup, &backup, 4, SHORT_RUN));

        assert!(starts(&snapshots, &snapshots, 3, Duration::ZERO));
        assert!(!starts(&snapshots, &snapshots, 4, SHORT_RUN));

        assert!(starts(&job(Kind::Mirror), &job(Kind::Mirror), 99, Duration::ZERO));
        assert!(starts(&snapshots, &backup, 4, Duration::ZERO));
        assert!(starts(&backup, &snapshots, 4, Duration::ZERO));
        assert!(starts(&job(Kind::Replication), &backup, 4, Duration::ZERO));
    }
}
