//! When a mute applies, and when it ends. Every reading of health tests the mute itself, so a
//! finding that gets worse shows before the leader has removed its mute.

use super::Check;
use crate::commands::Context;
use crate::draft::Draft;
use crate::service::Service;
use crate::service::support::{Effect, StoredMute};
use nacre_admin::text::utc;
use nacre_types::mutant;
use nacre_wire::messages::LogLevel;

/// Until then a new leader may lack the reports that a finding comes from.
const REPORTS_COMPLETE_MS: u64 = 60_000;

pub(super) fn mark(state: &Service, context: &Context<'_>, checks: &mut [Check]) {
    for check in checks {
        if let Some(mute) = state.support.mutes.get(check.code)
            && context.wall_ms.max(state.at_ms) < mute.until_ms
            && check.extent <= mute.extent
        {
            check.muted = true;
            check.items.push(format!("muted by {} until {} UTC", mute.by, utc(mute.until_ms)));
        }
    }
}

/// Removes the mutes that have ended, and tightens those whose findings have improved.
pub(crate) fn review(draft: &mut Draft<'_>, context: &Context<'_>) {
    let (state, view) = (draft.state, &context.quorum);
    if state.support.mutes.is_empty() {
        return;
    }
    let checks = super::checks(state, context);
    for code in state.support.mutes.keys() {
        let Some(mute) = draft.mute(code).cloned() else { continue };
        let extent = checks.iter().find(|check| check.code == code).map_or(0, |check| check.extent);
        let is_informed = mute.term == view.term || view.leading_ms >= REPORTS_COMPLETE_MS;
        if draft.at_ms >= mute.until_ms {
            end(draft, code, "the mute expired");
        } else if extent > mute.extent && !mutant!(WorseStaysMuted) {
            end(draft, code, "it got worse");
        } else if is_informed && extent == 0 {
            end(draft, code, "the check passes");
        } else if is_informed && extent < mute.extent {
            draft.change_support(code, Effect::Mute(StoredMute { extent, ..mute }));
        }
    }
}

pub(super) fn end(draft: &mut Draft<'_>, code: &str, why: &str) {
    if draft.mute(code).is_some() {
        draft.change_support(code, Effect::Unmute(()));
        draft.log(LogLevel::Info, "mon", format!("{code} is no longer muted: {why}"));
    }
}
