//! Replicates each object's list of watchers, so that no notification misses one after peering.
//!
//! The reply to a new or ended watch waits for that write, outside the object's queue. A renewal
//! changes no list, and writes nothing.

use crate::objects::rights;
use crate::pg::state::pipeline::{ClientOp, Stage};
use crate::pg::{Pg, PgContext, Readiness};
use nacre_store::StoreError;
use nacre_types::{Feature, Instant, ObjectId, mutant};
use nacre_wire::op::ObjectOpKind;
use std::time::Duration;

const IMAGE_OWNER_LOCK: &str = "owner";
/// While the object cannot be written.
const RETRY_PERIOD: Duration = Duration::from_millis(100);
/// A PG on a full OSD stores no more watchers. A watch needs no right to write, and must not use up
/// the space that deletions need.
const FULL_WATCHERS_MAX: usize = 64;

impl Pg {
    pub(super) fn restore_watchers(
        &mut self,
        ctx: &PgContext<'_>,
        head: &ObjectId,
    ) -> Result<(), StoreError> {
        if mutant!(WatchersForgotten) {
            return Ok(());
        }
        self.watch.restore(&*ctx.store, ctx.now, head, |entity, client| {
            let allows =
                |auth| rights::may_watch(auth, &ctx.map, entity, head.pool, &head.namespace);
            ctx.auth.is_none_or(allows) && !ctx.map.is_fenced(entity, client, head)
        })
    }

    /// Has all watchers register again. Clients do so unasked only when they see the PG or its
    /// members change, which the parent of a split does not show.
    pub(super) fn disconnect_watchers(&mut self, ctx: &mut PgContext<'_>) {
        if ctx.map.has(Feature::PgSplit) {
            self.watch.disconnect_all();
            self.deliver_watch(ctx);
        }
    }

    /// Ends the watches of clients from whom a request has taken an image. If they are dead, the
    /// new owner would otherwise wait for them in each notification.
    pub(super) fn drop_watches_of_deposed(&mut self, ctx: &mut PgContext<'_>, op: &ClientOp) {
        for kind in op.message.ops.iter().filter_map(|it| it.kind.as_ref()) {
            if let ObjectOpKind::BreakLock(lock) = kind
                && lock.name == IMAGE_OWNER_LOCK
                && lock.client != op.request.client.number
                && op.object.series().is_some()
                && ctx.map.has(Feature::LeaseBarrier)
            {
                self.watch.retain(|head, _, who| who.number != lock.client || *head != *op.object);
                self.deliver_watch(ctx);
            }
        }
    }

    pub(crate) fn watchers_deadline(&self, now: Instant) -> Option<Instant> {
        let all = Some(&self.watch.saves.unsaved).filter(|all| !all.is_empty())?;
        all.values().map(|unsaved| unsaved.retry_at.max(now)).min()
    }

    pub(crate) fn watchers_tick(&mut self, ctx: &mut PgContext<'_>) {
        let due = self.watch.saves.unsaved.iter().filter(|(_, one)| one.retry_at <= ctx.now);
        let heads: Vec<ObjectId> = due.map(|(head, _)| head.clone()).collect();
        heads.iter().for_each(|head| self.save_watchers(ctx, head));
    }

    /// Writes the object's list if it has changed, or tries again later.
    pub(super) fn save_watchers(&mut self, ctx: &mut PgContext<'_>, head: &ObjectId) {
        let Some(mut unsaved) = self.watch.saves.unsaved.remove(head) else { return };
        let lacks_space = self.watch.is_among_more_than(head, FULL_WATCHERS_MAX)
            && self.full_member(ctx, ctx.map.ratios().full_permille).is_some();
        if !ctx.map.has(Feature::StoredWatchers) || head.has_legacy_name() || lacks_space {
            return self.answer_watchers(ctx, unsaved.ops);
        }
        match self.try_save(ctx, head, &mut unsaved.ops) {
            Ok(true) => self.answer_watchers(ctx, unsaved.ops),
            Ok(false) => {
                unsaved.retry_at = ctx.now + RETRY_PERIOD;
                self.watch.saves.unsaved.insert(head.clone(), unsaved);
            }
            Err(error) => {
                unsaved.ops.into_iter().for_each(|id| self.store_failed(ctx, id, error.clone()));
            }
        }
    }

    /// False if the write must wait. A write that has started takes `ops` along.
    fn try_save(
        &mut self,
        ctx: &mut PgContext<'_>,
        head: &ObjectId,
        ops: &mut Vec<u64>,
    ) -> Result<bool, StoreError> {
        let update = |pg: &Pg, ctx: &PgContext<'_>| {
            pg.watch.list_update(&*ctx.store, (pg.id, head), pg.next_version(ctx), ctx.wall_ms)
        };
        if !self.missing.contains(head) && update(self, ctx)?.is_none() {
            return Ok(true);
        }
        let is_busy = self.pipeline.queue(head).is_some_and(|one| one.readers > 0 || one.executing);
        if is_busy || self.gate(ctx, true).is_err() {
            return Ok(false);
        }
        match self.ready_to_write(ctx, head) {
            Readiness::Ready => {}
            Readiness::Wait(_) if !self.recovery.gate.too_full() => return Ok(false),
            // This can last until an administrator acts, and images must stay readable.
            _ => {
                self.answer_watchers(ctx, std::mem::take(ops));
                return Ok(false);
            }
        }
        // Recovery may have used the version meanwhile.
        if let Some(mutation) = update(self, ctx)? {
            let version = self.next_version(ctx);
            self.watch.saves.in_flight.insert(version, std::mem::take(ops));
            self.replicate(ctx, head.clone(), mutation.transaction, mutation.entries, None);
        }
        Ok(true)
    }

    pub(super) fn answer_watchers(&mut self, ctx: &mut PgContext<'_>, ops: Vec<u64>) {
        for id in ops {
            if let Some(mut op) = self.forget(ctx, id)
                && let Stage::InFlight { reply, data } =
                    std::mem::replace(&mut op.stage, Stage::Queued)
            {
                self.answer(ctx, &op, *reply, data);
            }
        }
    }
}
