//! Reads that combine the replica with stripes, for clients and for jobs.

use super::{new_id, slice};
use crate::objects::ops::ReadWanted;
use crate::objects::stripes;
use crate::pg::state::coding::{CallFor, Fetch, Gather, Owner, Slot, Stall};
use crate::pg::{Pg, PgContext};
use crate::token::PgPurpose;
use nacre_erasure::messages::{Body, Read, Reply};
use nacre_erasure::{Shard, StripeMap, shard_object};
use nacre_maps::OsdInfo;
use nacre_store::StoreError;
use nacre_types::{BLOCK, BLOCK_U64, Needs, ObjectId, PoolId, RangeSet, mutant};
use nacre_wire::messages::LogLevel;
use nacre_wire::{Data, ErrorCode};
use std::ops::Range;
use std::time::Duration;

/// A shard is late after four times the usual latency, but not before this.
const LATE_MIN: Duration = Duration::from_millis(50);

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
            parts.extend(fetch.pieces.iter().map(|piece| {
                let rows = piece.rows.start - fetch.rows.start..piece.rows.end - fetch.rows.start;
                (piece.offset, slice(fetch.data(piece.shard).expect("the fetch is done"), rows))
            }));
        }
        if let Some(local) = &self.local {
            let block = |at: u64| (at - self.local_ranges[0].0).div_ceil(BLOCK_U64) as usize;
            let part = |&(start, end): &(u64, u64)| (start, slice(local, block(start)..block(end)));
            parts.extend(self.local_ranges.iter().map(part));
        }
        parts.sort_by_key(|(offset, _)| *offset);
        Data::concat(&Vec::from_iter(parts.into_iter().map(|(_, data)| data)))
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
        let (start, end) = (read.offset - read.offset % BLOCK_U64, read.offset + read.length);
        if map.touching(start, end).next().is_none() {
            return false;
        }
        let (mut local, mut fetches) = (RangeSet::new(), Vec::new());
        local.insert(start, end);
        for (stripe, blocks) in map.touching(start, end) {
            blocks.ranges(stripe.window).for_each(|(start, end)| local.remove(start, end));
            fetches.extend(Fetch::of_blocks(stripe, blocks));
        }
        self.gather(ctx, (Owner::Op(op), piece), &read.object, local.iter().collect(), fetches);
        true
    }

    /// The owner gets the result in a later event, never during this call.
    pub(super) fn gather(
        &mut self,
        ctx: &mut PgContext<'_>,
        (owner, piece): (Owner, usize),
        object: &ObjectId,
        local_ranges: Vec<(u64, u64)>,
        fetches: Vec<Fetch>,
    ) {
        let id = new_id(ctx);
        if let Some((&(start, _), &(_, end))) = local_ranges.first().zip(local_ranges.last()) {
            ctx.read(self.id, self.interval(), PgPurpose::Gather(id), object, start, end - start);
        }
        let (object, late_at) = (object.clone(), ctx.now + self.patience(ctx, owner));
        let mut gather =
            Gather { owner, piece, object, local_ranges, local: None, fetches, late_at };
        self.request_shards(ctx, id, &mut gather);
        self.coding.gathers.insert(id, gather);
    }

    fn patience(&self, ctx: &PgContext<'_>, owner: Owner) -> Duration {
        let most = ctx.config.tunables.resend_interval;
        if owner == Owner::Job {
            most
        } else {
            (self.coding.usual_read * 4).max(LATE_MIN).min(most)
        }
    }

    fn request_shards(&mut self, ctx: &mut PgContext<'_>, id: u64, gather: &mut Gather) {
        let shard_pg = ctx.map.shard_pg(self.id);
        for (number, fetch) in gather.fetches.iter_mut().enumerate() {
            while let Some(at) = fetch.next() {
                let shard = fetch.stripe.shards[at];
                fetch.slots[at] = match shard_pg {
                    Some(pg) if ctx.map.is_up(shard.holder()) => {
                        let read =
                            Body::Read(request(&gather.object, pg.pool, &shard, &fetch.part));
                        let purpose = CallFor::Fetch { gather: id, fetch: number, shard: at };
                        self.call(ctx, shard.holder(), (read, Data::default()), purpose);
                        Slot::Asked
                    }
                    Some(_) if ctx.map.osd(shard.holder()).is_some_and(OsdInfo::may_return) => {
                        Slot::Unreachable
                    }
                    _ => Slot::Lost,
                };
            }
        }
    }

    pub(super) fn tend_gathers(&mut self, ctx: &mut PgContext<'_>) {
        let late = self.coding.gathers.iter().filter(|(_, gather)| gather.late_at <= ctx.now);
        for id in Vec::from_iter(late.map(|(&id, _)| id)) {
            let Some(mut gather) = self.coding.gathers.remove(&id) else { continue };
            gather.late_at = ctx.now + self.patience(ctx, gather.owner);
            let slots = gather.fetches.iter_mut().flat_map(|fetch| &mut fetch.slots);
            slots.filter(|slot| **slot == Slot::Asked).for_each(|slot| *slot = Slot::Late);
            self.advance_gather(ctx, id, gather);
        }
    }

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

    pub(super) fn on_fetched(
        &mut self,
        ctx: &mut PgContext<'_>,
        (id, fetch, shard): (u64, usize, usize),
        reply: Reply,
        data: Data,
    ) {
        let Some(mut gather) = self.coding.gathers.remove(&id) else { return };
        let (fetch, code) = (&mut gather.fetches[fetch], ErrorCode::from_raw(reply.code));
        let rows = fetch.part.len();
        let is_whole = (data.crcs.len(), data.bytes.len()) == (rows, rows * BLOCK);
        if matches!(code, ErrorCode::NotFound | ErrorCode::Io) {
            fetch.errors += 1;
            self.note_lost(ctx, &gather.object, fetch.stripe.shards[shard].id);
        }
        if fetch.data_crcs.is_empty() {
            fetch.data_crcs = reply.data_crcs;
        }
        if fetch.data(shard).is_none() {
            fetch.slots[shard] = match code {
                ErrorCode::Ok if is_whole => Slot::Read(data),
                _ if mutant!(AbsentShardZeroes) => {
                    Slot::Read(Data::plain(vec![0; rows * BLOCK].into()))
                }
                ErrorCode::NotFound => Slot::Lost,
                _ => Slot::Unreachable,
            };
        }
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
        let (coding, map) = (&mut *self.coding, stripes::load(ctx.store, user).unwrap_or_default());
        let is_known = coding.backlog.get_mut(user.hash).is_some_and(|it| it.lost.contains(&id));
        if !is_known && map.shards().any(|shard| shard.id == id) {
            coding.backlog.note_repair(user.hash, 0, &[id]);
            let running = coding.survey.iter_mut().map(|survey| &mut survey.census);
            running.chain(&mut coding.census).for_each(|census| census.is_partial = true);
            self.drop_deep_survey();
            self.survey_soon(ctx.now);
            self.recovery_changed(ctx);
        }
    }

    fn advance_gather(&mut self, ctx: &mut PgContext<'_>, id: u64, mut gather: Gather) {
        self.request_shards(ctx, id, &mut gather);
        for number in 0..gather.fetches.len() {
            if gather.fetches[number].next_part() {
                let is_own = |it: &CallFor| matches!(*it, CallFor::Fetch { gather, fetch, .. } if (gather, fetch) == (id, number));
                self.coding.calls.retain(|_, call| !is_own(&call.purpose));
                self.request_shards(ctx, id, &mut gather);
            }
        }
        let mut open = gather.fetches.iter().filter(|fetch| !fetch.is_done()).peekable();
        let is_done =
            open.peek().is_none() && (gather.local.is_some() || gather.local_ranges.is_empty());
        let failed = open.find(|fetch| fetch.has_failed());
        match (gather.owner, failed) {
            (_, None) if !is_done => drop(self.coding.gathers.insert(id, gather)),
            (Owner::Job, None) => self.on_job_read(ctx, &gather),
            (Owner::Job, Some(_)) => self.fail_job(ctx),
            (Owner::Op(op), None) => {
                let read = self.pipeline.get(op).and_then(|op| op.wanted.get(gather.piece));
                let Some(&ReadWanted { offset, length, .. }) = read else { return };
                let (mut data, skip) = (gather.packed(), (offset % BLOCK_U64) as usize);
                if data.bytes.len() as u64 != length {
                    data =
                        Data::checksummed(offset, data.bytes.slice(skip..skip + length as usize));
                }
                self.on_op_read(ctx, op, gather.piece, Ok(data));
            }
            (Owner::Op(op), Some(fetch)) => {
                let stall = self.stall(ctx, &gather.object, fetch);
                self.coding.stalls.insert(op, stall);
                let error = StoreError::NotFound { object: gather.object.to_string() };
                self.on_op_read(ctx, op, gather.piece, Err(error));
            }
        }
    }

    fn stall(&self, ctx: &PgContext<'_>, object: &ObjectId, fetch: &Fetch) -> Stall {
        let (shards, k) = (&fetch.stripe.shards, fetch.stripe.k);
        let map = stripes::load(ctx.store, object).unwrap_or_default();
        // A former primary finds that the new one has deleted shards.
        if map.stripes.iter().all(|it| it.shards != *shards) || !self.may_serve_reads(ctx) {
            return Stall::Until(ctx.now + super::POLL, Needs::EarlierWrites);
        }
        let left = fetch.count(|slot| *slot != Slot::Lost);
        let may_suffice = left >= k || fetch.wanted.iter().all(|&at| fetch.slots[at] != Slot::Lost);
        let awaited = fetch.slots.iter().position(|slot| *slot == Slot::Unreachable);
        let Some(osd) = awaited.filter(|_| may_suffice).map(|at| shards[at].holder()) else {
            return Stall::Failed(format!(
                "{object} cannot be read: only {left} shards of a stripe are left, and {k} are needed"
            ));
        };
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
        let no_wait = self.pipeline.get(op).is_some_and(|op| op.message.no_wait);
        match self.coding.stalls.get(&op) {
            None => return false,
            Some(Stall::Failed(why)) => self.fail(ctx, op, ErrorCode::Io, &why.clone()),
            Some(Stall::Until(_, needs)) if no_wait => {
                self.fail(ctx, op, ErrorCode::TryAgain, &format!("it would wait for {needs}"));
            }
            Some(Stall::Until(..)) => {
                // Other clients go before a read, so that they can remove or overwrite the object.
                let reader =
                    self.pipeline.get(op).filter(|it| !it.write).map(|it| it.request.client);
                let goes_first = |id: &&u64| {
                    self.pipeline
                        .get(**id)
                        .zip(reader)
                        .is_some_and(|(it, own)| it.request.client != own)
                };
                let waiting =
                    self.pipeline.queue(head).into_iter().flat_map(|queue| &queue.waiting);
                let place = waiting.take_while(goes_first).count();
                self.pipeline.queue_of(head).waiting.insert(place, op);
            }
        }
        true
    }
}
