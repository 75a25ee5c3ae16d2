//! Commands of snapshot schedules. The monitors keep them; `nacre schedule run` takes the snapshots.

use super::{Context, Done, Failure, upgrade};
use crate::draft::Draft;
use crate::service::Service;
use crate::service::schedule::StoredSchedule;
use crate::service::support::Effect;
use nacre_admin::Word;
use nacre_admin::schedule::{
    Add, KEPT_MAX, MINUTES_MAX, Report, Rm, SCHEDULES_MAX, Schedule, Schedules,
};
use nacre_admin::text::printable;
use nacre_types::{EntityName, Feature};

const NAME_BYTES_MAX: usize = 400;
const ERROR_BYTES_MAX: usize = 300;
/// A schedule outlives its target for this long, in case that is restored from the trash.
const MISSING_MS_MAX: u64 = 90 * 86_400_000;

pub(super) fn add(
    draft: &mut Draft<'_>,
    context: &Context<'_>,
    order: &Add,
) -> Result<Done, Failure> {
    upgrade::require_finished(draft, Feature::SnapshotSchedules, "a snapshot schedule")?;
    if order.target.0.as_directory().is_some() {
        upgrade::require_finished(draft, Feature::SnapshotControl, "a directory's schedule")?;
    }
    let Add { every_minutes, keep, keep_daily, keep_weekly, keep_monthly, .. } = *order;
    if !matches!(context.entity, EntityName::Client(_)) {
        return Err(Failure::invalid("only a client can own a schedule"));
    }
    if !(1..=MINUTES_MAX).contains(&every_minutes) {
        return Err(Failure::invalid("the interval must be between 1 minute and 4 weeks"));
    }
    let kept = [keep_daily, keep_weekly, keep_monthly].into_iter().fold(keep, u64::saturating_add);
    if keep == 0 || kept > KEPT_MAX {
        return Err(Failure::invalid(format!(
            "a schedule keeps at least its newest snapshot, and at most {KEPT_MAX} by all rules together"
        )));
    }
    let key = order.target.to_string();
    let old = draft.schedule(&key);
    if old.is_none() && draft.schedule_count() >= SCHEDULES_MAX {
        return Err(Failure::invalid(format!(
            "there are {SCHEDULES_MAX} schedules already: remove one"
        )));
    }
    let schedule = StoredSchedule {
        name: printable(&order.name, NAME_BYTES_MAX),
        owner: context.entity.to_string(),
        every_minutes,
        keep,
        keep_daily,
        keep_weekly,
        keep_monthly,
        updated_ms: draft.at_ms,
        snapshot_ms: old.and_then(|old| old.snapshot_ms),
        ..StoredSchedule::default()
    };
    let verb = if old.is_some() { "Replaced" } else { "Added" };
    let done = Done::new(format!("{verb} the schedule of {}.", schedule.name));
    draft.change_support(&key, Effect::SetSchedule(schedule));
    Ok(done)
}

fn find(draft: &Draft<'_>, key: &str) -> Result<StoredSchedule, Failure> {
    let missing = || Failure::not_found(format!("{key} has no schedule: see `nacre schedule ls`"));
    draft.schedule(key).cloned().ok_or_else(missing)
}

pub(super) fn rm(draft: &mut Draft<'_>, order: &Rm) -> Result<Done, Failure> {
    let key = order.target.to_string();
    let name = find(draft, &key)?.name;
    draft.change_support(&key, Effect::RemoveSchedule(()));
    Ok(Done::new(format!("Removed the schedule of {name}. Its snapshots stay.")))
}

pub(super) fn report(draft: &mut Draft<'_>, report: &Report) -> Result<Done, Failure> {
    let (key, now_ms) = (report.target.to_string(), draft.at_ms);
    let mut schedule = find(draft, &key)?;
    schedule.updated_ms = now_ms;
    schedule.error = report.error.as_ref().map(|error| printable(error, ERROR_BYTES_MAX));
    schedule.done_slot_ms = report.error.is_none().then_some(report.slot_ms);
    let is_missing = report.error.is_none() && report.name.is_none();
    schedule.missing_since_ms = is_missing.then(|| schedule.missing_since_ms.unwrap_or(now_ms));
    if let Some(name) = &report.name {
        (schedule.name, schedule.snapshot_ms) = (printable(name, NAME_BYTES_MAX), Some(now_ms));
    }
    let effect = match schedule.missing_since_ms {
        Some(since_ms) if now_ms > since_ms + MISSING_MS_MAX => Effect::RemoveSchedule(()),
        _ => Effect::SetSchedule(schedule),
    };
    draft.change_support(&key, effect);
    Ok(Done::new("Recorded."))
}

/// The schedule that has waited longest comes first, so that slow ones cannot starve the others.
pub(super) fn ls(state: &Service, context: &Context<'_>) -> Schedules {
    let mut all: Vec<_> = state.support.schedules.iter().collect();
    all.sort_by_key(|(_, stored)| stored.updated_ms);
    let listed = all.into_iter().filter_map(|(key, stored)| {
        let StoredSchedule { every_minutes, keep, keep_daily, keep_weekly, keep_monthly, .. } =
            *stored;
        let (target, name) = (Word(key.parse().ok()?), stored.name.clone());
        Some(Schedule {
            rules: Add { target, name, every_minutes, keep, keep_daily, keep_weekly, keep_monthly },
            owner: stored.owner.clone(),
            slot_ms: stored.slot_ms(context.wall_ms),
            due: stored.is_due(context.wall_ms),
            last_snapshot_ms: stored.snapshot_ms,
            target_missing: stored.missing_since_ms.is_some(),
            problem: stored.problem(&state.auth, context.wall_ms),
        })
    });
    Schedules(listed.collect())
}
