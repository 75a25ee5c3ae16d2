//! An OSD's TCP port. It passes each authenticated connection to the handshake that expects it.

use super::Mode;
use super::handshake::{self, Secret};
use super::link;
use crate::messenger::Inner;
use crate::messenger::budget::Budget;
use nacre_types::EntityKind;
use std::hash::{BuildHasher as _, RandomState};
use std::io;
use std::net::SocketAddr;
use std::rc::{Rc, Weak};
use std::time::Duration;
use tokio::io::AsyncReadExt as _;
use tokio::net::{TcpListener, TcpStream};
use tokio::time::{sleep, timeout};
use tokio_rustls::TlsAcceptor;

/// TLS handshakes at a time. One host gets at most half. Further connections are closed.
const HANDSHAKES_MAX: usize = 128;
/// The pause after `accept` has failed, for example for lack of file descriptors.
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);

impl Inner {
    /// Starts the listener of an OSD whose UDP socket is bound to `address`.
    pub fn listen_for_bulk(self: &Rc<Inner>, mut address: SocketAddr) {
        match self.bulk.mode {
            _ if self.config.credentials.entity.kind() != EntityKind::Osd => return,
            Mode::Off => return,
            Mode::AnyPort => address.set_port(0),
            Mode::On => {}
        }
        // Peers learn the port over QUIC, so any port works unless a firewall blocks it.
        let bound = bind(address).or_else(|error| {
            let mut any_port = address;
            any_port.set_port(0);
            let (port, listener) = bind(any_port)?;
            tracing::info!("cannot listen on TCP {address}: {error}. Using port {port} instead");
            io::Result::Ok((port, listener))
        });
        match bound {
            Ok((port, listener)) => {
                let task = tokio::task::spawn_local(run(Rc::downgrade(self), listener));
                self.bulk.listener.set(Some(task.abort_handle()));
                self.bulk.port.set(Some(port));
            }
            Err(error) => tracing::warn!(
                "cannot listen on TCP {address}: {error}. Large transfers use QUIC, which needs \
                 more CPU, until this OSD restarts"
            ),
        }
    }
}

fn bind(address: SocketAddr) -> io::Result<(u16, TcpListener)> {
    let socket = link::socket(address)?;
    socket.bind(address)?;
    Ok((socket.local_addr()?.port(), socket.listen(HANDSHAKES_MAX as u32)?))
}

async fn run(inner: Weak<Inner>, listener: TcpListener) {
    let (handshakes, hosts) = (Budget::new(HANDSHAKES_MAX), RandomState::new());
    loop {
        let Ok((stream, from)) = listener.accept().await else {
            sleep(ACCEPT_PAUSE).await;
            continue;
        };
        let Some(inner) = inner.upgrade() else { return };
        // No cryptography is spent on a connection that no session expects.
        if inner.bulk.offers.borrow().values().all(|offer| offer.is_closed()) {
            continue;
        }
        let Some(place) = handshakes.take(hosts.hash_one(from.ip()), 1) else { continue };
        let acceptor = inner.quic.borrow().bulk_acceptor.clone();
        let inner = Rc::downgrade(&inner);
        tokio::task::spawn_local(async move {
            let admitted = timeout(handshake::TIMEOUT, admit(inner, acceptor, stream)).await;
            if let Err(error) = admitted.unwrap_or_else(|elapsed| Err(elapsed.into())) {
                tracing::debug!("rejected a TCP connection from {from}: {error}");
            }
            drop(place);
        });
    }
}

async fn admit(inner: Weak<Inner>, acceptor: TlsAcceptor, stream: TcpStream) -> io::Result<()> {
    let stream = link::prepare(stream, &inner.upgrade().ok_or(io::ErrorKind::NotConnected)?.bulk)?;
    let mut tls = acceptor.accept(stream).await?;
    let mut token = Secret::default();
    tls.read_exact(&mut token).await?;
    let offer = inner.upgrade().and_then(|inner| inner.bulk.offers.borrow_mut().remove(&token));
    let passed = offer.and_then(|offer| offer.send(tls.into()).ok());
    passed.ok_or_else(|| io::Error::other("its token is unknown or has expired"))
}
