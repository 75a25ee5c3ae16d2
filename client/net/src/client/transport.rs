//! A client's messengers, presented to its state machine as one.
//!
//! ```text
//!  objecter ──> router ──> own messenger ─────────────────> monitors, MDSs, OSDs
//!                  └─────> link ──> a worker's messenger ──> OSDs
//! ```
//!
//! The client keeps one identity, one osdmap and one table of requests and leases. Both sessions
//! with an OSD appear under one id, so the loss of either makes the client resend. If a worker
//! cannot connect, the client's own messenger takes over.

use super::backlog::Backlog;
use super::router::{Path, Router};
use super::worker::{Command, Link};
use crate::messenger::{Messenger, MessengerEvent};
use futures_util::future::join_all;
use nacre_types::{EntityName, Instant, OsdId};
use nacre_wire::{Address, Packet, Peer, SessionId};
use std::cell::RefCell;
use std::collections::{BTreeMap, VecDeque};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::task::{Context, Poll};
use std::time::Duration;

/// Marks the id that stands for both sessions with an OSD. A messenger counts its own from 1.
const MERGED: u64 = 1 << 63;
/// How often unused links are closed and failed ones retried. It must be longer than the 40 s after
/// which a request is resent at the latest: no reply is then expected on an unused link.
const MAINTENANCE_PERIOD: Duration = Duration::from_secs(120);

pub(super) struct Transport {
    pub messenger: Messenger,
    /// `None`: the messenger carries everything.
    workers: RefCell<Option<Workers>>,
}

#[derive(Default)]
struct Workers {
    /// One for each worker.
    slots: Vec<Slot>,
    osds: BTreeMap<OsdId, Osd>,
    /// The worker of the first OSD. Later ones follow in turn.
    first_worker: usize,
    /// Holds one round: an event from each source, or the ends of a failed link's sessions.
    ready: VecDeque<Box<MessengerEvent>>,
    next_maintenance: Instant,
}

#[derive(Default)]
struct Slot {
    link: Option<Link>,
    /// Since the last maintenance.
    is_used: bool,
}

struct Osd {
    router: Router,
    worker: usize,
    address: String,
    /// Indexed by [`Path`].
    backlogs: [Backlog; 2],
}

impl Transport {
    pub fn new(messenger: Messenger) -> Transport {
        Transport { messenger, workers: RefCell::default() }
    }

    /// Call this before the first packet to an OSD.
    pub fn use_workers(&self, count: usize) {
        static CLIENTS: AtomicUsize = AtomicUsize::new(0);
        if count > 0 {
            self.workers.borrow_mut().get_or_insert_with(|| Workers {
                slots: (0..count).map(|_| Slot::default()).collect(),
                first_worker: CLIENTS.fetch_add(1, Ordering::Relaxed) % count,
                ..Workers::default()
            });
        }
    }

    /// `inflight`: how many requests the client has sent that have no reply yet.
    pub fn send(&self, to: Address, packet: Packet, inflight: usize) {
        let mut workers = self.workers.borrow_mut();
        let Some(workers) = &mut *workers else { return self.messenger.send(to, packet) };
        if let Address::Osd { id, address } = &to {
            let osd = workers.osd(*id);
            if osd.address != *address {
                osd.address.clone_from(address);
                osd.backlogs.iter_mut().for_each(Backlog::clear);
            }
            let path = osd.router.route(&packet, inflight);
            if !osd.backlogs[path as usize].admit(&packet) {
                return;
            }
            if path == Path::Worker {
                let worker = osd.worker;
                let open = || Link::open(worker, self.messenger.credentials().clone());
                let slot = &mut workers.slots[worker];
                slot.is_used = true;
                return slot.link.get_or_insert_with(open).submit(Command::Send(to, packet));
            }
        } else if let Address::Session(session) = &to
            && let Some(id) = osd_of(*session)
        {
            let address = workers.osd(id).address.clone();
            return self.messenger.send(Address::Osd { id, address }, packet);
        }
        self.messenger.send(to, packet);
    }

    /// Of the sessions with an OSD this closes the direct one, which carries the commands.
    pub fn close_session(&self, session: SessionId) {
        let direct = match (&mut *self.workers.borrow_mut(), osd_of(session)) {
            (Some(workers), Some(id)) => workers.backlog(id, Path::Direct).session,
            _ => None,
        };
        self.messenger.close_session(direct.unwrap_or(session));
    }

    pub fn has_workers(&self) -> bool {
        self.workers.borrow().is_some()
    }

    /// It does not watch a link that `send` opens afterwards.
    pub fn poll_event(&self, cx: &mut Context<'_>) -> Poll<Box<MessengerEvent>> {
        match &mut *self.workers.borrow_mut() {
            Some(workers) => workers.next(&self.messenger, cx).map_or(Poll::Pending, Poll::Ready),
            None => self.messenger.poll_boxed_event(cx),
        }
    }

    #[cfg(test)]
    pub async fn next_event(&self) -> MessengerEvent {
        *std::future::poll_fn(|cx| self.poll_event(cx)).await
    }

    /// See [`MAINTENANCE_PERIOD`].
    pub fn maintain(&self, now: Instant) {
        if let Some(workers) = &mut *self.workers.borrow_mut()
            && workers.next_maintenance <= now
        {
            workers.next_maintenance = now + MAINTENANCE_PERIOD;
            workers.osds.values_mut().for_each(|osd| osd.router.enable_worker());
            for slot in &mut workers.slots {
                if !std::mem::take(&mut slot.is_used) {
                    slot.link = None;
                }
            }
        }
    }

    pub async fn shutdown(&self) {
        let slots = self.workers.take().unwrap_or_default().slots;
        let links = slots.into_iter().filter_map(|slot| slot.link);
        tokio::join!(self.messenger.shutdown(), join_all(links.map(Link::shutdown)));
    }
}

impl Workers {
    fn osd(&mut self, id: OsdId) -> &mut Osd {
        let worker = (self.first_worker + self.osds.len()) % self.slots.len();
        self.osds.entry(id).or_insert_with(|| Osd {
            router: Router::default(),
            worker,
            address: String::new(),
            backlogs: Default::default(),
        })
    }

    fn backlog(&mut self, id: OsdId, path: Path) -> &mut Backlog {
        &mut self.osd(id).backlogs[path as usize]
    }

    /// Polls all sources in turn, so that none delays another.
    fn next(&mut self, messenger: &Messenger, cx: &mut Context<'_>) -> Option<Box<MessengerEvent>> {
        let mut has_progress = true;
        while self.ready.is_empty() && std::mem::take(&mut has_progress) {
            if let Poll::Ready(event) = messenger.poll_boxed_event(cx) {
                self.on_event(Path::Direct, event);
            }
            for worker in 0..self.slots.len() {
                match self.slots[worker].link.as_mut().map(|link| link.poll_event(cx)) {
                    Some(Poll::Ready(Some(event))) => self.on_event(Path::Worker, event.into()),
                    Some(Poll::Ready(None)) => self.on_link_ended(worker),
                    Some(Poll::Pending) | None => continue,
                }
                has_progress = true;
            }
        }
        self.ready.pop_front()
    }

    fn on_event(&mut self, path: Path, mut event: Box<MessengerEvent>) {
        use MessengerEvent::{ConnectFailed, Received, SessionClosed, SessionOpened};
        match (path, &mut *event) {
            (_, Received { from: Peer { session, entity: EntityName::Osd(id) }, packet }) => {
                self.osd(*id).router.on_received(packet);
                *session = session_of(*id);
            }
            (_, SessionClosed { session, peer: Some(EntityName::Osd(id)) }) => {
                self.backlog(*id, path).session.take_if(|open| open == session);
                *session = session_of(*id);
            }
            (_, SessionOpened(Peer { session, entity: EntityName::Osd(id) })) => {
                let backlog = self.backlog(*id, path);
                backlog.session = Some(*session);
                backlog.clear();
                match path {
                    Path::Direct => self.osd(*id).router.enable_worker(),
                    Path::Worker => return,
                }
            }
            (_, ConnectFailed { address: Address::Osd { id, .. }, .. }) => {
                self.backlog(*id, path).clear();
                // Each resend lengthens the objecter's own timer, so a fallback is repeated until
                // the OSD is reached. The messenger paces its attempts.
                if path == Path::Worker || self.osd(*id).router.is_worker_disabled() {
                    return self.fall_back(*id);
                }
            }
            (Path::Direct, _) => {}
            (Path::Worker, _) => return,
        }
        self.ready.push_back(event);
    }

    fn on_link_ended(&mut self, worker: usize) {
        self.slots[worker].link = None;
        let served = self.osds.iter().filter(|(_, osd)| osd.worker == worker);
        for id in served.map(|(&id, _)| id).collect::<Vec<_>>() {
            *self.backlog(id, Path::Worker) = Backlog::default();
            self.fall_back(id);
        }
    }

    /// Makes the client resend its requests to an OSD, now over its own messenger.
    fn fall_back(&mut self, id: OsdId) {
        self.osd(id).router.disable_worker();
        let (session, peer) = (session_of(id), Some(EntityName::Osd(id)));
        self.ready.push_back(MessengerEvent::SessionClosed { session, peer }.into());
    }
}

pub(super) fn session_of(id: OsdId) -> SessionId {
    SessionId(MERGED | u64::from(id.0))
}

/// The OSD whose two sessions an id stands for.
pub(super) fn osd_of(session: SessionId) -> Option<OsdId> {
    u32::try_from(session.0 ^ MERGED).ok().map(OsdId)
}

#[cfg(test)]
mod tests;
