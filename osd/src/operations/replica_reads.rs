//! Reads from a replica, for clients that are nearer to it than to the primary.
//!
//! No write is acknowledged or shown before all acting members have it. So a replica has the newest
//! state of an object if no other interval can have begun without it, which its own lease ensures
//! (`replication::lease`), and if its log has no uncommitted entry for the object. A replica never
//! waits for either: it refuses, and the client asks the primary.
//!
//! A read is also a barrier: once a client's map has a fence, its reads show every write of the fenced
//! client that will ever commit. So a replica must have all that the primary accepted before that map.

use crate::log::Entry;
use crate::pg::state::pipeline::{ClientOp, Stage};
use crate::pg::{Pg, PgContext, State};
use nacre_maps::{Flag, OsdMap};
use nacre_store::StoreError;
use nacre_types::{EVersion, Feature, Instant, Needs, ObjectId, OsdId, PgId, mutant, reached};
use nacre_wire::ErrorCode;
use nacre_wire::messages::{LogLevel, ScrubRequest};
use nacre_wire::op::OsdOp;
use std::time::Duration;

/// A replica renews its lease for so long after a read. Without a lease, its failure delays nobody.
const RENEWAL_PERIOD: Duration = Duration::from_secs(10);

/// Whether `osd` may take this request for a PG of which it is not the primary.
pub(crate) fn is_replica_read(map: &OsdMap, pg: PgId, osd: OsdId, op: &OsdOp) -> bool {
    op.is_data_read()
        && map.has(Feature::ReplicaReads)
        && map.pg(pg).is_some_and(|place| place.acting.contains(&osd))
}

const WAITING: &str = "requests are waiting: ask the primary";

/// A read that waits at a replica for long would be sent to the primary too, and be charged twice.
fn would_wait_long(ctx: &PgContext<'_>, op: &ClientOp) -> bool {
    let limits = &ctx.shared.qos.limits;
    !limits.is_empty()
        && op.for_qos(ctx.store).is_some_and(|it| limits.backlogged(ctx.now, &it).is_some())
}

impl Pg {
    /// Whether this is a replica that would serve reads at that instant of its clock.
    pub fn serves_replica_reads_at(&self, now: Instant, lease_duration: Duration) -> bool {
        let others = self.members.acting.iter().copied().filter(|&osd| osd != self.me);
        self.is_whole_replica()
            && (now < self.lease.valid_until(others, lease_duration)
                || mutant!(ReplicaLeaseIgnored))
    }

    pub(super) fn is_whole_replica(&self) -> bool {
        *self.state() == State::ReplicaActive
            && !self.replica_reads.is_released
            && self.members.is_acting(self.me)
            && self.missing.is_empty()
            && self.info.is_complete()
    }

    /// Starts a replica's reads of an object in order, as far as QoS allows, or refuses them.
    pub(super) fn pump_replica(&mut self, ctx: &mut PgContext<'_>, head: &ObjectId) {
        if self.is_whole_replica() && self.pipeline.queue(head).is_some() {
            let was_wanted = self.replica_reads.wanted_until.replace(ctx.now + RENEWAL_PERIOD);
            let asked_in = std::mem::replace(&mut self.replica_reads.asked_in, ctx.epoch());
            if was_wanted.is_none() || asked_in < ctx.epoch() {
                self.renew_lease(ctx);
            }
        }
        while let Some(&id) = self.pipeline.queue(head).and_then(|queue| queue.waiting.front()) {
            if let Some(why) = self.pipeline.get(id).and_then(|op| self.replica_refusal(ctx, op)) {
                self.pipeline.leave_queue(head, id);
                self.fail(ctx, id, ErrorCode::TryAgain, why);
            } else if let Some(wait) = self.qos_wait(ctx, id) {
                // Its own cost may be what makes the wait long.
                if self.pipeline.get(id).is_some_and(|op| would_wait_long(ctx, op)) {
                    self.pipeline.leave_queue(head, id);
                    self.fail(ctx, id, ErrorCode::TryAgain, WAITING);
                    continue;
                }
                self.pipeline.get_mut(id).into_iter().for_each(|op| op.wait = wait.clone());
                break;
            } else {
                reached("a replica serves a read");
                self.pipeline.leave_queue(head, id);
                self.start(ctx, id);
            }
        }
        self.pipeline.drop_idle(head);
    }

    fn replica_refusal(&self, ctx: &PgContext<'_>, op: &ClientOp) -> Option<&'static str> {
        if !self.serves_replica_reads_at(ctx.now, ctx.config.tunables.lease_duration)
            || ctx.map.flags().contains(Flag::Pause)
        {
            return Some("this replica has no read lease: ask the primary");
        }
        if ctx.map.pool(self.id.pool).is_none_or(|pool| pool.shard_pool().is_some()) {
            return Some("the pool is erasure-coded: ask the primary");
        }
        if self.confirms_reads(&ctx.map) {
            return Some("the pool confirms its reads: ask the primary");
        }
        let (epoch, end) = self.replica_reads.barrier;
        if (op.sent_in > epoch || self.log.head() < end) && !mutant!(ReplicaPassesFence) {
            return Some("this replica may lack writes from before the last map: ask the primary");
        }
        if op.wait == Needs::Turn && would_wait_long(ctx, op) {
            return Some(WAITING);
        }
        // An object has the hash of its clones, and of all that it may inherit from.
        let committed: EVersion = self.replica_reads.committed_to;
        let mut uncommitted =
            self.log.entries().rev().take_while(|entry| entry.version > committed);
        (uncommitted.any(|entry| entry.object.hash == op.object.hash)
            && !mutant!(ReplicaReadsUncommitted))
        .then_some("a write may not be committed yet: ask the primary")
    }

    /// Refuses the reads that wait for the disk while a replica applies a write to their objects.
    /// Unlike a primary, it cannot hold the write back.
    pub(crate) fn refuse_overtaken_reads(&mut self, ctx: &mut PgContext<'_>, entries: &[Entry]) {
        let is_overtaken = |op: &ClientOp| {
            matches!(op.stage, Stage::Reading { .. })
                && entries.iter().any(|entry| entry.object.hash == op.object.hash)
        };
        let overtaken = self.pipeline.iter().filter(|(_, op)| is_overtaken(op));
        for (id, head) in overtaken.map(|(&id, op)| (id, op.object.head())).collect::<Vec<_>>() {
            reached("a write overtakes a replica's read");
            self.pipeline.queue_of(&head).readers -= 1;
            self.fail(ctx, id, ErrorCode::TryAgain, "a write has arrived: ask the primary");
            self.pipeline.drop_idle(&head);
        }
    }

    /// Only the primary can compare and repair copies, so a replica asks it for a deep scrub.
    pub(super) fn report_failed_read(&mut self, ctx: &mut PgContext<'_>, error: &StoreError) {
        if !std::mem::replace(&mut self.replica_reads.has_asked_for_scrub, true)
            && let Some(primary) = self.members.primary()
        {
            ctx.log(LogLevel::Error, format!("PG {}: a read failed: {error}", self.id));
            let interval: u64 = self.interval().0;
            self.send(ctx, primary, ScrubRequest { interval, deep: true, ..Default::default() });
        }
    }
}
