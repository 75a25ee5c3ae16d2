//! `RECENT_CRASH`: crash reports that no administrator has archived.

use super::{Found, codes, mutes, plural};
use crate::commands::Context;
use crate::draft::Draft;
use crate::service::Service;
use nacre_admin::text::utc;

/// Counted from the report's arrival, because the sender's clock may be wrong.
const RECENT_MS: u64 = 14 * 86_400_000;

pub(super) fn recent(state: &Service, context: &Context<'_>, found: &mut Found) {
    let mut items = Vec::new();
    for (id, crash) in state.support.crashes.iter().rev() {
        if !crash.archived && context.wall_ms.saturating_sub(crash.received_ms) < RECENT_MS {
            let at = utc(crash.crashed_ms);
            items.push(format!("{} crashed on {} at {at}: {id}", crash.entity, crash.host));
        }
    }
    if !items.is_empty() {
        found.add(
            &codes::RECENT_CRASH,
            plural(items.len(), "recent crash", "recent crashes"),
            items,
        );
    }
}

/// A new report is worse even if it displaces another, and the count stays the same.
pub(crate) fn end_mute(draft: &mut Draft<'_>) {
    mutes::end(draft, codes::RECENT_CRASH.name, "there is a new crash report");
}
