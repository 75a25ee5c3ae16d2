//! The messenger: packets between entities over QUIC, for one reactor.
//!
//! ```text
//!  send ──> lane queue ──> writer task ══ stream ══> reader task ──> inbox ──> next_event
//!           (one per session and lane)               (one per stream)
//! ```
//!
//! One endpoint (one UDP port) on a `current_thread` runtime inside a `LocalSet`; nothing here is
//! shared between threads. A session is one connection with one peer, whose entity its certificate
//! proves. Each side opens one stream per [`nacre_wire::Lane`] it uses and keeps it: within a
//! session and lane, order is kept. Sending never waits and promises nothing; a lost session is
//! reported and whoever needs an answer sends again. A busy lane moves to TCP ([`bulk`]).
//!
//! **Architecture Invariant:** memory is bounded whatever peers do, and each entity has but a share
//! of it ([`budget`]): send queues by closing the session of a peer that does not read, receiving
//! by flow control once the reactor falls behind or too much has begun to arrive, sessions by
//! number, handshakes by number and time.

mod accept;
mod budget;
mod bulk;
mod cluster_network;
mod config;
mod congestion;
mod dial;
mod explain;
mod follow;
mod inbox;
mod lane;
mod log_limit;
mod path;
mod probe;
mod relay;
mod renewal;
mod session;
mod socket;
mod source_port;
mod stats;
mod stream;
mod transport;
mod tunnel;
mod udp;
mod watch;

pub use config::MessengerConfig;
pub use renewal::EXPIRY_NOTICE_SECONDS;
pub use stats::MessengerStats;
pub use tunnel::TUNNEL_BYTE;

use crate::tls::{Credentials, MonAddress};
use budget::Budget;
use config::Quic;
use inbox::Inbox;
use log_limit::LogLimit;
use nacre_types::{EntityName, OsdId, RequestId, Shares};
use nacre_wire::messages::Refused;
use nacre_wire::{Address, ErrorCode, FrameError, Lane, Message, Packet, Peer, SessionId};
use session::Session;
use stats::Counters;
use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr};
use std::rc::Rc;
use std::task::{Context, Poll};
use std::time::Duration;
use tokio::time::{Instant, timeout};

/// How long `shutdown` tries to get out what is queued.
const FLUSH_TIMEOUT: Duration = Duration::from_secs(1);
/// How long `shutdown` waits for peers to hear of the end.
const DRAIN_TIMEOUT: Duration = Duration::from_millis(300);

/// What happened. Packets of one session and lane come in order; those of the control lane overtake
/// the others.
#[derive(Clone, PartialEq, Debug)]
#[expect(clippy::large_enum_variant, reason = "nearly all events are packets")]
pub enum MessengerEvent {
    Received {
        from: Peer,
        packet: Packet,
    },
    /// A session can be used in both directions. Packets to an address need not wait for it.
    SessionOpened(Peer),
    /// The last event of a session that was opened.
    SessionClosed {
        session: SessionId,
        peer: Option<EntityName>,
    },
    /// Nobody usable at `address`; what was queued for it is dropped. `refused`: it is certain that
    /// the addressed entity does not listen there now. `rejected`: the two ends do not accept each
    /// other's certificates. Sending again dials again, not too often.
    ConnectFailed {
        address: Address,
        refused: bool,
        rejected: bool,
        reason: String,
    },
}

/// Why a messenger could not start.
#[derive(Debug, thiserror::Error)]
pub enum BindError {
    #[error("{}", socket_error(address, source))]
    Socket { address: SocketAddr, source: std::io::Error },
    #[error("the credentials of {entity} cannot be used: {reason}")]
    Credentials { entity: EntityName, reason: String },
}

/// An invalid setting is reported as such an error too, and its text needs no address.
fn socket_error(address: &SocketAddr, source: &std::io::Error) -> String {
    match (source.kind(), source.raw_os_error()) {
        (std::io::ErrorKind::InvalidInput, None) => source.to_string(),
        _ => format!("cannot listen on {address}: {source}"),
    }
}

/// Whom a dialed session is for, without the address it was dialed at.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
enum Route {
    Osd(OsdId),
    /// The lanes that take the cluster network.
    Replica(OsdId),
    Mds(String),
    Mon(String),
    AnyMon,
}

/// See the module's documentation. Dropping it closes every session at once.
pub struct Messenger {
    inner: Rc<Inner>,
}

struct Inner {
    config: MessengerConfig,
    endpoint: quinn::Endpoint,
    cluster_endpoint: RefCell<Option<quinn::Endpoint>>,
    tunneled: RefCell<transport::Tunneled>,
    source_ports: RefCell<source_port::SourcePorts>,
    quic: RefCell<Quic>,
    socket_buffer_bytes: usize,
    renewal: renewal::Renewal,
    inbox: Inbox,
    bulk: bulk::Bulk,
    probes: probe::Probes,
    relays: RefCell<relay::Relays>,
    relay_starts: Rc<Budget>,
    /// What peers that connected here have not read, what of them has begun to arrive, and their
    /// sessions.
    unread: Rc<Budget>,
    begun: Rc<Budget>,
    accepted: Rc<Budget>,
    counters: Counters,
    log: LogLimit,
    sessions: RefCell<BTreeMap<SessionId, Rc<Session>>>,
    routes: RefCell<BTreeMap<Route, SessionId>>,
    session_last: Cell<u64>,
    monitors: RefCell<Vec<MonAddress>>,
    /// The monitor AnyMon last had, or tries next.
    monitor_at: Cell<usize>,
    following: RefCell<follow::Following>,
    backoff: RefCell<dial::Backoff>,
    handshakes: Cell<usize>,
    /// Those under way, by host.
    shaking: RefCell<Shares<IpAddr>>,
    stopping: Cell<bool>,
}

impl Messenger {
    /// Opens the endpoint. Must run inside a `LocalSet` of a `current_thread` runtime.
    pub fn bind(config: MessengerConfig) -> Result<Messenger, BindError> {
        let invalid = |source| BindError::Socket { address: config.bind_address(), source };
        let mode = bulk::Mode::from_env().map_err(invalid)?;
        let is_local_enabled: bool = bulk::is_local_enabled().map_err(invalid)?;
        let messenger: Messenger = Messenger::bind_with(config, mode)?;
        if is_local_enabled {
            messenger.inner.enable_local_sockets();
        }
        Ok(messenger)
    }

    fn bind_with(config: MessengerConfig, mode: bulk::Mode) -> Result<Messenger, BindError> {
        let config = MessengerConfig { credentials: config.credentials.current(), ..config };
        let (socket, buffer_bytes) = socket::bind(&config)?;
        let quic = Quic::new(&config, buffer_bytes).map_err(|reason| BindError::Credentials {
            entity: config.credentials.entity.clone(),
            reason,
        })?;
        let address = socket.local_addr().unwrap_or_else(|_| config.bind_address());
        let server = config.listen.map(|_| (*quic.server_far).clone());
        let runtime = std::sync::Arc::new(udp::Reactor::default());
        let endpoint = quinn::Endpoint::new(quic.endpoint.clone(), server, socket, runtime)
            .map_err(|source| BindError::Socket { address, source })?;
        let monitors = config.credentials.current_monitors();
        // Clients spread over the monitors; which one is nobody's business but theirs.
        let monitor_at = std::process::id() as usize ^ address.port() as usize;
        let inner = Rc::new(Inner {
            inbox: Inbox::new(config.inbox_bytes_max),
            bulk: bulk::Bulk::new(mode),
            probes: probe::Probes::default(),
            relays: RefCell::default(),
            relay_starts: Budget::new(relay::STARTS_MAX),
            unread: Budget::new(config.unread_bytes_max),
            begun: Budget::new(config.begun_bytes_max),
            accepted: Budget::new(config.sessions_max),
            endpoint,
            cluster_endpoint: RefCell::default(),
            tunneled: RefCell::default(),
            source_ports: RefCell::default(),
            quic: RefCell::new(quic),
            socket_buffer_bytes: buffer_bytes,
            renewal: renewal::Renewal::new(&config.credentials),
            counters: Counters::default(),
            log: LogLimit::default(),
            sessions: RefCell::default(),
            routes: RefCell::default(),
            session_last: Cell::new(0),
            monitors: RefCell::new(monitors),
            monitor_at: Cell::new(monitor_at),
            following: RefCell::default(),
            backoff: RefCell::default(),
            handshakes: Cell::new(0),
            shaking: RefCell::new(Shares::new(config.handshakes_max as u64)),
            stopping: Cell::new(false),
            config,
        });
        if inner.config.listen.is_some() {
            tokio::task::spawn_local(accept::run(inner.clone(), inner.endpoint.clone()));
            inner.listen_for_bulk(address);
        }
        if inner.config.is_osd() {
            tokio::task::spawn_local(probe::run(Rc::downgrade(&inner)));
        }
        tokio::task::spawn_local(watch::run(Rc::downgrade(&inner)));
        tokio::task::spawn_local(renewal::run(Rc::downgrade(&inner)));
        Ok(Messenger { inner })
    }

    /// Where the endpoint is bound; with port 0 in the configuration this says which one it got.
    pub fn local_addr(&self) -> SocketAddr {
        self.inner.endpoint.local_addr().unwrap_or_else(|_| self.inner.config.bind_address())
    }

    /// Who this end is.
    pub fn credentials(&self) -> &Credentials {
        &self.inner.config.credentials
    }

    /// Queues a packet and returns. A packet to a session that is no more is dropped silently.
    pub fn send(&self, to: Address, packet: Packet) {
        self.send_borrowed(&to, &packet);
    }

    /// Like [`Messenger::send`], without moving the packet.
    #[doc(hidden)]
    pub fn send_borrowed(&self, to: &Address, packet: &Packet) {
        if !self.inner.stopping.get() {
            self.inner.send(to, packet);
        }
    }

    /// The next event, if one is there.
    pub fn try_event(&self) -> Option<MessengerEvent> {
        self.try_boxed_event().map(|event| *event)
    }

    /// Waits for the next event. Safe to cancel.
    pub async fn next_event(&self) -> MessengerEvent {
        *std::future::poll_fn(|cx| self.poll_boxed_event(cx)).await
    }

    /// Like [`Messenger::try_event`], without moving the event.
    #[doc(hidden)]
    pub fn try_boxed_event(&self) -> Option<Box<MessengerEvent>> {
        self.inner.next_event()
    }

    /// Like [`Messenger::next_event`], without moving the event.
    #[doc(hidden)]
    pub fn poll_boxed_event(&self, cx: &mut Context<'_>) -> Poll<Box<MessengerEvent>> {
        let Some(event) = self.inner.next_event() else {
            self.inner.inbox.wake_on_event(cx);
            return Poll::Pending;
        };
        Poll::Ready(event)
    }

    /// The monitors `AnyMon` may choose from, name and address. An existing session stays.
    pub fn set_monitors(&self, monitors: Vec<(String, String)>) {
        *self.inner.monitors.borrow_mut() =
            monitors.into_iter().map(|(name, address)| MonAddress { name, address }).collect();
    }

    /// Ends a session. What is queued for it is lost; a `SessionClosed` follows.
    pub fn close_session(&self, id: SessionId) {
        let session = self.inner.sessions.borrow().get(&id).cloned();
        if let Some(session) = session {
            self.inner.forget_route(&session);
            session.end(explain::CODE_NORMAL, "closed");
        }
    }

    /// The counters as of now. It looks at every session.
    pub fn stats(&self) -> MessengerStats {
        self.inner.stats()
    }

    /// The size of all frames that have arrived.
    pub fn bytes_received(&self) -> u64 {
        self.inner.counters.bytes_received.get()
    }

    /// Sends what is queued, tells every peer, and closes the endpoint. Takes about a second at
    /// most.
    pub async fn shutdown(&self) {
        self.finish_renewal().await;
        self.inner.stopping.set(true);
        let sessions: Vec<Rc<Session>> = self.inner.sessions.borrow().values().cloned().collect();
        let deadline = Instant::now() + FLUSH_TIMEOUT;
        for session in &sessions {
            session.finish_lanes();
        }
        for session in &sessions {
            let _ = tokio::time::timeout_at(deadline, session.flushed()).await;
        }
        self.inner.end_all();
        let endpoints = self.inner.endpoints();
        let idle = futures_util::future::join_all(endpoints.iter().map(quinn::Endpoint::wait_idle));
        let _ = timeout(DRAIN_TIMEOUT, idle).await;
    }
}

impl Drop for Messenger {
    fn drop(&mut self) {
        self.inner.stopping.set(true);
        self.inner.end_all();
    }
}

impl Inner {
    fn send(self: &Rc<Inner>, to: &Address, packet: &Packet) {
        let (route, address): (Route, &str) = match to {
            Address::Session(id) => {
                let session = self.sessions.borrow().get(id).cloned();
                if let Some(session) = session {
                    self.enqueue(&session, packet);
                }
                return;
            }
            Address::Osd { id, address }
                if self.cluster_endpoint.borrow().is_some()
                    && matches!(packet.lane(), Lane::Replication | Lane::Recovery) =>
            {
                (Route::Replica(*id), address)
            }
            Address::Osd { id, address } => (Route::Osd(*id), address),
            Address::Mds { name, address } => (Route::Mds(name.clone()), address),
            Address::Mon { name, address } => (Route::Mon(name.clone()), address),
            Address::AnyMon => (Route::AnyMon, ""),
        };
        self.enqueue(&self.session_for(route, address), packet);
    }

    /// The session for a route. It is dialed if there is none with this address.
    #[inline]
    fn session_for(self: &Rc<Inner>, route: Route, address: &str) -> Rc<Session> {
        let known = self.routes.borrow().get(&route).copied();
        let known = known.and_then(|id| self.sessions.borrow().get(&id).cloned());
        match known {
            Some(session) if session.address() == address => session,
            other => {
                if let Some(stale) = other {
                    self.forget_route(&stale);
                    stale.end(explain::CODE_NORMAL, "the peer's address changed");
                }
                let session = self.new_session(Some((route.clone(), address.into())));
                self.routes.borrow_mut().insert(route, session.id);
                tokio::task::spawn_local(dial::run(self.clone(), session.clone()));
                session
            }
        }
    }

    fn enqueue(self: &Rc<Inner>, session: &Rc<Session>, packet: &Packet) {
        let lane = packet.lane();
        match session.queue(lane, packet) {
            Ok(true) => {}
            Ok(false) => return,
            Err(error) => return self.too_large(session, packet, &error),
        }
        self.counters.frames_sent.add(1);
        if session.queued_bytes() > self.config.send_queue_bytes_max || session.is_over_its_share()
        {
            let peer = session.describe();
            self.log
                .warn(|| format!("{peer} does not read what is sent to it: closing the session"));
            self.forget_route(session);
            session.end(explain::CODE_OVERLOADED, "the send queue is full");
        } else {
            session.start_writer(self, lane);
            bulk::note(self, session, lane, packet.data.bytes.len());
        }
    }

    /// Whoever makes a packet that nobody would take has a fault; whoever waits for it is told, and
    /// the session goes on.
    fn too_large(self: &Rc<Inner>, session: &Rc<Session>, packet: &Packet, error: &FrameError) {
        let name = packet.message.name();
        self.log.warn(|| format!("{name} for {} is not sent: {error}", session.describe()));
        if packet.request == RequestId::default() || matches!(packet.message, Message::Refused(_)) {
            return;
        }
        let message =
            format!("the answer is too large to be sent ({error}): request less at a time");
        let refused = Refused {
            code: ErrorCode::TooLarge as i32,
            message,
            kind: packet.message.kind().into(),
        };
        self.enqueue(session, &Packet::new(packet.epoch, refused).request(packet.request));
    }

    fn new_session(&self, target: Option<(Route, String)>) -> Rc<Session> {
        self.session_last.set(self.session_last.get() + 1);
        let session = Rc::new(Session::new(SessionId(self.session_last.get()), target));
        self.sessions.borrow_mut().insert(session.id, session.clone());
        session
    }

    /// From here on, packets to the session's target get a new session.
    fn forget_route(&self, session: &Session) {
        if let Some(route) = session.route() {
            let mut routes = self.routes.borrow_mut();
            if routes.get(route) == Some(&session.id) {
                routes.remove(route);
            }
        }
    }

    fn forget(&self, session: &Session) {
        self.forget_route(session);
        self.sessions.borrow_mut().remove(&session.id);
    }

    fn end_all(&self) {
        self.bulk.stop_listening();
        let sessions: Vec<Rc<Session>> = self.sessions.borrow().values().cloned().collect();
        for session in sessions {
            session.end(explain::CODE_SHUTDOWN, "shutting down");
        }
        for endpoint in self.endpoints() {
            endpoint.close(explain::CODE_SHUTDOWN.into(), b"shutting down");
        }
    }
}

#[cfg(test)]
mod tests;
