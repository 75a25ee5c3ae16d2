//! Requests to the holders of shards, and their replies.

use super::new_id;
use crate::pg::state::coding::{Call, CallFor, Coding, Owner};
use crate::pg::{Pg, PgContext};
use nacre_erasure::messages::{Body, Reply};
use nacre_types::OsdId;
use nacre_wire::{Data, ErrorCode};
use std::time::Duration;

/// A call expires after so many resend intervals. A client's upload is sent only once.
const PATIENCE: u32 = 8;
const STEP_MIN: Duration = Duration::from_millis(1);

impl Pg {
    pub(super) fn call(
        &mut self,
        ctx: &mut PgContext<'_>,
        to: OsdId,
        request: (Body, Data),
        purpose: CallFor,
    ) {
        let id = new_id(ctx);
        ctx.send_shard_message(to, self.id, id, request.clone());
        let resend_at = ctx.now + ctx.config.tunables.resend_interval;
        self.coding.calls.insert(id, Call { to, request, purpose, began: ctx.now, resend_at });
    }

    /// Repeats the calls that are due, and fails those that have expired or whose OSD is down.
    pub(super) fn tend_calls(&mut self, ctx: &mut PgContext<'_>) {
        let Coding { calls, gathers, .. } = &mut *self.coding;
        // A holder that was too slow must not get the same read again.
        calls.retain(|_, call| match call.purpose {
            CallFor::Fetch { gather, .. } => {
                ctx.now < call.resend_at || gathers.contains_key(&gather)
            }
            _ => true,
        });
        let mut failed = Vec::new();
        for (&id, call) in &mut self.coding.calls {
            let (age, is_due) = (ctx.now.since(call.began), ctx.now >= call.resend_at);
            let is_last = age >= ctx.config.tunables.resend_interval * PATIENCE
                || matches!(call.purpose, CallFor::Upload(Owner::Op(_)));
            if is_due && is_last || !ctx.map.is_up(call.to) {
                failed.push((call.to, id));
            } else if is_due {
                call.resend_at = ctx.now + age;
                ctx.send_shard_message(call.to, self.id, id, call.request.clone());
            }
        }
        for (osd, id) in failed {
            let reply = Reply { code: ErrorCode::TimedOut as i32, ..Reply::default() };
            self.on_shard_reply(ctx, osd, id, (reply, Data::default()));
        }
    }

    pub(crate) fn on_shard_reply(
        &mut self,
        ctx: &mut PgContext<'_>,
        from: OsdId,
        id: u64,
        (reply, data): (Reply, Data),
    ) {
        self.follow_map(ctx);
        let call = self.coding.calls.extract_if(id..=id, |_, call| call.to == from).next();
        let Some((_, call)) = call else { return };
        let code = ErrorCode::from_raw(reply.code);
        match call.purpose {
            CallFor::Fetch { gather, fetch, shard } => {
                // This tends to the median, which one slow holder does not raise.
                let (usual, took) = (self.coding.usual_read, ctx.now.since(call.began));
                let step = usual / 16;
                self.coding.usual_read = took.clamp(usual - step, usual + step.max(STEP_MIN));
                self.on_fetched(ctx, (gather, fetch, shard), reply, data);
            }
            CallFor::Upload(owner) => self.on_uploaded(ctx, owner, from, code),
            CallFor::List(list) => self.on_listed(ctx, from, list, reply),
            CallFor::Scrub(shard) => self.on_scrubbed(ctx, shard, code),
            CallFor::Confirm => self.on_confirmed(ctx, &reply),
            CallFor::Delete if code != ErrorCode::Ok => self.survey_soon(ctx.now),
            CallFor::Delete => {}
        }
    }
}
