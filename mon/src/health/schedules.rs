//! `SNAPSHOT_SCHEDULE_FAILED`. It gives IDs instead of names, because tenants can read health too.

use super::{Found, codes, plural};
use crate::commands::Context;
use crate::service::Service;

pub(super) fn failed(state: &Service, context: &Context<'_>, found: &mut Found) {
    let all = state.support.schedules.iter();
    let failed = all.filter(|(_, one)| one.problem(&state.auth, context.wall_ms).is_some());
    let items: Vec<String> = failed.map(|(id, _)| format!("schedule {id}")).collect();
    if !items.is_empty() {
        let summary = plural(items.len(), "snapshot schedule fails", "snapshot schedules fail");
        found.add(&codes::SNAPSHOT_SCHEDULE_FAILED, summary, items);
    }
}
