//! Erasure coding on the primary: reading and uploading stripes, and keeping them whole.
//!
//! A coded object is replicated like any other, but most of its blocks are in *stripes*. A stripe
//! has k data and m parity *shards*, each on another OSD, its *holder*. The object's *stripe map*
//! is an xattr that *names* those shards by ID. Shards have no log and no peering: the maps alone
//! say which of them matter, and they change only through the PG's log.
//!
//! ```text
//!  large write ──┐                                  ┌──► read: `read`, `fetch`
//!                ├──► pinned ──────► named by maps ─┤
//!  `job` ────────┘   (`upload`)      (`switch`)     └──► lost or misplaced: `survey`, then `job`
//!                       │                 │
//!                       │ given up        │ a map drops it (`on_write`)
//!                       └──► suspect ◄────┘
//!                               │
//!                               └──► deleted, if it is garbage (`garbage`)
//! ```
//!
//! Snapshots and clones share stripes. All objects that can share one have the same hash, so the
//! maps of that hash are all that can name its shards, and no reference counts are needed.
//!
//! # Invariants
//!
//! Comments and assertions cite these by number. `Pg::check` runs those in `check` after every step
//! of a test or a simulation. The simulator's own checkers are in `tests/sim/src/checkers`, and
//! `tests/models/src/erasure.rs` explores E1 to E4 exhaustively in a small model.
//!
//! - **E1** A shard never changes. Every upload, also of a copy, has a new random ID. A holder
//!   refuses other content for an ID that it has. Asserted in `check`.
//! - **E2** A stripe enters a map only when all its shards are verified, and durable on distinct
//!   OSDs. If space is tight, a recode leaves out the targets that are down, if the rest survive
//!   the loss of another host. Asserted in `upload` and `check`; the simulator has `shards::watch_uploads`.
//! - **E3** An ID enters a map only from another current map of the same hash, or from an upload
//!   that the primary has pinned in memory. A new interval drops all pins. Asserted in `switch`
//!   and `check`.
//! - **E4** While its pool exists, only an active primary deletes a shard, and only one that is not
//!   pinned and that no map in the PG's history can name again. `garbage` has the proof, and the
//!   exception for a discarded history. Its stages are asserted; the simulator has
//!   `shards::watch_deletions`.
//! - **E5** An absent shard never reads as zeroes. Asserted in `read`; the simulator compares every
//!   read with what was written.

mod calls;
mod check;
mod defragment;
mod fetch;
mod garbage;
mod job;
mod losses;
mod on_write;
mod read;
mod report;
mod rows;
mod space;
mod survey;
mod switch;
mod upload;

pub(crate) use space::Limits;

use crate::objects::stripes::Rules;
use crate::pg::state::coding::{Coding, Owner, Stall};
use crate::pg::{Pg, PgContext};
use nacre_maps::OsdMap;
use nacre_types::{BLOCK, Epoch, Instant, Needs, ObjectId, OsdId, SnapId};
use nacre_wire::Data;
use std::ops::Range;
use std::time::Duration;

/// How soon background work tries again if no event would wake it.
const POLL: Duration = Duration::from_millis(100);

/// Some blocks of data that begins at a block boundary. The last one may be short.
fn slice(data: &Data, blocks: Range<usize>) -> Data {
    let bytes = data.bytes.slice(blocks.start * BLOCK..data.bytes.len().min(blocks.end * BLOCK));
    Data { bytes, crcs: data.crcs[blocks].to_vec() }
}

/// An ID for a shard or a call (E1). A process that is restored from a VM snapshot draws the same
/// random numbers again, so its instance and the time are mixed in.
fn new_id(ctx: &mut PgContext<'_>) -> u64 {
    (ctx.rng.next_u64() ^ ctx.config.instance ^ ctx.now.0) >> 1
}

/// The epoch in which an OSD last started. `None` if it is down.
fn up_since(map: &OsdMap, osd: OsdId) -> Option<Epoch> {
    map.osd(osd).filter(|info| info.up).map(|info| info.up_from())
}

impl Pg {
    /// The interval has ended. This drops all pins (E3) and every deletion that has not been sent
    /// (E4). The next primary's survey finds the shards that are left behind.
    pub(crate) fn coding_reset(&mut self, ctx: &mut PgContext<'_>) {
        self.drop_job(ctx);

        let wants_deep_survey = self.coding.wants_deep_survey || self.coding.owes_deep_survey;
        let Coding { is_deep_ordered, defragment_before_ms, defragment_ordered_at, .. } =
            *self.coding;
        *self.coding = Coding {
            wants_deep_survey,
            is_deep_ordered,
            defragment_before_ms,
            defragment_ordered_at: defragment_ordered_at.filter(|_| self.is_primary()),
            ..Coding::default()
        };
    }

    /// Starts over if a new osdmap has changed the rules or a holder. Holders need not be members
    /// of the PG, so such a change does not end the interval.
    fn follow_map(&mut self, ctx: &mut PgContext<'_>) {
        if self.coding.epoch == ctx.epoch() || !self.is_active() {
            return;
        }
        self.coding.epoch = ctx.epoch();

        let rules = Rules::of(&ctx.map, self.id);
        if rules.is_none() {
            self.scrub_without_shards(ctx);
        }

        let is_same_run = |(&osd, &since)| up_since(&ctx.map, osd) == since;
        if rules == self.coding.rules && self.coding.holders.iter().all(is_same_run) {
            return;
        }

        let targets = rules.iter().flat_map(|rules| &rules.targets);
        let holders = self.coding.holders.keys().chain(targets);
        self.coding.holders = holders.map(|&osd| (osd, up_since(&ctx.map, osd))).collect();

        // E2: an OSD that has restarted may have another store, so uploads to it no longer count.
        self.drop_job(ctx);
        for owner in Vec::from_iter(self.coding.uploads.keys().copied()) {
            self.end_upload(owner);
        }

        // For the same reason, nothing is known of the shards until the next survey has ended.
        self.drop_survey(ctx);
        let coding = &mut self.coding;
        coding.census = None;
        coding.survey_at = Some(ctx.now);

        coding.too_full = None;
        coding.backlog.retry_rescues();
        coding.rules = rules;
        coding.wake(ctx.now);
        self.recovery_changed(ctx);
    }

    /// Does whatever is due. An active primary calls this in each of its turns.
    pub(crate) fn coding_turn(&mut self, ctx: &mut PgContext<'_>) {
        self.follow_map(ctx);

        // Each of the following steps requests its next turn again.
        self.coding.wake_at = None;
        self.tend_calls(ctx);
        self.tend_gathers(ctx);

        let Some(rules) = self.coding.rules.clone() else { return };
        self.follow_pressure(ctx);
        self.probe_full_osds(ctx, &rules);
        let mut result = self.advance_survey(ctx, &rules);

        // A survey only reads. Jobs and deletions write to the log, so they wait like a client's
        // write. They also wait while the monitors doubt the cluster's history, because the maps
        // of another history may name other shards.
        let may_write = self.gate(ctx, true).is_ok() && !ctx.shared.is_halted;
        if may_write {
            result = result
                .and_then(|()| self.advance_job(ctx, &rules))
                .and_then(|()| self.collect_garbage(ctx));
            self.note_reclaiming(ctx);
        } else {
            self.drop_job(ctx);
            self.coding.wake(ctx.now + ctx.config.tunables.resend_interval);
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

    /// What an operation waits for before it starts: the retry of a failed read, space that is
    /// being freed, or its upload.
    pub(crate) fn coding_wait(&mut self, ctx: &mut PgContext<'_>, op: u64) -> Option<Needs> {
        if let Some(&Stall::Until(retry_at, ref needs)) = self.coding.stalls.get(&op)
            && ctx.now < retry_at
        {
            let needs = needs.clone();
            self.coding.wake(retry_at);
            return Some(needs);
        }
        self.coding.stalls.remove(&op);

        if let Some(needs) = self.wait_for_space(ctx, op) {
            self.force_job(ctx);
            self.coding.wake(ctx.now + POLL / 4);
            return Some(needs);
        }
        if self.coding.postponed.remove(&op) {
            self.upload_op(ctx, op);
        }

        let upload = self.coding.uploads.get(&Owner::Op(op))?;
        (!upload.is_durable()).then(|| Needs::CommitsOf(upload.pending.clone()))
    }

    /// An operation has left the pipeline.
    pub(crate) fn coding_forget(&mut self, op: u64) {
        self.coding.stalls.remove(&op);
        self.coding.postponed.remove(&op);
        self.coding.reconfirmed.remove(&op);
        self.end_upload(Owner::Op(op));
    }

    /// Whether a member misses an object of the hash. If so, the maps on this disk are not all that
    /// count: this OSD lacks the current one, or a replica still has an older one.
    fn misses_hash(&self, hash: u32) -> bool {
        let first = ObjectId {
            pool: self.id.pool,
            hash,
            namespace: Default::default(),
            name: Default::default(),
            snap: SnapId(0),
        };

        let peers = self.replicas().into_iter().filter_map(|osd| self.peers.get(&osd));
        let mut missing_sets = peers.map(|peer| &peer.missing).chain([&self.missing]);
        missing_sets.any(|missing| {
            missing.from(first.clone()).next().is_some_and(|(object, _)| object.hash == hash)
        })
    }
}
