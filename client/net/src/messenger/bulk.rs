//! Bulk connections: a busy lane to an OSD or a metadata server moves from QUIC to TCP with TLS 1.3,
//! or to a Unix socket on the same host.
//!
//! The kernel segments and acknowledges TCP, which costs much less CPU than QUIC, for small requests
//! too. A bulk connection serves one lane of one session in both directions, so a reply carries the
//! ACK of its request. The session's dialer opens it in the background ([`handshake`]), and QUIC
//! carries everything until then. If it fails, the session ends, so that its users resend, and the
//! dialer uses only QUIC with that address for a while. [`nacre_wire::bulk`] describes how order is
//! kept.

mod handshake;
mod keeper;
mod link;
mod listener;
mod local;
mod mode;
mod records;
mod sender;
mod socket;

pub(super) use handshake::{Connected, Secret};
pub(super) use link::Link;
pub(super) use mode::{Mode, is_local_enabled};
pub(super) use sender::Sender;
pub(super) use socket::{connect_tcp, prepare};

use super::budget::Budget;
use super::dial::Backoff;
use super::session::Session;
use super::{Inner, Route, explain, watch};
use nacre_wire::Lane;
use quinn::{Connection, ConnectionError};
use std::cell::{Cell, RefCell};
use std::collections::HashMap;
use std::io;
use std::rc::Rc;
use std::time::Duration;
use tokio::sync::oneshot;
use tokio::task::AbortHandle;
use tokio::time::{Instant, timeout};

/// A lane is busy with one payload of this size, or with so many recent frames. Below that, a
/// handshake costs more than it saves.
const BUSY_BYTES: usize = 64 << 10;
const BUSY_FRAMES: u32 = 64;
/// Bulk connections of a process. One entity gets at most half. Further lanes stay on QUIC.
const CONNECTIONS_MAX: usize = 1024;
/// The pause after a failure doubles up to this.
const PAUSE_MAX: Duration = Duration::from_secs(3600);
/// How long a failure waits for each sign that the peer has left, in which case TCP is not at fault.
const GRACE: Duration = Duration::from_millis(100);

/// What the bulk connections of one messenger share.
pub(super) struct Bulk {
    pub mode: Mode,
    /// The TCP port that is offered to peers. `None` without a listener.
    pub port: Cell<Option<u16>>,
    pub is_local_enabled: Cell<bool>,
    local_address: Cell<local::LocalAddress>,
    /// A connection is closed when its lane has not been busy for a period. A failed one is not
    /// opened again for at least one.
    pub period: Cell<Duration>,
    pub places: Rc<Budget>,
    listeners: RefCell<Vec<AbortHandle>>,
    /// Handshakes that wait for a connection, by their token. Each has one of `places`.
    offers: RefCell<HashMap<handshake::Secret, oneshot::Sender<handshake::Connected>>>,
    paused: RefCell<Backoff>,
}

impl Bulk {
    pub fn new(mode: Mode) -> Bulk {
        Bulk {
            mode,
            port: Cell::new(None),
            period: Cell::new(Duration::from_secs(60)),
            places: Budget::new(CONNECTIONS_MAX),
            is_local_enabled: Cell::new(false),
            local_address: Cell::default(),
            listeners: RefCell::default(),
            offers: RefCell::default(),
            paused: RefCell::default(),
        }
    }

    #[cfg(test)]
    pub fn pretend_other_namespace(&self) {
        self.local_address.update(|address| local::LocalAddress { namespace: [1; 32], ..address });
    }

    pub fn stop_listening(&self) {
        for listener in self.listeners.take() {
            listener.abort();
        }
    }

    /// Notes why a session's QUIC connection ended.
    pub fn on_closed(&self, session: &Session, error: &ConnectionError) {
        if let ConnectionError::ApplicationClosed(close) = error
            && close.error_code == explain::CODE_BULK.into()
        {
            self.pause(session);
        }
    }

    /// Whether no bulk connection is opened to `address` now, because one has failed.
    pub fn is_paused(&self, address: &str) -> bool {
        self.paused.borrow().not_before(address).is_some_and(|until| Instant::now() < until)
    }

    fn pause(&self, session: &Session) {
        let address = session.address();
        if session.route().is_none() || self.is_paused(address) {
            return;
        }
        let mut paused = self.paused.borrow_mut();
        if paused.not_before(address).is_some_and(|until| until.elapsed() > PAUSE_MAX) {
            paused.succeeded(address);
        }
        paused.failed(address, self.period.get(), PAUSE_MAX);
    }
}

/// The bulk connection of one lane of a session, and the traffic that decides about it.
#[derive(Default)]
pub(super) struct Slot {
    link: RefCell<Option<Rc<Link>>>,
    /// Recent frames in both directions.
    frames: Cell<u32>,
    was_busy: Cell<bool>,
    /// A task opens or keeps the connection, or pauses after a failure.
    is_dialed: Cell<bool>,
}

impl Slot {
    /// Call it twice a second. A lane then stays busy with 16 frames a second.
    pub fn forget_frames(&self) {
        self.frames.update(|frames| frames.min(2 * BUSY_FRAMES) * 7 / 8);
    }

    pub fn is_open(&self) -> bool {
        self.link.borrow().is_some()
    }

    pub fn link(&self) -> Option<Rc<Link>> {
        self.link.borrow().clone()
    }
}

/// Counts a frame that is sent or received, and opens a connection if its lane is busy.
pub(super) fn note(inner: &Rc<Inner>, session: &Rc<Session>, lane: Lane, payload_bytes: usize) {
    let slot: &Slot = &session.bulk[lane.index()];
    slot.frames.update(|frames| frames.saturating_add(1));
    if payload_bytes < BUSY_BYTES && slot.frames.get() < BUSY_FRAMES {
        return;
    }
    slot.was_busy.set(true);
    if !slot.is_dialed.get()
        && lane != Lane::Control
        && session.route().is_some()
        && let Some(owner) = Owner::new(inner, session)
    {
        slot.is_dialed.set(true);
        tokio::task::spawn_local(owner.open(lane));
    }
}

/// A session that may have bulk connections.
#[derive(Clone)]
pub(super) struct Owner {
    inner: Rc<Inner>,
    session: Rc<Session>,
    connection: Connection,
}

impl Owner {
    /// `None` if this end uses only QUIC for the session.
    pub fn new(inner: &Rc<Inner>, session: &Rc<Session>) -> Option<Owner> {
        let is_enabled = match session.route() {
            Some(Route::Mon(_) | Route::AnyMon) => false,
            Some(_) => inner.bulk.mode != Mode::Off,
            None => inner.bulk.port.get().is_some() || inner.cluster_endpoint.borrow().is_some(),
        };
        let connection = is_enabled.then(|| session.connection())??;
        Some(Owner { inner: inner.clone(), session: session.clone(), connection })
    }

    pub fn is_dialer(&self) -> bool {
        self.session.route().is_some()
    }

    fn slot(&self, lane: Lane) -> &Slot {
        &self.session.bulk[lane.index()]
    }

    /// Accepts the dialer's requests for bulk connections until the session ends.
    ///
    /// Granting bidirectional streams is how an endpoint announces support. Release 0.1.0 grants
    /// none and opens none, so it never sees a request.
    pub async fn serve(self) {
        self.connection.set_max_concurrent_bi_streams((Lane::ALL.len() as u32).into());
        while let Ok(control) = self.connection.accept_bi().await {
            tokio::task::spawn_local(self.clone().accept(control));
        }
    }

    /// Returns `None` for an error of a bulk connection, which ends the session.
    pub async fn checked<T>(&self, result: io::Result<T>) -> Option<T> {
        match result {
            Ok(value) => Some(value),
            Err(error) => Box::pin(self.while_open(self.fail(error))).await.and(None),
        }
    }

    async fn fail(&self, error: io::Error) {
        let Owner { inner, session, connection } = self;
        tokio::time::sleep(GRACE).await;
        let is_gone = !session.is_tunnel.get()
            && timeout(GRACE, watch::port_closed(connection.remote_address())).await.is_ok();
        if is_gone {
            session.refused.set(true);
            return session.end(explain::CODE_GONE, "the port is closed");
        }
        if session.heard.get().1 >= watch::SILENT_LOOKS {
            // QUIC is silent too, so TCP is not to blame.
            return session.end(explain::CODE_NORMAL, "the peer is silent");
        }
        let reason = format!("the bulk connection failed: {error}");
        inner.log.warn(|| format!("{}: {reason}: reconnecting with QUIC only", session.describe()));
        inner.bulk.pause(session);
        session.end(explain::CODE_BULK, &reason);
    }

    /// Cancels `work` when the session ends.
    async fn while_open<T>(&self, work: impl Future<Output = T>) -> Option<T> {
        tokio::select! {
            biased;
            _ = self.connection.closed() => None,
            value = work => Some(value),
        }
    }
}
