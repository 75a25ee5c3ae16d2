//! `--plan`: a change is sent to the monitors as a request for its plan.

use nacre_admin::plan::Plan;
use nacre_admin::{Command, Request};
use std::sync::atomic::{AtomicBool, Ordering};

/// For the whole process, so that it also holds for a context that a command builds itself.
static IS_PLANNING: AtomicBool = AtomicBool::new(false);

/// Records whether `--plan` was given.
pub fn set_planning(is_planning: bool) {
    IS_PLANNING.store(is_planning, Ordering::Relaxed);
}

/// With `--plan`, what to send in place of any command but a question.
pub(super) fn wrapped(command: &impl Command) -> Option<Plan> {
    let is_question = || matches!(Request::parse(&command.to_json()), Ok(Request::Question(_)));
    (IS_PLANNING.load(Ordering::Relaxed) && !is_question()).then(|| Plan::of(command))
}
