//! The last plan made for a draft. A command's checks, its forecast and its execution share it.

use super::planner::{Outcome, plan_for};
use super::{Trigger, Usage};
use crate::draft::{Draft, PlacementChanges};
use std::sync::Mutex;

/// A copy of a draft starts without one.
#[derive(Default)]
pub(crate) struct LastPlan(Mutex<Option<Memo>>);

impl Clone for LastPlan {
    fn clone(&self) -> LastPlan {
        LastPlan::default()
    }
}

struct Memo {
    changes: PlacementChanges,
    outcome: Outcome,
}

/// What the leader will do about a draft. All calls for one draft must pass the same reports.
pub(crate) fn plan(draft: &Draft<'_>, usage: &Usage<'_>) -> Outcome {
    let changes = draft.placement_changes();
    let mut last = draft.last_plan.0.lock().expect("a panic drops the draft");
    if let Some(memo) = last.as_ref().filter(|memo| memo.changes == changes) {
        return memo.outcome.clone();
    }
    let outcome = plan_for(draft, usage, Trigger::of(draft).unwrap_or(Trigger::Local));
    *last = Some(Memo { changes, outcome: outcome.clone() });
    outcome
}
