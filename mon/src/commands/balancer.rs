//! `balancer status`, `balancer on` and `balancer off`.

use super::{Context, Done, Failure, upgrade};
use crate::balancer::{Usage, status};
use crate::draft::Draft;
use nacre_admin::balancer::Report;
use nacre_types::Feature;

pub(super) fn report(draft: &Draft<'_>, context: &Context<'_>) -> Report {
    status::report(draft, &Usage::new(&draft.state.osdmap, context.memory, context.now))
}

pub(super) fn switch(draft: &mut Draft<'_>, is_on: bool) -> Result<Done, Failure> {
    upgrade::require_finished(draft, Feature::Balancer, "the balancer")?;
    status::switch(draft, is_on);
    Ok(Done::new(match is_on {
        true => "The balancer is on.",
        false => {
            "The balancer is off. Drains and weight changes still move data: `nacre osd set \
                  norebalance` pauses them."
        }
    }))
}
