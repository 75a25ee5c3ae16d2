//! Accepts connections and serves them, each within the bounds of [`Config`].

use crate::config::Config;
use crate::front::Front;
use crate::origin::Origin;
use crate::seal::{Seal, SealError};
use crate::shared::{SharedState, Transport};
use crate::socket::{Interim, Socket};
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper_util::rt::{TokioIo, TokioTimer};
use nacre_bucket::Store;
use nacre_gateway::listener::{ACCEPT_RETRY, ListenError, tune_tcp};
use socket2::{Domain, Protocol, SockFilter, SockRef, Type};
use std::convert::Infallible;
use std::net::SocketAddr;
use std::pin::pin;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{Semaphore, watch};
use tokio_rustls::TlsAcceptor;
use tokio_rustls::server::TlsStream;

/// How long requests have to end once the server stops.
const STOP_TIMEOUT: Duration = Duration::from_secs(30);
/// Proxies and load balancers keep an idle connection for up to 600 s, and must close it first.
const IDLE_TIMEOUT: Duration = Duration::from_secs(620);
/// While few connections are left, idle ones make room for new ones within this time.
const CROWDED_IDLE_TIMEOUT: Duration = Duration::from_secs(20);
/// After a stop, handshakes get this long to complete, and open connections to send a last request.
const HANDSHAKE_GRACE: Duration = Duration::from_millis(200);
const REQUEST_GRACE: Duration = Duration::from_secs(2);
/// A socket filter that drops TCP segments with the SYN flag, which is bit 2 of byte 13.
const DROP_SYN: [SockFilter; 4] = [
    SockFilter::new(0x30, 0, 0, 13),
    SockFilter::new(0x45, 0, 1, 2),
    SockFilter::new(0x06, 0, 0, 0),
    SockFilter::new(0x06, 0, 0, u32::MAX),
];
/// What a stranger's unfinished request may hold in memory. The front names smaller excesses.
const HEAD_BYTES_MAX: usize = 32 << 10;
/// What a connection reads at once, and so holds when its client stalls.
const BUFFER_BYTES_MAX: usize = 64 << 10;
/// What the kernel holds of a download that its client does not read.
const UNSENT_BYTES_MAX: u32 = 512 << 10;
/// An object can have about as many headers of metadata.
const HEADERS_MAX: usize = 240;
const BACKLOG: i32 = 1024;
const TLS_HANDSHAKE_RECORD: u8 = 0x16;
const NOT_TLS: &str = "<Error><Code>InvalidRequest</Code><Message>this port serves HTTPS: use an https:// endpoint</Message></Error>";

/// What an address serves.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
#[non_exhaustive]
pub enum Endpoint {
    #[default]
    S3,
    Console,
    Website,
}

/// See the crate's description. Runs on a `LocalSet`.
pub struct Server {
    shared: Rc<Shared>,
    stopping: watch::Sender<bool>,
}

struct Shared {
    front: Front,
    config: Config,
    tls: Option<TlsAcceptor>,
    connections: Arc<Semaphore>,
}

impl Server {
    /// A server of the store's buckets, not listening yet. Reads the pool's seal, or makes it if
    /// there is none.
    pub async fn new(store: Store, config: Config) -> Result<Server, SealError> {
        let state = SharedState::new(&config, None, Transport::default());
        Server::with_state(store, config, state).await
    }

    /// The same, as one of several workers of a gateway.
    pub async fn with_state(
        store: Store,
        config: Config,
        state: Arc<SharedState>,
    ) -> Result<Server, SealError> {
        let seal = Seal::open(store.pool()).await?;
        let tls = state.transport.certificates.as_ref().map(|certificates| certificates.acceptor());
        let front = Front::new(store, seal, &config, state);
        let connections = Arc::new(Semaphore::new(config.connections_max));
        let shared = Rc::new(Shared { front, config, tls, connections });
        Ok(Server { shared, stopping: watch::Sender::new(false) })
    }

    /// Listens, and answers on which address. Several servers may share one: each gets some of the
    /// connections.
    pub fn listen(&self, address: SocketAddr) -> Result<SocketAddr, ListenError> {
        self.listen_as(address, Endpoint::S3)
    }

    /// The same for any kind of endpoint.
    #[inline(never)]
    pub fn listen_as(
        &self,
        address: SocketAddr,
        endpoint: Endpoint,
    ) -> Result<SocketAddr, ListenError> {
        let failed = |source| ListenError::Tcp { address: address.to_string(), source };
        let listener = bind(address).map_err(failed)?;
        let local = listener.local_addr().map_err(failed)?;
        tokio::task::spawn_local(accept(
            self.shared.clone(),
            listener,
            endpoint,
            self.stopping.subscribe(),
        ));
        Ok(local)
    }

    /// Starts the work that requests leave to the background, such as splits of an index.
    #[doc(hidden)]
    pub fn spawn_deferred_work(store: Store) {
        let failed = |error: &nacre_bucket::Error| {
            tracing::debug!("deferred to garbage collection: {error}")
        };
        tokio::task::spawn_local(async move { store.work(&failed).await });
    }

    /// Takes no more requests, and returns when those that are under way have been answered.
    pub async fn stop(&self) {
        self.stopping.send_replace(true);
        // Each listener and connection has a receiver.
        let ended = self.stopping.closed();
        if tokio::time::timeout(STOP_TIMEOUT, ended).await.is_err() {
            tracing::warn!("some requests did not complete within {STOP_TIMEOUT:?} of shutdown");
        }
    }
}

fn bind(address: SocketAddr) -> std::io::Result<TcpListener> {
    let socket =
        socket2::Socket::new(Domain::for_address(address), Type::STREAM, Some(Protocol::TCP))?;
    socket.set_reuse_address(true)?;
    socket.set_reuse_port(true)?;
    socket.set_nonblocking(true)?;
    socket.bind(&address.into())?;
    socket.listen(BACKLOG)?;
    TcpListener::from_std(socket.into())
}

async fn accept(
    shared: Rc<Shared>,
    listener: TcpListener,
    endpoint: Endpoint,
    stopping: watch::Receiver<bool>,
) {
    // Closing a listener resets the connections in its queue. So it first ignores new ones, whose
    // clients try again and reach another gateway on the same address.
    let mut closing = pin!(async {
        let _ = stopping.clone().wait_for(|stopping| *stopping).await;
        let _ = SockRef::from(&listener).attach_filter(&DROP_SYN);
        tokio::time::sleep(HANDSHAKE_GRACE).await;
    });
    loop {
        let Ok(place) = shared.connections.clone().acquire_owned().await else { return };
        let accepted = tokio::select! {
            biased;
            accepted = listener.accept() => accepted,
            () = &mut closing => return,
        };
        match accepted {
            Ok((stream, _)) => {
                let (shared, stopping) = (shared.clone(), stopping.clone());
                tokio::task::spawn_local(async move {
                    serve(shared, stream, endpoint, stopping).await;
                    drop(place);
                });
            }
            Err(error) => {
                tracing::warn!("cannot accept a connection: {error}");
                tokio::time::sleep(ACCEPT_RETRY).await;
            }
        }
    }
}

async fn serve(
    shared: Rc<Shared>,
    stream: TcpStream,
    endpoint: Endpoint,
    stopping: watch::Receiver<bool>,
) {
    // One that is gone already ends by itself.
    let _ = tune_tcp(&stream);
    let _ = SockRef::from(&stream).set_tcp_notsent_lowat(UNSENT_BYTES_MAX);
    let address = stream.peer_addr().ok().map(|address| address.ip().to_canonical());
    let Some(tls) = &shared.tls else {
        return serve_http(
            &shared,
            stream,
            Origin { address, is_secure: false },
            Interim::new(endpoint, None),
            stopping,
        )
        .await;
    };
    match tokio::time::timeout(shared.config.headers_timeout, handshake(tls, stream)).await {
        Ok(Ok(Some(stream))) => {
            let is_old =
                stream.get_ref().1.protocol_version() == Some(rustls::ProtocolVersion::TLSv1_2);
            let interim = Interim::new(endpoint, Some(if is_old { "1.2" } else { "1.3" }));
            Box::pin(serve_http(
                &shared,
                stream,
                Origin { address, is_secure: true },
                interim,
                stopping,
            ))
            .await
        }
        Ok(Err(error)) => tracing::debug!("a TLS handshake failed: {error}"),
        Ok(Ok(None)) | Err(_) => {}
    }
}

/// `None` if the client speaks plain HTTP. It is told so.
async fn handshake(
    tls: &TlsAcceptor,
    mut stream: TcpStream,
) -> std::io::Result<Option<TlsStream<TcpStream>>> {
    let mut first = [0];
    if stream.peek(&mut first).await? == 0 || first == [TLS_HANDSHAKE_RECORD] {
        return tls.accept(stream).await.map(Some);
    }
    let head = "HTTP/1.1 400 Bad Request\r\nconnection: close\r\ncontent-type: application/xml";
    stream
        .write_all(
            format!("{head}\r\ncontent-length: {}\r\n\r\n{NOT_TLS}", NOT_TLS.len()).as_bytes(),
        )
        .await?;
    stream.shutdown().await?;
    tokio::io::copy(&mut stream.take(1 << 20), &mut tokio::io::sink()).await?;
    Ok(None)
}

async fn serve_http(
    shared: &Shared,
    stream: impl AsyncRead + AsyncWrite + Unpin + 'static,
    peer: Origin,
    interim: Interim,
    stopping: watch::Receiver<bool>,
) {
    let interim = Rc::new(interim);
    let socket = Socket::new(stream, interim.clone(), &shared.config);
    let (interim, stopping) = (&*interim, &stopping);
    let is_crowded = || shared.connections.available_permits() < shared.config.connections_max / 10;
    let answer = service_fn(move |request| async move {
        let mut response = shared.front.answer(peer, interim, request).await;
        if *stopping.borrow() || is_crowded() {
            response.headers_mut().insert("connection", http::HeaderValue::from_static("close"));
        }
        Ok::<_, Infallible>(response)
    });
    let connection = http1::Builder::new()
        .timer(TokioTimer::new())
        .max_header_size(HEAD_BYTES_MAX)
        .max_buf_size(BUFFER_BYTES_MAX)
        .max_headers(HEADERS_MAX)
        .header_read_timeout(IDLE_TIMEOUT)
        .serve_connection(TokioIo::new(socket), answer);
    let mut connection = pin!(connection);
    let closing = async {
        let mut stopping = stopping.clone();
        while tokio::time::timeout(CROWDED_IDLE_TIMEOUT, stopping.wait_for(|it| *it)).await.is_err()
        {
            if is_crowded() {
                return;
            }
        }
        tokio::time::sleep(REQUEST_GRACE).await;
    };
    let ended = tokio::select! {
        ended = connection.as_mut() => ended,
        () = closing => {
            connection.as_mut().graceful_shutdown();
            connection.await
        }
    };
    if let Err(error) = ended {
        tracing::debug!("a connection broke: {error}");
    }
}
