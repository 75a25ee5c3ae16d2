//! Snapshot trimming on the primary: walks the PG's index of clones by snapshot and takes removed
//! snapshots off, as ordinary replicated writes. The OSD's budget admits a few clones at a time.

use crate::objects::snaps;
use crate::pg::shared::{Admission, Task};
use crate::pg::{Pg, PgContext, Readiness};
use nacre_maps::Pool;
use nacre_store::{ObjectStore, StoreError};
use nacre_types::{EVersion, Instant, Needs, ObjectId, SnapId, buggify, mutant};

/// What one search of the index has led to.
enum Step {
    Continues,
    Waits(Needs),
}

impl Pg {
    pub(crate) fn trim_deadline(&self) -> Option<Instant> {
        self.trimming.next().filter(|_| self.is_active())
    }

    /// Whether an OSD with the PG's replicas or shards is so full that freeing space must not wait.
    pub(crate) fn is_nearfull(&self, ctx: &PgContext<'_>) -> bool {
        let holders = ctx.map.shard_pg(self.id).map_or(&[][..], |pg| ctx.map.pg_members(pg));
        ctx.map.lacks_space(self.id.pool)
            || ctx.is_any_nearfull(&self.members.acting)
            || ctx.is_any_nearfull(holders)
    }

    /// Runs one unit, if there is something to trim and the budget admits it.
    pub(crate) fn snap_trim_tick(&mut self, ctx: &mut PgContext<'_>) {
        if !self.is_active() {
            return;
        }
        if self.missing.len() <= self.recovery.unfound.len() {
            self.trimming.repeat(self.missing.len());
        }
        let map = ctx.map.clone();
        let pool = map.pool(self.id.pool);
        self.trimming.follow(map.epoch(), pool.map_or(&[], |pool| &pool.removed_snaps));
        let (true, Some(pool)) = (self.trimming.take_turn(ctx.now), pool) else { return };

        if let Err(needs) = self.gate(ctx, true) {
            return self.trimming.waits(ctx.now, needs);
        }
        let size = match ctx.admit(self.id, Task::Trim, self.is_nearfull(ctx)) {
            Admission::Now(_) if buggify("osd: one clone trimmed per turn") => 1,
            Admission::Now(size) => size,
            Admission::Queued => return self.trimming.goes_on(),
            Admission::Deferred(restriction) => {
                return self.trimming.waits(ctx.now, restriction.needs());
            }
        };

        // The index here lacks the clones that are still to be recovered.
        if !mutant!(TrimSkipsMissing) {
            self.trimming.lacked = self.trimming.lacked.max(self.missing.len());
        }
        self.trimming.goes_on();
        let head = self.log.head();
        for step in 0..size {
            // A unit that has done something ends here, and leaves the fetch to the next one.
            let (version, wall_ms) = (self.next_version(ctx), ctx.wall_ms);
            let mut rehearse =
                |store: &dyn ObjectStore| self.rehearse_trim(store, pool, version, wall_ms);
            if step == 0 && !ctx.unit_has_rows((self.id, Task::Trim), &mut rehearse) {
                return;
            }
            if step > 0 && !ctx.store.rehearse(&mut rehearse) {
                break;
            }

            match self.trim_step(ctx, pool) {
                Ok(Step::Continues) => {}
                Ok(Step::Waits(needs)) => {
                    self.trimming.waits(ctx.now, needs);
                    break;
                }
                Err(error) => return Pg::store_error(ctx, &error),
            }
        }

        // The unit lasts until all members have it, so that it is charged their time too.
        let has_written = self.log.head() > head;
        self.trimming.unit_end = Some(if has_written { self.log.head() } else { EVersion::ZERO });
        self.snap_trim_on_commit(ctx);
    }

    /// Ends the unit once its writes are committed, and asks for the next.
    pub(crate) fn snap_trim_on_commit(&mut self, ctx: &mut PgContext<'_>) {
        if self.trimming.unit_end.take_if(|end| *end <= self.writes.committed_to()).is_some() {
            ctx.shared.budget.finish(ctx.now, (self.id, Task::Trim));
            // The lane is not free before a later step, so this only joins its queue.
            self.snap_trim_tick(ctx);
        }
    }

    /// Reads the rows that the next step would.
    fn rehearse_trim(&self, store: &dyn ObjectStore, pool: &Pool, version: EVersion, wall_ms: u64) {
        let (first, end) = ObjectId::pg_key_range(self.id, self.pg_num);
        if let Some((snap, from, last)) = self.trimming.position()
            && let Ok(Some((snap, key))) =
                snaps::next_in_index(store, (snap, from.max(&first)), (last, &end))
            && (&first..&end).contains(&&key)
            && pool.snap_is_removed(snap)
            && let Some(clone) = ObjectId::from_key(&key)
        {
            // Asking for the clone first lets it come with the same fetch as the head.
            let _ = store.stat(&clone);
            if let Ok(Some(mutation)) =
                snaps::trim(store, self.id, &clone, pool, snap, version, wall_ms)
            {
                store.rehearse_submit(&mutation.transaction);
            }
        }
    }

    /// Searches the index once, and trims the clone that it finds.
    fn trim_step(&mut self, ctx: &mut PgContext<'_>, pool: &Pool) -> Result<Step, StoreError> {
        let Some((snap, from, last)) = self.trimming.position() else { return Ok(Step::Continues) };
        let (first, end) = ObjectId::pg_key_range(self.id, self.pg_num);
        let found = snaps::next_in_index(&*ctx.store, (snap, from.max(&first)), (last, &end))?;
        let Some((snap, key)) = found else {
            self.trimming.advance(SnapId(last.0 + 1), Vec::new());
            return Ok(Step::Continues);
        };

        // The index has the clones of all PGs and all snapshots, and the search goes past the others.
        if key >= end || !self.trimming.is_pending(snap) || !pool.snap_is_removed(snap) {
            self.trimming.advance(SnapId(snap.0 + 1), Vec::new());
            return Ok(Step::Continues);
        }
        if key < first {
            self.trimming.advance(snap, Vec::new());
            return Ok(Step::Continues);
        }

        let step = match ObjectId::from_key(&key) {
            Some(clone) => self.trim_clone(ctx, pool, snap, &clone)?,
            None => Step::Continues,
        };
        let mut next = key;
        if matches!(step, Step::Continues) {
            next.push(0);
        }
        self.trimming.advance(snap, next);
        Ok(step)
    }

    fn trim_clone(
        &mut self,
        ctx: &mut PgContext<'_>,
        pool: &Pool,
        snap: SnapId,
        clone: &ObjectId,
    ) -> Result<Step, StoreError> {
        let head = clone.head();
        let queue = self.pipeline.queue(&head);
        let busy = queue.is_some_and(|queue| queue.readers > 0 || queue.executing);
        match self.ready_to_write(ctx, &head) {
            _ if busy => return Ok(Step::Waits(Needs::EarlierOperations)),
            Readiness::Ready => {}
            Readiness::Wait(needs) => return Ok(Step::Waits(needs)),
            // This may take an administrator, and the other clones need not wait for one.
            Readiness::Unfound | Readiness::Failed(..) => return Ok(Step::Continues),
        }

        let version = self.next_version(ctx);
        match snaps::trim(&*ctx.store, self.id, clone, pool, snap, version, ctx.wall_ms) {
            Ok(Some(mutation)) => {
                self.replicate(ctx, head, mutation.transaction, mutation.entries, None);
                ctx.shared.clones_trimmed += 1;
            }
            Ok(None) => {
                let mut t = nacre_wire::Transaction::new(self.id);
                t.index_remove(vec![snaps::index_key(snap, clone).into()]);
                ctx.submit_unwatched(t);
            }
            Err(StoreError::Corrupt(why)) => self.note_inconsistent(ctx, clone, &why),
            Err(error) => return Err(error),
        }
        Ok(Step::Continues)
    }
}
