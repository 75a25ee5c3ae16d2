//! Clients that come, come back, fall silent and go.

use super::requests::ATTACH;
use super::{Effect, Mds, Wait};
use crate::event::Rights;
use crate::place::{Place, key};
use crate::record::is_directory;
use crate::sessions::{LEASE, LEASE_OVER, Session};
use crate::stamps;
use crate::view::{Outcome, Stop};
use nacre_client::fs::tree::MIRROR_PLACE;
use nacre_types::mutant;
use nacre_types::{EntityName, Instant, Outbox};
use nacre_wire::errno::{EAGAIN, EINVAL, EPERM, ESTALE};
use nacre_wire::messages::{
    FS_REDOS_MAX, FsAlive, FsAttach, FsAttached, FsHeld, FsHold, FsLock, FsLockKind,
};
use nacre_wire::{Peer, SessionId};
use std::collections::BTreeSet;

/// Sessions at a time.
const SESSIONS_MAX: usize = 10_000;
const PLACE_BYTES_MAX: usize = 256;

/// An attachment whose claims are being looked at.
#[derive(Debug)]
pub(super) struct Attaching {
    seq: u64,
    attach: FsAttach,
    is_takeover: bool,
}

fn refuse<T>(errno: u32, message: &str) -> Result<T, (u32, String)> {
    Err((errno, message.into()))
}

impl Mds {
    pub(super) fn attach(
        &mut self,
        from: &Peer,
        seq: u64,
        client: u64,
        rights: Rights,
        attach: FsAttach,
        out: &mut Outbox<Effect>,
    ) {
        let checked = self.check_attachment(from, rights, &attach);
        match checked.and_then(|()| self.connect(from, client, rights, &attach)) {
            Ok(id) => self.begin_attaching(id, seq, attach, false, out),
            Err((errno, message)) => {
                let message = FsAttached { errno, message, ..FsAttached::default() }.into();
                out.push(Effect::Send { to: from.session, seq, message });
            }
        }
    }

    /// The error is the errno and the message of the refusal.
    pub(super) fn check_attachment(
        &self,
        from: &Peer,
        rights: Rights,
        attach: &FsAttach,
    ) -> Result<(), (u32, String)> {
        if !self.is_active() || self.now >= self.speaks_until {
            return refuse(EAGAIN, "the metadata server is starting");
        }
        if attach.fs != self.config.fs || attach.run != self.config.run {
            return refuse(EAGAIN, "another metadata server has this file system");
        }
        if !matches!(from.entity, EntityName::Client(_)) {
            return refuse(EPERM, "only clients mount file systems");
        }
        if !rights.read {
            let (entity, pool) = (&from.entity, &self.data_pool);
            let text = format!(
                "{entity} lacks the cap 'osd=allow rw pool={pool}' ('allow r' for a read-only mount): \
                 an administrator grants it with `nacre auth caps {entity}`"
            );
            return refuse(EPERM, &text);
        }
        if attach.redo.len() > FS_REDOS_MAX {
            return refuse(EINVAL, "it claims more early answers than a client may have");
        }
        Ok(())
    }

    /// Finds or begins the client's session, and moves it to this connection.
    pub(super) fn connect(
        &mut self,
        from: &Peer,
        client: u64,
        rights: Rights,
        attach: &FsAttach,
    ) -> Result<u64, (u32, String)> {
        let mut cut = PLACE_BYTES_MAX.min(attach.place.len());
        while !attach.place.is_char_boundary(cut) {
            cut -= 1;
        }
        let place = &attach.place[..cut];
        let known = self
            .sessions
            .iter()
            .find(|(_, session)| session.entity == from.entity && session.client == client);
        let id = match known {
            Some((&id, session)) if !session.evicted => id,
            None if !attach.again => {
                if self.sessions.len() >= SESSIONS_MAX {
                    return refuse(EAGAIN, "too many clients have this file system mounted");
                }
                if place == MIRROR_PLACE && self.sessions.values().any(|one| one.place == place) {
                    return refuse(EAGAIN, "another run of the mirror job has this subvolume");
                }
                self.begin_session(from.entity.clone(), client, place)
            }
            _ => {
                return refuse(
                    ESTALE,
                    "this client was evicted: see the log of the metadata server",
                );
            }
        };
        self.connections.retain(|_, of| *of != id);
        self.connections.insert(from.session, id);
        let session = self.sessions.get_mut(&id).expect("it was found or begun");
        session.connection = Some(from.session);
        session.heard = self.now;
        session.place = place.into();
        session.set_writable(rights.write);
        // All that was not answered is asked again, and what was on its way is void.
        session.waiting.clear();
        session.queue.clear();
        self.waits.remove(&Wait::Queue(id));
        if std::mem::take(&mut session.is_suspended) {
            self.record_session(id);
        }
        self.locks.cancel_all(id);
        self.outgoing.values_mut().for_each(|all| all.retain(|outgoing| outgoing.session != id));
        Ok(id)
    }

    pub(super) fn begin_attaching(
        &mut self,
        id: u64,
        seq: u64,
        attach: FsAttach,
        is_takeover: bool,
        out: &mut Outbox<Effect>,
    ) {
        self.attaching.insert(id, Attaching { seq, attach, is_takeover });
        self.go_on_attaching(id, out);
    }

    fn begin_session(&mut self, entity: EntityName, client: u64, place: &str) -> u64 {
        let (id, outcome, _) = self.try_out(0, |view| view.next_session());
        let id = id.expect("the main object is always there");
        self.commit(outcome);
        self.sessions.insert(id, Session::new(entity, client, place.into(), self.now));
        self.record_session(id);
        id
    }

    /// Looks at what a client says it has done and holds.
    pub(super) fn go_on_attaching(&mut self, id: u64, out: &mut Outbox<Effect>) {
        let Some(Attaching { seq, mut attach, is_takeover }) = self.attaching.remove(&id) else {
            return;
        };
        match self.redo(id, &mut attach.redo, out) {
            Ok(None) => {}
            Ok(Some(wait)) => {
                self.attaching.insert(id, Attaching { seq, attach, is_takeover });
                return self.wait(wait, (id, ATTACH));
            }
            Err(why) => return self.evict(id, &why, out),
        }
        let claims: Vec<(u64, i32)> =
            attach.held.iter().map(|seen| (seen.inode.ino, seen.hold)).collect();
        let mut directories = Vec::new();
        let (checked, _, batch) = self.try_out(id, |view| {
            view.need(claims.iter().map(|&(ino, _)| Place::of_inode(ino)))?;
            let mut held = Vec::new();
            for &(ino, level) in &claims {
                let Ok(Some(inode)) = view.find_inode(ino) else { continue };
                let others = view.holds.possible(ino, id);
                let (is_exclusive, is_absent) =
                    (level == FsHold::Exclusive as i32, view.holds.is_absent(id));
                // A successor claims all that its predecessor may have been writing.
                let has_kept =
                    !is_takeover || is_absent || view.holds.level(ino, id) == FsHold::Exclusive;
                let exists = inode.nlink > 0 || is_absent || view.holds.is_held(ino);
                let is_writer = inode.writer == id && !stamps::has_failed(view, ino)?;
                if is_exclusive && has_kept && is_writer && others == FsHold::Exclusive {
                    held.push((ino, FsHold::Exclusive));
                    directories.extend(is_directory(&inode).then_some(ino));
                } else if exists && (is_takeover || !is_exclusive) {
                    held.push((ino, FsHold::Open));
                }
            }
            Ok(held)
        });
        let held = match checked {
            Ok(held) => held,
            Err(Stop::Load(places)) => {
                self.attaching.insert(id, Attaching { seq, attach, is_takeover });
                places.iter().for_each(|&place| self.load(place, out));
                return self.wait(Wait::Load(places[0]), (id, ATTACH));
            }
            Err(stop) => unreachable!("claims ask for nothing but objects: {stop:?}"),
        };
        self.quotas.reservations.resend_recalls(id);
        // What it does not name it holds no more. Whoever waits for the rest asks it again.
        let before = self.holds.all(id, FsHold::Nothing);
        let mut answer = Vec::new();
        for &(ino, level) in &held {
            self.holds.lower(ino, id, level);
            let grant = self.holds.renew(ino, id, level);
            answer.push(FsHeld { ino, grant });
            if level == FsHold::Exclusive {
                self.size_is_known(ino);
                self.sessions.entry(id).and_modify(|session| session.was_writable = true);
            }
            self.wake(Wait::Inode(ino));
        }
        self.margin.sessions.extend(directories.first().and(Some(id)));
        directories.into_iter().for_each(|ino| self.holds.note_directory(ino, id));
        self.restore_growth(id, &attach.held);
        let named: BTreeSet<u64> = held.iter().map(|&(ino, _)| ino).collect();
        for ino in before.into_iter().filter(|ino| !named.contains(ino)) {
            self.release(ino, id, FsHold::Nothing);
        }
        let read_only = self.sessions.get(&id).is_some_and(|session| session.read_only);
        let may_hold = |lock: &&FsLock| !read_only || lock.kind != FsLockKind::Write as i32;
        // A lock whose grant died with the predecessor would never be released.
        let unlocked = if is_takeover { self.locks.end_session(id) } else { Vec::new() };
        for lock in attach.locks.iter().filter(may_hold) {
            if is_takeover || self.holds.is_absent(id) {
                self.locks.reclaim(id, lock);
            } else {
                // This server knows the session's locks: a claim that conflicts is outdated.
                let _ = self.locks.set((id, ATTACH), lock, false);
            }
        }
        unlocked.into_iter().for_each(|ino| self.grant_locks(ino));
        self.came_back(id);
        self.sessions.entry(id).and_modify(|session| session.wanted = false);
        let message = FsAttached {
            run: self.config.run,
            lease_ms: LEASE.as_millis() as u64,
            read_only,
            held: answer,
            epoch: self.epoch.0,
            ..FsAttached::default()
        };
        let batch =
            if self.open.is_empty() { batch.max(self.journal.last) } else { self.open_batch() };
        self.answer(batch, id, seq, message.into());
    }

    /// What a client claims there cannot be looked at: those files are abandoned, and all else
    /// goes on.
    pub(super) fn disclaim(&mut self, id: u64, place: Place, out: &mut Outbox<Effect>) {
        if let Some(Attaching { attach, .. }) = self.attaching.get_mut(&id) {
            if !attach.redo.is_empty() {
                return self.evict(id, "has changed what cannot be read", out);
            }
            attach.held.retain(|seen| Place::of_inode(seen.inode.ino) != place);
            self.ready.push_back((id, ATTACH));
        }
    }

    fn came_back(&mut self, id: u64) {
        self.holds.set_absent(id, false);
        self.wake(Wait::Locks);
        if !self.holds.any_absent() {
            self.wake(Wait::Reclaim);
            self.purges.look_at_all();
            self.former_writers.clear();
        }
    }

    /// Whether requests have to wait for clients of the server before.
    pub(super) fn is_reclaiming(&self) -> bool {
        let leases_run = self.now < self.reclaim_until && !mutant!(ReclaimSkipped);
        self.holds.any_absent() && (leases_run || self.awaits_redo())
    }

    /// Whether a lock may belong to a client that has not reconnected since the failover. Such a
    /// client then has the shorter timeout, since somebody waits for it.
    pub(super) fn awaits_locks(&mut self) -> bool {
        if !self.holds.any_absent() || mutant!(ReclaimExpired) {
            return false;
        }
        let mut awaits = false;
        for (id, session) in &mut self.sessions {
            // One that cannot be fenced must not block the locks of all files.
            let is_stuck = self.evictions.get(id).is_some_and(|one| one.may_take_long());
            if self.holds.is_absent(*id) && !is_stuck {
                (session.wanted, awaits) = (true, true);
            }
        }
        awaits
    }

    /// Gives the shorter timeout to the clients whose locks are in the way of this one.
    pub(super) fn want_lock(&mut self, id: u64, lock: &FsLock) {
        for holder in self.locks.blockers(id, lock) {
            self.sessions.entry(holder).and_modify(|session| session.wanted = true);
        }
    }

    /// The server could not reply until `now`. Clients get their whole timeout again, and so does
    /// a reclaim window that was open.
    pub(super) fn restart_timeouts(&mut self, now: Instant) {
        self.available_since = now;
        if self.reclaim_until > self.now {
            self.reclaim_until = now + LEASE_OVER;
        }
    }

    pub(super) fn alive(
        &mut self,
        from: &Peer,
        rights: Rights,
        alive: FsAlive,
        out: &mut Outbox<Effect>,
    ) {
        let session = self.connections.get(&from.session).and_then(|id| self.sessions.get_mut(id));
        let Some(session) = session.filter(|session| !session.evicted && rights.read) else {
            return out.push(Effect::Close(from.session));
        };
        if self.now < self.speaks_until {
            session.heard = self.now;
            session.set_writable(rights.write);
            session.wanted = false;
            let alive = FsAlive { durable: self.durable, ..alive };
            out.push(Effect::Send { to: from.session, seq: 0, message: alive.into() });
        }
    }

    pub(super) fn closed(&mut self, connection: SessionId) {
        if let Some(id) = self.connections.remove(&connection)
            && let Some(session) = self.sessions.get_mut(&id)
        {
            session.connection = None;
        }
    }

    /// Shuts out who was silent for too long, and lets go on who waits for them.
    pub(super) fn look_at_sessions(&mut self, out: &mut Outbox<Effect>) {
        if !self.is_active() || self.now >= self.speaks_until {
            return;
        }
        self.end_early_answers();
        self.look_at_delegations();
        self.continue_evictions(out);
        self.expire_graces();
        self.sweep_abandoned();
        if !self.is_reclaiming() {
            self.wake(Wait::Reclaim);
        }
        let mut silent = false;
        let mut late = Vec::new();
        for (&id, session) in &self.sessions {
            silent |= !session.has_lease(self.now);
            if session.patience(self.available_since) <= self.now {
                late.push(id);
            }
        }
        if silent {
            let waiting: Vec<(u64, FsLock)> =
                self.locks.waiting().map(|(id, lock)| (id, lock.clone())).collect();
            waiting.iter().for_each(|(id, lock)| self.want_lock(*id, lock));
            let waits: Vec<Wait> =
                self.waits.keys().filter(|wait| matches!(wait, Wait::Inode(_))).copied().collect();
            waits.into_iter().for_each(|wait| self.wake(wait));
        }
        late.into_iter().for_each(|id| self.evict(id, "does not answer", out));
    }

    /// Forgets a client and all it had. Answers the batch that says so.
    pub(super) fn end_session(&mut self, id: u64) -> u64 {
        let Some(session) = self.sessions.remove(&id) else { return 0 };
        self.connections.retain(|_, of| *of != id);
        self.attaching.remove(&id);
        self.waits.remove(&Wait::Queue(id));
        let (unused, ..) = self.try_out(id, |view| view.own_number());
        let mut outcome = Outcome::default();
        let rows = outcome.rows.entry(Place::Main).or_default();
        rows.insert(key::session(id), None);
        rows.insert(key::numbers(id), None);
        for seq in session.answered {
            rows.insert(key::answer(id, seq), None);
        }
        let batch = self.commit(outcome);
        if let Ok(Some(ino)) = unused {
            self.end_chunk(ino);
        }
        for ino in self.holds.all(id, FsHold::Nothing) {
            self.release(ino, id, FsHold::Nothing);
        }
        self.release_locks(id);
        self.came_back(id);
        // Files that it could write and had not come back for.
        let waits: Vec<Wait> =
            self.waits.keys().filter(|wait| matches!(wait, Wait::Inode(_))).copied().collect();
        waits.into_iter().for_each(|wait| self.wake(wait));
        batch.unwrap_or(0)
    }
}
