//! The server: accepts connections, counts them, and stops in an orderly way.
//!
//! [`Server::serve_unix`] and [`Server::serve_tcp`] bind and return; connections are served by
//! tasks on the current `LocalSet`. [`Server::stop`] (or a [`StopHandle`], from any thread) closes
//! the listeners, lets every connection finish the requests it has begun, and closes it.

mod reactor;

pub use reactor::Reactor;

use std::cell::Cell;
use std::future::Future;
use std::net::SocketAddr;
use std::path::Path;
use std::rc::Rc;
use std::sync::Arc;

use nacre_gateway::listener::{ACCEPT_RETRY, ListenError, Peer, UnixSocket, tune_tcp};
use socket2::SockRef;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::{TcpListener, TcpStream, ToSocketAddrs};
use tokio::sync::{Notify, watch};
use tokio::task::spawn_local;
use tokio_rustls::TlsAcceptor;
use tokio_rustls::rustls::ServerConfig;

use crate::config::{Config, ConfigError};
use crate::export::Exports;
use crate::session::budget::ServerBudget;
use crate::session::{SessionContext, serve, tls};
use crate::stats::{Counters, Stats};
use reactor::{Reactors, Socket};

/// Buffer of a UNIX socket in either direction: a queue of 32 reads of 128 KiB. TCP's buffers are
/// left alone: setting them would switch off their growth.
const UNIX_BUFFER_BYTES: usize = 4 << 20;

/// The certificates of a TLS listener, which can change while it serves.
pub type TlsSettings = watch::Receiver<Arc<ServerConfig>>;

/// Serves exports. Cheap to clone; the clones are one server.
#[derive(Clone)]
pub struct Server {
    shared: Rc<Shared>,
}

struct Shared {
    exports: Rc<dyn Exports>,
    config: Arc<Config>,
    budget: Arc<ServerBudget>,
    counters: Arc<Counters>,
    stop: Arc<watch::Sender<bool>>,
    /// `None` if this thread is the only one.
    reactors: Option<Rc<Reactors>>,
    /// Listeners and connections there are.
    tasks: Cell<usize>,
    task_ended: Notify,
}

/// Asks a server to stop, from wherever.
#[derive(Clone, Debug)]
pub struct StopHandle(Arc<watch::Sender<bool>>);

impl StopHandle {
    /// Asks the server to stop, and returns at once; `Server::stopped` waits for the end.
    pub fn stop(&self) {
        self.0.send_replace(true);
    }
}

impl Server {
    /// A server of `exports`, not listening yet.
    pub fn new(exports: Rc<dyn Exports>, config: Config) -> Result<Server, ConfigError> {
        Server::with_reactors(exports, config, Vec::new())
    }

    /// A server that spreads exports over the calling thread and `others`. The bounds of `config`
    /// apply to all of them together. Connections from [`Server::serve_stream`] do not move.
    pub fn with_reactors(
        exports: Rc<dyn Exports>,
        config: Config,
        mut others: Vec<Reactor>,
    ) -> Result<Server, ConfigError> {
        config.validate()?;
        let reactors = (!others.is_empty()).then(|| {
            others.insert(0, Reactor::new(Rc::clone(&exports)));
            Rc::new(Reactors::new(others))
        });
        let shared = Shared {
            reactors,
            exports,
            budget: ServerBudget::new(config.server_bytes_max),
            config: Arc::new(config),
            counters: Arc::default(),
            stop: Arc::new(watch::Sender::new(false)),
            tasks: Cell::new(0),
            task_ended: Notify::new(),
        };
        Ok(Server { shared: Rc::new(shared) })
    }

    /// Listens on a UNIX socket at `path`, created now and removed when the server stops. A socket
    /// file that nobody listens on any more is replaced; anything else at `path` is an error.
    pub async fn serve_unix(&self, path: impl AsRef<Path>) -> Result<(), ListenError> {
        let socket = UnixSocket::bind(path.as_ref()).await?;
        self.accept_unix(socket, path.as_ref());
        Ok(())
    }

    /// This and `accept_tcp` are plain functions, so that sessions are compiled in this crate.
    fn accept_unix(&self, socket: UnixSocket, path: &Path) {
        let server = self.clone();
        let name = format!("unix:{}", path.display());
        let path = path.canonicalize().unwrap_or_else(|_| path.to_owned());
        self.spawn(async move {
            let mut number = 0u64;
            while let Some(stream) = server.accept(&name, || socket.accept()).await {
                number += 1;
                let options = SockRef::from(&stream);
                // The kernel lowers them to its limit; smaller ones are slower, nothing else.
                let _ = options.set_send_buffer_size(UNIX_BUFFER_BYTES);
                let _ = options.set_recv_buffer_size(UNIX_BUFFER_BYTES);
                // The kernel reports 0 for a process outside our PID namespace.
                let pid = stream.peer_cred().ok().and_then(|peer| peer.pid());
                let pid = pid.filter(|&pid| pid > 0).map(i32::unsigned_abs);
                let origin = Peer::Unix { path: path.clone(), pid };
                server.serve_socket(stream, format!("{name}#{number}"), origin);
            }
        });
    }

    /// Listens on a TCP address, and returns it with the port that was chosen if it was 0. There is
    /// no encryption and no authentication: bind to addresses that only trusted hosts reach.
    pub async fn serve_tcp(
        &self,
        address: impl ToSocketAddrs + std::fmt::Debug,
    ) -> Result<SocketAddr, ListenError> {
        self.listen(address, None).await
    }

    /// Like [`Server::serve_tcp`], but every client must start TLS first. A new connection gets the
    /// newest of `settings`, which decide whom it admits.
    pub async fn serve_tls(
        &self,
        address: SocketAddr,
        settings: TlsSettings,
    ) -> Result<SocketAddr, ListenError> {
        self.listen(address, Some(settings)).await
    }

    async fn listen(
        &self,
        address: impl ToSocketAddrs + std::fmt::Debug,
        tls: Option<TlsSettings>,
    ) -> Result<SocketAddr, ListenError> {
        let name = format!("{address:?}");
        let bind = async {
            let listener = TcpListener::bind(address).await?;
            let local = listener.local_addr()?;
            Ok((listener, local))
        };
        let (listener, local) =
            bind.await.map_err(|source| ListenError::Tcp { address: name, source })?;
        self.accept_tcp(listener, local, tls);
        Ok(local)
    }

    fn accept_tcp(&self, listener: TcpListener, local: SocketAddr, tls: Option<TlsSettings>) {
        let server = self.clone();
        self.spawn(async move {
            let name = format!("tcp:{local}");
            while let Some((stream, peer)) = server.accept(&name, || listener.accept()).await {
                match tune_tcp(&stream).and_then(|()| stream.local_addr()) {
                    Ok(local) => {
                        let origin = Peer::Tcp { local, remote: peer };
                        match tls.as_ref().map(|settings| settings.borrow().clone().into()) {
                            Some(tls) => server.start_tls(stream, tls, peer.to_string(), origin),
                            None => server.serve_socket(stream, peer.to_string(), origin),
                        }
                    }
                    Err(error) => tracing::warn!(%peer, %error, "cannot set up the connection"),
                }
            }
        });
    }

    /// Serves one connection that is there already. `peer` names it in the log.
    pub fn serve_stream<S: AsyncRead + AsyncWrite + Unpin + 'static>(
        &self,
        mut stream: S,
        peer: String,
    ) {
        let session = async move |context| drop(serve(context, &mut stream, None).await);
        self.admit(peer, Peer::Unknown, session);
    }

    fn serve_socket(&self, socket: impl Socket, peer: String, origin: Peer) {
        let server = self.clone();
        self.admit(peer, origin, async move |context| server.run_session(context, socket).await);
    }

    fn start_tls(&self, stream: TcpStream, acceptor: TlsAcceptor, peer: String, origin: Peer) {
        let server = self.clone();
        self.admit(peer, origin, async move |context: SessionContext| {
            let accepted = tokio::select! {
                () = context.stopped() => return,
                accepted = tls::accept(&context, stream, acceptor) => accepted,
            };
            if let Ok(Some((stream, flags))) = accepted.map_err(|error| error.log(&context.peer)) {
                let chain = stream.get_ref().1.peer_certificates().unwrap_or_default();
                let certificate: Option<Arc<[u8]>> = chain.first().map(|own| own[..].into());
                let context = SessionContext { tls_flags: Some(flags), certificate, ..context };
                server.run_session(context, stream).await;
            }
        });
    }

    async fn run_session(&self, context: SessionContext, mut socket: impl Socket) {
        match &self.shared.reactors {
            Some(all) => all.serve(context, socket).await,
            None => drop(serve(context, &mut socket, None).await),
        }
    }

    fn admit(
        &self,
        peer: String,
        origin: Peer,
        session: impl AsyncFnOnce(SessionContext) + 'static,
    ) {
        let shared = &self.shared;
        let connections_max = shared.config.connections_max as u64;
        if shared.counters.read().connections >= connections_max {
            shared.counters.update(|stats| stats.connections_refused += 1);
            return tracing::warn!(
                peer,
                connections_max,
                "refused a connection: there are too many"
            );
        }
        shared.counters.update(|stats| {
            stats.connections += 1;
            stats.connections_accepted += 1;
        });
        let context = SessionContext {
            exports: Rc::clone(&shared.exports),
            config: Arc::clone(&shared.config),
            budget: Arc::clone(&shared.budget),
            counters: Arc::clone(&shared.counters),
            stop: shared.stop.subscribe(),
            peer,
            origin,
            reactor: None,
            tls_flags: None,
            certificate: None,
        };
        let counted = CountedConnection(Arc::clone(&shared.counters));
        self.spawn(async move {
            let _counted = counted;
            session(context).await;
        });
    }

    /// Stops, and waits until every connection is closed; at most the configured drain timeout or
    /// so.
    pub async fn stop(&self) {
        self.stop_handle().stop();
        self.stopped().await;
    }

    /// Waits until the server was asked to stop and has done so.
    pub async fn stopped(&self) {
        self.stop_requested().await;
        while self.shared.tasks.get() > 0 {
            self.shared.task_ended.notified().await;
        }
        // Others may be waiting as well.
        self.shared.task_ended.notify_one();
    }

    /// A way to stop this server that, unlike the server, can be sent to another thread.
    pub fn stop_handle(&self) -> StopHandle {
        StopHandle(Arc::clone(&self.shared.stop))
    }

    /// The counters as they stand now, over all connections since the start.
    pub fn stats(&self) -> Stats {
        self.shared.counters.read()
    }

    async fn stop_requested(&self) {
        // Cannot fail: we hold the sender.
        let _ = self.shared.stop.subscribe().wait_for(|stop| *stop).await;
    }

    /// The next connection, or `None` when the server stops.
    async fn accept<T, F: Future<Output = std::io::Result<T>>>(
        &self,
        name: &str,
        accept: impl Fn() -> F,
    ) -> Option<T> {
        loop {
            let accepted = tokio::select! {
                biased;
                () = self.stop_requested() => return None,
                accepted = accept() => accepted,
            };
            match accepted {
                Ok(connection) => return Some(connection),
                Err(error) => {
                    // Out of descriptors, most likely; the connection stays in the backlog. Do not
                    // spin on it.
                    tracing::warn!(listener = name, %error, "cannot accept a connection");
                    tokio::time::sleep(ACCEPT_RETRY).await;
                }
            }
        }
    }

    fn spawn(&self, task: impl Future<Output = ()> + 'static) {
        self.shared.tasks.set(self.shared.tasks.get() + 1);
        let running = RunningTask(Rc::clone(&self.shared));
        spawn_local(async move {
            let _running = running;
            task.await;
        });
    }
}

/// Notes the end of a task, however it ends.
struct RunningTask(Rc<Shared>);

impl Drop for RunningTask {
    fn drop(&mut self) {
        self.0.tasks.set(self.0.tasks.get() - 1);
        self.0.task_ended.notify_one();
    }
}

/// Notes the end of a connection, however it ends.
struct CountedConnection(Arc<Counters>);

impl Drop for CountedConnection {
    fn drop(&mut self) {
        self.0.update(|stats| {
            stats.connections -= 1;
            stats.connections_panicked += u64::from(std::thread::panicking());
        });
    }
}
