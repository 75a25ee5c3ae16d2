//! Applying a rise of `pg_num` to all copies on this OSD, and pacing their recounts.

use super::Osd;
use crate::OsdEffect;
use crate::pg::Pg;
use crate::split::children;
use nacre_maps::OsdMap;
use nacre_store::ObjectStore;
use nacre_types::{Instant, Outbox, PgId, buggify, reached};
use std::time::Duration;

/// Objects recounted in one turn, which takes about a millisecond, and the pause after it.
const RECOUNT_OBJECTS: usize = 128;
const RECOUNT_PAUSE: Duration = Duration::from_millis(4);

impl Pg {
    /// Whether the copy has objects that `map` gives to other PGs.
    fn splits_in(&self, map: &OsdMap) -> bool {
        let pool = map.pool(self.id.pool);
        pool.is_some_and(|pool| children(self.id, self.pg_num, pool.pg_num).next().is_some())
    }
}

impl<S: ObjectStore> Osd<S> {
    /// Splits the copies that `map` splits. All must have been advanced to it.
    pub(super) fn split_pgs(&mut self, now: Instant, map: &OsdMap, out: &mut Outbox<OsdEffect>) {
        let parents = self.pgs.values().filter(|pg| pg.splits_in(map));
        let parents: Vec<(PgId, u32)> = parents.map(|pg| (pg.id, pg.pg_num)).collect();
        for (parent, from) in parents {
            let Some(to) = map.pool(parent.pool).map(|pool| pool.pg_num) else { continue };
            let (stored, new): (Vec<PgId>, Vec<PgId>) =
                children(parent, from, to).partition(|id| self.pgs.contains_key(id));
            if !stored.is_empty() {
                reached("split: resumed after a crash");
            }
            let mut created = Vec::new();
            self.with_pg(now, out, parent, |pg, ctx| created = pg.split(ctx, map, to, &new));
            for child in created {
                self.core.touch(child.id);
                self.pgs.insert(child.id, child);
            }
            self.core.timers.recount.get_or_insert(now);
        }
    }

    /// Recounts some objects of one pool. Its copies take their results together, so that the
    /// pool's sum, which quotas go by, never mixes an exact half with an estimated one.
    pub(super) fn recount_tick(&mut self, now: Instant, out: &mut Outbox<OsdEffect>) {
        if self.core.timers.recount.take_if(|at| *at <= now).is_none() {
            return;
        }
        let mut estimated = self.pgs.values_mut().filter(|pg| pg.has_estimated_counts()).peekable();
        let Some(pool) = estimated.peek().map(|pg| pg.id.pool) else { return };
        let mut copies: Vec<&mut Pg> = estimated.take_while(|pg| pg.id.pool == pool).collect();
        self.core.timers.recount = Some(now + RECOUNT_PAUSE);
        let mut ctx = self.core.ctx(now, out);
        let mut budget =
            if buggify("osd: one object recounted per turn") { 1 } else { RECOUNT_OBJECTS };
        for pg in &mut copies {
            match pg.continue_recount(ctx.store, budget) {
                Ok(counted) if counted < budget => budget -= counted,
                Ok(_) => return,
                Err(error) => return Pg::store_error(&mut ctx, &error),
            }
        }
        copies.into_iter().for_each(|pg| pg.finish_recount(&mut ctx));
    }
}
