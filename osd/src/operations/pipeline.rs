//! Client operations on the primary: queues per object, and what an operation must wait for.
//!
//! ```text
//!   admit -> queue of its object -> gate (PG active? lease? recovered?) -> execute -- read: answer
//!                   ^                                                        |
//!                   +--- interval change, bad copy ---+                      +-- write: replicate
//!                                                                                -> commit
//!                                                                                -> answer
//! ```
//!
//! Per object operations start in the order they came. Reads run together; writes follow each other
//! without waiting for commits; a read waits until the writes before it are committed by all
//! members, and a write until the reads before it have their data. A read of omap keys waits only
//! for writes of the same keys.

use crate::objects::ops;
use crate::objects::rights;
use crate::pg::state::pipeline::{ClientOp, Stage};
use crate::pg::{Pg, PgContext, Readiness};
use nacre_maps::Flag;
use nacre_types::{Needs, ObjectId, OsdId, mutant};
use nacre_wire::ErrorCode;
use nacre_wire::op::ObjectOpKind;

impl Pg {
    /// A request that this OSD may serve, as primary or replica, from a sender who is allowed to.
    pub(crate) fn admit(&mut self, ctx: &mut PgContext<'_>, op: Box<ClientOp>) {
        if let Some(id) = self.pipeline.id_of(op.request)
            && let Some(known) = self.pipeline.get_mut(id)
        {
            // Sent again while the first is under way: one answer, to where it was asked last.
            known.from = op.from;
            return;
        }
        if self.pipeline.has_answer(op.request, op.message.answered_below) {
            return;
        }
        let since = self.members.primary_since;
        if op.sent_in < since {
            // Others have been primary since, and may have answered it so long ago that no log
            // remembers it.
            let text = format!(
                "sent in epoch {}, but {} is primary of PG {} since epoch {since}",
                op.sent_in, self.me, self.id
            );
            return self.refuse(ctx, &op, ErrorCode::TryAgain, &text);
        }
        if op.message.no_wait
            && self.is_primary()
            && let Err(reason) = self.gate(ctx, op.write)
        {
            return self.refuse(
                ctx,
                &op,
                ErrorCode::TryAgain,
                &format!("it would wait for {reason}"),
            );
        }
        if self.pipeline.len() >= ctx.config.tunables.queued_ops_max {
            let text = format!("PG {} has {} requests waiting", self.id, self.pipeline.len());
            return self.refuse(ctx, &op, ErrorCode::TryAgain, &text);
        }
        if let Some(text) = self.limit_refusal(ctx, &op) {
            return self.refuse(ctx, &op, ErrorCode::TryAgain, &text);
        }
        if !ctx.shared.queued.take(&op.request.client.entity, op.weight) {
            let text = format!(
                "requests of {} that wait take their share of {}'s memory",
                op.from.entity, self.me
            );
            return self.refuse(ctx, &op, ErrorCode::TryAgain, &text);
        }
        let (head, request) = (op.head(), op.request);
        self.pipeline.add(op);
        self.upload_write(ctx, request);
        self.pump(ctx, &head);
    }

    /// Whether the PG serves at all now, and if not, what that waits for.
    pub(crate) fn gate(&self, ctx: &PgContext<'_>, write: bool) -> Result<(), Needs> {
        if !self.is_active() || !self.is_primary() {
            return Err(Needs::ActivePg { pg: self.id, state: self.state().name().into() });
        }
        if !self.is_writeable(ctx) {
            let min_size = ctx.map.pool(self.id.pool).map_or(0, |pool| pool.min_size);
            return Err(Needs::Members { have: self.members.acting.len() as u32, min_size });
        }
        if let Some(end) = self.prior_lease_end(ctx.now) {
            return Err(Needs::EarlierLease { left_ms: end.since(ctx.now).as_millis() as u64 });
        }
        if ctx.map.flags().contains(Flag::Pause) {
            return Err(Needs::Flag(Flag::Pause.as_str().into()));
        }
        if !write && !self.may_serve_reads(ctx) {
            return Err(Needs::Lease(self.lease_lacks(ctx)));
        }
        Ok(())
    }

    /// Starts whatever can start.
    pub(crate) fn pump_all(&mut self, ctx: &mut PgContext<'_>) {
        for object in self.pipeline.waited_for() {
            self.pump(ctx, &object);
        }
    }

    pub(crate) fn pump(&mut self, ctx: &mut PgContext<'_>, head: &ObjectId) {
        if !self.is_primary() {
            return self.pump_replica(ctx, head);
        }
        self.save_watchers(ctx, head);
        while let Some(queue) = self.pipeline.queue(head) {
            let Some(&id) = queue.waiting.front() else { break };
            let (readers, writers, executing) = (queue.readers, queue.writers, queue.executing);
            let Some(op) = self.pipeline.get(id) else {
                self.pipeline.leave_queue(head, id);
                continue;
            };
            let (write, no_wait, arrival) = (op.write, op.message.no_wait, op.received);
            let drains_reads = write || self.watch.saves.unsaved.contains_key(head);
            let wait = if executing || (drains_reads && readers > 0) {
                Some(Needs::EarlierOperations)
            } else if !write
                && writers > 0
                && !self.reads_other_rows(head, op)
                && !mutant!(ReadsUncommitted)
            {
                Some(Needs::EarlierWrites)
            } else if let Err(reason) = self.gate(ctx, write) {
                Some(reason)
            } else if !write && let Some(needs) = self.confirmation_wait(&ctx.map, arrival) {
                Some(needs)
            } else if let Some(needs) = self.coding_wait(ctx, id) {
                Some(needs)
            } else {
                match self.readiness(ctx, id, head) {
                    Readiness::Ready => self.qos_wait(ctx, id),
                    Readiness::Wait(needs) => Some(needs),
                    Readiness::Unfound if no_wait => {
                        self.fail(
                            ctx,
                            id,
                            ErrorCode::TryAgain,
                            &format!("no good copy of {head} is reachable"),
                        );
                        continue;
                    }
                    Readiness::Unfound => Some(self.needs_found(head)),
                    Readiness::Failed(code, reason) => {
                        self.fail(ctx, id, code, &reason);
                        continue;
                    }
                }
            };
            if let Some(wait) = wait {
                if let Some(op) = self.pipeline.get_mut(id) {
                    if let Some(stopwatch) = &mut op.stopwatch {
                        stopwatch.waits(ctx.now, &wait);
                    }
                    op.wait = wait;
                }
                break;
            }
            self.pipeline.leave_queue(head, id);
            self.start(ctx, id);
        }
        self.pipeline.drop_idle(head);
    }

    /// Whether recovery, backfill and scrub let the operation run now. A write that has waited for
    /// the disk since must ask again.
    pub(super) fn readiness(
        &mut self,
        ctx: &mut PgContext<'_>,
        id: u64,
        head: &ObjectId,
    ) -> Readiness {
        // Telling a removal apart reads the index, and matters only if a member has no room.
        let is_full = self.recovery.gate.too_full();
        let ready = match self.pipeline.get(id) {
            Some(op) if op.write && is_full && self.only_removes(ctx, op) => {
                self.ready_to_remove(ctx, head)
            }
            Some(op) if op.write => self.ready_to_write(ctx, head),
            _ => self.ready_to_read(ctx, head),
        };
        match ready {
            Readiness::Ready => self.ready_to_inherit(ctx, id),
            other => other,
        }
    }

    /// Whether an operation reads omap keys and nothing else, none of which a write that is not
    /// committed has touched.
    fn reads_other_rows(&self, head: &ObjectId, op: &ClientOp) -> bool {
        let mut keys = Vec::new();
        for kind in op.message.ops.iter().map(|op| &op.kind) {
            match kind {
                Some(ObjectOpKind::OmapGet(list)) => keys.extend(list.keys.iter().cloned()),
                Some(ObjectOpKind::Index(call)) => match call.rows_read() {
                    Some(rows) => keys.extend(rows),
                    None => return false,
                },
                _ => return false,
            }
        }
        !keys.is_empty() && !self.writes.change_omap(head, &keys)
    }

    /// Whether an operation does nothing but remove a head that leaves nothing behind.
    fn only_removes(&self, ctx: &PgContext<'_>, op: &ClientOp) -> bool {
        ops::only_removes(&op.message.ops)
            && op.message.snaps.is_empty()
            && matches!(ops::load_info(ctx.store, &op.object), Ok(Some(info)) if !info.snapped)
    }

    /// An interval ended, and the next one has the same primary: whatever was under way starts over
    /// in it, in the order it came. What had been logged is found there as a duplicate.
    pub(crate) fn reset_pipeline(&mut self, ctx: &mut PgContext<'_>) {
        self.writes.clear();
        self.measured.clear();
        self.disconnect_watchers(ctx);
        self.watch = crate::objects::watch::Registry::new(ctx.epoch().0 << 24);
        self.pipeline.restart(ctx.now);
    }

    /// This OSD is no longer primary, or was not for a while: clients find the new one with a newer
    /// map.
    pub(crate) fn drop_all_ops(&mut self, ctx: &mut PgContext<'_>) {
        let ops = self.pipeline.take_all();
        ctx.shared.qos.finish_pg(self.id);
        let text = format!("{} is not the primary of PG {} any more", self.me, self.id);
        for op in ops.values() {
            ctx.shared.queued.give_back(&op.request.client.entity, op.weight);
            self.refuse(ctx, op, ErrorCode::TryAgain, &text);
        }
    }

    /// Memory that clients' requests take here.
    pub(crate) fn queued_bytes(&self) -> u64 {
        self.pipeline.ops().map(|op| op.weight).sum()
    }

    /// Drops an operation that has ended, for whatever reason.
    pub(crate) fn forget(&mut self, ctx: &mut PgContext<'_>, id: u64) -> Option<Box<ClientOp>> {
        let op = self.pipeline.remove(id)?;
        self.coding_forget(id);
        ctx.shared.qos.finish(ctx.now, (self.id, id));
        ctx.shared.queued.give_back(&op.request.client.entity, op.weight);
        Some(op)
    }

    /// There is a new authmap: what waits of those who lost their rights is refused, and they watch
    /// nothing any more.
    pub(crate) fn rights_changed(&mut self, ctx: &mut PgContext<'_>) {
        let Some(auth) = ctx.auth else { return };
        let waiting = self.pipeline.iter().filter(|(_, op)| op.stage == Stage::Queued);
        let waiting: Vec<u64> = waiting.map(|(&id, _)| id).collect();
        for id in waiting {
            if let Err((code, text)) = self.may_run(ctx, id) {
                self.fail(ctx, id, code, &text);
            }
        }
        let (map, pool) = (ctx.map.clone(), self.id.pool);
        self.watch.retain(|object, entity, _| {
            rights::may_watch(auth, &map, entity, pool, &object.namespace)
                || mutant!(RightsUnchecked)
        });
        self.deliver_watch(ctx);
        ctx.requests.kick.insert(self.id);
    }

    /// Whether the sender of an operation may still have it carried out: it may have waited for
    /// long.
    pub(crate) fn may_run(
        &mut self,
        ctx: &PgContext<'_>,
        id: u64,
    ) -> Result<(), (ErrorCode, String)> {
        let Some(op) = self.pipeline.get_mut(id) else { return Ok(()) };
        let (entity, client) = (&op.from.entity, op.request.client);
        let as_of = ctx.rights_as_of();
        if op.judged != as_of {
            rights::check(
                ctx.auth.and_then(|auth| rights::caps(auth, entity)),
                &ctx.map,
                entity,
                &op.message,
                self.id.pool,
                &op.object.namespace,
            )?;
            op.judged = as_of;
        }
        rights::check_fence(&ctx.map, entity, client, &op.object)?;
        if op.write { rights::check_barrier(&ctx.map, op.sent_in, &op.object) } else { Ok(()) }
    }

    /// Members that have not committed the oldest write in flight.
    pub(crate) fn lagging(&self) -> Vec<OsdId> {
        let Some(oldest) = self.writes.oldest() else { return Vec::new() };
        let behind = |osd: &OsdId| self.peers.get(osd).is_none_or(|p| p.durable < oldest.version);
        let mut lagging: Vec<_> = self.replicas().into_iter().filter(behind).collect();
        if self.writes.durable() < oldest.version {
            lagging.push(self.me);
        }
        lagging
    }
}
