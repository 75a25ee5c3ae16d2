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
use socket2::{Domain, Protocol, SockRef, Type};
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
        let failed = |source| ListenError::Tcp { address: address.to_string(), source };
        let listener = bind(address).map_err(failed)?;
        let local = listener.local_addr().map_err(failed)?;
        tokio::task::spawn_local(accept(self.shared.clone(), listener, self.stopping.subscribe()));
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
        let all = u32::try_from(self.shared.config.connections_max).unwrap_or(u32::MAX);
        let ended = self.shared.connections.acquire_many(all);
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

async fn accept(shared: Rc<Shared>, listener: TcpListener, mut stopping: watch::Receiver<bool>) {
    loop {
        let Ok(place) = shared.connections.clone().acquire_owned().await else { return };
        let accepted = tokio::select! {
            accepted = listener.accept() => accepted,
            _ = stopping.wait_for(|stopping| *stopping) => return,
        };
        match accepted {
            Ok((stream, _)) => {
                let (shared, stopping) = (shared.clone(), stopping.clone());
                tokio::task::spawn_local(async move {
                    serve(shared, stream, stopping).await;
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

async fn serve(shared: Rc<Shared>, stream: TcpStream, stopping: watch::Receiver<bool>) {
    // One that is gone already ends by itself.
    let _ = tune_tcp(&stream);
    let _ = SockRef::from(&stream).set_tcp_notsent_lowat(UNSENT_BYTES_MAX);
    let address = stream.peer_addr().ok().map(|address| address.ip().to_canonical());
    let Some(tls) = &shared.tls else {
        return serve_http(&shared, stream, Origin { address, is_secure: false }, stopping).await;
    };
    match tokio::time::timeout(shared.config.headers_timeout, handshake(tls, stream)).await {
        Ok(Ok(Some(stream))) => {
            Box::pin(serve_http(&shared, stream, Origin { address, is_secure: true }, stopping))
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
    mut stopping: watch::Receiver<bool>,
) {
    let interim = Rc::new(Interim::default());
    let socket = Socket::new(stream, interim.clone(), shared.config.body_timeout);
    let interim = &*interim;
    let answer = service_fn(move |request| async move {
        Ok::<_, Infallible>(shared.front.answer(peer, interim, request).await)
    });
    let connection = http1::Builder::new()
        .timer(TokioTimer::new())
        .max_header_size(HEAD_BYTES_MAX)
        .max_buf_size(BUFFER_BYTES_MAX)
        .max_headers(HEADERS_MAX)
        .header_read_timeout(shared.config.headers_timeout)
        .serve_connection(TokioIo::new(socket), answer);
    let mut connection = pin!(connection);
    let ended = tokio::select! {
        ended = connection.as_mut() => ended,
        _ = stopping.wait_for(|stopping| *stopping) => {
            connection.as_mut().graceful_shutdown();
            connection.await
        }
    };
    if let Err(error) = ended {
        tracing::debug!("a connection broke: {error}");
    }
}
