//! One session: its queues, its tasks, and its end.
//!
//! ```text
//!            dial ok, or accepted                     connection lost, or end()
//! Dialing ─────────────────────────> Open ────────────────────────────────> (gone: SessionClosed)
//!    └── dial failed, or end(): gone, ConnectFailed unless ended on purpose
//! ```

use super::budget::Held;
use super::lane::Lane;
use super::{Inner, MessengerEvent, Route, bulk, explain, probe, stream};
use nacre_types::EntityName;
use nacre_wire::{FrameError, Lane as LaneName, Packet, Peer, SessionId};
use quinn::{Connection, RecvStream};
use std::cell::{Cell, RefCell};
use std::rc::Rc;
use std::task::Poll;
use tokio::sync::Notify;
use tokio::task::JoinHandle;

pub(super) struct Session {
    pub id: SessionId,
    /// Whom it was dialed for and at which address.
    target: Option<(Route, String)>,
    peer: RefCell<Option<EntityName>>,
    connection: RefCell<Option<Connection>>,
    lanes: [Lane; LaneName::ALL.len()],
    writers: RefCell<[Option<JoinHandle<()>>; LaneName::ALL.len()]>,
    queued: Cell<usize>,
    /// The peer's share of memory that `queued` takes, if it connected here. Whom we dial, we trust
    /// that far.
    unread: RefCell<Option<Held>>,
    over_its_share: Cell<bool>,
    /// Why it ended, as the code and reason given to the peer.
    ended: RefCell<Option<(u32, String)>>,
    ended_notify: Notify,
    /// Set when the peer's port turned out to be closed.
    pub refused: Cell<bool>,
    pub is_tunnel: Cell<bool>,
    pub is_relayed: Cell<bool>,
    pub is_on_cluster_network: Cell<bool>,
    /// It uses the public network, because the cluster network has failed.
    pub is_detour: Cell<bool>,
    /// Datagrams received when last looked, and how many looks ago that changed.
    pub heard: Cell<(u64, u32)>,
    pub path: Cell<super::path::Path>,
    pub meter: probe::Slot,
    /// When the peer's certificate expires, once it was read.
    pub peer_end: Cell<Option<i64>>,
    pub bulk: [bulk::Slot; LaneName::ALL.len()],
}

impl Session {
    /// A session without a connection yet; `target` is `None` for one that was accepted.
    pub fn new(id: SessionId, target: Option<(Route, String)>) -> Session {
        Session {
            id,
            target,
            peer: RefCell::default(),
            connection: RefCell::default(),
            lanes: Default::default(),
            writers: RefCell::default(),
            queued: Cell::new(0),
            unread: RefCell::default(),
            over_its_share: Cell::new(false),
            ended: RefCell::default(),
            ended_notify: Notify::new(),
            refused: Cell::new(false),
            is_tunnel: Cell::new(false),
            is_relayed: Cell::new(false),
            is_on_cluster_network: Cell::new(false),
            is_detour: Cell::new(false),
            heard: Cell::new((0, 0)),
            path: Cell::default(),
            meter: RefCell::default(),
            peer_end: Cell::new(None),
            bulk: Default::default(),
        }
    }

    /// Whom it was dialed for; `None` for sessions that were accepted.
    pub fn route(&self) -> Option<&Route> {
        self.target.as_ref().map(|(route, _)| route)
    }

    /// Empty for sessions that were accepted.
    pub fn address(&self) -> &str {
        self.target.as_ref().map_or("", |(_, address)| address)
    }

    /// The entity that the peer's certificate names; `None` before the connection is established.
    pub fn peer(&self) -> Option<EntityName> {
        self.peer.borrow().clone()
    }

    /// The QUIC connection; `None` before it is established and once the session is gone.
    pub fn connection(&self) -> Option<Connection> {
        self.connection.borrow().clone()
    }

    /// The peer for log lines: its entity, or whom and where it dials, or the session's id.
    pub fn describe(&self) -> String {
        match (&*self.peer.borrow(), &self.target) {
            (Some(entity), _) => entity.to_string(),
            (None, Some((route, address))) => format!("{route:?} at {address}"),
            (None, None) => self.id.to_string(),
        }
    }

    /// Queues a packet; false once the session has ended.
    pub fn queue(&self, lane: LaneName, packet: &Packet) -> Result<bool, FrameError> {
        if self.has_ended() {
            return Ok(false);
        }
        let bytes = self.lanes[lane.index()].push(packet, self.bulk[lane.index()].is_open())?;
        self.queued.set(self.queued.get() + bytes);
        let has_room = self.unread.borrow_mut().as_mut().is_none_or(|unread| unread.grow(bytes));
        if !has_room {
            // Nothing of it is given back: the session ends.
            self.over_its_share.set(true);
        }
        Ok(true)
    }

    fn written(&self, bytes: usize) {
        self.queued.set(self.queued.get() - bytes);
        if let Some(unread) =
            self.unread.borrow_mut().as_mut().filter(|_| !self.over_its_share.get())
        {
            unread.shrink(bytes);
        }
    }

    /// Whether more was queued than the peer's entity may leave unread: the session is to end.
    pub fn is_over_its_share(&self) -> bool {
        self.over_its_share.get()
    }

    /// Bytes of all lanes that QUIC has not taken yet.
    pub fn queued_bytes(&self) -> usize {
        self.queued.get()
    }

    /// Sees to it that somebody writes the lane, once there is a connection.
    pub fn start_writer(self: &Rc<Session>, inner: &Rc<Inner>, lane: LaneName) {
        if self.writers.borrow()[lane.index()].is_some() {
            return;
        }
        let Some(connection) = self.connection() else { return };
        let owner = bulk::Owner::new(inner, self);
        let writer = tokio::task::spawn_local(write_lane(self.clone(), connection, owner, lane));
        self.writers.borrow_mut()[lane.index()] = Some(writer);
    }

    /// Ends the session: nothing more is sent or dialed, the peer is told.
    pub fn end(&self, code: u32, reason: &str) {
        self.ended.borrow_mut().get_or_insert_with(|| (code, reason.to_owned()));
        self.ended_notify.notify_one();
        if let Some(connection) = self.connection() {
            connection.close(code.into(), reason.as_bytes());
        }
    }

    /// Whether it was ended here or its connection was lost: nothing more is queued.
    pub fn has_ended(&self) -> bool {
        self.ended.borrow().is_some()
    }

    /// Resolves when [`Session::end`] is called, with its code and reason. For one waiter.
    pub async fn until_ended(&self) -> (u32, String) {
        loop {
            if let Some(ended) = &*self.ended.borrow() {
                return ended.clone();
            }
            self.ended_notify.notified().await;
        }
    }

    /// Lets the writers stop once they have written what is queued.
    pub fn finish_lanes(&self) {
        self.lanes.iter().for_each(Lane::finish);
    }

    /// After [`Session::finish_lanes`]: resolves when the peer has everything.
    pub async fn flushed(&self) {
        let writers: Vec<JoinHandle<()>> =
            self.writers.borrow_mut().iter_mut().filter_map(Option::take).collect();
        for writer in writers {
            let _ = writer.await;
        }
    }
}

/// Writes one lane's queue to its stream until either ends.
async fn write_lane(
    session: Rc<Session>,
    connection: Connection,
    owner: Option<bulk::Owner>,
    lane: LaneName,
) {
    let Ok(mut stream) = connection.open_uni().await else { return };
    // Control is 0, everything else waits behind it.
    let _ = stream.set_priority(-(lane.index() as i32));
    if stream.write_chunk(stream::preamble(lane)).await.is_err() {
        return;
    }
    let (mut sender, mut batch) = (bulk::Sender::new(owner, lane, stream), Vec::new());
    loop {
        let taken = std::future::poll_fn(|cx| match sender.must_leave() {
            true => Poll::Ready(Some(0)),
            false => session.lanes[lane.index()].poll_take(cx, &mut batch),
        });
        let Some(bytes) = taken.await else { break };
        if sender.write(&mut batch).await.is_none() {
            return;
        }
        batch.clear();
        session.written(bytes);
    }
    sender.finish().await;
}

/// Runs an established connection to its end. `first`: a stream that was accepted already.
pub(super) async fn serve(
    inner: Rc<Inner>,
    session: Rc<Session>,
    connection: Connection,
    entity: EntityName,
    first: Option<RecvStream>,
) {
    let peer = Peer { session: session.id, entity: entity.clone() };
    *session.peer.borrow_mut() = Some(entity.clone());
    *session.connection.borrow_mut() = Some(connection.clone());
    if session.target.is_none() {
        *session.unread.borrow_mut() = inner.unread.take(entity.tag(), 0);
    }
    if session.has_ended() {
        connection.close(explain::CODE_NORMAL.into(), b"closed");
    }
    inner.inbox.push(MessengerEvent::SessionOpened(peer.clone()), 0, 0, true);
    for lane in LaneName::ALL {
        // The control stream is opened at once: it tells a dialer that it was let in.
        if lane == LaneName::Control || !session.lanes[lane.index()].is_empty() {
            session.start_writer(&inner, lane);
        }
    }
    if let Some(owner) = bulk::Owner::new(&inner, &session).filter(|owner| !owner.is_dialer()) {
        tokio::task::spawn_local(owner.serve());
    }
    if inner.config.is_osd() {
        tokio::task::spawn_local(probe::serve(session.clone(), connection.clone()));
    }
    let mut readers: Vec<JoinHandle<()>> = Vec::new();
    let mut next = first;
    let error = loop {
        if let Some(stream) = next.take() {
            let (inner, session, peer) = (inner.clone(), session.clone(), peer.clone());
            readers.retain(|reader| !reader.is_finished());
            readers.push(tokio::task::spawn_local(stream::read(
                inner,
                session,
                connection.clone(),
                peer,
                stream,
            )));
        }
        match connection.accept_uni().await {
            Ok(stream) => next = Some(stream),
            Err(error) => break error,
        }
    };
    tracing::debug!("{entity}, {}: {}", session.id, explain::explain(&error));
    session.ended.borrow_mut().get_or_insert_with(|| (explain::CODE_NORMAL, String::new()));
    inner.forget_route(&session);
    inner.bulk.on_closed(&session, &error);
    if session.route() == Some(&Route::AnyMon) {
        inner.monitor_at.set(inner.monitor_at.get().wrapping_add(1));
    }
    for writer in session.writers.borrow_mut().iter_mut().filter_map(Option::take) {
        writer.abort();
    }
    session.lanes.iter().for_each(Lane::clear);
    session.unread.borrow_mut().take();
    // What was received before the end still counts.
    for reader in readers {
        let _ = reader.await;
    }
    inner.forget(&session);
    session.connection.borrow_mut().take();
    inner.inbox.push(
        MessengerEvent::SessionClosed { session: session.id, peer: Some(entity) },
        0,
        0,
        false,
    );
}
