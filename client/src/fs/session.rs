//! The session with the metadata server.
//!
//! ```text
//!  find the server in the fsmap --> attach: what is held and locked --> ask again what is open
//!        ^                                                                  |
//!        +----- session closed, other server, other run --------------------+
//! ```

use super::naming::Naming;
use super::{Answer, Errno, Link, Mount, subvolume};
use crate::ErrorCode;
use crate::fs::nodes::Node;
use crate::fs::work::Work;
use nacre_admin::fs_control::Rewrite;
use nacre_types::{Epoch, Instant, mutant};
use nacre_wire::errno::{EAGAIN, EIO};
use nacre_wire::messages::{
    FS_REDOS_MAX, FsAlive, FsAttach, FsAttached, FsHold, FsInode, FsOp, FsReply, FsRequest, FsSeen,
    LogLevel,
};
use nacre_wire::{Message, Packet};
use std::cell::{Cell, RefCell};
use std::collections::BTreeSet;
use std::future::{Future, poll_fn};
use std::rc::Rc;
use std::task::{Poll, Waker};
use std::time::Duration;

/// The file whose size a question tells the server.
pub(super) fn tells_size(op: &FsOp) -> Option<u64> {
    match op {
        FsOp::Written(written) => Some(written.ino),
        FsOp::Give(give) => give.written.as_ref().map(|written| written.ino),
        _ => None,
    }
}

/// How often a client shows that it is there.
const ALIVE_PERIOD: Duration = Duration::from_secs(1);
/// A server that says nothing for so long is dialed anew.
const SILENCE_MAX: Duration = Duration::from_secs(3);
const RETRY: Duration = Duration::from_millis(100);
/// A shorter wait for the server is normal when a subvolume opens, and is not logged.
const QUIET_WAIT: Duration = Duration::from_secs(2);

/// A question that is open.
pub(super) struct Pending {
    pub(super) op: FsOp,
    slot: Rc<Slot>,
}

impl Pending {
    /// A request that no caller waits for.
    pub(super) fn detached(op: FsOp) -> Pending {
        Pending { op, slot: Rc::default() }
    }

    /// Whether its caller has stopped waiting.
    pub(super) fn is_abandoned(&self) -> bool {
        self.slot.abandoned.get()
    }
}

#[derive(Default)]
struct Slot {
    answer: RefCell<Option<(Answer<FsReply>, Option<Use>)>>,
    waker: RefCell<Option<Waker>>,
    abandoned: Cell<bool>,
}

/// Keeps an inode from being given back.
pub(super) struct Use {
    mount: Rc<Mount>,
    pub(super) ino: u64,
}

impl Use {
    pub(super) fn begin(mount: &Rc<Mount>, node: &mut Node) -> Use {
        node.uses += 1;
        Use { mount: mount.clone(), ino: node.inode.ino }
    }
}

impl Drop for Use {
    fn drop(&mut self) {
        let mut nodes = self.mount.nodes.borrow_mut();
        let Some(node) = nodes.get_mut(self.ino) else { return };
        node.uses -= 1;
        let woken = node.changed();
        drop(nodes);
        woken.for_each(Waker::wake);
    }
}

/// A question whose future was dropped is still answered, but nobody gets what it brings.
struct Asked<'a> {
    mount: &'a Rc<Mount>,
    seq: u64,
    slot: Rc<Slot>,
    done: bool,
}

impl Drop for Asked<'_> {
    fn drop(&mut self) {
        if self.done {
            return;
        }
        self.slot.abandoned.set(true);
        if let Some((Ok(reply), _)) = &*self.slot.answer.borrow() {
            self.mount.revoke_abandoned(reply);
        }
        let op = self.mount.pending.borrow().get(&self.seq).map(|pending| pending.op.clone());
        if let Some(FsOp::Lock(_)) = op {
            self.mount.start(Work::Cancel { seq: self.seq });
        }
    }
}

#[expect(clippy::large_enum_variant, reason = "nearly all are packets")]
enum Next {
    Packet(Option<Packet>),
    Map,
    Time,
}

impl Mount {
    /// Asks the server, until it answers.
    pub(super) async fn ask(self: &Rc<Mount>, op: FsOp) -> Answer<FsReply> {
        self.ask_for(op).await.map(|(reply, _)| reply)
    }

    /// The same for what begins to use an inode: it is kept at once.
    pub(super) async fn ask_for(self: &Rc<Mount>, op: FsOp) -> Answer<(FsReply, Option<Use>)> {
        if let Some(errno) = self.dead.get() {
            return Err(errno);
        }
        if !mutant!(QueueLeftBehind) {
            self.send_queued();
        }
        let seq = self.request_number(&op);
        let slot = Rc::new(Slot::default());
        if let Some(ino) = tells_size(&op)
            && let Some(node) = self.nodes.borrow_mut().get_mut(ino)
        {
            node.telling += 1;
            node.stamp.take_if(|_| !mutant!(StampCrossesReport));
        }
        self.send(seq, &op);
        self.pending.borrow_mut().insert(seq, Pending { op, slot: slot.clone() });
        self.save_request(&self.pending.borrow()[&seq].op, None);
        let mut asked = Asked { mount: self, seq, slot, done: false };
        let (answer, used) = poll_fn(|cx| match asked.slot.answer.take() {
            Some(answer) => Poll::Ready(answer),
            None => {
                *asked.slot.waker.borrow_mut() = Some(cx.waker().clone());
                Poll::Pending
            }
        })
        .await;
        asked.done = true;
        let reply = answer?;
        match reply.errno {
            0 => Ok((reply, used)),
            errno => Err(Errno(errno)),
        }
    }

    /// Sends a question if there is a session; else it goes out when there is one.
    pub(super) fn send(&self, seq: u64, op: &FsOp) {
        let Some(link) = self.link.borrow().clone() else { return };
        let (pending, kept) = (self.pending.borrow(), self.early.borrow());
        // A lock may be waited for without end, and the server keeps no answer for it.
        let open = pending.iter().find(|(_, open)| !matches!(open.op, FsOp::Lock(_)));
        let needed = kept.kept().map(|redo| redo.seq).chain(open.map(|(&seq, _)| seq));
        let answered_below = needed.chain(self.oldest_repeatable()).fold(seq, u64::min);
        let redos = kept.kept().len() - kept.queued() + pending.len();
        let early = self.takes_early.get() && redos < FS_REDOS_MAX;
        link.send(seq, FsRequest { answered_below, op: Some(op.clone()), early });
    }

    /// Keeps the session until the file system is unmounted.
    pub(super) async fn keep_session(self: Rc<Mount>) {
        while self.dead.get().is_none() && !self.unmounted.get() {
            if self.server().is_some() {
                // Attaching releases all `Shared` capabilities.
                self.lease_until.set(Instant::ZERO);
                if !mutant!(AttachedUnrevoked) {
                    self.revoke_all().await;
                }
            }
            let map = self.cluster.current_fsmap();
            let epoch = map.as_ref().map_or(Epoch::ZERO, |map| map.epoch);
            match self.server() {
                Some(server) => {
                    if self.confirm_ancestors().await {
                        self.speak(server, epoch).await;
                    }
                }
                None if map.is_some_and(|map| !map.file_systems.contains_key(&self.fs)) => {
                    self.reopen().await;
                }
                // Nobody serves it now.
                None => drop(self.cluster.fsmap_after(epoch, None).await),
            }
            self.link.take();
        }
    }

    /// Whether a clone still has the ancestors that it was opened with. A later flattening would
    /// start a new run, which refuses the attachment that follows this check.
    async fn confirm_ancestors(&self) -> bool {
        if self.was_attached.get() || !self.naming.inherits() {
            return true;
        }
        let refusal = match subvolume::controlled_tree(&self.cluster, self.fs).await {
            Ok(now)
                if now.control.rewrite == Some(Rewrite::Flatten)
                    || !Naming::data(&now.tree).inherits() =>
            {
                "the subvolume was flattened meanwhile: mount it again".into()
            }
            Ok(_) => return true,
            Err(error) if matches!(error.code, ErrorCode::NotFound | ErrorCode::NotPermitted) => {
                error.message
            }
            Err(_) => {
                self.cluster.sleep(RETRY).await;
                return false;
            }
        };
        *self.refusal.borrow_mut() = Some(refusal);
        self.die(Errno(EIO));
        false
    }

    /// For a tree that is not in the fsmap: a file system was removed, a subvolume may be closed.
    async fn reopen(&self) {
        if !self.naming.is_subvolume() {
            return self.die(Errno(EIO));
        }
        match subvolume::open(&self.cluster, self.fs).await {
            Err(error) if matches!(error.code, ErrorCode::NotFound | ErrorCode::NotPermitted) => {
                *self.refusal.borrow_mut() = Some(error.message);
                self.die(Errno(EIO));
            }
            Err(_) => self.cluster.sleep(ALIVE_PERIOD).await,
            Ok(()) => self.cluster.sleep(RETRY).await,
        }
    }

    /// Who has the file system now: which run of its servers, and where.
    fn server(&self) -> Option<(u64, String, String)> {
        let map = self.cluster.current_fsmap()?;
        let run = map.file_systems.get(&self.fs)?.run;
        let (name, info) = map.server_of(self.fs)?;
        Some((run, name.to_string(), info.address.clone()))
    }

    /// Nothing can be done any more: whoever waits is told so.
    fn die(&self, errno: Errno) {
        self.dead.set(Some(errno));
        self.log_unsynced();
        self.log_queued();
        self.lease_until.set(Instant::ZERO);
        for (_, pending) in self.pending.take() {
            *pending.slot.answer.borrow_mut() = Some((Err(errno), None));
            if let Some(waker) = pending.slot.waker.take() {
                waker.wake();
            }
        }
        self.wake_all();
        let mut nodes = self.nodes.borrow_mut();
        let woken: Vec<Waker> = nodes.iter_mut().flat_map(|(_, node)| node.changed()).collect();
        drop(nodes);
        woken.into_iter().for_each(Waker::wake);
    }

    /// Speaks with one server, until the session breaks or another server has the file system.
    async fn speak(self: &Rc<Mount>, server: (u64, String, String), epoch: Epoch) {
        let (run, name, address) = &server;
        let run = *run;
        let link = Rc::new(Link::open(&self.cluster, name, address));
        let mut newer = Box::pin(self.cluster.fsmap_after(epoch, None));
        let mut pause = Box::pin(self.cluster.sleep(RETRY));
        let mut attached = false;
        // A server that is starting says so, and is asked again after a while.
        let mut refused = false;
        let mut sent_at = self.cluster.now();
        let (began, mut heard) = (sent_at, sent_at);
        let mut lease = Duration::ZERO;
        let mut said = String::new();
        link.send(sent_at.0, self.attachment(run));
        loop {
            let next = poll_fn(|cx| {
                if let Poll::Ready(packet) = link.poll_next(cx) {
                    return Poll::Ready(Next::Packet(packet));
                }
                if newer.as_mut().poll(cx).is_ready() {
                    return Poll::Ready(Next::Map);
                }
                pause.as_mut().poll(cx).map(|()| Next::Time)
            })
            .await;
            let now = self.cluster.now();
            match next {
                Next::Packet(None) => return self.cluster.sleep(RETRY).await,
                Next::Map if self.server().as_ref() != Some(&server) => return,
                Next::Map => {
                    let epoch = self.cluster.current_fsmap().map_or(epoch, |map| map.epoch);
                    newer = Box::pin(self.cluster.fsmap_after(epoch, None));
                }
                Next::Packet(Some(packet)) => {
                    heard = now;
                    match packet.message {
                        // To an earlier try: the server has given newer grants since.
                        Message::FsAttached(_) if attached || packet.request.seq != sent_at.0 => {}
                        Message::FsAttached(answer) if answer.errno == 0 => {
                            attached = true;
                            lease = Duration::from_millis(answer.lease_ms);
                            // Counted from when that was sent.
                            self.lease_until.set(Instant(packet.request.seq) + lease);
                            self.attached(&link, &answer);
                            pause = Box::pin(self.cluster.sleep(ALIVE_PERIOD));
                        }
                        Message::FsAttached(answer) if answer.errno == EAGAIN => {
                            refused = true;
                            if said != answer.message && now.since(began) >= QUIET_WAIT {
                                said = answer.message;
                                let text = format!("mds.{name} says: {said}");
                                self.cluster.log(LogLevel::Info, text);
                            }
                        }
                        Message::FsAttached(answer) => {
                            let text =
                                format!("mds.{name} refuses this client: {}", answer.message);
                            // A server forgets a client when it hears its goodbye, and hangs up
                            // on a sign of life that follows. That is no eviction.
                            let is_leave = |asked: &Pending| matches!(asked.op, FsOp::Leave(_));
                            if !self.pending.borrow().values().any(is_leave) {
                                self.cluster.log(LogLevel::Error, text);
                            }
                            *self.refusal.borrow_mut() = Some(answer.message);
                            return self.die(Errno(EIO));
                        }
                        Message::FsAlive(alive) if alive.seq == sent_at.0 => {
                            self.early.borrow_mut().durable_through(alive.durable);
                            // While the lease had run out, others may have changed what was kept
                            // here.
                            if now >= self.lease_until.get() {
                                self.let_go();
                            }
                            self.lease_until.set(sent_at + lease);
                            self.wake_all();
                        }
                        Message::FsSnapshots(snapshots) => {
                            self.receive_snapshots(&link, &snapshots)
                        }
                        // Of a time before this attachment: what they say of holds is void, and all
                        // that is open is asked again.
                        Message::FsReply(_) | Message::FsRecall(_) if !attached => {}
                        Message::FsReply(reply)
                            if reply.errno != 0 && self.is_queued(packet.request.seq) =>
                        {
                            return self.die(Errno(EIO));
                        }
                        Message::FsReply(reply) => self.answered(packet.request.seq, reply),
                        Message::FsRecall(recall) => self.receive_recall(recall),
                        _ => {}
                    }
                }
                Next::Time if now.since(heard) > SILENCE_MAX => return,
                Next::Time => {
                    if attached {
                        sent_at = now;
                        link.send(0, FsAlive { seq: sent_at.0, run, durable: 0 });
                    } else if std::mem::take(&mut refused) {
                        sent_at = now;
                        link.send(sent_at.0, self.attachment(run));
                    }
                    let period = if attached { ALIVE_PERIOD } else { RETRY };
                    pause = Box::pin(self.cluster.sleep(period));
                }
            }
        }
    }

    /// What this client says of itself. Whatever it kept without writing it has let go.
    fn attachment(&self, run: u64) -> Message {
        self.lease_until.set(Instant::ZERO);
        self.let_go();
        let held = |(ino, node): (u64, &mut Node)| {
            let inode = match node.hold {
                FsHold::Exclusive => node.inode.clone(),
                FsHold::Open => FsInode { ino, ..FsInode::default() },
                _ => return None,
            };
            Some(FsSeen { inode, hold: node.hold as i32, grant: 0 })
        };
        let held = self.nodes.borrow_mut().iter_mut().filter_map(held).collect();
        let locks = self.locks_to_claim(None);
        let again = self.was_attached.get();
        let redo = self.early.borrow().redos();
        let place = self.place.clone();
        self.greeting(FsAttach { fs: self.fs, run, held, locks, place, again, redo })
    }

    /// Keeps only what is written here. Of the rest others may have made something else.
    fn let_go(&self) {
        for (_, node) in self.nodes.borrow_mut().iter_mut() {
            // Also of a delegated directory: a repeated reply would not update them.
            node.names.clear();
            if node.hold != FsHold::Exclusive {
                node.expire_pages(self.cluster.now());
                node.hold = if node.opens > 0 { FsHold::Open } else { FsHold::Nothing };
            }
        }
    }

    fn attached(&self, link: &Rc<Link>, answer: &FsAttached) {
        self.was_attached.set(true);
        self.read_only.set(answer.read_only);
        self.can_extend.set(true);
        // A server answers an attachment when all before it is durable.
        self.early.borrow_mut().attached();
        self.save_redos();
        self.epoch.set(self.epoch.get().max(Epoch(answer.epoch)));
        let mut nodes = self.nodes.borrow_mut();
        for held in &answer.held {
            if let Some(node) = nodes.get_mut(held.ino) {
                node.grant = held.grant;
            }
        }
        let held: BTreeSet<u64> = answer.held.iter().map(|held| held.ino).collect();
        for (ino, node) in nodes.iter_mut() {
            if node.hold == FsHold::Exclusive && !held.contains(&ino) && !node.is_local_only() {
                // It was given back, and only the answer to that was lost; or somebody else had it
                // since.
                node.hold = FsHold::Nothing;
                node.expire_pages(self.cluster.now());
                if node.closing {
                    // Decided with the answer that it waits for.
                } else if node.giving && node.dirty.is_empty() {
                    node.untold = None;
                } else if !node.dirty.is_empty() || node.untold.is_some() || node.telling > 0 {
                    self.lose(node);
                }
            }
        }
        let mut pending = self.pending.borrow_mut();
        for open in pending.values_mut() {
            // What was on its way back goes under the grant that counts now.
            if let FsOp::Give(give) = &mut open.op
                && let Some(node) = nodes.get(give.ino)
            {
                give.grant = node.grant;
            }
        }
        drop((nodes, pending));
        // They are sent with all other requests.
        self.take_unsent();
        *self.link.borrow_mut() = Some(link.clone());
        let open: Vec<(u64, FsOp)> =
            self.pending.borrow().iter().map(|(&seq, open)| (seq, open.op.clone())).collect();
        for (seq, op) in open {
            self.send(seq, &op);
        }
        self.wake_all();
    }

    /// An answer has come: it counts from here on, whether anybody still waits for it or not.
    fn answered(self: &Rc<Mount>, seq: u64, reply: FsReply) {
        let Some(Pending { op, slot }) = self.pending.borrow_mut().remove(&seq) else { return };
        self.epoch.set(self.epoch.get().max(Epoch(reply.epoch)));
        self.early.borrow_mut().answered(seq, &op, &reply);
        self.note_reply(&op, &reply);
        if !matches!(op, FsOp::Queued(_)) {
            self.follow_change(&op, &reply, slot.abandoned.get());
        }
        let used = self.learn(&op, &reply);
        self.save_request(&op, Some(&reply));
        if slot.abandoned.get() {
            self.revoke_abandoned(&reply);
            // The cancelled request gets no reply, and a second cancellation would not find it.
            if let (FsOp::Cancel(cancel), 0) = (&op, reply.errno) {
                self.pending.borrow_mut().remove(&cancel.seq);
            }
            return;
        }
        *slot.answer.borrow_mut() = Some((Ok(reply), used));
        if let Some(waker) = slot.waker.take() {
            waker.wake();
        }
    }
}
