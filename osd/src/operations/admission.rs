//! The last thing that a request waits for: its limits, and its tenant's turn.

use crate::pg::state::pipeline::{ClientOp, Stage};
use crate::pg::{Pg, PgContext};
use crate::qos::Request;
use nacre_store::ObjectStore;
use nacre_types::wording::Phrase;
use nacre_types::{Needs, RequestId};
use nacre_wire::ErrorCode;
use std::time::Duration;

/// Half of what one entity can hold of an OSD's memory.
const BACKLOG_BYTES_MAX: u64 = 256 << 20;
const LONG_WAIT: Duration = Duration::from_secs(1);

impl ClientOp {
    pub(super) fn for_qos<'a>(&'a self, store: &'a dyn ObjectStore) -> Option<Request<'a>> {
        let (entity, payload_bytes) = (&self.from.entity, self.data.bytes.len() as u64);
        let request = Request {
            entity,
            object: &self.object,
            message: &self.message,
            payload_bytes,
            received: self.received,
            store,
        };
        Some(request).filter(|request| !request.is_exempt())
    }
}

impl Pg {
    /// What an operation that is otherwise ready waits for.
    pub(super) fn qos_wait(&mut self, ctx: &mut PgContext<'_>, id: u64) -> Option<Needs> {
        let (qos, op) = (&mut ctx.shared.qos, self.pipeline.get_mut(id)?);
        if qos.shares.is_off() && qos.limits.is_empty() {
            return None;
        }
        let request = op.for_qos(ctx.store)?;
        let wait = qos.admit(ctx.now, (self.id, id), &request);
        if wait.is_none()
            && !qos.limits.is_empty()
            && let Some(limit) = qos.limits.cause(&request, op.received)
        {
            // The wait was asked for, so it must not count as slowness or hold back recovery.
            op.received = ctx.now;
            if let Some(stopwatch) = &mut op.stopwatch {
                stopwatch.was_limited(ctx.now, limit);
            }
        }
        wait
    }

    /// Why a request gets no place: one credential serves many volumes or buckets, so those with
    /// a backlog must leave it some memory.
    pub(super) fn limit_refusal(&self, ctx: &PgContext<'_>, op: &ClientOp) -> Option<String> {
        let (limits, memory) = (&ctx.shared.qos.limits, &ctx.shared.queued);
        if limits.is_empty() || memory.of(&op.request.client.entity) < BACKLOG_BYTES_MAX {
            return None;
        }
        Some(format!("{}{}", Phrase::Limit, limits.backlogged(ctx.now, &op.for_qos(ctx.store)?)?))
    }

    /// Tells a client that its request will wait long for a limit, so that it does not give up.
    pub(crate) fn announce_limit(&self, ctx: &mut PgContext<'_>, request: RequestId) {
        let limits = &ctx.shared.qos.limits;
        if !limits.is_empty()
            && let Some(op) = self.pipeline.id_of(request).and_then(|id| self.pipeline.get(id))
            && self.is_limited(op)
            && let Some(name) = op.for_qos(ctx.store).and_then(|it| {
                limits
                    .backlogged(ctx.now, &it)
                    .or_else(|| limits.cause(&it, op.received + LONG_WAIT))
            })
        {
            let text = format!("{}{name}", Phrase::Limit);
            self.refuse(ctx, op, ErrorCode::TryAgain, &text);
        }
    }

    /// QoS has moved an operation on.
    pub(crate) fn resume(&mut self, ctx: &mut PgContext<'_>, id: u64) {
        match self.pipeline.get(id) {
            Some(op) => self.pump(ctx, &op.object.head()),
            None => ctx.shared.qos.finish(ctx.now, (self.id, id)),
        }
    }

    /// Whether an operation waits for a limit, or is queued behind one that does.
    pub(crate) fn is_limited(&self, op: &ClientOp) -> bool {
        let queue = self.pipeline.queue(&op.object.head()).filter(|_| op.stage == Stage::Queued);
        let first = queue.and_then(|queue| self.pipeline.get(*queue.waiting.front()?));
        first.is_some_and(
            |first| matches!(&first.wait, Needs::Refusal(why) if Phrase::Limit.is_in(why)),
        )
    }
}
