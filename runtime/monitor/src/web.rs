//! A monitor's TCP port: the dashboard, metrics, hosts that join, and sessions without UDP.
//!
//! It is served by a thread of its own, so that no request delays Raft. The scheduler shares
//! that thread.

pub mod certificates;
mod handle;
mod login;
mod viewers;

pub use handle::{MonHandle, SharedMon};
pub(crate) use login::issue;
pub(crate) use viewers::Incarnation;

use crate::metrics::Routes;
use certificates::Certificates;
use handle::{LocalCommand, WebSide, refusal};
use http::StatusCode;
use nacre_http::{Request, Response, serve_connection, text};
use nacre_runtime::driver::block_on;
use nacre_runtime::join::{Joins, is_join};
use nacre_runtime::messenger::TUNNEL_BYTE;
use nacre_runtime::tls::Credentials;
use nacre_web::{Dashboard, Mode};
use nacre_wire::ErrorCode;
use nacre_wire::messages::CommandReply;
use std::cell::RefCell;
use std::net::{IpAddr, SocketAddr};
use std::path::Path;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::Semaphore;
use tokio::sync::mpsc::Sender;
use tokio::task::spawn_local;
use tokio::time::timeout;
use tokio_rustls::LazyConfigAcceptor;

pub const LOGIN_COMMAND: &str = "local dashboard login";
/// For each step of a TLS handshake.
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(10);
const BIND_RETRY: Duration = Duration::from_secs(5);
/// The first byte of a TLS handshake.
const TLS_HANDSHAKE: u8 = 22;
/// Local commands in progress. More wait in their queue.
const COMMANDS_MAX: usize = 32;
/// On a busy host, the monitor runs first.
const NICENESS: i32 = 5;

struct Server {
    mon: MonHandle,
    viewers: viewers::Viewers,
    credentials: Credentials,
    certificates: Certificates,
    joins: Joins,
    tunnels: Sender<std::net::TcpStream>,
    dashboard: Rc<Dashboard>,
    metrics: Routes,
    bind_error: RefCell<Option<String>>,
}

/// Starts the thread, which runs until the monitor stops.
pub fn start(
    side: WebSide,
    listen: SocketAddr,
    dir: &Path,
    credentials: Credentials,
    tunnels: Sender<std::net::TcpStream>,
) -> std::io::Result<()> {
    let WebSide { mon, viewers, mut commands } = side;
    let certificates = Certificates::new(mon.clone(), listen.ip(), dir);
    // Before the monitor reports that it is ready.
    let bound = bind(listen);
    let dir = dir.to_owned();
    let run = async move || {
        let server = Rc::new(Server {
            dashboard: Dashboard::start(Mode::Monitor, listen.port(), credentials.clone()),
            metrics: Routes::new(mon.clone(), credentials.clone(), &dir),
            mon,
            viewers,
            credentials,
            certificates,
            joins: Joins::default(),
            tunnels,
            bind_error: RefCell::default(),
        });
        let (mon, viewers) = (server.mon.clone(), server.viewers.clone());
        server.dashboard.set_openid(
            &dir,
            Box::new(move |entity| {
                Box::pin(login::admit_role(mon.clone(), viewers.clone(), entity))
            }),
        );
        spawn_local(server.clone().listen(listen, bound));
        spawn_local(crate::scheduler::run_forever(server.mon.clone()));
        let slots = Arc::new(Semaphore::new(COMMANDS_MAX));
        while let Some(local) = commands.recv().await {
            let (slot, server) = (slots.clone().acquire_owned().await, server.clone());
            spawn_local(async move {
                let reply = server.local_command(&local).await;
                server.mon.reply(local, reply).await;
                drop(slot);
            });
        }
    };
    let thread = move || {
        // On Linux this affects only the calling thread. It is only an optimization.
        let _ = rustix::process::nice(NICENESS);
        if let Err(error) = block_on(run()) {
            tracing::error!("cannot start the HTTPS server: {error}");
        }
    };
    std::thread::Builder::new().name("web".into()).spawn(thread).map(drop)
}

fn bind(address: SocketAddr) -> std::io::Result<std::net::TcpListener> {
    let listener = std::net::TcpListener::bind(address)?;
    listener.set_nonblocking(true)?;
    Ok(listener)
}

impl Server {
    async fn listen(
        self: Rc<Server>,
        address: SocketAddr,
        mut bound: std::io::Result<std::net::TcpListener>,
    ) {
        let listener = loop {
            let error = match bound.and_then(TcpListener::from_std) {
                Ok(listener) => break listener,
                Err(error) => format!("cannot listen on TCP {address}: {error}"),
            };
            if self.bind_error.replace(Some(error.clone())).is_none() {
                tracing::warn!("this monitor serves no dashboard, metrics or joins: {error}");
            }
            tokio::time::sleep(BIND_RETRY).await;
            bound = bind(address);
        };
        self.bind_error.take();
        let serve = |stream, peer| {
            let server = self.clone();
            async move {
                if let Err(error) = server.connection(stream, peer).await {
                    tracing::debug!("a TCP connection from {peer} failed: {error}");
                }
            }
        };
        nacre_http::accept(listener, serve).await;
    }

    async fn connection(&self, stream: TcpStream, peer: IpAddr) -> anyhow::Result<()> {
        let mut first = [0];
        timeout(HANDSHAKE_TIMEOUT, stream.peek(&mut first)).await??;
        if first == [TUNNEL_BYTE] {
            return Ok(self.tunnels.send(stream.into_std()?).await?);
        }
        if first != [TLS_HANDSHAKE] {
            let refuse = async |_| text(StatusCode::BAD_REQUEST, "this port needs https://");
            serve_connection(stream, &refuse).await;
            return Ok(());
        }
        let acceptor = LazyConfigAcceptor::new(rustls::server::Acceptor::default(), stream);
        let handshake = timeout(HANDSHAKE_TIMEOUT, acceptor).await??;
        if is_join(&handshake.client_hello()) {
            let answer = |request| super::mon::answer_joining(self.credentials.clone(), request);
            return Ok(self.joins.serve(handshake, peer, &self.credentials, answer).await?);
        }
        let config = self.certificates.select(handshake.client_hello().server_name()).await?;
        let stream = timeout(HANDSHAKE_TIMEOUT, handshake.into_stream(config)).await??;
        serve_connection(stream, &async |request| self.request(request).await).await;
        Ok(())
    }

    async fn request(&self, request: Request) -> Response {
        match self.metrics.handle(&request).await {
            Some(response) => response,
            None => self.dashboard.handle(request).await,
        }
    }

    async fn local_command(&self, local: &LocalCommand) -> CommandReply {
        if local.prefix == LOGIN_COMMAND {
            if let Some(error) = self.bind_error.borrow().clone() {
                return refusal(ErrorCode::Io, error);
            }
            return login::login(&self.mon, self.viewers.clone(), &self.dashboard, local).await;
        }
        let reply = self.metrics.local_command(&local.from.entity, &local.command).await;
        reply.unwrap_or_else(|| refusal(ErrorCode::NotSupported, "unknown local command"))
    }
}
