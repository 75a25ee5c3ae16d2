//! Drives a client: one local task per cluster carries packets and time in and packets out, while
//! the program's own tasks await what they have asked of the [`Cluster`].

mod backlog;
mod location;
pub mod process;
mod router;
mod transport;
pub(crate) mod worker;

use super::reactor::{Alarm, Woken, log};
use crate::clock::Clock;
use crate::messenger::{BindError, Messenger, MessengerConfig, MessengerEvent};
use crate::tls::Credentials;
use nacre_client::{ClientConfig, ClientEffect, ClientEvent, Cluster};
use nacre_types::Outbox;
use nacre_wire::{Address, OpError};
use std::fs::File;
use std::future::poll_fn;
use std::io::{self, Read as _};
use std::net::SocketAddr;
use std::rc::Rc;
use std::sync::Arc;
use std::task::{Poll, Waker, ready};
use std::time::Duration;
use tokio::task::AbortHandle;
use transport::Transport;

/// Events handled before the program's tasks, which what they bring has woken, get their turn.
const EVENTS_PER_TURN: usize = 64;

/// Why a client cannot start on this machine. No monitor has been asked by then.
#[derive(Debug, thiserror::Error)]
pub enum ConnectError {
    #[error(transparent)]
    Bind(#[from] BindError),
    #[error("no random numbers from the system: {0}")]
    Random(io::Error),
}

/// A client at work. Dropping it ends the work at once; [`Connection::shutdown`] in order.
pub struct Connection {
    cluster: Cluster,
    transport: Rc<Transport>,
    clock: Clock,
    task: AbortHandle,
}

/// Starts a client. Must run inside a `LocalSet`. Nothing is awaited from the cluster yet: what is
/// asked of it later fails by itself after `timeout` if there is none.
pub async fn connect(
    credentials: Credentials,
    timeout: Duration,
) -> Result<Connection, ConnectError> {
    let run = random().map_err(ConnectError::Random)?;
    connect_as(credentials, run, Some(timeout), None)
}

/// The same for a metadata server, which its clients reach at `listen`, and which waits for the
/// cluster as long as it takes. Its runs are
/// numbered by the time they began at: the monitors tell by that which is the later one.
pub async fn connect_mds(
    credentials: Credentials,
    listen: SocketAddr,
) -> Result<Connection, ConnectError> {
    let random = random().map_err(ConnectError::Random)?;
    let run = Clock::start().wall_ms() << 16 | random & 0xffff;
    connect_as(credentials, run, None, Some(listen))
}

fn connect_as(
    credentials: Credentials,
    run: u64,
    timeout: Option<Duration>,
    listen: Option<SocketAddr>,
) -> Result<Connection, ConnectError> {
    let mons =
        credentials.monitors.iter().map(|mon| (mon.name.clone(), mon.address.clone())).collect();
    let seed = random().map_err(ConnectError::Random)?;
    let config = ClientConfig::new(credentials.entity.clone(), run, &credentials.fsid, mons, seed);
    let settings = MessengerConfig::new(credentials, listen);
    let location = location::from_env()
        .map_err(|source| BindError::Socket { address: settings.bind_address(), source })?;
    let connection =
        Connection::start(ClientConfig { timeout, ..config }, Messenger::bind(settings)?);
    location::apply(&connection.cluster, location);
    Ok(connection)
}

impl Connection {
    /// The same with settings and a messenger of one's own.
    pub fn start(config: ClientConfig, messenger: Messenger) -> Connection {
        let cluster = Cluster::new(config);
        let transport = Rc::new(Transport::new(messenger));
        let clock = Clock::start();
        cluster.set_clock(move || clock.now());
        let work = drive(cluster.clone(), transport.clone(), clock);
        let task = tokio::task::spawn_local(work).abort_handle();
        Connection { cluster, transport, clock, task }
    }

    /// Lets the process's worker threads carry the traffic with OSDs while the client is busy. Call
    /// it before the first request. Fails if `NACRE_CLIENT_WORKERS` is invalid.
    pub fn with_workers(self) -> Result<Connection, OpError> {
        self.transport.use_workers(worker::count()?);
        Ok(self)
    }

    /// Takes the client's CRUSH location from a program's own setting `name`, unless its value is
    /// empty or `NACRE_CRUSH_LOCATION` is set. Once the client has a map, it returns a warning for
    /// each bucket that does not exist.
    pub fn locate(&self, name: &str, value: &str) -> io::Result<Vec<String>> {
        let given = match location::from_env()? {
            Some(given) => given,
            None if value.is_empty() => return Ok(Vec::new()),
            None => location::checked(name, value)?,
        };
        self.cluster.set_location(given.clone());
        Ok(location::warnings(&self.cluster, &given))
    }

    /// What the cluster's instants are counted by.
    pub fn clock(&self) -> Clock {
        self.clock
    }

    /// A handle through which the program asks things of the cluster; all share this connection.
    pub fn cluster(&self) -> Cluster {
        self.cluster.clone()
    }

    /// The messenger that carries the client's packets, for its address and counters.
    pub fn messenger(&self) -> &Messenger {
        &self.transport.messenger
    }

    /// Says goodbye to everybody. What is still awaited is not answered any more.
    pub async fn shutdown(self) {
        self.task.abort();
        self.transport.shutdown().await;
    }
}

impl Drop for Connection {
    fn drop(&mut self) {
        self.task.abort();
    }
}

async fn drive(cluster: Cluster, transport: Rc<Transport>, clock: Clock) {
    let woken: Arc<Woken> = Woken::of_this_task().await;
    cluster.set_waker(Waker::from(woken.clone()));
    let (mut alarm, mut effects) = (Alarm::new(clock), Outbox::new());
    let mut step = |event: ClientEvent| {
        let now = clock.now();
        cluster.step(now, event);
        transport.maintain(now);
        cluster.swap_effects(&mut effects);
        carry_out(&mut effects, &cluster, &transport);
    };
    step(ClientEvent::Tick { wall_ms: clock.wall_ms() });
    loop {
        // This is ready when other tasks need a turn although work is left.
        poll_fn(|cx| {
            for _ in 0..EVENTS_PER_TURN {
                if woken.take() {
                    step(ClientEvent::Wake);
                } else if let Poll::Ready(event) = transport.poll_event(cx) {
                    if let MessengerEvent::Received { from, packet } = *event {
                        step(ClientEvent::Received { from, packet });
                    } else if let Some(event) = to_event(*event) {
                        if let ClientEvent::SessionClosed(session) = event
                            && let Some(osd) = transport::osd_of(session)
                        {
                            cluster.identify_session(session, osd);
                            if let Some(map) = cluster.current_osdmap() {
                                transport.messenger.name_relay(&map, osd);
                            }
                        }
                        step(event);
                    }
                } else {
                    ready!(alarm.poll(cx, cluster.next_deadline()));
                    step(ClientEvent::Tick { wall_ms: clock.wall_ms() });
                    break;
                }
            }
            Poll::Ready(())
        })
        .await;
        tokio::task::yield_now().await;
    }
}

fn to_event(event: MessengerEvent) -> Option<ClientEvent> {
    match event {
        MessengerEvent::Received { from, packet } => Some(ClientEvent::Received { from, packet }),
        MessengerEvent::SessionClosed { session, .. } => Some(ClientEvent::SessionClosed(session)),
        MessengerEvent::ConnectFailed { address: Address::AnyMon, rejected, reason, .. } => {
            Some(ClientEvent::MonitorsUnreachable { reason, rejected })
        }
        MessengerEvent::ConnectFailed { address: Address::Mds { name, .. }, .. } => {
            Some(ClientEvent::ServerUnreachable { name })
        }
        // The messenger has dropped its queue, and the objecter's own timer grows to 40 s. Both pace
        // the attempts that follow.
        MessengerEvent::ConnectFailed { address: Address::Osd { id, .. }, .. } => {
            Some(ClientEvent::SessionClosed(transport::session_of(id)))
        }
        // The objecter sends again what is not answered.
        MessengerEvent::SessionOpened(_) | MessengerEvent::ConnectFailed { .. } => None,
    }
}

fn carry_out(effects: &mut Outbox<ClientEffect>, cluster: &Cluster, transport: &Transport) {
    for effect in effects.drain() {
        match effect {
            ClientEffect::Send { ref to, ref packet } if !transport.has_workers() => {
                transport.messenger.send_borrowed(to, packet);
            }
            ClientEffect::Send { to, packet } => transport.send(to, packet, cluster.inflight().0),
            ClientEffect::CloseSession(session) => transport.close_session(session),
            ClientEffect::Log { level, text } => log(level, &text),
        }
    }
}

pub(crate) fn random() -> io::Result<u64> {
    let mut bytes = [0; 8];
    File::open("/dev/urandom")?.read_exact(&mut bytes)?;
    Ok(u64::from_le_bytes(bytes))
}
