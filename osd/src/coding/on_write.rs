//! Compares the stripe maps before and after each write, to find what it has left to delete or to
//! code. These are only hints that save waiting for a survey, which would find the same.

use crate::objects::stripes;
use crate::pg::{Pg, PgContext};
use nacre_erasure::{Stripe, StripeMap};
use nacre_types::ObjectId;
use nacre_wire::Transaction;
use nacre_wire::transaction::Op;
use std::time::Duration;

/// How soon after a write the PG looks at its backlog.
const BACKLOG_DELAY: Duration = Duration::from_millis(500);
/// The same when space is tight.
const HURRIED_DELAY: Duration = Duration::from_millis(5);

/// What is known of a transaction before it is applied.
pub(crate) struct Before {
    maps: Vec<(ObjectId, StripeMap)>,
    written_bytes: u64,
}

/// The stripes of `map` that `other` does not have.
fn only_in<'a>(map: &'a StripeMap, other: &'a StripeMap) -> impl Iterator<Item = &'a Stripe> {
    map.stripes.iter().filter(|stripe| other.stripes.iter().all(|it| it.shards != stripe.shards))
}

impl Pg {
    /// `None` unless the PG is coded.
    pub(crate) fn maps_before(&self, ctx: &PgContext<'_>, t: &Transaction) -> Option<Before> {
        self.coding.rules.as_ref()?;

        let with_map =
            |it: &ObjectId| (it.clone(), stripes::load(ctx.store, it).unwrap_or_default());
        let length = |op: &Op| if let Op::Write(on) | Op::Zero(on) = op { on.length } else { 0 };
        Some(Before {
            maps: t.objects().iter().map(with_map).collect(),
            written_bytes: t.ops().iter().map(length).sum(),
        })
    }

    /// The transaction has been applied here, but has not committed.
    pub(crate) fn coding_on_write(&mut self, ctx: &mut PgContext<'_>, before: Before) {
        let map = ctx.map.clone();
        let Some(pool) = map.pool(self.id.pool) else { return };
        for (object, old) in before.maps {
            let new = stripes::load(ctx.store, &object).unwrap_or_default();
            for dropped in only_in(&old, &new) {
                self.on_stripe_dropped(ctx, &object, dropped);
            }
            for added in only_in(&new, &old) {
                self.note_layout(ctx, added);
            }

            // A job may be due if the replicas have enough for a stripe, or a stripe has lost
            // blocks.
            let stat = ctx.store.stat(&object).ok().flatten().unwrap_or_default();
            let may_fill_stripe =
                before.written_bytes > 0 && stat.allocated_bytes >= pool.erasure_min_bytes();
            let has_changed_stripes = !old.stripes.is_empty() && old != new;
            if has_changed_stripes && self.pressure(ctx).is_tight {
                let dead = new.stripes.iter().map(|it| it.blocks.len() - it.used.len());
                self.coding.worn.note(object.hash, dead.max().unwrap_or(0));
            }
            if may_fill_stripe || has_changed_stripes {
                self.coding.backlog.note_write(object.hash, before.written_bytes, ctx.now, pool);
                self.coding.wake(ctx.now + BACKLOG_DELAY);
                self.hurry_if_tight(ctx, object.hash, pool.erasure_min_bytes());
                self.refresh_census(ctx.now);
            }
        }
    }

    /// What was written since the last plan stands for the gain, which only a plan can tell.
    pub(super) fn hurry_if_tight(&mut self, ctx: &PgContext<'_>, hash: u32, min_bytes: u64) {
        let written = self.coding.backlog.get_mut(hash).map_or(0, |entry| entry.written);
        if written < min_bytes {
            return;
        }

        let pressure = self.pressure(ctx);
        if pressure.is_tight && written >= pressure.batch_bytes(min_bytes) {
            self.coding.backlog.hurry(hash, written);
            self.coding.wake(ctx.now + HURRIED_DELAY);
        }
    }

    fn on_stripe_dropped(&mut self, ctx: &mut PgContext<'_>, object: &ObjectId, stripe: &Stripe) {
        ctx.shared.reclaim.note_progress(ctx.now);

        // A snapshot or a clone may still use the stripe. The check of the suspects decides that.
        for shard in &stripe.shards {
            self.suspect(object, shard.id, shard.holder());
        }

        // This may be the stripe that a survey has counted as degraded or misplaced.
        let is_finding_faults = self.coding.survey.as_ref().is_some_and(|it| !it.census.is_clean());
        if !self.are_shards_clean() || is_finding_faults {
            self.survey_soon(ctx.now);
        }
    }
}
