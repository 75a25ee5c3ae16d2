//! `backup/NAME` saves and applies retention, and `verify/REPOSITORY` checks and prunes.

use crate::catalog::Backup;
use crate::cli::RateLimit;
use crate::repository::{FileKind, Intent};
use crate::session::{Session, checked_id};
use crate::{Retention, Source, backup, retention};
use anyhow::{Context as _, Result, ensure};
use nacre_admin::job::{Add, Job, Kind, Ls, Outcome};
use nacre_admin::text::{human_bytes, printable};
use nacre_console::{Context, times};
use serde::{Deserialize, Serialize};

const DAY_SECONDS: u64 = 86_400;
/// How far the clock of a job may be behind the leading monitor's.
const CLOCK_SKEW_MS_MAX: u64 = 300_000;
const VERIFY_PERCENT_DEFAULT: u64 = 4;

#[derive(Default, clap::Args)]
pub struct Schedule {
    /// The repository's name.
    pub repository: String,
    /// What to back up, as for `nacre backup run`. Default: the whole cluster.
    #[arg(value_name = "SOURCE")]
    pub sources: Vec<Source>,
    /// The job's name. A job of that name is replaced.
    #[arg(long)]
    pub name: String,
    /// The interval, such as 1h or 1d. Intervals begin at midnight UTC.
    #[arg(long = "every", value_name = "DURATION", value_parser = times::seconds)]
    pub every_seconds: u64,
    /// Start this long after the beginning of each interval, such as 3h.
    #[arg(long = "offset", value_name = "DURATION", value_parser = times::seconds)]
    pub offset_seconds: Option<u64>,
    #[command(flatten)]
    pub retention: Retention,
    /// The share of the repository's data that is read back each day. Default: 4.
    #[arg(long, value_name = "PERCENT")]
    pub verify_percent: Option<u64>,
    /// Read as fast as possible, instead of yielding to clients.
    #[arg(long)]
    pub full_speed: bool,
    #[command(flatten)]
    pub limit: RateLimit,
}

#[derive(Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct Spec {
    sources: Vec<Source>,
    retention: Retention,
    verify_percent: u64,
    #[serde(default)]
    full_speed: bool,
    bytes_per_second: Option<u64>,
}

impl Schedule {
    /// The backup job, and the repository's daily verification. If that is among the `present`
    /// jobs, only the given options change it, because other schedules may share it.
    pub fn jobs(&self, present: &[Job]) -> Result<[Add; 2]> {
        let id = checked_id(Kind::Verify, &self.repository)?;
        let shared = present.iter().map(|job| &job.rules).find(|rules| rules.id.0 == id);
        let old: Option<Spec> = shared.and_then(|rules| serde_json::from_str(&rules.spec).ok());
        let Retention { keep, keep_daily, keep_weekly, keep_monthly } = self.retention;
        ensure!(
            [keep, keep_daily, keep_weekly, keep_monthly] != [0; 4],
            "keep at least one backup"
        );
        ensure!(self.every_seconds >= 60, "the interval must be at least 1m");
        let verify_percent = self.verify_percent.or(old.as_ref().map(|old| old.verify_percent));
        let verify_percent = verify_percent.unwrap_or(VERIFY_PERCENT_DEFAULT);
        ensure!(verify_percent <= 100, "the share to verify must be from 0 to 100 percent");
        let job = |kind, name: &str, spec: Spec, every_seconds, offset_seconds| {
            let bytes_per_second =
                self.limit.rate_limit.or(spec.bytes_per_second).filter(|&rate| rate > 0);
            let spec = serde_json::to_string(&Spec { bytes_per_second, ..spec })?;
            let remote = checked_id(Kind::Backup, &self.repository)?;
            let mut add = Add::new(checked_id(kind, name)?, Some(remote), spec, every_seconds);
            add.offset_seconds = offset_seconds;
            anyhow::Ok(add)
        };
        let (sources, retention) = (self.sources.clone(), self.retention.clone());
        let saving = Spec { sources, retention, full_speed: self.full_speed, ..Spec::default() };
        let checking = Spec { verify_percent, ..old.unwrap_or_default() };
        let offset = self.offset_seconds.unwrap_or(0);
        let opposite = (offset % DAY_SECONDS + DAY_SECONDS / 2) % DAY_SECONDS;
        let mut checking = job(Kind::Verify, &self.repository, checking, DAY_SECONDS, opposite)?;
        checking.paused = shared.is_some_and(|rules| rules.paused);
        Ok([job(Kind::Backup, &self.name, saving, self.every_seconds, offset)?, checking])
    }
}

pub fn run_job(context: &Context, job: &Job) -> Result<Outcome> {
    let spec: Spec =
        serde_json::from_str(&job.rules.spec).context("cannot read the job's settings")?;
    let remote = job.rules.remote.as_ref().context("the job has no repository")?;
    Session::run(context, &remote.name, Some(job), async |session| {
        session.repository.backend.bytes_per_second.set(spec.bytes_per_second);
        let (is_good, summary) = match job.rules.id.kind {
            Kind::Verify => verify_and_prune(session, job, spec.verify_percent).await?,
            _ => save_and_expire(session, &job.rules.id.name, &spec).await?,
        };
        let mut outcome = Outcome::default();
        (outcome.summary, outcome.problems) = (summary, session.problems.take());
        outcome.point_ms = is_good.then_some(job.listed_ms);
        Ok(outcome)
    })
}

async fn save_and_expire(session: &Session, name: &str, spec: &Spec) -> Result<(bool, String)> {
    if !spec.full_speed {
        session.pacer.enable(&session.cluster).await?;
    }
    let (new, repository) =
        (backup::run(session, &spec.sources, Some(name), false).await?, &session.repository);
    let expire = async {
        let mut series = Backup::among(repository.snapshots().await?.snapshots);
        series.retain(|one| {
            let (its, own) = (&one.snapshot, &new.snapshot);
            its.hostname == own.hostname && one.job() == Some(name) && its.time <= own.time
        });
        let needed = retention::last_copies(repository, &new, &series).await?;
        for old in spec.retention.expired(&series) {
            match needed.get(&old.id) {
                Some(why) => session.note(format!("backup {} stays: {why}", old.id.short())),
                None => repository.backend.remove(FileKind::Snapshot, old.id).await?,
            }
        }
        Ok(())
    };
    session.attempt("retention", repository.locked(Intent::Append, expire).await);
    let notes = match &session.notes.borrow()[..] {
        [] => String::new(),
        all @ [.., last] => format!(", notes: {} ({})", all.len(), printable(last, 200)),
    };
    Ok((new.is_complete(), backup::summary(session, &new) + &notes))
}

async fn verify_and_prune(session: &Session, job: &Job, percent: u64) -> Result<(bool, String)> {
    // The share moves on only after a success, so that damage stays reported until it is repaired.
    let (repository, day) = (&session.repository, job.point_ms.unwrap_or(0) / 1000 / DAY_SECONDS);
    let mut verified = repository.locked(Intent::Read, repository.verify(percent, day)).await?;
    // One listing can miss both a new backup and the one that it displaces.
    if !lost_backups(session, job).await?.is_empty() {
        verified.problems.extend(lost_backups(session, job).await?);
    }
    let read = human_bytes(repository.backend.read_bytes.get());
    let (is_good, mut summary) = (verified.problems.is_empty(), format!("{read} verified"));
    session.problems.replace(verified.problems);
    // The first run starts beside the first backup, whose data looks unused until it has ended.
    // Without any snapshot, the data is that of an unfinished backup or of lost ones.
    if is_good && verified.needs_prune && verified.snapshots > 0 && job.point_ms.is_some() {
        let freed = session.attempt("prune", repository.prune().await);
        summary += &format!(", {} freed", human_bytes(freed.unwrap_or(0)));
    }
    Ok((is_good, summary))
}

/// A repository that has lost its snapshots is consistent, and a prune would remove their data.
async fn lost_backups(session: &Session, own: &Job) -> Result<Vec<String>> {
    let mut jobs = session.cluster.ask(&Ls::default()).await?;
    let mut all = Backup::among(session.repository.snapshots().await?.snapshots);
    all.retain(|one| one.snapshot.hostname == session.cluster.fsid());
    jobs.retain(|job| {
        let last = all.iter().find(|one| one.job() == Some(job.rules.id.name.as_str()));
        let is_lost = job.point_ms > last.map(|one| one.time_ms() + CLOCK_SKEW_MS_MAX);
        job.rules.id.kind == Kind::Backup && job.rules.remote == own.rules.remote && is_lost
    });
    let advice = "put its file back in snapshots/, or run that job";
    Ok(jobs
        .iter()
        .map(|job| format!("the last backup of {} is gone: {advice}", job.rules.id))
        .collect())
}
