//! Lets surveys, jobs and the collection of garbage wait for their index rows while the index is slow.
//!
//! Each of them asks before a step. A step that has to wait is simply left out of this turn, and the
//! end of the fetch brings another turn.

use crate::objects::stripes::{Recode, Rules, Sharers};
use crate::pg::fetching::Fetching;
use crate::pg::{Pg, PgContext};
use crate::token::{PgRows, Purpose};
use nacre_erasure::{Blocks, Stripe, StripeMap};
use nacre_store::ObjectStore;
use nacre_types::{ObjectId, PoolId};
use nacre_wire::Transaction;

/// Says of which objects of a hash a plan reads more than the onode.
///
/// A rehearsal has a limited number of fetches. An old object has hundreds of extent maps in its
/// snapshots, and fetching those that no plan reads would leave none for those that it does.
#[derive(Clone, Copy)]
pub(super) struct PlanRows {
    pool: PoolId,
    hash: u32,
    min_bytes: u64,
    is_defragmenting: bool,
}

impl PlanRows {
    /// Reads the rows that the plan would, and returns the objects of the hash.
    pub fn rehearse(self, store: &dyn ObjectStore) -> Vec<(ObjectId, StripeMap)> {
        let Ok(Sharers(sharers)) = Sharers::load(store, self.pool, self.hash) else {
            return Vec::new();
        };
        for (object, _) in &sharers {
            let allocated = store.stat(object).ok().flatten().map_or(0, |it| it.allocated_bytes);
            if allocated >= self.min_bytes || self.is_defragmenting && object.snap.is_head() {
                store.rehearse_read(object, 0..u64::MAX);
            }
        }
        sharers
    }

    /// The same, with the rows that the switch of a recode needs. Other switches change only onodes.
    pub fn rehearse_switch(self, store: &dyn ObjectStore, recode: Option<&Recode>) {
        let sharers = self.rehearse(store);
        let Some(recode) = recode else { return };

        for (object, map) in &sharers {
            // Replicated blocks leave each object that shares them, which only its extent maps show.
            let loses_blocks = !recode.replicated.is_empty() && {
                store.rehearse_read(object, 0..u64::MAX);
                let shared = store.shared_ranges(&recode.user, object).unwrap_or_default();
                let common = recode.replicated & Blocks::inside(recode.window, shared.iter());
                *object == recode.user || !common.is_empty()
            };
            let is_source = |own: &Stripe| recode.stripes.iter().any(|it| it.shards == own.shards);
            let gains_blocks = recode.profile.is_none() && map.stripes.iter().any(is_source);

            if loses_blocks || gains_blocks {
                let mut t = Transaction::new(nacre_store::OSD_META);
                t.truncate(object, 0);
                store.rehearse_submit(&t);
            }
        }
    }
}

impl Pg {
    pub(super) fn plan_rows(&self, rules: &Rules, hash: u32) -> PlanRows {
        let is_defragmenting = self.coding.defragment_before_ms.is_some();
        PlanRows { pool: self.id.pool, hash, min_bytes: rules.min_bytes, is_defragmenting }
    }

    fn fetching_of(&mut self, step: PgRows) -> &mut Fetching {
        match step {
            PgRows::Survey => &mut self.coding.survey_rows,
            PgRows::Job => &mut self.coding.job_rows,
            PgRows::Garbage => &mut self.coding.garbage_rows,
            other => unreachable!("{other:?} is no step of coding"),
        }
    }

    /// Whether the step can run now.
    pub(super) fn step_has_rows(
        &mut self,
        ctx: &mut PgContext<'_>,
        step: PgRows,
        work: impl FnMut(&dyn ObjectStore),
    ) -> bool {
        let purpose = Purpose::Rows(self.id, step);
        !ctx.store.has_slow_index() || ctx.has_rows(self.fetching_of(step), purpose, work)
    }

    pub(crate) fn on_coding_rows(&mut self, ctx: &mut PgContext<'_>, step: PgRows) {
        self.fetching_of(step).end();
        self.kick(ctx);
    }
}
