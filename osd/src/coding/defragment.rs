//! Says when the heads of a coded PG are defragmented. Surveys find them, and jobs do the work.
//!
//! ```text
//!   a deep scrub on a hard disk --> cold heads are due
//!   `osd defragment` -------------> all heads are due --> surveys, until one finds none left
//! ```

use crate::pg::state::coding::Survey;
use crate::pg::{Pg, PgContext};
use nacre_maps::OsdMap;
use std::time::Duration;

impl Pg {
    /// Heads that were last written by this wall time become due at their next survey or job.
    pub(crate) fn defragment_stripes(&mut self, before_ms: u64) {
        self.coding.defragment_before_ms = self.coding.defragment_before_ms.max(Some(before_ms));
    }

    /// `osd defragment`. Only the primary can change stripes.
    pub(crate) fn order_defragmenting(&mut self, ctx: &mut PgContext<'_>) {
        if !self.leads_stripes(&ctx.map) {
            return;
        }

        self.defragment_stripes(ctx.wall_ms);
        self.coding.defragment_ordered_at = Some(ctx.now);

        // A PG that is not active has no turns, and begins with a survey once it is.
        if self.is_active() {
            self.suspend_deep_survey(ctx);
            self.survey_within(ctx.now, Duration::ZERO);
        }
    }

    /// Whether an administrator waits for this OSD to defragment the PG's stripes.
    pub(crate) fn is_defragmenting_stripes(&self, map: &OsdMap) -> bool {
        self.coding.defragment_ordered_at.is_some() && self.leads_stripes(map)
    }

    fn leads_stripes(&self, map: &OsdMap) -> bool {
        self.is_primary() && map.shard_pg(self.id).is_some()
    }

    /// Ends the order, if this survey has looked at all heads since, and found nothing left to do.
    pub(super) fn follow_defragmenting(&mut self, ctx: &PgContext<'_>, survey: &Survey) {
        let Some(ordered_at) = self.coding.defragment_ordered_at else { return };
        if survey.began >= ordered_at && !survey.is_resumed && !survey.census.has_scattered {
            self.coding.defragment_ordered_at = None;
        } else {
            self.survey_soon(ctx.now);
        }
    }
}
