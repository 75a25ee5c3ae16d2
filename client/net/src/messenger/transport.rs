//! Chooses between UDP and a tunnel for a new connection. UDP gets a head start.

use super::dial::{Dialed, Failure, connect};
use super::session::Session;
use super::{Inner, Messenger, explain, tunnel, watch};
use nacre_types::EntityName;
use quinn::Endpoint;
use std::collections::HashSet;
use std::io::ErrorKind;
use std::net::SocketAddr;
use std::pin::pin;
use std::rc::Weak;
use std::time::Duration;
use tokio::time::{sleep, timeout};

const HEAD_START: Duration = Duration::from_millis(200);
/// The head start once some peer was reached only over TCP.
const HEAD_START_SHORT: Duration = Duration::from_millis(40);
/// A closed UDP port is a firewall's doing if the TCP port accepts within this time.
const SECOND_OPINION: Duration = Duration::from_millis(250);
const UDP_RETRY_PERIOD: Duration = Duration::from_secs(60);
const PEERS_MAX: usize = 4096;

/// The addresses whose last connection was a tunnel.
pub(super) type Tunneled = HashSet<SocketAddr>;

fn refused() -> Failure {
    Failure { refused: true, ..Failure::other("connection refused: nothing listens there".into()) }
}

/// Waits without end if the peer is silent.
pub(super) async fn reach(
    inner: &Inner,
    from: &Endpoint,
    expected: &EntityName,
    target: SocketAddr,
) -> Result<Dialed, Failure> {
    let was_tunneled = inner.tunneled.borrow().contains(&target);
    let over_tcp = async {
        let head_start =
            if inner.tunneled.borrow().is_empty() { HEAD_START } else { HEAD_START_SHORT };
        let mut closed = pin!(watch::port_closed(target));
        let is_closed = timeout(head_start, &mut closed).await.is_ok();
        let mut closed = pin!(futures_util::future::maybe_done(async {
            if !is_closed {
                closed.await;
            }
        }));
        let opened = tokio::select! {
            opened = tunnel::dial(inner, from, target) => opened,
            () = async { (&mut closed).await; sleep(SECOND_OPINION).await }, if !was_tunneled => return Err(refused()),
        };
        match opened {
            Ok(endpoint) => match connect(inner, &endpoint, expected, target).await {
                Ok(dialed) => return Ok(Dialed { is_tunnel: true, ..dialed }),
                Err(failure) if failure.rejected || failure.refused => return Err(failure),
                // The daemon may be busy, or of an earlier release. It is not known to be gone.
                Err(failure) => {
                    closed.await;
                    return Err(failure);
                }
            },
            Err(error) if error.kind() == ErrorKind::ConnectionRefused && was_tunneled => {
                sleep(HEAD_START).await;
                return Err(refused());
            }
            Err(_) => {}
        }
        closed.await;
        Err(refused())
    };
    let dialed = tokio::select! {
        biased;
        dialed = connect(inner, from, expected, target) => dialed,
        dialed = over_tcp => dialed,
    }?;
    let mut tunneled = inner.tunneled.borrow_mut();
    if tunneled.len() >= PEERS_MAX {
        tunneled.clear();
    }
    tunneled.remove(&target);
    tunneled.extend(dialed.is_tunnel.then_some(target));
    Ok(dialed)
}

/// Whether the peer completes a handshake.
pub(super) async fn works(
    inner: &Inner,
    from: &Endpoint,
    peer: &EntityName,
    target: SocketAddr,
) -> bool {
    let dialed = connect(inner, from, peer, target).await;
    dialed.map(|dialed| dialed.connection.close(explain::CODE_NORMAL.into(), b"probed")).is_ok()
}

/// Ends a dialed tunnel once UDP works. TCP may have won only because a link healed meanwhile.
pub(super) async fn return_to_udp(inner: Weak<Inner>, session: Weak<Session>) -> Option<()> {
    loop {
        sleep(UDP_RETRY_PERIOD).await;
        let (inner, session) = (inner.upgrade()?, session.upgrade().filter(|it| !it.has_ended())?);
        let (peer, target) = (session.peer()?, session.connection()?.remote_address());
        let from = inner.cluster_endpoint.borrow().clone();
        let from = from.filter(|_| session.is_on_cluster_network.get());
        let probe = works(&inner, from.as_ref().unwrap_or(&inner.endpoint), &peer, target);
        if timeout(HEAD_START, probe).await == Ok(true) {
            inner.tunneled.borrow_mut().remove(&target);
            inner.forget_route(&session);
            session.end(explain::CODE_NORMAL, "UDP works again");
            continue;
        }

        // A direct tunnel is still better than a relay.
        let direct = async {
            let Ok(tunnel) = tunnel::dial(&inner, &inner.endpoint, target).await else {
                return false;
            };
            works(&inner, &tunnel, &peer, target).await
        };
        if session.is_relayed.get() && timeout(HEAD_START, direct).await == Ok(true) {
            inner.forget_route(&session);
            session.end(explain::CODE_NORMAL, "the direct link works again");
        }
    }
}

impl Messenger {
    /// Whether the last connection to this address used TCP, because UDP had no reply.
    pub async fn is_tunneled(&self, address: &str) -> bool {
        let target = super::dial::resolve(address).await;
        target.is_ok_and(|target| self.inner.tunneled.borrow().contains(&target))
    }
}
