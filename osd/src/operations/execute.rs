//! Running an operation: full checks, duplicates, data, the change, the answer.

use crate::log::{Entry, FoundRequest, decode_version};
use crate::objects::ops::{
    self, Executed, Execution, LeaseClock, ReadCache, Request, SnapContext, WatchAction,
};
use crate::perf::CompletedOp;
use crate::pg::state::pipeline::{ClientOp, Stage};
use crate::pg::state::writes::InFlight;
use crate::pg::{Pg, PgContext, Readiness};
use crate::stages::Part;
use crate::token::PgPurpose;
use nacre_maps::Flag;
use nacre_store::StoreError;
use nacre_types::{EVersion, EntityKind, ObjectId, RequestId};
use nacre_wire::messages::LogLevel;
use nacre_wire::op::{NotifyReply, OpResult, OsdOpReply, UNANSWERED_MAX, Version};
use nacre_wire::{Address, Data, ErrorCode, Packet, Transaction};
use prost::Message as _;

impl Pg {
    /// It is the operation's turn.
    pub(crate) fn start(&mut self, ctx: &mut PgContext<'_>, id: u64) {
        if let Err((code, text)) = self.may_run(ctx, id) {
            return self.fail(ctx, id, code, &text);
        }
        let Some(op) = self.pipeline.get(id) else { return };
        if op.message.list.is_some() {
            return self.list_objects(ctx, id);
        }
        if op.write {
            if let Some(found) = self.log.find_request(op.request) {
                return self.answer_duplicate(ctx, id, found);
            }
            if self.log.is_answered(op.request) {
                drop(self.forget(ctx, id));
                return;
            }
        }
        self.run(ctx, id, true);
    }

    /// Returns false if the operation has been answered, because it is a write that lacks space.
    fn has_space(&mut self, ctx: &mut PgContext<'_>, id: u64) -> bool {
        let Some(op) = self.pipeline.get(id).filter(|op| op.write) else { return true };
        match self.check_space(ctx, op) {
            Ok(None) => return true,
            // Recorded like any refusal of the object's: else a copy of the request that is
            // still on its way would be carried out when there is space again, after its client
            // was told that it was not.
            Ok(Some((code, reason))) => self.executed(ctx, id, Executed::refused(code, reason)),
            Err(error) => self.store_failed(ctx, id, error),
        }
        false
    }

    /// Writes that take space are refused when there is none; what frees space always runs. Says
    /// why, if so.
    fn check_space(
        &self,
        ctx: &PgContext<'_>,
        op: &ClientOp,
    ) -> Result<Option<(ErrorCode, String)>, StoreError> {
        let Some(refusal) = self.lacks_space(ctx, op.from.entity.kind()) else { return Ok(None) };
        Ok(ops::takes_space(&*ctx.store, &op.object, &op.message.ops)?.then_some(refusal))
    }

    /// Metadata servers note there what they remove: they write on into half of what is kept free,
    /// and refuse themselves what takes space.
    fn lacks_space(&self, ctx: &PgContext<'_>, who: EntityKind) -> Option<(ErrorCode, String)> {
        let pool = ctx.map.pool(self.id.pool)?;
        let full_permille = ctx.map.ratios().full_permille;
        let is_server = who == EntityKind::Mds;
        let limit = if is_server { reserve_limit(ctx) } else { full_permille };
        if is_server {
            return self.full_member(ctx, limit);
        }
        if ctx.map.flags().contains(Flag::Full) {
            return Some((
                ErrorCode::NoSpace,
                "the cluster is full: delete something or add OSDs".into(),
            ));
        }
        if ctx.map.lacks_space(self.id.pool) {
            let text = format!("pool {} is full: delete something or add OSDs", pool.name);
            return Some((ErrorCode::NoSpace, text));
        }
        if pool.full {
            return Some((
                ErrorCode::QuotaExceeded,
                format!("pool {} has reached its quota", pool.name),
            ));
        }
        self.full_member(ctx, limit)
    }

    /// An OSD of this PG that has reached a limit.
    pub(super) fn full_member(
        &self,
        ctx: &PgContext<'_>,
        limit: u32,
    ) -> Option<(ErrorCode, String)> {
        let own = (self.me, ctx.shared.fullness.own(ctx.store.usage()));
        let others = self.replicas().into_iter().map(|osd| (osd, ctx.shared.fullness.of(osd)));
        let (osd, _) = others.chain([own]).find(|(_, permille)| *permille >= limit)?;
        Some((ErrorCode::NoSpace, format!("{osd} is full: delete something or add OSDs")))
    }

    fn run(&mut self, ctx: &mut PgContext<'_>, id: u64, is_first: bool) {
        // Many writes may wait for rows together, so each looks at the space after its wait.
        if ctx.store.has_slow_index() && !self.op_has_rows(ctx, id)
            || is_first && !self.has_space(ctx, id)
        {
            return;
        }
        let (version, uploaded) = (self.next_version(ctx), self.uploaded(ctx, id));
        let Some(op) = self.pipeline.get(id) else { return };
        let Some(pool) = ctx.map.pool(self.id.pool) else { return };
        let request = self.request(ctx, op, pool, version);
        match ops::execute_uploaded(&*ctx.store, &request, &op.reads, &uploaded) {
            Ok((Execution::Done(mut executed), _)) => {
                // Zeroing a part of a coded block copies it to the replicas, also in a full pool.
                if op.data.is_empty()
                    && executed
                        .mutation
                        .as_ref()
                        .is_some_and(|it| !it.transaction.writes().is_empty())
                    && let Some((code, why)) = self.full_member(ctx, reserve_limit(ctx))
                {
                    executed = Executed::refused(code, why);
                }
                self.executed(ctx, id, executed);
            }
            Ok((Execution::NeedData(wanted), plain)) => self.fetch(ctx, id, wanted, plain),
            Err(error) => self.store_failed(ctx, id, error),
        }
    }

    #[inline]
    pub(super) fn request<'r, 'c: 'r>(
        &self,
        ctx: &PgContext<'c>,
        op: &'r ClientOp,
        pool: &'r nacre_maps::Pool,
        version: EVersion,
    ) -> Request<'r> {
        Request {
            pg: self.id,
            object: &op.object,
            ops: &op.message.ops,
            data: &op.data,
            snap_context: SnapContext::of(&op.message),
            client: op.request.client,
            entity: &op.from.entity,
            request: op.request,
            version,
            wall_ms: ctx.wall_ms,
            lease_clock: LeaseClock {
                now_ms: ctx.now.as_millis(),
                since_ms: self.primary_from.as_millis(),
                term: ctx.config.instance ^ self.members.primary_since.0,
            },
            auth: ctx.auth,
            pool,
        }
    }

    fn fetch(
        &mut self,
        ctx: &mut PgContext<'_>,
        id: u64,
        wanted: Vec<ops::ReadWanted>,
        plain: Option<EVersion>,
    ) {
        let mut maps: smallvec::SmallVec<_, 1> = smallvec::SmallVec::new();
        for read in &wanted {
            match crate::objects::stripes::load(ctx.store, &read.object) {
                Ok(map) => maps.push(map),
                Err(error) => return self.store_failed(ctx, id, error),
            }
        }
        let Some(op) = self.pipeline.get_mut(id) else { return };
        assert!(!wanted.is_empty(), "an operation that needs data says which");
        op.stage = Stage::Reading { outstanding: wanted.len(), failed: None, plain };
        op.arrived = vec![None; wanted.len()];
        if let Some(stopwatch) = &mut op.stopwatch {
            stopwatch.turn(ctx.now, Part::Read);
        }
        let (head, write) = (op.head(), op.write);
        let queue = self.pipeline.queue_of(&head);
        if write {
            queue.executing = true;
        } else {
            queue.readers += 1;
        }
        for (piece, read) in wanted.iter().enumerate() {
            if self.read_coded(ctx, (id, piece), read, &maps[piece]) {
                continue;
            }
            let what = PgPurpose::OpRead { op: id, piece };
            ctx.read(self.id, self.interval(), what, &read.object, read.offset, read.length);
        }
        if let Some(op) = self.pipeline.get_mut(id) {
            op.wanted = wanted;
        }
    }

    pub(crate) fn on_op_read(
        &mut self,
        ctx: &mut PgContext<'_>,
        id: u64,
        piece: usize,
        result: Result<Data, StoreError>,
    ) {
        let Some(op) = self.pipeline.get_mut(id) else { return };
        let Stage::Reading { outstanding, failed, plain } = &mut op.stage else { return };
        *outstanding -= 1;
        match result {
            Ok(data) => op.arrived[piece] = Some(data),
            Err(error) => drop(failed.get_or_insert(error)),
        }
        if *outstanding > 0 {
            return;
        }
        let (failed, plain) = (failed.take(), *plain);
        op.stage = Stage::Queued;
        let (head, write) = (op.head(), op.write);
        let queue = self.pipeline.queue_of(&head);
        if write {
            queue.executing = false;
        } else {
            queue.readers -= 1;
        }
        if !self.is_primary() && (failed.is_some() || !self.is_whole_replica()) {
            if let Some(error) = failed {
                self.report_failed_read(ctx, &error);
            }
            self.fail(ctx, id, ErrorCode::TryAgain, "this copy is not whole: ask the primary");
        } else if let Some(error) = failed {
            self.read_failed(ctx, id, &head, error);
        } else if write && self.readiness(ctx, id, &head) != Readiness::Ready {
            // A scrub, a backfill or a repair has reached the object or its parent since: it asks again.
            if let Some(op) = self.pipeline.get_mut(id) {
                (op.reads, op.wanted, op.arrived) = Default::default();
            }
            self.pipeline.queue_of(&head).waiting.push_front(id);
        } else {
            let (mut answer, mut has_data): (Option<Executed>, bool) = (None, false);
            if let Some(op) = self.pipeline.get_mut(id) {
                has_data = !op.wanted.is_empty();
                for (wanted, data) in op.wanted.drain(..).zip(op.arrived.drain(..)) {
                    let data: Data = data.expect("all arrived");
                    match plain {
                        Some(version) => {
                            answer = Some(Executed::plain_read(&wanted, data, version))
                        }
                        None => op.reads.insert(wanted, data),
                    }
                }
            }
            match (self.may_run(ctx, id), answer) {
                (Ok(()), Some(executed)) => self.executed(ctx, id, executed),
                (Ok(()), None) => self.run(ctx, id, !has_data),
                (Err((code, text)), _) => self.fail(ctx, id, code, &text),
            }
        }
        self.pump(ctx, &head);
    }

    /// The copy here cannot be read: another one is brought, then the operation runs again.
    fn read_failed(
        &mut self,
        ctx: &mut PgContext<'_>,
        id: u64,
        head: &ObjectId,
        error: StoreError,
    ) {
        let bad = self.pipeline.get_mut(id).and_then(|op| {
            op.reads = ReadCache::new();
            op.arrived.iter().position(Option::is_none).map(|at| op.wanted[at].object.clone())
        });
        if self.handle_stall(ctx, id, head) {
            return;
        }
        let bad = bad.unwrap_or_else(|| head.clone());
        ctx.log(LogLevel::Error, format!("PG {}: reading {bad} failed: {error}", self.id));
        if self.recover_bad_copy(ctx, &bad, &error) {
            self.pipeline.queue_of(head).waiting.push_front(id);
        } else {
            let text = format!("{head} cannot be read and has no other copy: {error}");
            self.fail(ctx, id, ErrorCode::Io, &text);
        }
    }

    pub(super) fn store_failed(&mut self, ctx: &mut PgContext<'_>, id: u64, error: StoreError) {
        match &error {
            StoreError::Kv(_) => drop(ctx.requests.fatal.get_or_insert(error.to_string())),
            StoreError::Corrupt(why) if self.is_primary() => {
                if let Some(op) = self.pipeline.get(id) {
                    let object = op.object.head();
                    self.note_inconsistent(ctx, &object, why);
                }
            }
            _ => {}
        }
        self.fail(ctx, id, ErrorCode::Io, &error.to_string());
    }

    fn executed(&mut self, ctx: &mut PgContext<'_>, id: u64, executed: Executed) {
        let Executed { code, message, results, data, version, mutation, watch } = executed;
        let reply = OsdOpReply {
            code: code as i32,
            message,
            results,
            version: Some(wire(version)),
            ..OsdOpReply::default()
        };
        let Some(op) = self.pipeline.get_mut(id) else { return };
        if !op.write {
            let counters = &mut self.pipeline.counters;
            counters.read_ops += 1;
            counters.read_bytes += data.bytes.len() as u64;
            return self.answer_read(ctx, id, reply, data, watch);
        }
        op.watch = watch;
        let (head, request, bytes) = (op.object.head(), op.request, op.data.bytes.len() as u64);
        if !matches!(code, ErrorCode::NoSpace | ErrorCode::QuotaExceeded) {
            self.pipeline.counters.write_ops += 1;
            self.pipeline.counters.write_bytes += bytes;
        }
        let (transaction, mut entries) = match mutation {
            Some(mutation) => (mutation.transaction, mutation.entries),
            // It changed nothing, and saw what may not be committed yet: its answer takes its place
            // among the writes.
            None => {
                let at = self.next_version(ctx);
                let mut entry = Entry::answer(&head, at, request);
                entry.modified_ms = ctx.wall_ms;
                entry.code = code;
                (Transaction::new(self.id), vec![entry.encode()])
            }
        };
        if let (Some(last), Some(op)) = (entries.last_mut(), self.pipeline.get(id)) {
            last.answered_below = op.message.answered_below;
            // Part of a list would say of the rest that it is answered.
            if op.message.unanswered.len() <= UNANSWERED_MAX {
                last.unanswered.clone_from(&op.message.unanswered);
            }
        }
        if let Some(last) = entries.last_mut()
            && last.answer.is_empty()
            && reply.encoded_len() <= ANSWER_BYTES_MAX
            && (!reply.results.is_empty() || !reply.message.is_empty())
        {
            last.answer = reply.encode_to_vec().into();
        }
        if let Some(op) = self.pipeline.get_mut(id) {
            if let (Some(stopwatch), Some(last)) = (&mut op.stopwatch, entries.last()) {
                stopwatch.turn(ctx.now, Part::Commit);
                self.measured.lead(decode_version(last.version), ctx.now);
            }
            op.stage = Stage::InFlight { reply: Box::new(reply), data };
        }
        self.replicate(ctx, head, transaction, entries, Some(id));
    }

    /// All members have committed a write.
    pub(crate) fn finish_write(&mut self, ctx: &mut PgContext<'_>, write: InFlight) {
        self.pipeline.queue_of(&write.object).writers -= 1;
        let measured = self.measured.take(write.version);
        if let Some(mut op) = write.op.and_then(|id| self.forget(ctx, id))
            && let Stage::InFlight { reply, data } = std::mem::replace(&mut op.stage, Stage::Queued)
        {
            if let (Some(stopwatch), Some(measured)) = (&mut op.stopwatch, measured) {
                stopwatch.committed(self.me, ctx.now, measured);
            }
            if op.data.bytes.is_empty() && reply.code == ErrorCode::Ok as i32 {
                self.drop_watches_of_deposed(ctx, &op);
            }
            for action in &op.watch {
                if *action == WatchAction::ObjectRemoved {
                    self.watch.object_removed(&write.object);
                }
            }
            self.answer(ctx, &op, *reply, data);
        }
        if let Some(ops) = self.watch.saves.in_flight.remove(&write.version) {
            self.answer_watchers(ctx, ops);
        }
        if self.pipeline.is_awaited(&write.object) {
            self.kick(ctx);
        }
        self.pump(ctx, &write.object);
    }

    fn answer_read(
        &mut self,
        ctx: &mut PgContext<'_>,
        id: u64,
        reply: OsdOpReply,
        data: Data,
        watch: Vec<WatchAction>,
    ) {
        if watch.is_empty() {
            if let Some(op) = self.forget(ctx, id) {
                self.answer(ctx, &op, reply, data);
            }
            return self.deliver_watch(ctx);
        }
        let Some(op) = self.pipeline.get(id) else { return };
        let (head, client, from, request) =
            (op.head(), op.request.client, op.from.clone(), op.request);
        if let Err(error) = self.restore_watchers(ctx, &head) {
            return self.store_failed(ctx, id, error);
        }
        let registers = watch.iter().any(|action| {
            matches!(action, WatchAction::Watch { .. } | WatchAction::Unwatch { .. })
        });
        let mut notifying = None;
        let mut refused = None;
        for action in watch {
            let done = match action {
                WatchAction::Watch { cookie, timeout_ms } => {
                    self.watch.watch(ctx.now, &head, client, cookie, &from, timeout_ms)
                }
                WatchAction::Unwatch { cookie } => {
                    self.watch.unwatch(&head, client, cookie);
                    Ok(())
                }
                WatchAction::Ack { notify_id, cookie, reply } => {
                    self.watch.ack(notify_id, client, cookie, reply);
                    Ok(())
                }
                WatchAction::Notify { op, payload, timeout_ms } => {
                    notifying = Some(op);
                    self.watch.notify(ctx.now, &head, request, payload, timeout_ms)
                }
                WatchAction::ObjectRemoved => Ok(()),
            };
            if let Err(error) = done {
                refused = Some(error);
            }
        }
        if let Some(error) = refused {
            self.fail(ctx, id, error.code, &error.message);
        } else if let Some(op) = notifying {
            if let Some(client) = self.pipeline.get_mut(id) {
                // How long watchers take says nothing of the cluster.
                client.stopwatch = None;
                client.stage = Stage::Notifying { reply: Box::new(reply), op };
            }
        } else if registers && let Some(client) = self.pipeline.get_mut(id) {
            client.stage = Stage::InFlight { reply: Box::new(reply), data };
            self.watch.saves.mark(&head).ops.push(id);
        } else if let Some(op) = self.forget(ctx, id) {
            self.answer(ctx, &op, reply, data);
        }
        if registers {
            self.watch.saves.mark(&head);
            self.save_watchers(ctx, &head);
        }
        self.deliver_watch(ctx);
    }

    pub(crate) fn finish_notify(
        &mut self,
        ctx: &mut PgContext<'_>,
        request: RequestId,
        ended: NotifyReply,
    ) {
        let Some(id) = self.pipeline.id_of(request) else { return };
        // Its client may have been refused meanwhile, and have sent something else under that
        // number.
        let notifies = |op: &ClientOp| matches!(op.stage, Stage::Notifying { .. });
        if !self.pipeline.get(id).is_some_and(notifies) {
            return;
        }
        let Some(op) = self.forget(ctx, id) else { return };
        if let Stage::Notifying { mut reply, op: at } = op.stage.clone() {
            if let Some(result) = reply.results.get_mut(at) {
                *result = OpResult { answer: ended.encode_to_vec().into(), ..result.clone() };
            }
            self.answer(ctx, &op, *reply, Data::default());
        }
    }

    fn answer_duplicate(&mut self, ctx: &mut PgContext<'_>, id: u64, found: FoundRequest) {
        if found.version > self.writes.committed_to() {
            if let Some(op) = self.pipeline.get_mut(id) {
                op.stage = Stage::Duplicate(found.version);
                if let Some(stopwatch) = &mut op.stopwatch {
                    stopwatch.turn(ctx.now, Part::Commit);
                }
            }
            return;
        }
        let mut reply = OsdOpReply::decode(&found.answer[..]).unwrap_or_default();
        reply.code = found.code as i32;
        reply.version.get_or_insert(wire(found.version));
        if let Some(op) = self.forget(ctx, id) {
            self.answer(ctx, &op, reply, Data::default());
        }
    }

    pub(crate) fn answer_committed_dups(&mut self, ctx: &mut PgContext<'_>) {
        let committed = self.writes.committed_to();
        let due: Vec<u64> = self
            .pipeline
            .iter()
            .filter(|(_, op)| matches!(op.stage, Stage::Duplicate(version) if version <= committed))
            .map(|(&id, _)| id)
            .collect();
        for id in due {
            let found = self.pipeline.get(id).and_then(|op| self.log.find_request(op.request));
            if let Some(found) = found {
                self.answer_duplicate(ctx, id, found);
            }
        }
    }

    pub(crate) fn fail(&mut self, ctx: &mut PgContext<'_>, id: u64, code: ErrorCode, reason: &str) {
        if let Some(op) = self.forget(ctx, id) {
            self.refuse(ctx, &op, code, reason);
        }
    }

    pub(crate) fn refuse(
        &self,
        ctx: &mut PgContext<'_>,
        op: &ClientOp,
        code: ErrorCode,
        reason: &str,
    ) {
        let reply =
            OsdOpReply { code: code as i32, message: reason.into(), ..OsdOpReply::default() };
        self.answer(ctx, op, reply, Data::default());
    }

    pub(crate) fn answer(
        &self,
        ctx: &mut PgContext<'_>,
        op: &ClientOp,
        mut reply: OsdOpReply,
        data: Data,
    ) {
        if reply.code != ErrorCode::TryAgain as i32 {
            let bytes_read = data.bytes.len() as u64;
            if !ctx.shared.qos.limits.is_empty()
                && let Some(request) = op.for_qos(ctx.store)
            {
                ctx.shared.qos.limits.charge_reply(
                    &request,
                    reply.encoded_len() as u64 + bytes_read.saturating_sub(request.nominal_bytes()),
                );
            }
            if let Some(stopwatch) = &op.stopwatch {
                reply.osd_ns =
                    Some(ctx.stages.answered(ctx.now, op.subject(bytes_read), stopwatch));
            }
            // How long watchers take says nothing of the cluster.
            if !matches!(op.stage, Stage::Notifying { .. }) {
                let bytes = bytes_read + op.data.bytes.len() as u64;
                let latency = ctx.now.since(op.received);
                ctx.shared.client_op_took(ctx.now, latency, bytes);
                let code = ErrorCode::from_raw(reply.code);
                let bytes = match (op.write, code) {
                    (false, _) => bytes_read,
                    (true, ErrorCode::Ok) => op.data.bytes.len() as u64,
                    (true, _) => 0,
                };
                let done =
                    CompletedOp { object: &op.object, write: op.write, bytes, latency, code };
                ctx.shared.perf.client_op(ctx.now, &done);
            }
        }
        let packet = Packet::from_parts(ctx.epoch(), Some(self.id), op.request, reply, data);
        ctx.out.push(crate::OsdEffect::Send { to: Address::Session(op.from.session), packet });
    }
}

/// How full an OSD may get by what deletions write. A ratio that is lowered below the present usage
/// must not stop them.
fn reserve_limit(ctx: &PgContext<'_>) -> u32 {
    u32::midpoint(ctx.map.ratios().full_permille.max(950), 1000)
}

/// Answers up to this size are kept in the log for duplicates.
const ANSWER_BYTES_MAX: usize = 2048;

fn wire(version: EVersion) -> Version {
    Version { epoch: version.epoch.0, seq: version.seq }
}
