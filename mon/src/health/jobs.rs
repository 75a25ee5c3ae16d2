//! The health of backups and mirrors. It leaves out the errors, because tenants can read health.

use super::{Found, codes, plural};
use crate::commands::{Context, job};
use crate::service::Service;
use nacre_admin::job::{Job, Kind, duration};

pub(super) fn check(state: &Service, context: &Context<'_>, found: &mut Found) {
    let all = job::ls(state, context.wall_ms);
    let (backups, mirrors): (Vec<&Job>, Vec<&Job>) =
        all.iter().partition(|job| matches!(job.rules.id.kind, Kind::Backup | Kind::Verify));
    let mut add = |code, jobs: &[&Job], is_affected: fn(&Job) -> bool, what: &str| {
        let items: Vec<_> =
            jobs.iter().filter(|job| is_affected(job)).map(|job| item(job)).collect();
        if !items.is_empty() {
            found.add(
                code,
                format!("{} {what}", plural(items.len(), "job has", "jobs have")),
                items,
            );
        }
    };
    add(&codes::BACKUP_FAILED, &backups, |job| job.problem.is_some(), "failed");
    add(&codes::BACKUP_LATE, &backups, |job| job.late, "not completed in time");
    add(&codes::MIRROR_FAILED, &mirrors, |job| job.problem.is_some(), "failed");
    add(&codes::MIRROR_LAGGING, &mirrors, |job| job.late, "fallen behind");
    add(&codes::MIRROR_SPLIT_BRAIN, &mirrors, |job| job.split_brains > 0, "found a split brain");
}

fn item(job: &Job) -> String {
    match job.age_seconds() {
        Some(age) => format!("job {} was last complete {} ago", job.rules.id, duration(age)),
        None => format!("job {} was never complete", job.rules.id),
    }
}
