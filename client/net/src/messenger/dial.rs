//! Making connections: resolve, connect, check who answers; and not too often where it failed.

use super::config::is_near;
use super::session::{self, Session};
use super::{Inner, MessengerEvent, Route, accept, cluster_network, explain, relay, transport};
use crate::tls::MonAddress;
use futures_util::stream::{FuturesUnordered, StreamExt as _};
use nacre_types::EntityName;
use nacre_wire::Address;
use quinn::{Connection, ConnectionError, RecvStream};
use std::collections::HashMap;
use std::net::SocketAddr;
use std::rc::Rc;
use std::time::Duration;
use tokio::time::{Instant, sleep_until, timeout, timeout_at};

/// Certificates name entities, not hosts; this only fills the protocol's field.
const SERVER_NAME: &str = "nacre";
/// How long one monitor is dialed alone.
const STAGGER: Duration = Duration::from_millis(400);
/// Addresses whose failures are remembered at most.
const BACKOFF_ENTRIES_MAX: usize = 4096;

/// Addresses that failed lately, and when they may be tried again.
#[derive(Default)]
pub(super) struct Backoff {
    failed: HashMap<String, (Duration, Instant)>,
}

impl Backoff {
    pub fn not_before(&self, address: &str) -> Option<Instant> {
        self.failed.get(address).map(|&(_, until)| until)
    }

    pub fn failed(&mut self, address: &str, min: Duration, max: Duration) {
        let now = Instant::now();
        if self.failed.len() >= BACKOFF_ENTRIES_MAX {
            self.failed.retain(|_, &mut (_, until)| until > now);
        }
        let pause = self.failed.get(address).map_or(min, |&(last, _)| (last * 2).min(max));
        self.failed.insert(address.to_owned(), (pause, now + pause));
    }

    pub fn succeeded(&mut self, address: &str) {
        self.failed.remove(address);
    }
}

pub(super) struct Failure {
    pub refused: bool,
    pub rejected: bool,
    pub reason: String,
}

impl Failure {
    pub fn other(reason: String) -> Failure {
        Failure { refused: false, rejected: false, reason }
    }

    fn of(error: &ConnectionError) -> Failure {
        Failure {
            rejected: explain::is_rejection(error),
            ..Failure::other(explain::explain(error))
        }
    }
}

pub(super) struct Dialed {
    pub connection: Connection,
    pub entity: EntityName,
    pub first: RecvStream,
    pub is_tunnel: bool,
}

/// Dials a session's target and serves the connection. Runs as a task of its own.
pub(super) async fn run(inner: Rc<Inner>, session: Rc<Session>) {
    let Some(route) = session.route().cloned() else { return };
    // Another messenger of this process may have renewed the certificate.
    inner.refresh_credentials("");
    let dialed = tokio::select! {
        dialed = dial_route(&inner, &route, &session) => dialed,
        (code, reason) = session.until_ended() => {
            if code != explain::CODE_OVERLOADED {
                inner.forget(&session);
                return;
            }
            Err(Failure::other(reason))
        }
    };
    match dialed {
        Ok(Dialed { connection, entity, first, is_tunnel }) => {
            session.is_tunnel.set(is_tunnel);
            if is_tunnel {
                tokio::task::spawn_local(transport::return_to_udp(
                    Rc::downgrade(&inner),
                    Rc::downgrade(&session),
                ));
            }
            inner.counters.sessions_dialed.add(1);
            session::serve(inner.clone(), session.clone(), connection, entity, Some(first)).await;
            if session.refused.get() && !session.is_on_cluster_network.get() {
                let reason = "the peer's port is closed".into();
                let address = address_of(&route, session.address());
                let failed = MessengerEvent::ConnectFailed {
                    address,
                    refused: true,
                    rejected: false,
                    reason,
                };
                inner.inbox.push(failed, 0, 0, false);
            }
        }
        Err(Failure { refused, rejected, reason }) => {
            inner.counters.connect_failures.add(1);
            inner.forget(&session);
            let address = address_of(&route, session.address());
            let failed = MessengerEvent::ConnectFailed { address, refused, rejected, reason };
            inner.inbox.push(failed, 0, 0, false);
        }
    }
}

fn address_of(route: &Route, address: &str) -> Address {
    match route {
        Route::Osd(id) | Route::Replica(id) => Address::Osd { id: *id, address: address.into() },
        Route::Mds(name) => Address::Mds { name: name.clone(), address: address.into() },
        Route::Mon(name) => Address::Mon { name: name.clone(), address: address.into() },
        Route::AnyMon => Address::AnyMon,
    }
}

async fn dial_route(
    inner: &Rc<Inner>,
    route: &Route,
    session: &Rc<Session>,
) -> Result<Dialed, Failure> {
    let address = session.address();
    match route {
        Route::Replica(id) => {
            let public = dial_paced(inner, &EntityName::Osd(*id), address).await?;
            Ok(cluster_network::prefer(inner, session, public).await)
        }
        Route::Osd(id) => {
            let expected = EntityName::Osd(*id);
            Box::pin(relay::reach(inner, (*id, session), dial_paced(inner, &expected, address)))
                .await
        }
        Route::Mds(name) => dial_paced(inner, &EntityName::Mds(name.clone()), address).await,
        Route::Mon(name) => dial_paced(inner, &EntityName::Mon(name.clone()), address).await,
        Route::AnyMon => dial_any_mon(inner).await,
    }
}

/// One round over the monitors, from where the last one ended. The next is dialed when one fails,
/// or after [`STAGGER`], so a host that is off does not cost a whole handshake timeout.
async fn dial_any_mon(inner: &Inner) -> Result<Dialed, Failure> {
    let monitors: Vec<MonAddress> = inner.monitors.borrow().clone();
    if monitors.is_empty() {
        return Err(Failure::other("no monitors are known".into()));
    }
    let (first, count) = (inner.monitor_at.get(), monitors.len());
    let mut turns = (0..count).map(|turn| (first % count + turn) % count);
    let attempt = |at: usize| {
        let MonAddress { name, address } = &monitors[at];
        async move { (at, dial_paced(inner, &EntityName::Mon(name.clone()), address).await) }
    };
    let mut failure = Failure { refused: true, rejected: true, reason: String::new() };
    let mut attempts = FuturesUnordered::new();
    loop {
        attempts.extend(turns.next().map(attempt));
        match timeout(STAGGER, attempts.next()).await {
            Err(_) => {}
            Ok(None) => return Err(failure),
            Ok(Some((at, Ok(dialed)))) => {
                inner.monitor_at.set(at);
                return Ok(dialed);
            }
            Ok(Some((at, Err(Failure { refused, rejected, reason })))) => {
                failure.refused &= refused;
                failure.rejected &= rejected;
                if !failure.reason.is_empty() {
                    failure.reason.push_str("; ");
                }
                let MonAddress { name, address } = &monitors[at];
                failure.reason.push_str(&format!("mon.{name} at {address}: {reason}"));
            }
        }
    }
}

async fn dial_paced(
    inner: &Inner,
    expected: &EntityName,
    address: &str,
) -> Result<Dialed, Failure> {
    let not_before = inner.backoff.borrow().not_before(address);
    if let Some(until) = not_before {
        sleep_until(until).await;
    }
    let result = dial(inner, expected, address).await;
    let mut backoff = inner.backoff.borrow_mut();
    match &result {
        Ok(_) => backoff.succeeded(address),
        Err(_) => backoff.failed(address, inner.config.backoff_min, inner.config.backoff_max),
    }
    result
}

impl super::Messenger {
    /// Whether `expected` accepts a new connection at `address`. No message is sent.
    pub async fn probe(&self, expected: &EntityName, address: &str) -> bool {
        let dialed = dial(&self.inner, expected, address).await;
        dialed.map(|dialed| dialed.connection.close(explain::CODE_NORMAL.into(), b"probed")).is_ok()
    }
}

async fn dial(inner: &Inner, expected: &EntityName, address: &str) -> Result<Dialed, Failure> {
    let deadline = Instant::now() + inner.config.handshake_timeout;
    let fail = Failure::other;
    let target = timeout_at(deadline, resolve(address))
        .await
        .map_err(|_| fail(format!("the name in '{address}' does not resolve in time")))?
        .map_err(fail)?;
    let is_new_port = inner.source_ports.borrow().is_due(target);
    let new = is_new_port.then(|| inner.new_endpoint().ok()).flatten();
    let endpoint = new.as_ref().unwrap_or(&inner.endpoint);
    let result =
        timeout_at(deadline, Box::pin(transport::reach(inner, endpoint, expected, target))).await;
    let silent = |_| Err(fail(format!("no answer within {:?}", inner.config.handshake_timeout)));
    let result = result.unwrap_or_else(silent);
    let is_lost = result.as_ref().is_err_and(|failure| !failure.rejected && !failure.refused);
    let is_monitor = matches!(expected, EntityName::Mon(_));
    inner.source_ports.borrow_mut().set_due(target, is_monitor && is_lost && !is_new_port);
    result
}

pub(super) async fn resolve(address: &str) -> Result<SocketAddr, String> {
    if let Ok(address) = address.parse() {
        return Ok(address);
    }
    let mut found = tokio::net::lookup_host(address)
        .await
        .map_err(|e| format!("'{address}' does not resolve: {e}"))?;
    found.next().ok_or_else(|| format!("'{address}' does not resolve"))
}

pub(super) async fn connect(
    inner: &Inner,
    endpoint: &quinn::Endpoint,
    expected: &EntityName,
    target: SocketAddr,
) -> Result<Dialed, Failure> {
    let fail = Failure::other;
    let local = inner.endpoint.local_addr().ok().map(|a| a.ip());
    let config = {
        let quic = inner.quic.borrow();
        if is_near(target.ip(), local) { quic.client_near.clone() } else { quic.client_far.clone() }
    };
    let connection = endpoint
        .connect_with(config, target, SERVER_NAME)
        .map_err(|e| fail(e.to_string()))?
        .await
        .map_err(|e| Failure::of(&e))?;
    let entity = accept::peer_entity(&connection).map_err(fail)?;
    let is_any_monitor = matches!((expected, &entity), (EntityName::Mon(name), EntityName::Mon(_)) if name == MonAddress::ANY);
    if entity != *expected && !is_any_monitor {
        let reason = format!("{entity} answers there, not {expected}");
        connection.close(explain::CODE_WRONG_PEER.into(), reason.as_bytes());
        // Whoever was expected cannot be listening on the same port.
        return Err(Failure { refused: true, ..Failure::other(reason) });
    }
    // In TLS 1.3 the client is done before the server has judged its certificate. The server opens
    // its control stream once it has: only then is the session one.
    let first = connection.accept_uni().await.map_err(|e| Failure::of(&e))?;
    Ok(Dialed { connection, entity, first, is_tunnel: false })
}
