//! Starts `nacre job run` when a job is due. Leadership is the job's lease: its process is killed
//! when this monitor stops leading, and when the job is paused, replaced or removed.

use super::handle::MonHandle;
use super::schedules::run_as;
use nacre_admin::job::{Id, TEXT_BYTES_MAX};
use nacre_admin::text::printable;
use nacre_mon::RunnableJob;
use nacre_runtime::clock::Clock;
use std::collections::BTreeMap;
use std::time::{Duration, Instant};
use tokio::task::{JoinHandle, spawn_local};
use tokio::time::sleep;

const CHECK_PERIOD: Duration = Duration::from_millis(500);
/// A run that reports no progress for this long is killed, and counts as failed.
const SILENCE_MAX: Duration = Duration::from_secs(3_600);
const PAUSE_AFTER_CRASH: Duration = Duration::from_secs(10);
/// Each kind has its own limit, so that long backups do not hold up replication.
const PROCESSES_PER_KIND_MAX: usize = 4;
/// Within this time, only two runs of a kind start beside each other. The other slots keep two
/// first copies, which can take days, from stopping all other jobs.
const SHORT_RUN: Duration = Duration::from_secs(300);

async fn runnable(mon: &MonHandle) -> Vec<RunnableJob> {
    mon.with(|mon, _| mon.runnable_jobs(Clock::start().wall_ms())).await
}

pub async fn run_forever(mon: MonHandle) {
    let mut running: BTreeMap<Id, (Instant, JoinHandle<()>)> = BTreeMap::new();
    loop {
        sleep(CHECK_PERIOD).await;
        running.retain(|_, (_, task)| !task.is_finished());
        for job in runnable(&mon).await {
            let of_kind = running.iter().filter(|(id, _)| id.kind == job.id.kind);
            let recent = of_kind.clone().filter(|(_, (start, _))| start.elapsed() < SHORT_RUN);
            let has_slot = recent.count() < 2 && of_kind.count() < PROCESSES_PER_KIND_MAX;
            if job.is_due && (has_slot || job.id.kind.is_continuous()) {
                running
                    .entry(job.id.clone())
                    .or_insert_with(|| (Instant::now(), spawn_local(run(mon.clone(), job))));
            }
        }
    }
}

/// The process reports its own errors, so a failure here means that it could not.
async fn run(mon: MonHandle, job: RunnableJob) {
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
            sleep(PAUSE_AFTER_CRASH).await;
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
