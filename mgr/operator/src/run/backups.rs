//! `BackupSchedule`. A mistake in a spec leaves the job as it was, so that backups go on.

use anyhow::Result;
use k8s_openapi::jiff::Timestamp;
use nacre_admin::job::{self, Id, Job, Kind};
use nacre_client::if_found;
use serde_json::{Value, json};

use super::api::{Type, label, name};
use super::jobs::Setups;
use super::round::Round;
use super::{secrets, status};
use crate::planner::Progress;
use crate::render::DAEMON_LABEL;
use crate::resources::{BackupScheduleSpec, Phase};

const COMPONENT: &str = "backup-job";

/// The name of a schedule's jobs and repository, apart from those of the command line.
fn job_name(schedule: &str) -> String {
    format!("k8s-{schedule}")
}

impl Round<'_> {
    pub async fn reconcile_backups(&mut self, setups: &mut Setups) -> Result<()> {
        let of = Type::BackupSchedule;
        let Some(schedules) = self.objects.complete_list(of) else { return Ok(()) };
        for schedule in &schedules {
            let mut details = json!({"info": schedule["status"]["info"]});
            let (phase, message) = match BackupScheduleSpec::parse(&schedule["spec"]) {
                Err(invalid) => (Phase::Failure, invalid.0),
                Ok(spec) => match self.schedule_backup(setups, schedule, spec).await {
                    Ok(job) => describe(job, &mut details),
                    Err(error) => (Phase::Progressing, format!("{error:#}")),
                },
            };
            let progress = Progress { phase, message };
            status::write_object(self.objects, of, schedule, &[], progress, &details).await?;
        }
        for secret in self.of_component(Type::Secret, COMPONENT).collect::<Vec<_>>() {
            let owner = label(&secret, DAEMON_LABEL);
            if schedules.iter().all(|schedule| name(schedule) != owner) {
                setups.cancel(name(&secret));
                self.stop_backups(&job_name(owner)).await?;
                self.objects.delete(Type::Secret, name(&secret)).await?;
            }
        }
        Ok(())
    }

    async fn schedule_backup(
        &mut self,
        setups: &mut Setups,
        schedule: &Value,
        spec: BackupScheduleSpec,
    ) -> Result<Job> {
        let (cluster, name) = (self.cluster()?, name(schedule));
        let given = self.given_secret(&spec.secret_name).await?;
        let keys = given["data"].as_object().into_iter().flat_map(|data| data.keys());
        let values = keys.map(|key| Ok((key.clone(), secrets::read(&given, key)?)));
        let values = values.collect::<Result<_>>()?;
        let own = self.context.name(&format!("{COMPONENT}-{name}"));
        if !self.has_secret(&own) {
            let labels = self.context.daemon_labels(COMPONENT, name);
            self.objects.put_secret(json!({"name": own, "labels": labels}), json!({})).await?;
        }
        let inputs = json!([schedule["spec"], given["metadata"]["resourceVersion"]]);
        let work = self.administration.schedule_backup(cluster, job_name(name), spec, values);
        self.set_up(setups, &Id::new(Kind::Backup, &job_name(name)), &own, inputs, work).await
    }

    async fn stop_backups(&self, name: &str) -> Result<()> {
        let cluster = self.cluster()?;
        for kind in [Kind::Backup, Kind::Verify] {
            if_found(cluster.ask(&job::Rm::new(Id::new(kind, name))).await)?;
        }
        if_found(cluster.ask(&job::RmRemote::new(Id::new(Kind::Backup, name))).await)?;
        Ok(())
    }
}

/// A schedule is ready while its last backup is good and recent.
fn describe(job: Job, details: &mut Value) -> (Phase, String) {
    details["info"] = json!({"job": job.rules.id.to_string()});
    let last = job.point_ms.and_then(|ms| Timestamp::from_millisecond(ms.cast_signed()).ok());
    if let Some(last) = last {
        details["info"]["lastBackup"] = format!("{last:.0}").into();
    }
    let waiting = match job.problem {
        Some(problem) => format!("the last run failed: {problem}"),
        None if job.rules.paused || job.late => format!("the job is {}", job.state()),
        None if last.is_none() => "waiting for the first backup".into(),
        None => return (Phase::Ready, String::new()),
    };
    (Phase::Progressing, waiting)
}
