//! When a mute applies, and when it ends. Every reading of health tests the mute itself, so a
//! finding that gets worse shows before the leader has removed its mute.

use super::Check;
use crate::commands::Context;
use crate::draft::Draft;
use crate::service::Service;
use crate::service::support::{Effect, StoredMute};
use nacre_admin::text::utc;
use nacre_types::{EntityName, fnv1a64, mutant};
use nacre_wire::messages::LogLevel;
use std::collections::BTreeSet;

/// Until then a new leader may lack the reports that a finding comes from.
const REPORTS_COMPLETE_MS: u64 = 60_000;

/// The daemon, host or pool that a line of detail starts with.
pub(super) fn subject(item: &str) -> Option<&str> {
    let mut words = item.split([' ', '\'', ':']).filter(|word| !word.is_empty());
    match words.next()? {
        "host" | "job" | "pool" => words.next(),
        word => Some(word).filter(|word| word.parse::<EntityName>().is_ok()),
    }
}

/// Sorted.
pub(super) fn hashes<'a>(subjects: impl Iterator<Item = &'a str>) -> Vec<u64> {
    let hashes: BTreeSet<u64> = subjects.map(|subject| fnv1a64(subject.as_bytes())).collect();
    hashes.into_iter().collect()
}

fn is_worse(check: &Check, mute: &StoredMute) -> bool {
    check.extent > mute.extent
        || check.subjects.iter().any(|subject| mute.subjects.binary_search(subject).is_err())
}

pub(super) fn mark(state: &Service, context: &Context<'_>, checks: &mut [Check]) {
    for check in checks {
        if let Some(mute) = state.support.mutes.get(check.code)
            && context.wall_ms.max(state.at_ms) < mute.until_ms
            && !is_worse(check, mute)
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
        let check = checks.iter().find(|check| check.code == code);
        let is_informed = mute.term == view.term || view.leading_ms >= REPORTS_COMPLETE_MS;
        if draft.at_ms >= mute.until_ms {
            end(draft, code, "the mute expired");
        } else if check.is_some_and(|check| is_worse(check, &mute)) && !mutant!(WorseStaysMuted) {
            end(draft, code, "it got worse");
        } else if is_informed && check.is_none() {
            end(draft, code, "the check passes");
        } else if let Some(check) = check.filter(|_| is_informed)
            && (check.extent < mute.extent || check.subjects.len() < mute.subjects.len())
        {
            let (extent, subjects) = (check.extent, check.subjects.clone());
            draft.change_support(code, Effect::Mute(StoredMute { extent, subjects, ..mute }));
        }
    }
}

pub(super) fn end(draft: &mut Draft<'_>, code: &str, why: &str) {
    if draft.mute(code).is_some() {
        draft.change_support(code, Effect::Unmute(()));
        draft.log(LogLevel::Info, "mon", format!("{code} is no longer muted: {why}"));
    }
}
