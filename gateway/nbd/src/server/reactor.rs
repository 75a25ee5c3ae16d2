//! Moves a connection to the reactor of its export.
//!
//! A connection moves during the handshake, before the export is looked up. All connections to one
//! export therefore share one open export, as they do on a single reactor.

use std::io;
use std::os::fd::{AsFd as _, OwnedFd};
use std::rc::Rc;

use nacre_gateway::reactors::Placement;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::{TcpStream, UnixStream};
use tokio::sync::{mpsc, oneshot};
use tokio::task::spawn_local;
use tokio_rustls::server::TlsStream;

use crate::export::Exports;
use crate::session::{self, Moved, SessionContext};

type Job = Box<dyn FnOnce(Rc<dyn Exports>) + Send>;
/// A connection that has to continue on another reactor, or `None` if it has ended.
type Moving<S> = io::Result<Option<(<S as Socket>::Parked, Moved)>>;

/// A thread that serves connections for [`Server::with_reactors`](super::Server::with_reactors).
pub struct Reactor {
    /// At most one for each connection.
    jobs: mpsc::UnboundedSender<Job>,
}

impl Reactor {
    /// Offers the calling thread. `exports` must resolve names as the server's own exports do.
    pub fn new(exports: Rc<dyn Exports>) -> Reactor {
        let (jobs, mut queue) = mpsc::unbounded_channel::<Job>();
        spawn_local(async move {
            while let Some(job) = queue.recv().await {
                job(Rc::clone(&exports));
            }
        });
        Reactor { jobs }
    }
}

/// All reactors of a server. The first is the one that accepts connections.
pub(super) struct Reactors {
    all: Vec<Reactor>,
    placement: Placement,
}

impl Reactors {
    pub fn new(all: Vec<Reactor>) -> Reactors {
        Reactors { placement: Placement::new(all.len()), all }
    }

    /// Returns when the connection has ended, on whichever reactor.
    pub async fn serve<S: Socket>(&self, context: SessionContext, socket: S) {
        let mut next = socket.deregister().map(|socket| Some((socket, None)));
        loop {
            let (socket, moved) = match next {
                Ok(Some(next)) => next,
                Ok(None) => return,
                Err(error) => {
                    return tracing::warn!(peer = context.peer, %error, "cannot move the connection");
                }
            };
            let Ok(result) = self.start::<S>(&context, socket, moved).await else {
                return context.counters.update(|stats| stats.connections_panicked += 1);
            };
            next = result.map(|next| next.map(|(socket, moved)| (socket, Some(moved))));
        }
    }

    /// Serves the connection on one reactor, until it ends or has to move again.
    fn start<S: Socket>(
        &self,
        context: &SessionContext,
        socket: S::Parked,
        moved: Option<Moved>,
    ) -> oneshot::Receiver<Moving<S>> {
        let number = moved.as_ref().map_or(0, Moved::reactor);
        let reactor = Some((self.placement.clone(), number));
        let SessionContext {
            config,
            budget,
            counters,
            stop,
            peer,
            origin,
            tls_flags,
            certificate,
            ..
        } = context.clone();
        let (sender, result) = oneshot::channel();
        let job = move |exports: Rc<dyn Exports>| {
            let context = SessionContext {
                exports,
                config,
                budget,
                counters,
                stop,
                peer,
                origin,
                reactor,
                tls_flags,
                certificate,
            };
            let served = async move {
                let mut socket = S::register(socket)?;
                let moved = session::serve(context, &mut socket, moved).await;
                moved.map(|moved| socket.deregister().map(|socket| (socket, moved))).transpose()
            };
            spawn_local(async move { drop(sender.send(served.await)) });
        };
        // If the thread has ended, the result's channel closes.
        let _ = self.all[number].jobs.send(Box::new(job));
        result
    }
}

/// A stream that can leave one runtime and enter another.
pub(super) trait Socket: AsyncRead + AsyncWrite + Unpin + Sized + 'static {
    type Parked: Send;

    fn deregister(self) -> io::Result<Self::Parked>;
    fn register(socket: Self::Parked) -> io::Result<Self>;
}

impl Socket for UnixStream {
    type Parked = OwnedFd;

    fn deregister(self) -> io::Result<OwnedFd> {
        self.into_std().map(OwnedFd::from)
    }

    fn register(socket: OwnedFd) -> io::Result<Self> {
        UnixStream::from_std(socket.into())
    }
}

impl Socket for TcpStream {
    type Parked = OwnedFd;

    fn deregister(self) -> io::Result<OwnedFd> {
        self.into_std().map(OwnedFd::from)
    }

    fn register(socket: OwnedFd) -> io::Result<Self> {
        TcpStream::from_std(socket.into())
    }
}

/// The TLS state cannot be taken off its socket, so a duplicate replaces that in the new runtime.
impl Socket for TlsStream<TcpStream> {
    type Parked = Self;

    fn deregister(self) -> io::Result<Self> {
        Ok(self)
    }

    fn register(mut stream: Self) -> io::Result<Self> {
        let (socket, _) = stream.get_mut();
        *socket = TcpStream::register(socket.as_fd().try_clone_to_owned()?)?;
        Ok(stream)
    }
}
