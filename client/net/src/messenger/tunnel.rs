//! Sessions over TCP, where UDP is blocked.
//!
//! A tunnel is a TCP connection to the daemon's port that carries the datagrams of one QUIC
//! connection. So it has the same TLS handshake, lanes and limits, and busy lanes still take bulk
//! connections.

mod socket;

use super::bulk::{self, Mode};
use super::config::endpoint_config;
use super::{Inner, Messenger, accept, explain};
use quinn::{Endpoint, ServerConfig, TokioRuntime};
use rustix::process::{Resource, getrlimit};
use std::io;
use std::net::SocketAddr;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;
use tokio::sync::mpsc;
use tokio::time::{sleep, timeout};

/// The first byte of a tunnel. Neither TLS nor HTTP starts with it.
pub const TUNNEL_BYTE: u8 = 0xf1;
/// A dialer sends its first datagram at once.
const FIRST_DATAGRAM_TIMEOUT: Duration = Duration::from_secs(2);
/// The datagrams before the end of a tunnel may say why it ends.
const LAST_WORDS: Duration = Duration::from_millis(20);
/// Tunnels that another thread has accepted and that wait for this one.
const BACKLOG: usize = 128;

/// Returns the endpoint, and the task that closes it with its TCP connection. That must start once
/// the endpoint has its QUIC connection.
fn open(
    inner: &Inner,
    (stream, peer): (TcpStream, SocketAddr),
    server: Option<ServerConfig>,
) -> io::Result<(Endpoint, impl Future<Output = ()> + use<>)> {
    let (socket, config) =
        (socket::Socket::new(stream, peer)?, endpoint_config(&inner.config, None));
    let runtime = Arc::new(TokioRuntime);
    let endpoint = Endpoint::new_with_abstract_socket(config, server, socket.clone(), runtime)?;
    let own = endpoint.clone();
    let closing = async move {
        tokio::select! {
            () = own.wait_idle() => {}
            () = socket.drain() => {}
            () = socket.ended.notified() => sleep(LAST_WORDS).await,
        }
        own.close(explain::CODE_GONE.into(), b"the TCP connection has ended");
    };
    Ok((endpoint, closing))
}

/// The caller must start its QUIC connection before it yields.
pub(super) async fn dial(
    inner: &Inner,
    from: &Endpoint,
    target: SocketAddr,
) -> io::Result<Endpoint> {
    if inner.bulk.mode == Mode::Off {
        return Err(io::ErrorKind::Unsupported.into());
    }
    let mut stream = bulk::connect_tcp(from.local_addr()?, target).await?;
    stream.write_u8(TUNNEL_BYTE).await?;
    let peer: SocketAddr = stream.peer_addr()?;
    start(inner, stream, peer)
}

/// Like [`dial`], on a connection whose first byte `target` has been sent, perhaps by a relay.
pub(super) fn start(inner: &Inner, stream: TcpStream, target: SocketAddr) -> io::Result<Endpoint> {
    let (endpoint, closing) = open(inner, (stream, target), None)?;
    inner.source_ports.borrow_mut().keep(&endpoint);
    tokio::task::spawn_local(closing);
    Ok(endpoint)
}

/// Serves a connection whose first byte, still unread, is [`TUNNEL_BYTE`].
pub(super) async fn serve(inner: Rc<Inner>, mut stream: TcpStream) -> io::Result<()> {
    let (host, descriptors) = (stream.peer_addr()?.ip(), getrlimit(Resource::Nofile).current);
    if inner.source_ports.borrow().count() as u64 >= descriptors.unwrap_or(u64::MAX) / 2 {
        inner
            .log
            .warn(|| format!("rejected a TCP session from {host}: raise the limit of open files"));
        return Ok(());
    }
    stream.read_u8().await?;
    let mut server = (*inner.quic.borrow().server_far).clone();
    server.max_incoming(1).incoming_buffer_size_total(64 << 10);
    let peer: SocketAddr = stream.peer_addr()?;
    let (endpoint, closing) = open(&inner, (stream, peer), Some(server))?;
    if !inner.shaking.borrow_mut().take(&host, 1) {
        return Ok(());
    }
    let incoming = timeout(FIRST_DATAGRAM_TIMEOUT, endpoint.accept()).await;
    inner.shaking.borrow_mut().give_back(&host, 1);
    endpoint.set_server_config(None);
    if let Some(incoming) = incoming? {
        accept::admit(&inner, incoming, true);
        inner.source_ports.borrow_mut().keep(&endpoint);
        tokio::task::spawn_local(closing);
    }
    Ok(())
}

impl Messenger {
    /// For a monitor, whose TCP port another thread serves: where to send the connections that
    /// start with [`TUNNEL_BYTE`]. That byte must be unread.
    pub fn tunnel_queue(&self) -> mpsc::Sender<std::net::TcpStream> {
        let ((sender, mut streams), inner) = (mpsc::channel(BACKLOG), Rc::downgrade(&self.inner));
        tokio::task::spawn_local(async move {
            while let Some(stream) = streams.recv().await {
                let inner = inner.upgrade().filter(|inner| inner.bulk.mode != Mode::Off);
                if let (Some(inner), Ok(stream)) = (inner, TcpStream::from_std(stream)) {
                    tokio::task::spawn_local(serve(inner, stream));
                }
            }
        });
        sender
    }
}
