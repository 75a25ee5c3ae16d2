//! Accepts connections and serves them, each within the bounds of [`Config`].

use crate::access::Peer;
use crate::config::Config;
use crate::gateway::{Gateway, RequestId};
use crate::seal::{Seal, SealError};
use crate::{form, guard};
use bytes::Bytes;
use http::{HeaderMap, HeaderValue, Method, Request, Response, StatusCode};
use http_body_util::BodyExt as _;
use hyper::body::Incoming;
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper_util::rt::{TokioIo, TokioTimer};
use nacre_bucket::Store;
use nacre_gateway::listener::{ACCEPT_RETRY, ListenError, tune_tcp};
use s3s::config::{S3Config, StaticConfigProvider};
use s3s::host::MultiDomain;
use s3s::service::{S3Service, S3ServiceBuilder};
use s3s::{Body, HttpError, S3Error};
use socket2::{Domain, Protocol, Socket, Type};
use std::cell::Cell;
use std::net::SocketAddr;
use std::pin::pin;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{Semaphore, watch};

/// Of a body that nobody wants so much is read, so that its sender hears the answer.
const UNREAD_BYTES_MAX: usize = 1 << 20;
const UNREAD_TIMEOUT: Duration = Duration::from_secs(5);
/// XML of requests: a thousand keys to delete, or ten thousand parts.
const XML_BYTES_MAX: usize = 2 << 20;
/// How long requests have to end once the server stops.
const STOP_TIMEOUT: Duration = Duration::from_secs(30);
/// What a stranger's unfinished request may hold in memory. The guard names smaller excesses.
const HEAD_BYTES_MAX: usize = 32 << 10;
const BACKLOG: i32 = 1024;

/// See the crate's description. Runs on a `LocalSet`.
pub struct Server {
    shared: Rc<Shared>,
    stopping: watch::Sender<bool>,
}

struct Shared {
    service: S3Service,
    gateway: Gateway,
    config: Config,
    connections: Arc<Semaphore>,
    /// MiB of memory for forms.
    forms: Arc<Semaphore>,
    /// Requests so far; each is told its number.
    requests: Cell<u64>,
}

impl Server {
    /// A server of the store's buckets, not listening yet. Reads the pool's seal, or makes it if
    /// there is none.
    pub async fn new(store: Store, config: Config) -> Result<Server, SealError> {
        let seal = Seal::open(store.pool()).await?;
        let gateway = Gateway::new(store, seal, &config);
        let mut limits = S3Config::default();
        limits.xml_max_body_size = XML_BYTES_MAX;
        // Forms are read here: s3s would gather them before it knows whose they are.
        limits.post_object_max_file_size = 0;
        limits.form_max_fields_size = 0;
        let mut builder = S3ServiceBuilder::new(gateway.clone());
        builder.set_config(Arc::new(StaticConfigProvider::new(Arc::new(limits))));
        builder.set_auth(gateway.clone());
        builder.set_access(gateway.clone());
        if !config.domains.is_empty() {
            match MultiDomain::new(&config.domains) {
                Ok(domains) => builder.set_host(domains),
                Err(error) => tracing::error!(
                    "invalid --domain, virtual-hosted-style requests are disabled: {error}"
                ),
            }
        }
        let connections = Arc::new(Semaphore::new(config.connections_max));
        let forms = Arc::new(Semaphore::new(config.forms_mib_max));
        let (service, requests) = (builder.build(), Cell::new(0));
        let shared = Rc::new(Shared { service, gateway, config, connections, forms, requests });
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
    let socket = Socket::new(Domain::for_address(address), Type::STREAM, Some(Protocol::TCP))?;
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

async fn serve(shared: Rc<Shared>, stream: TcpStream, mut stopping: watch::Receiver<bool>) {
    // One that is gone already ends by itself.
    let _ = tune_tcp(&stream);
    let peer = stream.peer_addr().ok().map(|address| Peer(address.ip()));
    let answer = service_fn(|request| shared.answer(peer, request));
    let connection = http1::Builder::new()
        .timer(TokioTimer::new())
        .max_header_size(HEAD_BYTES_MAX)
        .header_read_timeout(shared.config.headers_timeout)
        .serve_connection(TokioIo::new(stream), answer);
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

impl Shared {
    async fn answer(
        &self,
        peer: Option<Peer>,
        request: Request<Incoming>,
    ) -> Result<Response<Body>, HttpError> {
        let number = self.requests.get() + 1;
        self.requests.set(number);
        let (mut parts, body) = request.into_parts();
        if let Some(peer) = peer {
            parts.extensions.insert(peer);
        }
        let id = format!("{number:016X}");
        parts.extensions.insert(RequestId(id.clone()));
        let line = format!("{} {}", parts.method, parts.uri.path());
        // hyper has dropped the length that came beside it: the next request may begin anywhere.
        let closes = parts.headers.contains_key(http::header::TRANSFER_ENCODING);
        let waits = parts.headers.contains_key(http::header::EXPECT);
        let inner = self.gateway.inner();
        // Pages of other sites say where they are from.
        let added = match parts.headers.contains_key(http::header::ORIGIN) {
            true => inner.cors(&parts, &self.config.domains).await,
            false => HeaderMap::new(),
        };
        let mut response = match guard::admit(&parts, body, &self.config) {
            _ if parts.method == Method::OPTIONS => {
                let answer = inner.preflight(&parts, &self.config.domains).await;
                answer.or_else(refusal)?
            }
            Err(error) => refusal(error)?,
            Ok((body, unread)) => {
                let response = match form::is_form(&parts) {
                    true => {
                        let posted = inner.post_form(&parts, body, &self.forms).await;
                        posted.or_else(refusal)?
                    }
                    false => {
                        let query = parts.uri.query().unwrap_or_default();
                        let of_attributes =
                            query.split("&").any(|pair| pair.trim_end_matches("=") == "attributes");
                        let body = Body::http_body_unsync(body);
                        let answer = self.service.call(Request::from_parts(parts, body)).await?;
                        if of_attributes { without_quotes(answer).await? } else { answer }
                    }
                };
                // Who waits for a word before the body sends none now.
                if let Some(rest) = unread.take().filter(|_| !waits) {
                    let _ = tokio::time::timeout(UNREAD_TIMEOUT, drain(rest)).await;
                }
                response
            }
        };
        let headers = response.headers_mut();
        headers.extend(added);
        if closes {
            headers.insert(http::header::CONNECTION, HeaderValue::from_static("close"));
        }
        if let Ok(id) = HeaderValue::from_str(&id) {
            headers.insert("x-amz-request-id", id);
        }
        match response.status() {
            status if status.is_server_error() && status != StatusCode::NOT_IMPLEMENTED => {
                tracing::warn!("{line}: {status}, request {number:016X}");
            }
            status => tracing::debug!("{line}: {status}"),
        }
        Ok(response)
    }
}

/// In the answer to GetObjectAttributes, an ETag has no quotes; s3s writes them everywhere.
async fn without_quotes(answer: Response<Body>) -> Result<Response<Body>, HttpError> {
    let (mut parts, body) = answer.into_parts();
    let bytes = body.collect().await.map_err(HttpError::new)?.to_bytes();
    let text = String::from_utf8_lossy(&bytes);
    let text = text.replace("<ETag>\"", "<ETag>").replace("\"</ETag>", "</ETag>");
    parts.headers.remove(http::header::CONTENT_LENGTH);
    Ok(Response::from_parts(parts, Body::from(Bytes::from(text))))
}

fn refusal(error: S3Error) -> Result<Response<Body>, HttpError> {
    error.to_http_response().map_err(|error| HttpError::new(Box::new(error)))
}

async fn drain(mut body: Incoming) {
    let mut left = UNREAD_BYTES_MAX;
    while let Some(Ok(frame)) = body.frame().await {
        let bytes = frame.data_ref().map_or(0, Bytes::len);
        if bytes > left {
            return;
        }
        left -= bytes;
    }
}
