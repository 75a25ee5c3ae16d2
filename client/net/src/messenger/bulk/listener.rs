//! The TCP port and the Unix socket of an OSD or a metadata server. They pass each authenticated bulk
//! connection to the handshake that expects it. The port also accepts tunnels.

use super::Mode;
use super::handshake::{self, Connected, Secret};
use super::local::LocalAddress;
use super::socket;
use crate::messenger::budget::Budget;
use crate::messenger::{Inner, TUNNEL_BYTE, relay, tunnel};
use nacre_types::EntityKind;
use std::hash::{BuildHasher as _, RandomState};
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::rc::{Rc, Weak};
use std::time::Duration;
use tokio::io::AsyncReadExt as _;
use tokio::net::{TcpListener, TcpStream, UnixListener};
use tokio::time::{sleep, timeout};

/// Handshakes at a time. One host or local user gets at most half. Further connections are closed.
const HANDSHAKES_MAX: usize = 128;
/// The pause after `accept` has failed, for example for lack of file descriptors.
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);

impl Inner {
    /// Listens at a second address, on the port that peers are offered.
    pub fn listen_also(self: &Rc<Inner>, ip: IpAddr) {
        if let Some(port) = self.bulk.port.get() {
            self.listen_at(SocketAddr::new(ip, port));
        }
    }

    fn listen_at(self: &Rc<Inner>, address: SocketAddr) {
        match bind(address) {
            Ok((_, listener)) => self.serve_listener(listener),
            Err(error) => {
                tracing::warn!("cannot listen on TCP {address}, so peers need UDP: {error}")
            }
        }
    }

    fn serve_listener(self: &Rc<Inner>, listener: TcpListener) {
        let task = tokio::task::spawn_local(run(Rc::downgrade(self), listener));
        self.bulk.listeners.borrow_mut().push(task.abort_handle());
    }

    /// Lets this end use Unix sockets, and a daemon that has a TCP port listen on one.
    pub fn enable_local_sockets(self: &Rc<Inner>) {
        self.bulk.is_local_enabled.set(true);
        match self.bulk.port.get().map(|_| LocalAddress::listen()) {
            Some(Ok((address, listener))) => {
                self.bulk.local_address.set(address);
                let task = tokio::task::spawn_local(run_local(Rc::downgrade(self), listener));
                self.bulk.listeners.borrow_mut().push(task.abort_handle());
            }
            Some(Err(error)) => tracing::info!("no Unix socket, so local peers use TCP: {error}"),
            None => {}
        }
    }

    /// Starts the listener of a daemon whose UDP socket is bound to `address`.
    pub fn listen_for_bulk(self: &Rc<Inner>, mut address: SocketAddr) {
        let kind = self.config.credentials.entity.kind();
        match self.bulk.mode {
            _ if !matches!(kind, EntityKind::Osd | EntityKind::Mds) => return,
            Mode::Off => return,
            Mode::AnyPort => address.set_port(0),
            Mode::On => {}
        }
        // Peers learn the port over QUIC, so any port works unless a firewall blocks it.
        let bound = bind(address).or_else(|error| {
            let mut any_port = address;
            any_port.set_port(0);
            let (port, listener) = bind(any_port)?;
            tracing::warn!("cannot listen on TCP {address}: {error}. Using port {port} instead, so peers need UDP");
            io::Result::Ok((port, listener))
        });
        match bound {
            Ok((port, listener)) => {
                self.serve_listener(listener);
                self.bulk.port.set(Some(port));
            }
            Err(error) => tracing::warn!(
                "cannot listen on TCP {address}: {error}. Requests use QUIC, which needs more CPU, \
                 until this daemon restarts"
            ),
        }
    }
}

fn bind(address: SocketAddr) -> io::Result<(u16, TcpListener)> {
    let socket = socket::tcp_socket(address)?;
    // The interface of a cluster network may be down.
    let _ = rustix::net::sockopt::set_ip_freebind(&socket, true);
    socket.bind(address)?;
    Ok((socket.local_addr()?.port(), socket.listen(HANDSHAKES_MAX as u32)?))
}

/// Peers that have not authenticated must not take the descriptors that the store needs.
fn handshake_budget() -> Rc<Budget> {
    Budget::new(HANDSHAKES_MAX.min(socket::descriptors_max() / 8))
}

async fn run(inner: Weak<Inner>, listener: TcpListener) {
    let (handshakes, hosts) = (handshake_budget(), RandomState::new());
    loop {
        let Ok((stream, from)) = listener.accept().await else {
            sleep(ACCEPT_PAUSE).await;
            continue;
        };
        spawn_handshake(&handshakes, hosts.hash_one(from.ip()), admit(inner.clone(), stream));
    }
}

async fn run_local(inner: Weak<Inner>, listener: UnixListener) {
    let handshakes = handshake_budget();
    loop {
        let Ok((mut stream, _)) = listener.accept().await else {
            sleep(ACCEPT_PAUSE).await;
            continue;
        };
        let (inner, user) = (inner.clone(), stream.peer_cred().map_or(0, |peer| peer.uid()));
        spawn_handshake(&handshakes, user.into(), async move {
            let mut token = Secret::default();
            stream.read_exact(&mut token).await?;
            pass(&inner, token, Connected::Local(stream))
        });
    }
}

fn spawn_handshake(
    handshakes: &Rc<Budget>,
    who: u64,
    steps: impl Future<Output = io::Result<()>> + 'static,
) {
    let Some(place) = handshakes.take(who, 1) else { return };
    tokio::task::spawn_local(async move {
        let admitted = timeout(handshake::TIMEOUT, steps).await;
        if let Err(error) = admitted.unwrap_or_else(|elapsed| Err(elapsed.into())) {
            tracing::debug!("rejected a bulk connection: {error}");
        }
        drop(place);
    });
}

async fn admit(inner: Weak<Inner>, stream: TcpStream) -> io::Result<()> {
    let mut first = [0];
    stream.peek(&mut first).await?;
    let (acceptor, mut stream) = {
        let inner = inner.upgrade().ok_or(io::ErrorKind::NotConnected)?;
        if first == [TUNNEL_BYTE] {
            tokio::task::spawn_local(tunnel::serve(inner, stream));
            return Ok(());
        }
        // No cryptography is spent on a connection that no session expects.
        if inner.bulk.offers.borrow().values().all(|offer| offer.is_closed()) {
            return Ok(());
        }
        (inner.quic.borrow().bulk_acceptor.clone(), socket::prepare(stream)?)
    };
    let mut token = Secret::default();
    if first == [relay::RELAY_BYTE] {
        stream.read_u8().await?;
        stream.read_exact(&mut token).await?;
        return pass(&inner, token, Connected::Relay(stream));
    }
    let mut tls = acceptor.accept(stream).await?;
    tls.read_exact(&mut token).await?;
    pass(&inner, token, Connected::Tls(Box::new(tls.into())))
}

fn pass(inner: &Weak<Inner>, token: Secret, connected: Connected) -> io::Result<()> {
    let offer = inner.upgrade().and_then(|inner| inner.bulk.offers.borrow_mut().remove(&token));
    let passed = offer.and_then(|offer| offer.send(connected).ok());
    passed.ok_or_else(|| io::Error::other("its token is unknown or has expired"))
}
