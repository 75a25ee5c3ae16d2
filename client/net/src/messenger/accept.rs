//! Connections others make to us.

use super::config::{WIDE_MAX, is_near};
use super::{Inner, explain, follow, renewal, session};
use crate::tls::CertificateInfo;
use nacre_types::EntityName;
use quinn::{Connecting, Connection, ConnectionError, Endpoint, Incoming};
use rustls::pki_types::CertificateDer;
use std::net::SocketAddr;
use std::rc::Rc;
use std::time::Duration;
use tokio::time::timeout;

/// A peer that takes longer is not worth its memory.
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(5);

pub(super) async fn run(inner: Rc<Inner>, endpoint: Endpoint) {
    while let Some(incoming) = endpoint.accept().await {
        admit(&inner, incoming, false);
    }
}

/// Starts the handshake, if the limits allow it. TCP has proven a tunnel's address.
pub(super) fn admit(inner: &Rc<Inner>, incoming: Incoming, is_tunnel: bool) {
    let config = &inner.config;
    let handshakes = inner.handshakes.get();
    if handshakes >= config.handshakes_max || inner.sessions.borrow().len() >= config.sessions_max {
        turned_away(inner, incoming.remote_address(), "too many connections");
        incoming.refuse();
    } else if handshakes >= config.handshakes_unproven_max && incoming.may_retry() && !is_tunnel {
        // Its address may be forged: let it come back with a token, which costs nothing here.
        let _ = incoming.retry();
    } else if !inner.shaking.borrow_mut().take(&incoming.remote_address().ip(), 1) {
        // Some host begins handshakes and does not end them: others find room.
        incoming.refuse();
    } else {
        inner.handshakes.set(handshakes + 1);
        let address = incoming.remote_address();
        let config = {
            let quic = inner.quic.borrow();
            let near = is_near(address.ip(), incoming.local_ip());
            if near { quic.server_near.clone() } else { quic.server_far.clone() }
        };
        let begun = incoming.accept_with(config);
        tokio::task::spawn_local(accept(inner.clone(), address, begun, is_tunnel));
    }
}

type Begun = Result<Connecting, ConnectionError>;

async fn accept(inner: Rc<Inner>, address: SocketAddr, begun: Begun, is_tunnel: bool) {
    let result = handshake(begun).await;
    inner.handshakes.set(inner.handshakes.get() - 1);
    inner.shaking.borrow_mut().give_back(&address.ip(), 1);
    match result {
        Ok((connection, entity)) if inner.stopping.get() => {
            drop(entity);
            connection.close(explain::CODE_SHUTDOWN.into(), b"shutting down");
        }
        Ok((connection, entity)) if inner.is_revoked(&entity, &connection) => {
            turned_away(&inner, address, &format!("its certificate of {entity} is revoked"));
            connection.close(explain::CODE_REVOKED.into(), follow::revoked_reason().as_bytes());
        }
        Ok((connection, _)) if inner.is_of_retired_ca(&connection) => {
            connection.close(explain::CODE_NORMAL.into(), renewal::RETIRED_REASON.as_bytes());
        }
        Ok((connection, entity)) => {
            let Some(_place) = inner.accepted.take(entity.tag(), 1) else {
                turned_away(&inner, address, &format!("{entity} has too many connections"));
                return connection.close(
                    explain::CODE_OVERLOADED.into(),
                    b"too many connections of this entity",
                );
            };
            if inner.accepted.of(entity.tag()) <= WIDE_MAX {
                inner.quic.borrow().widen(&connection);
            }
            inner.counters.sessions_accepted.add(1);
            let session = inner.new_session(None);
            session.is_tunnel.set(is_tunnel);
            session::serve(inner, session, connection, entity, None).await;
        }
        Err(reason) => turned_away(&inner, address, &reason),
    }
}

async fn handshake(begun: Begun) -> Result<(Connection, EntityName), String> {
    let connecting = begun.map_err(|e| explain::explain(&e))?;
    let connection = timeout(HANDSHAKE_TIMEOUT, connecting)
        .await
        .map_err(|_| "the handshake takes too long")?
        .map_err(|e| explain::explain(&e))?;
    let entity = peer_entity(&connection)?;
    Ok((connection, entity))
}

fn turned_away(inner: &Inner, address: SocketAddr, reason: &str) {
    inner.counters.handshakes_failed.add(1);
    inner.log.warn(|| format!("rejected a connection from {address}: {reason}"));
}

/// Whom the peer's certificate, which TLS has verified, names.
pub(super) fn peer_entity(connection: &Connection) -> Result<EntityName, String> {
    let identity = connection.peer_identity().ok_or("the peer presents no certificate")?;
    let chain = identity
        .downcast::<Vec<CertificateDer<'static>>>()
        .map_err(|_| "the peer's identity is not a certificate")?;
    let certificate = chain.first().ok_or("the peer presents no certificate")?;
    CertificateInfo::from_der(certificate).map(|info| info.entity).map_err(|e| e.to_string())
}
