//! Inodes on their way back from one client to another; locks.

use super::{Effect, Mds, Request, Wait};
use crate::execute;
use nacre_client::fs::locks::Refused;
use nacre_types::Outbox;
use nacre_wire::Message;
use nacre_wire::errno::{EAGAIN, EDEADLK, EINVAL, EIO};
use nacre_wire::messages::{FsGive, FsHold, FsLock, FsLocking, FsOp, FsRecall, FsReply};

impl Mds {
    /// Asks everybody else for an inode that `requester` needs.
    pub(super) fn recall(&mut self, ino: u64, requester: u64, to: FsHold) {
        let holders: Vec<u64> = self.holds.above(ino, requester, to).collect();
        for &id in &holders {
            let Some(session) = self.sessions.get_mut(&id) else { continue };
            if !session.has_lease(self.now) {
                match self.holds.level(ino, id) {
                    // It has not been heard for so long that it keeps nothing any more.
                    FsHold::Shared => self.take_back(ino, id),
                    // It may write still: it has to be shut out first.
                    _ => session.wanted = true,
                }
                continue;
            }
            if let Some(grant) = self.holds.recall(ino, id, to, self.now) {
                let message = FsRecall { ino, hold: to as i32, grant }.into();
                self.answer(0, id, 0, message);
            }
        }
        if holders.is_empty() {
            // Its writer has not come back since this server took over.
            let (inode, ..) = self.try_out(0, |view| view.inode(ino));
            if let Ok(inode) = inode
                && let Some(session) = self.sessions.get_mut(&inode.writer)
            {
                session.wanted = true;
            }
        } else if self.holds.others_at_most(ino, requester, to) {
            self.wake(Wait::Inode(ino));
        }
    }

    /// Ends a `Shared` hold of a client whose lease is over, without a word to it. The client drops
    /// what it keeps when its lease is renewed. An answer that still waits here may come after
    /// that, so it must not grant the hold.
    fn take_back(&mut self, ino: u64, session: u64) {
        self.holds.lower(ino, session, FsHold::Open);
        for unsent in self.outgoing.values_mut().flatten().filter(|one| one.session == session) {
            let Message::FsReply(reply) = &mut unsent.message else { continue };
            let listed = reply.entries.iter_mut().map(|entry| &mut entry.seen);
            for seen in reply.seen.iter_mut().chain(listed).filter(|seen| seen.inode.ino == ino) {
                seen.hold = seen.hold.min(FsHold::Open as i32);
            }
        }
    }

    /// A client holds less than before.
    pub(super) fn release(&mut self, ino: u64, session: u64, level: FsHold) {
        self.holds.lower(ino, session, level);
        self.purges.look_at(ino);
        self.wake(Wait::Inode(ino));
    }

    pub(super) fn give(&mut self, request: Request, give: &FsGive, out: &mut Outbox<Effect>) {
        let id = request.0;
        let Ok(level) = FsHold::try_from(give.hold) else {
            return self.refuse(request, EINVAL, 0);
        };
        match self.holds.of(give.ino, id) {
            None => return self.reply(request, FsReply::default(), 0),
            // A newer grant crossed it: the client holds it still, with all it knows of it.
            Some(held) if held.grant > give.grant => return self.refuse(request, EAGAIN, 0),
            Some(_) => {}
        }
        let mut durable = 0;
        if level < FsHold::Exclusive && self.holds.level(give.ino, id) == FsHold::Exclusive {
            let written = give.written.as_ref();
            let (result, outcome, batch) =
                self.try_out(id, |view| execute::give(view, give.ino, written));
            match result {
                Ok(()) => durable = self.commit(outcome).unwrap_or(batch),
                Err(crate::view::Stop::Errno(errno)) => {
                    // What it says of the file makes no sense: it counts as given back all the
                    // same.
                    self.release(give.ino, id, level);
                    return self.refuse(request, errno, batch);
                }
                Err(stop) => return self.stopped(request, stop, batch, out),
            }
        }
        self.release(give.ino, id, level);
        self.reply(request, FsReply::default(), durable);
    }

    /// Refuses a request that needs an unreadable object. A client takes a release for done even
    /// then, and forgets the file's size.
    pub(super) fn refuse_for_damage(&mut self, request: Request) {
        let (id, seq) = request;
        let asked =
            self.sessions.get(&id).filter(|one| !one.evicted).and_then(|one| one.waiting.get(&seq));
        if let Some(FsOp::Give(give)) = asked.map(|asked| asked.op.clone()) {
            if self.holds.of(give.ino, id).is_some_and(|held| held.grant > give.grant) {
                return self.refuse(request, EAGAIN, 0);
            }
            self.release(give.ino, id, give.hold());
        }
        self.refuse(request, EIO, 0);
    }

    pub(super) fn lock(&mut self, request: Request, locking: &FsLocking) {
        self.yield_to_successor(request.0, &locking.lock);
        match self.locks.set(request, &locking.lock, locking.wait) {
            Ok(()) => self.reply(request, FsReply::default(), 0),
            Err(Refused::Waits) => {}
            Err(Refused::Cycle) => self.refuse(request, EDEADLK, 0),
            Err(Refused::Invalid) => self.refuse(request, EINVAL, 0),
            Err(Refused::Held(lock)) => {
                self.want_lock(request.0, &locking.lock);
                let reply = FsReply { errno: EAGAIN, lock: Some(lock), ..FsReply::default() };
                self.reply(request, reply, 0);
            }
        }
        self.grant_locks(locking.lock.ino);
    }

    /// Some lock of a file went: whoever waited may have theirs now.
    pub(super) fn grant_locks(&mut self, ino: u64) {
        for request in self.locks.grant(ino) {
            self.reply(request, FsReply::default(), 0);
        }
    }

    pub(super) fn test_lock(&mut self, request: Request, lock: &FsLock) {
        self.want_lock(request.0, lock);
        let lock = self.locks.conflict(request.0, lock).cloned();
        self.reply(request, FsReply { lock, ..FsReply::default() }, 0);
    }

    /// A client does not want to wait for a lock any longer. `EAGAIN`: it has been granted before.
    pub(super) fn cancel(&mut self, request: Request, seq: u64) {
        let id = request.0;
        let deferred = self.waits.get_mut(&Wait::Locks);
        let deferred = deferred.and_then(|all| all.extract_if(.., |one| *one == (id, seq)).next());
        let waited = self.locks.cancel((id, seq)) || deferred.is_some();
        if waited && let Some(session) = self.sessions.get_mut(&id) {
            session.waiting.remove(&seq);
        }
        self.refuse(request, if waited { 0 } else { EAGAIN }, 0);
    }
}
