//! Erasure coding on the primary: reading and uploading stripes, and keeping them whole.
//! `docs/internals/erasure.md` describes the protocol and its invariants.

mod calls;
mod fetch;
mod garbage;
mod job;
mod read;
mod report;
mod survey;
mod switch;
mod upload;

use crate::objects::stripes::Rules;
use crate::pg::state::coding::{Coding, Owner, Stall};
use crate::pg::{Pg, PgContext};
use nacre_maps::OsdMap;
use nacre_types::{BLOCK, Epoch, Instant, Needs, ObjectId, OsdId, SnapId};
use nacre_wire::Data;
use std::ops::Range;
use std::time::Duration;

/// How soon background work tries again if nothing would tell it to.
const POLL: Duration = Duration::from_millis(100);

/// Some blocks of data that begins at a block boundary. The last one may be short.
fn slice(data: &Data, blocks: Range<usize>) -> Data {
    let bytes = data.bytes.slice(blocks.start * BLOCK..data.bytes.len().min(blocks.end * BLOCK));
    Data { bytes, crcs: data.crcs[blocks].to_vec() }
}

/// An ID for a shard or a call. Each restore of one snapshot draws the same random numbers.
fn new_id(ctx: &mut PgContext<'_>) -> u64 {
    (ctx.rng.next_u64() ^ ctx.config.instance ^ ctx.now.0) >> 1
}

fn up_since(map: &OsdMap, osd: OsdId) -> Option<Epoch> {
    map.osd(osd).filter(|info| info.up).map(|info| info.up_from())
}

impl Pg {
    pub(crate) fn coding_reset(&mut self, ctx: &mut PgContext<'_>) {
        self.drop_job(ctx);
        let wants_deep_survey = self.coding.wants_deep_survey || self.coding.owes_deep_survey;
        *self.coding = Coding { wants_deep_survey, ..Coding::default() };
    }

    /// Starts over if the map has changed the rules or a holder. An OSD that has restarted may have
    /// another store, so uploads to it no longer count.
    fn follow_map(&mut self, ctx: &mut PgContext<'_>) {
        if self.coding.epoch == ctx.epoch() || !self.is_active() {
            return;
        }
        let (coding, rules) = (&mut self.coding, Rules::of(&ctx.map, self.id));
        coding.epoch = ctx.epoch();
        let is_same = |(&osd, &since)| up_since(&ctx.map, osd) == since;
        if rules == coding.rules && coding.holders.iter().all(is_same) {
            return;
        }
        let targets = rules.iter().flat_map(|rules| &rules.targets);
        let holders = coding.holders.keys().chain(targets);
        coding.holders = holders.map(|&osd| (osd, up_since(&ctx.map, osd))).collect();
        self.drop_job(ctx);
        for owner in Vec::from_iter(self.coding.uploads.keys().copied()) {
            self.end_upload(owner);
        }
        self.drop_survey();
        let coding = &mut self.coding;
        (coding.census, coding.too_full, coding.survey_at) = (None, None, Some(ctx.now));
        coding.wants_deep_survey &= rules.is_some();
        coding.rules = rules;
        coding.wake(ctx.now);
        self.recovery_changed(ctx);
    }

    /// Does whatever is due. An active primary calls this in each of its turns.
    pub(crate) fn coding_turn(&mut self, ctx: &mut PgContext<'_>) {
        self.follow_map(ctx);
        self.coding.wake_at = None;
        self.tend_calls(ctx);
        self.tend_gathers(ctx);
        let Some(rules) = self.coding.rules.clone() else { return };
        let mut result = self.advance_survey(ctx, &rules);
        if self.gate(ctx, true).is_err() || ctx.shared.is_halted {
            self.drop_job(ctx);
            self.coding.wake(ctx.now + ctx.config.tunables.resend_interval);
        } else {
            result = result
                .and_then(|()| self.advance_job(ctx, &rules))
                .and_then(|()| self.collect_garbage(ctx));
        }
        if let Err(error) = result {
            Pg::store_error(ctx, &error);
        }
    }

    pub(crate) fn coding_deadline(&self) -> Option<Instant> {
        let coding = &self.coding;
        if coding.calls.is_empty() && coding.gathers.is_empty() {
            return coding.wake_at;
        }
        let calls = coding.calls.values().map(|call| call.resend_at);
        let gathers = coding.gathers.values().map(|gather| gather.late_at);
        calls.chain(gathers).chain(coding.wake_at).min()
    }

    /// What an operation waits for before it starts.
    pub(crate) fn coding_wait(&mut self, now: Instant, op: u64) -> Option<Needs> {
        if let Some(Stall::Until(at, needs)) = self.coding.stalls.get(&op)
            && now < *at
        {
            let (at, needs) = (*at, needs.clone());
            self.coding.wake(at);
            return Some(needs);
        }
        self.coding.stalls.remove(&op);
        let pending = &self.coding.uploads.get(&Owner::Op(op))?.pending;
        (!pending.is_empty()).then(|| Needs::CommitsOf(pending.clone()))
    }

    /// An operation has left the pipeline.
    pub(crate) fn coding_forget(&mut self, op: u64) {
        self.coding.stalls.remove(&op);
        self.end_upload(Owner::Op(op));
    }

    /// Whether a member misses an object of the hash, and so may have another map of it.
    fn misses_hash(&self, hash: u32) -> bool {
        let (namespace, name) = Default::default();
        let first = ObjectId { pool: self.id.pool, hash, namespace, name, snap: SnapId(0) };
        let peers = self.replicas().into_iter().filter_map(|osd| self.peers.get(&osd));
        let mut sets = peers.map(|peer| &peer.missing).chain([&self.missing]);
        sets.any(|set| set.from(first.clone()).next().is_some_and(|(it, _)| it.hash == hash))
    }
}
