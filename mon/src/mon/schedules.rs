//! Tells the daemon when to run snapshot schedules and jobs.

use super::Mon;
use nacre_admin::job::Id;
use nacre_types::EntityName;
use std::collections::BTreeSet;

/// A job that may run on this monitor.
#[non_exhaustive]
pub struct RunnableJob {
    pub id: Id,
    pub owner: EntityName,
    pub is_due: bool,
    /// It changes when the job is replaced by another.
    pub added_ms: u64,
    /// It changes with each report of a run.
    pub reported_ms: u64,
}

impl Mon {
    /// The job that has waited longest comes first. Empty unless this monitor leads.
    pub fn runnable_jobs(&self, wall_ms: u64) -> Vec<RunnableJob> {
        let allowed = self.service.support.jobs.iter().filter(|(_, job)| {
            self.is_leader() && !job.paused && job.owner_may_run(&self.service.auth)
        });
        let runnable = allowed.filter_map(|(id, job)| {
            let id: Id = id.parse().ok()?;
            let is_due = if id.kind.is_continuous() {
                job.may_restart(wall_ms)
            } else {
                job.is_due(wall_ms)
            };
            Some(RunnableJob {
                id,
                owner: job.owner.parse().ok()?,
                is_due,
                added_ms: job.added_ms,
                reported_ms: job.runs.reported_ms,
            })
        });
        let mut jobs: Vec<_> = runnable.collect();
        jobs.sort_by_key(|job| job.reported_ms);
        jobs
    }

    /// The entities that own a schedule that is due. Empty unless this monitor leads.
    pub fn due_schedule_owners(&self, wall_ms: u64) -> BTreeSet<EntityName> {
        let due = self.service.support.schedules.values().filter(|schedule| {
            self.is_leader()
                && schedule.is_due(wall_ms)
                && !schedule.has_just_failed(wall_ms)
                && schedule.owner_may_run(&self.service.auth)
        });
        due.filter_map(|schedule| schedule.owner.parse().ok()).collect()
    }
}
