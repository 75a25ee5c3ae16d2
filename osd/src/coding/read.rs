//! Reads that combine the replica with stripes, for clients and for jobs.
//!
//! A *gather* reads the replicated blocks from this OSD's store, and has a *fetch* for the blocks
//! of each stripe. It succeeds only with all of them: coded blocks are holes in the replica, so
//! nothing may fall back to that (E5). A client's read that lacks shards *stalls*, and waits or
//! fails.

use super::{new_id, slice};
use crate::objects::ops::ReadWanted;
use crate::objects::stripes;
use crate::pg::state::coding::{CallFor, Fetch, Gather, Owner, Slot, Stall};
use crate::pg::{Pg, PgContext};
use crate::token::{PgPurpose, Purpose};
use nacre_erasure::messages::{Body, Read, Reply};
use nacre_erasure::{Blocks, Shard, Stripe, StripeMap, shard_object};
use nacre_maps::OsdInfo;
use nacre_store::StoreError;
use nacre_types::{BLOCK, BLOCK_U64, Needs, ObjectId, PoolId, RangeSet, mutant};
use nacre_wire::messages::LogLevel;
use nacre_wire::{Data, ErrorCode};
use std::ops::Range;
use std::time::Duration;

/// A shard is late after four times the usual latency, but not before this.
const LATE_MIN: Duration = Duration::from_millis(50);

/// The request for some rows of a shard that `user` names.
pub(super) fn request(user: &ObjectId, pool: PoolId, shard: &Shard, rows: &Range<usize>) -> Read {
    Read {
        shard: (&shard_object(user, pool, shard.id)).into(),
        digest: shard.digest,
        first_row: rows.start as u32,
        rows: rows.len() as u32,
        is_scrub: false,
    }
}

impl Gather {
    /// All its blocks, packed in the order of the object.
    pub(super) fn packed(&self) -> Data {
        let mut parts = Vec::new();
        for fetch in &self.fetches {
            for piece in &fetch.pieces {
                assert!(!fetch.has_skipped(piece), "E5: a filler is never taken for data");
                let data = fetch.data(piece.shard).expect("E5: every shard was read or decoded");
                let rows = piece.rows.start - fetch.rows.start..piece.rows.end - fetch.rows.start;
                parts.push((piece.offset, slice(data, rows)));
            }
        }

        if let Some(local) = &self.local {
            // Some stores also return the holes between the ranges, which are left out here.
            let wanted: u64 = self.local_ranges.iter().map(|(start, end)| end - start).sum();
            let has_holes = local.bytes.len() as u64 > wanted;
            let (first, _) = self.local_ranges[0];
            let block = |at: u64| at.div_ceil(BLOCK_U64) as usize;

            let mut joined = 0;
            for &(start, end) in &self.local_ranges {
                let at = if has_holes { start - first } else { joined };
                joined = at + end - start;
                parts.push((start, slice(local, block(at)..block(joined))));
            }
        }

        parts.sort_by_key(|(offset, _)| *offset);
        Data::concat(&Vec::from_iter(parts.into_iter().map(|(_, data)| data)))
    }

    /// Leaves out the blocks that a rescue could not read, and returns the others.
    pub(super) fn keep_readable(&mut self) -> Blocks {
        self.fetches.iter_mut().fold(Blocks::default(), |all, fetch| all | fetch.keep_readable())
    }

    fn is_done(&self) -> bool {
        let has_local = self.local.is_some() || self.local_ranges.is_empty();
        has_local && self.fetches.iter().all(Fetch::is_done)
    }
}

impl Pg {
    /// Starts an operation's read if it touches coded blocks, and returns whether it does.
    pub(crate) fn read_coded(
        &mut self,
        ctx: &mut PgContext<'_>,
        (op, piece): (u64, usize),
        read: &ReadWanted,
        map: &StripeMap,
    ) -> bool {
        let start = read.offset - read.offset % BLOCK_U64;
        let end = read.offset + read.length;
        if map.touching(start, end).next().is_none() {
            return false;
        }

        let mut fetches = Vec::new();
        let mut local = RangeSet::new();
        local.insert(start, end);
        for (stripe, blocks) in map.touching(start, end) {
            blocks.ranges(stripe.window).for_each(|(start, end)| local.remove(start, end));
            fetches.extend(Fetch::of_blocks(stripe, blocks));
        }

        self.gather(ctx, Owner::Op(op), piece, &read.object, local.iter().collect(), fetches);
        true
    }

    /// The owner gets the result in a later event, never during this call.
    pub(super) fn gather(
        &mut self,
        ctx: &mut PgContext<'_>,
        owner: Owner,
        piece: usize,
        object: &ObjectId,
        local_ranges: Vec<(u64, u64)>,
        fetches: Vec<Fetch>,
    ) {
        let id = new_id(ctx);
        if !local_ranges.is_empty() {
            // A job often has a few blocks from all over a window, with megabytes of holes between.
            let ranges = Vec::from_iter(local_ranges.iter().map(|&(start, end)| start..end));
            let (pg, interval, what) = (self.id, self.interval(), PgPurpose::Gather(id));
            let token = ctx.tokens.issue(Purpose::Pg { pg, interval, what });
            ctx.store.read_ranges(token, object, &ranges);
        }

        let object = object.clone();
        let late_at = ctx.now + self.late_after(ctx, owner);
        let mut gather =
            Gather { owner, piece, object, local_ranges, local: None, fetches, late_at };
        self.request_shards(ctx, id, &mut gather);
        self.coding.gathers.insert(id, gather);
    }

    /// How long a gather waits for a shard before it requests another. Decoding takes k reads,
    /// which is worth it for a client's latency, but not for a job.
    fn late_after(&self, ctx: &PgContext<'_>, owner: Owner) -> Duration {
        let most = ctx.config.tunables.resend_interval;
        match owner {
            Owner::Job => most,
            Owner::Op(_) => (self.coding.usual_read * 4).max(LATE_MIN).min(most),
        }
    }

    /// Requests shards until each fetch has enough on their way, or none is left to try.
    fn request_shards(&mut self, ctx: &mut PgContext<'_>, id: u64, gather: &mut Gather) {
        let shard_pg = ctx.map.shard_pg(self.id);
        for (number, fetch) in gather.fetches.iter_mut().enumerate() {
            while let Some(at) = fetch.next() {
                let shard = fetch.stripe.shards[at];
                let holder = shard.holder();
                fetch.slots[at] = match shard_pg {
                    Some(pg) if ctx.map.is_up(holder) => {
                        let read = request(&gather.object, pg.pool, &shard, &fetch.part);
                        let purpose = CallFor::Fetch { gather: id, fetch: number, shard: at };
                        self.call(ctx, holder, (Body::Read(read), Data::default()), purpose);
                        Slot::Requested
                    }
                    Some(_) if ctx.map.osd(holder).is_some_and(OsdInfo::may_return) => {
                        Slot::Unreachable
                    }
                    _ => Slot::Lost,
                };
            }
        }
    }

    /// Requests other shards in place of those that are late.
    pub(super) fn tend_gathers(&mut self, ctx: &mut PgContext<'_>) {
        let late = self.coding.gathers.iter().filter(|(_, gather)| gather.late_at <= ctx.now);
        for id in Vec::from_iter(late.map(|(&id, _)| id)) {
            let Some(mut gather) = self.coding.gathers.remove(&id) else { continue };
            gather.late_at = ctx.now + self.late_after(ctx, gather.owner);

            let slots = gather.fetches.iter_mut().flat_map(|fetch| &mut fetch.slots);
            slots.filter(|slot| **slot == Slot::Requested).for_each(|slot| *slot = Slot::Late);
            self.advance_gather(ctx, id, gather);
        }
    }

    /// The read of the replica has ended.
    pub(crate) fn on_gather_read(
        &mut self,
        ctx: &mut PgContext<'_>,
        id: u64,
        result: Result<Data, StoreError>,
    ) {
        let Some(gather) = self.coding.gathers.remove(&id) else { return };
        match (result, gather.owner) {
            (Ok(data), _) => self.advance_gather(ctx, id, Gather { local: Some(data), ..gather }),
            (Err(error), Owner::Op(op)) => self.on_op_read(ctx, op, gather.piece, Err(error)),
            (Err(error), Owner::Job) => self.job_read_failed(ctx, &gather.object, &error),
        }
    }

    /// A holder has replied to a read, or the call has expired.
    pub(super) fn on_fetched(
        &mut self,
        ctx: &mut PgContext<'_>,
        (id, fetch, shard): (u64, usize, usize),
        reply: Reply,
        data: Data,
    ) {
        let Some(mut gather) = self.coding.gathers.remove(&id) else { return };
        let fetch = &mut gather.fetches[fetch];
        let code = ErrorCode::from_raw(reply.code);

        if matches!(code, ErrorCode::NotFound | ErrorCode::Io) {
            fetch.errors += 1;
            self.note_lost(ctx, &gather.object, fetch.stripe.shards[shard].id);
        }
        if fetch.data_crcs.is_empty() {
            fetch.data_crcs = reply.data_crcs;
        }

        // The shard may have been decoded while this reply was late.
        if fetch.data(shard).is_none() {
            let rows = fetch.part.len();
            let is_whole = data.crcs.len() == rows && data.bytes.len() == rows * BLOCK;
            fetch.slots[shard] = match code {
                ErrorCode::Ok if is_whole => Slot::Read(data),
                _ if mutant!(AbsentShardZeroes) => {
                    Slot::Read(Data::plain(vec![0; rows * BLOCK].into()))
                }
                ErrorCode::NotFound => Slot::Lost,
                _ => Slot::Unreachable,
            };
        }

        // Each shard had valid checksums, so nothing shows which of them is wrong.
        if !fetch.decode() {
            let text = format!("PG {}: the shards of {} do not match", self.id, gather.object);
            ctx.log(LogLevel::Error, text);
            fetch.slots.fill(Slot::Lost);
            fetch.errors = 0;
        }
        self.advance_gather(ctx, id, gather);
    }

    /// Queues the repair of a shard, and withdraws the layouts that count it as intact.
    fn note_lost(&mut self, ctx: &mut PgContext<'_>, user: &ObjectId, id: u64) {
        let map = stripes::load(ctx.store, user).unwrap_or_default();
        let is_named = map.shards().any(|shard| shard.id == id);
        let is_known =
            self.coding.backlog.get_mut(user.hash).is_some_and(|it| it.lost.contains(&id));

        // A shard that the map has dropped during the read was deleted, not lost.
        if !is_named || is_known {
            return;
        }

        // The stripe's other shards may be gone too, so the repair gets the first rank.
        self.coding.backlog.note_repair(user.hash, 0, &[id]);
        for census in self.coding.censuses() {
            census.is_partial = true;
        }

        self.drop_deep_survey(ctx);
        self.survey_soon(ctx.now);
        self.recovery_changed(ctx);
    }

    /// Requests what the gather needs next, and keeps it, or gives its owner the result.
    fn advance_gather(&mut self, ctx: &mut PgContext<'_>, id: u64, mut gather: Gather) {
        self.request_shards(ctx, id, &mut gather);
        for number in 0..gather.fetches.len() {
            while gather.fetches[number].next_part() {
                self.drop_fetch_calls(id, number);
                self.request_shards(ctx, id, &mut gather);
            }
        }

        let failed = gather.fetches.iter().find(|fetch| fetch.has_failed());
        match (gather.owner, failed) {
            (_, None) if !gather.is_done() => drop(self.coding.gathers.insert(id, gather)),
            (Owner::Job, None) => self.on_job_read(ctx, gather),
            (Owner::Job, Some(_)) => self.fail_job(ctx),
            (Owner::Op(op), None) => self.finish_op_read(ctx, op, &gather),
            (Owner::Op(op), Some(fetch)) => {
                // The error leads to `handle_stall`, and never reaches the client.
                let stall = self.stall(ctx, &gather.object, fetch);
                self.coding.stalls.insert(op, stall);
                let error = StoreError::NotFound { object: gather.object.to_string() };
                self.on_op_read(ctx, op, gather.piece, Err(error));
            }
        }
    }

    /// A late reply with the rows of an earlier part must not count for the next one.
    fn drop_fetch_calls(&mut self, id: u64, number: usize) {
        self.coding.calls.retain(|_, call| match call.purpose {
            CallFor::Fetch { gather, fetch, .. } => gather != id || fetch != number,
            _ => true,
        });
    }

    /// Cuts the gathered blocks to the bytes that the operation has requested.
    fn finish_op_read(&mut self, ctx: &mut PgContext<'_>, op: u64, gather: &Gather) {
        let read = self.pipeline.get(op).and_then(|op| op.wanted.get(gather.piece));
        let Some(&ReadWanted { offset, length, .. }) = read else { return };

        let mut data = gather.packed();
        if data.bytes.len() as u64 != length {
            let skip = (offset % BLOCK_U64) as usize;
            data = Data::checksummed(offset, data.bytes.slice(skip..skip + length as usize));
        }
        self.on_op_read(ctx, op, gather.piece, Ok(data));
    }

    /// Decides whether an operation whose fetch has failed waits, or gets an error.
    fn stall(&self, ctx: &PgContext<'_>, object: &ObjectId, fetch: &Fetch) -> Stall {
        let Stripe { shards, k, .. } = &fetch.stripe;

        // Absent shards are no loss if a job has replaced the stripe during the read. The same goes
        // for a primary without a lease, whose successor may have deleted them.
        let map = stripes::load(ctx.store, object).unwrap_or_default();
        let is_replaced = map.stripes.iter().all(|stripe| stripe.shards != *shards);
        if is_replaced || !self.may_serve_reads(ctx) {
            return Stall::Until(ctx.now + super::POLL, Needs::EarlierWrites);
        }

        // Waiting helps only if the holders that may return would be enough.
        let left = fetch.count(|slot| *slot != Slot::Lost);
        let are_wanted_left = fetch.wanted.iter().all(|&at| fetch.slots[at] != Slot::Lost);
        let unreachable = fetch.slots.iter().position(|slot| *slot == Slot::Unreachable);
        let Some(awaited) = unreachable.filter(|_| left >= *k || are_wanted_left) else {
            return Stall::Failed(format!(
                "{object} cannot be read: only {left} shards of a stripe are left, and {k} are needed"
            ));
        };

        let osd = shards[awaited].holder();
        let pg = Some(self.id);
        let needs =
            if ctx.map.is_up(osd) { Needs::Answer { osd, pg } } else { Needs::OsdUp { osd, pg } };
        Stall::Until(ctx.now + ctx.config.tunables.resend_interval, needs)
    }

    /// Fails or queues an operation again if it lacked shards, and returns whether it did.
    pub(crate) fn handle_stall(
        &mut self,
        ctx: &mut PgContext<'_>,
        op: u64,
        head: &ObjectId,
    ) -> bool {
        // The lease that `stall` has relied on may have outlasted a stopped clock. A successor that
        // has deleted the shards would keep a confirmation from now on away.
        if matches!(self.coding.stalls.get(&op), Some(Stall::Failed(_)))
            && self.confirms_reads(&ctx.map)
            && let Some(read) = self.pipeline.get_mut(op).filter(|op| !op.write)
            && self.coding.reconfirmed.insert(op)
        {
            read.received = ctx.now;
            self.pipeline.queue_of(head).waiting.push_front(op);
            return true;
        }

        let no_wait = self.pipeline.get(op).is_some_and(|op| op.message.no_wait);
        match self.coding.stalls.get(&op) {
            None => return false,
            Some(Stall::Failed(why)) => self.fail(ctx, op, ErrorCode::Io, &why.clone()),
            Some(Stall::Until(_, needs)) if no_wait => {
                self.fail(ctx, op, ErrorCode::TryAgain, &format!("it would wait for {needs}"));
            }
            Some(Stall::Until(..)) => {
                let place = self.place_after_stall(op, head);
                self.pipeline.queue_of(head).waiting.insert(place, op);
            }
        }
        true
    }

    /// Where a stalled operation returns to its object's queue. A write keeps the front. A read
    /// lets other clients go first, so that they can remove or overwrite the object, but it stays
    /// ahead of its own client's later requests.
    fn place_after_stall(&self, op: u64, head: &ObjectId) -> usize {
        let Some(read) = self.pipeline.get(op).filter(|op| !op.write) else { return 0 };
        let Some(queue) = self.pipeline.queue(head) else { return 0 };

        let is_of_another_client = |id: &&u64| {
            self.pipeline.get(**id).is_some_and(|other| other.request.client != read.request.client)
        };
        queue.waiting.iter().take_while(is_of_another_client).count()
    }
}
