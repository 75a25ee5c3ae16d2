//! One request, from its arrival to its answer.

use super::quotas::{COMMAND, COUNT, RESERVATION, SHRINK};
use super::size_recovery::RECOVERY;
use super::{Effect, Mds, Request, Wait};
use crate::event::Rights;
use crate::execute::{Done, Want, execute, is_system, leaves_whiteout};
use crate::place::{Place, key};
use crate::record::{AnswerRecord, is_directory};
use crate::sessions::{Asked, HOLDS_MAX, REQUESTS_MAX};
use crate::view::{Outcome, Step, Stop, View};
use nacre_types::{Feature, Outbox, mutant};
use nacre_wire::errno::{EAGAIN, EINVAL, EIO, ENOSPC, EROFS};
use nacre_wire::messages::{
    FsEarly, FsEntry, FsHold, FsInode, FsLockKind, FsOp, FsReply, FsRequest, FsSeen, FsWritten,
};
use nacre_wire::{Message, Peer};
use prost::Message as _;

/// Changes that are not in place yet, in bytes: beyond, new ones wait.
const UNSETTLED_BYTES_MAX: usize = 64 << 20;

impl Mds {
    pub(super) fn received(
        &mut self,
        from: &Peer,
        seq: u64,
        client: u64,
        rights: Rights,
        message: Message,
        out: &mut Outbox<Effect>,
    ) {
        match message {
            Message::FsAttach(attach) => self.attach(from, seq, client, rights, attach, out),
            Message::FsTakeOver(takeover) => {
                self.take_over(from, seq, client, rights, takeover, out)
            }
            Message::FsSuspend(_) => self.suspend(from),
            Message::FsAlive(alive) => self.alive(from, rights, alive, out),
            Message::FsRequest(request) => match self.connections.get(&from.session) {
                Some(&session) => self.request(session, seq, request, out),
                // The client attaches, and asks again.
                None => out.push(Effect::Close(from.session)),
            },
            _ => {}
        }
    }

    fn request(&mut self, id: u64, seq: u64, request: FsRequest, out: &mut Outbox<Effect>) {
        let Some(session) = self.sessions.get_mut(&id) else { return };
        if session.waiting.contains_key(&seq) || seq == ATTACH {
            return;
        }
        if session.waiting.len() >= REQUESTS_MAX {
            if let Some(connection) = session.connection {
                out.push(Effect::Close(connection));
            }
            return;
        }
        let known = session.answered.split_off(&request.answered_below);
        let obsolete = std::mem::replace(&mut session.answered, known);
        self.obsolete.extend(obsolete.into_iter().map(|seq| key::answer(id, seq)));
        let Some(op) = request.op else {
            let reply = FsReply { errno: EINVAL, ..FsReply::default() };
            return self.answer(0, id, seq, reply.into());
        };
        self.activity.count(self.now, id, &op);
        session.queue.extend(matches!(op, FsOp::Queued(_)).then_some(seq));
        session.waiting.insert(seq, Asked { op, early: request.early });
        self.ready.push_back((id, seq));
    }

    /// Takes a request as far as it gets.
    pub(super) fn run(&mut self, request: Request, out: &mut Outbox<Effect>) {
        let (id, seq) = request;
        if id == PURGE.0 {
            return self.purges.look_at(seq);
        }
        match id {
            CUT => return self.was_cut(seq, out),
            RECOVERY => return self.recover_size(seq, out),
            COUNT => return self.count(out),
            RESERVATION => return self.pursue_reservation(seq, out),
            COMMAND => return self.run_quota_command(seq, out),
            SHRINK => return self.prepare_shrink(out),
            _ => {}
        }
        if seq == ATTACH {
            return self.go_on_attaching(id, out);
        }
        let Some(session) = self.sessions.get(&id) else { return };
        let Some(Asked { op, early }) = session.waiting.get(&seq).cloned() else { return };
        if session.evicted {
            return;
        }
        if let FsOp::Lost(lost) = &op {
            return self.receive_loss(request, lost);
        }
        if self.is_reclaiming() {
            return self.wait(Wait::Reclaim, request);
        }
        if self.is_behind_queue(request) {
            return self.wait(Wait::Queue(id), request);
        }
        if session.answered.contains(&seq) && !mutant!(RepeatedAnew) {
            return self.repeat(request, &op, out);
        }
        let (read_only, changed) = (session.read_only, session.changed);
        if read_only && writes(&op) {
            return self.refuse(request, EROFS, 0);
        }
        if self.serve_snapshot(request, &op, out) {
            return;
        }
        if needs_all_locks(&op) && (self.awaits_locks() || self.awaits_grace(id, &op)) {
            return self.wait(Wait::Locks, request);
        }
        match &op {
            FsOp::Give(give) => return self.give(request, give, out),
            FsOp::Unreserve(response) => return self.unreserve(request, response, out),
            FsOp::Lock(locking) => return self.lock(request, locking),
            FsOp::TestLock(lock) => return self.test_lock(request, lock),
            FsOp::Cancel(cancel) => return self.cancel(request, cancel.seq),
            FsOp::Leave(_) => return self.leave(request),
            &FsOp::Growing(growth) => {
                self.holds.announce(id, growth);
                return self.reply(request, FsReply::default(), changed);
            }
            FsOp::Sync(_) => return self.reply(request, FsReply::default(), changed),
            // Also its former writer: the cut would take what that writes now.
            FsOp::Hold(want) if writes(&op) && self.cutting.contains(&want.ino) => {
                return self.wait(Wait::Cut(want.ino), request);
            }
            // What is on its way back to somebody else comes after that.
            FsOp::Hold(want) if self.holds.is_recalled(want.ino, id) => {
                return self.wait(Wait::Inode(want.ino), request);
            }
            _ => {}
        }
        if self.refuses_delegation(&op) {
            return self.refuse(request, EAGAIN, 0);
        }
        if self.is_full && (takes_space(&op) || self.exceeds_queue(id, &op)) {
            return self.refuse(request, ENOSPC, 0);
        }
        if changes(&op) && self.lacks_room() {
            return self.wait(Wait::Room, request);
        }
        // An older client takes the old name for absent while it may cache that directory.
        if let FsOp::Rename(rename) = &op
            && leaves_whiteout(rename)
            && self.holds.level(rename.from.parent, id) >= FsHold::Shared
        {
            self.wait(Wait::Inode(rename.from.parent), request);
            return self.recall(rename.from.parent, 0, FsHold::Open);
        }
        let Some(reclaimed) = self.finish_rounds(request, out) else { return };
        let (result, outcome, batch) = self.try_out(id, |view| {
            view.accounting.reclaimed = reclaimed;
            execute(view, &op)
        });
        match result.and_then(|done| self.keep_snapshots_reachable(id, done)) {
            Ok(done) => {
                if let FsOp::Written(written) = &op {
                    self.holds.end_growth(written.ino);
                }
                self.holds.note_use(id, &op);
                self.count_queued(id, &op);
                if let FsOp::Written(FsWritten { ino, emptied: true, .. }) = op {
                    self.quotas.reservations.limit_told(ino);
                }
                if let FsOp::Delegate(_) = op {
                    // So that a successor waits for this session.
                    self.may_answer_early(id);
                    self.margin.sessions.insert(id);
                }
                let is_early = early && done.redoable && self.may_answer_early(id);
                let own = self.take_effect(request, &done, outcome);
                let early = is_early.then_some(FsEarly { batch: own, wall_ns: self.wall_ns });
                let reply = FsReply { early, ..self.reply_of(id, done) };
                let is_hasty = mutant!(WriterUnnoted) && matches!(op, FsOp::Hold(_));
                self.reply(
                    request,
                    reply,
                    if is_early || is_hasty { batch } else { batch.max(own) },
                );
            }
            Err(stop) => self.stopped(request, stop, batch, out),
        }
    }

    /// Whether changes have to wait for the journal, or for settling.
    pub(super) fn lacks_room(&self) -> bool {
        self.is_batch_full() || self.table.unsettled_bytes() > UNSETTLED_BYTES_MAX
    }

    /// Runs something on a view of the present state.
    pub(super) fn try_out<T>(
        &mut self,
        session: u64,
        what: impl FnOnce(&mut View<'_>) -> Step<T>,
    ) -> (Step<T>, Outcome, u64) {
        let mut view = View::new(&self.table, &self.holds, session, self.wall_ns, self.hash_key);
        view.is_full = self.is_full;
        view.is_damaged = self.has_damaged_metadata();
        view.has_stamps = self.level.has(Feature::SizeStamps);
        view.accounting = self.accounting();
        let result = what(&mut view);
        let View { outcome, batch, accounting, defect, .. } = view;
        if let Some(defect) = defect {
            self.note_defect(defect, None);
        }
        self.note_freed(accounting.freed);
        (result, outcome, batch)
    }

    /// Something is lacking: sees to it, and lets the request wait.
    pub(super) fn stopped(
        &mut self,
        request: Request,
        stop: Stop,
        batch: u64,
        out: &mut Outbox<Effect>,
    ) {
        match stop {
            Stop::Errno(errno) => self.refuse(request, errno, batch),
            Stop::Load(places) => {
                for &place in &places {
                    self.load(place, out);
                }
                self.wait(Wait::Load(places[0]), request);
            }
            Stop::LoadInodes(inodes) => {
                self.load_inodes(&inodes, out);
                self.wait(Wait::Load(Place::of_inode(inodes[0])), request);
            }
            Stop::Recall { ino, to } => {
                self.wait(Wait::Inode(ino), request);
                self.recall(ino, request.0, to);
            }
            Stop::RecallOwn(ino) => {
                self.wait(Wait::Inode(ino), request);
                self.recall(ino, 0, FsHold::Open);
            }
            Stop::Cut(ino) => {
                self.wait(Wait::Cut(ino), request);
                self.cut(ino, out);
            }
            Stop::Size(ino) => {
                self.wait(Wait::Size(ino), request);
                self.recover_abandoned(ino);
            }
            Stop::Quota(shortage) => self.relieve(request, &shortage, out),
            Stop::Level(errno) => self.require_level(request, errno, out),
            Stop::Delegations => {
                self.wait(Wait::Delegations, request);
                self.recall_delegations();
            }
        }
    }

    /// A request has run to its end. Answers the batch of its changes, 0 if it has none.
    pub(super) fn take_effect(
        &mut self,
        request: Request,
        done: &Done,
        mut outcome: Outcome,
    ) -> u64 {
        let (id, seq) = request;
        if done.once && done.errno == 0 {
            let inodes = done.seen.iter().map(|(inode, _)| inode.ino).collect();
            let record = AnswerRecord { inodes }.encode_to_vec().into();
            outcome.rows.entry(Place::Main).or_default().insert(key::answer(id, seq), Some(record));
            if let Some(session) = self.sessions.get_mut(&id) {
                session.answered.insert(seq);
            }
        }
        self.commit(outcome).unwrap_or(0)
    }

    fn reply_of(&mut self, session: u64, done: Done) -> FsReply {
        let seen = done.seen.into_iter().map(|(inode, want)| self.seen(session, inode, want));
        let seen = seen.collect();
        let entry = |(name, position, inode, want)| {
            let seen = self.seen(session, inode, want);
            FsEntry { name, position, seen }
        };
        FsReply {
            errno: done.errno,
            seen,
            entries: done.entries.into_iter().map(entry).collect(),
            more: done.more,
            xattrs: done.xattrs,
            epoch: self.epoch.0,
            ..FsReply::default()
        }
    }

    /// Tells a client of an inode, and gives it what it may hold.
    fn seen(&mut self, session: u64, inode: FsInode, want: Want) -> FsSeen {
        let ino = inode.ino;
        if want != Want::Keep {
            self.quotas.reservations.limit_told(ino);
        }
        let level = match want {
            Want::Drop => {
                self.release(ino, session, FsHold::Nothing);
                return FsSeen { inode, hold: FsHold::Nothing as i32, grant: 0 };
            }
            Want::Unchanged => return FsSeen { inode, hold: FsHold::Nothing as i32, grant: 0 },
            Want::Level(level) => level,
            Want::Keep => {
                let free = self.holds.possible(ino, session) >= FsHold::Shared
                    && !self.holds.is_contended(ino, self.now)
                    && !self.waits.contains_key(&Wait::Inode(ino))
                    && (inode.writer == session || !self.holds.is_absent(inode.writer))
                    && !self.is_abandoned(&inode)
                    && inode.nlink > 0
                    && self.holds.count(session) < HOLDS_MAX;
                if free { FsHold::Shared } else { FsHold::Nothing }
            }
        };
        let (level, grant) = self.holds.grant(ino, session, level);
        if want == Want::Level(FsHold::Exclusive) {
            self.size_is_known(ino);
        }
        if is_directory(&inode) {
            self.holds.note_directory(ino, session);
        }
        FsSeen { inode, hold: level as i32, grant }
    }

    /// Answers once all that the answer depends on is durable.
    pub(super) fn reply(&mut self, request: Request, reply: FsReply, batch: u64) {
        self.quotas.reservations.forget(request);
        if !self.advance_queue(request, reply.errno) {
            return;
        }
        let (id, seq) = request;
        let Some(session) = self.sessions.get_mut(&id) else { return };
        if session.waiting.remove(&seq).is_some() {
            self.answer(batch, id, seq, reply.into());
        }
    }

    pub(super) fn refuse(&mut self, request: Request, errno: u32, batch: u64) {
        if let (COMMAND, number) = request {
            return self.finish_quota_command(number, batch, Err(errno));
        }
        self.reply(request, FsReply { errno, ..FsReply::default() }, batch);
    }

    /// A request that was done before: its answer did not arrive.
    fn repeat(&mut self, request: Request, op: &FsOp, out: &mut Outbox<Effect>) {
        // A client that has not received a new file cannot have stamped it.
        let is_new = matches!(op, FsOp::Make(_) | FsOp::MakeUnnamed(_));
        let (id, seq) = request;
        let cutting = self.cutting.clone();
        let (result, _, batch) = self.try_out(id, |view| {
            let record = view.row(Place::Main, &key::answer(id, seq))?.ok_or(Stop::Errno(EIO))?;
            let record = AnswerRecord::decode(record).map_err(|_| Stop::Errno(EIO))?;
            view.need(record.inodes.iter().map(|&ino| Place::of_inode(ino)))?;
            let mut seen = Vec::new();
            for ino in record.inodes {
                // One that went with the request is of no use to anybody.
                let gone = FsInode { ino, ..FsInode::default() };
                let inode = view.find_inode(ino)?.unwrap_or(gone);
                let may_write = inode.writer == id
                    && !is_directory(&inode)
                    && !cutting.contains(&ino)
                    && (is_new || !view.is_abandoned(&inode))
                    && view.holds.possible(ino, id) == FsHold::Exclusive;
                let want = match may_write {
                    true => Want::Level(FsHold::Exclusive),
                    false => Want::Keep,
                };
                seen.push((inode, want));
            }
            Ok(Done { seen, ..Done::default() })
        });
        match result {
            Ok(done) => {
                let reply = FsReply { repeated: true, ..self.reply_of(id, done) };
                self.reply(request, reply, batch);
            }
            Err(stop) => self.stopped(request, stop, batch, out),
        }
    }

    /// A client goes for good, and holds nothing any more.
    fn leave(&mut self, request: Request) {
        let (id, seq) = request;
        let connection = self.sessions.get(&id).and_then(|session| session.connection);
        let batch = self.end_session(id);
        // What it still has under way is of no matter to anybody.
        self.connections.extend(connection.map(|connection| (connection, id)));
        // The session is no more: the answer goes to where it was.
        self.farewells.extend(connection.map(|to| (batch, to, seq)));
    }
}

/// In place of a request: an attachment that lacked something.
pub(super) const ATTACH: u64 = u64::MAX;
/// In place of a request: the inode named by its second half may be purged, which lacked something.
pub(super) const PURGE: (u64, u64) = (0, 0);
/// In place of a session: a file was cut, and its inode has to be read to note that.
pub(super) const CUT: u64 = u64::MAX;

/// Whether a request needs the right to write.
fn writes(op: &FsOp) -> bool {
    match op {
        FsOp::Hold(want) => want.hold == FsHold::Exclusive as i32,
        FsOp::Lock(locking) => locking.lock.kind == FsLockKind::Write as i32,
        FsOp::Give(_) | FsOp::TestLock(_) | FsOp::Cancel(_) | FsOp::Leave(_) | FsOp::Sync(_) => {
            false
        }
        FsOp::Unreserve(_) | FsOp::Growing(_) => false,
        op => changes(op),
    }
}

/// Whether the result depends on the locks of other clients.
fn needs_all_locks(op: &FsOp) -> bool {
    match op {
        FsOp::Lock(locking) => locking.lock.kind != FsLockKind::Unlocked as i32,
        FsOp::TestLock(_) => true,
        _ => false,
    }
}

/// Whether a request is refused while the cluster is full.
fn takes_space(op: &FsOp) -> bool {
    match op {
        FsOp::Make(_) | FsOp::MakeUnnamed(_) | FsOp::Link(_) => true,
        FsOp::Rename(rename) => leaves_whiteout(rename),
        FsOp::SetXattr(set) => set.value.is_some() && !is_system(&set.name),
        FsOp::Extend(extend) => extend.limit > 0,
        _ => false,
    }
}

/// Whether a request makes changes that have to be settled.
fn changes(op: &FsOp) -> bool {
    !matches!(
        op,
        FsOp::Look(_) | FsOp::Lookup(_) | FsOp::List(_) | FsOp::GetXattrs(_) | FsOp::Usage(_)
    )
}
