//! An optional second network for replication and recovery between OSDs.
//!
//! Those lanes get a session of their own. It starts at the peer's public address, asks for its
//! cluster address, and moves there if that works. Heartbeats stay on the public network, so the
//! failure of the second one marks no OSD down: the traffic returns to the first.

use super::dial::Dialed;
use super::session::Session;
use super::{BindError, Inner, Messenger, Route, accept, explain, socket, transport, udp};
use nacre_types::{EntityName, OsdId};
use quinn::{Connection, Endpoint, SendStream};
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{sleep, timeout};

/// Stands in place of a bulk handshake's version. The reply is `IP:PORT`, or empty.
pub(super) const ADDRESS_REQUEST: u8 = 0x80;
const ADDRESS_BYTES_MAX: usize = 64;
/// Writes wait this long for the second network before they take the first.
const PATIENCE: Duration = Duration::from_millis(700);
const RETRY_PERIOD: Duration = Duration::from_secs(5);
/// A move delays writes, so the network must first pass this many attempts in a row.
const SUCCESSES: u32 = 3;

impl Messenger {
    /// For an OSD: also listens at this address, on the same port, and replicates from there.
    pub fn join_cluster_network(&self, ip: IpAddr) -> Result<(), BindError> {
        let (inner, address) = (&self.inner, SocketAddr::new(ip, self.local_addr().port()));
        let bound = socket::open_at(address, true).and_then(|(socket, _)| {
            let (quic, runtime) = (inner.quic.borrow(), Arc::new(udp::Reactor::default()));
            let config = super::config::endpoint_config(&inner.config, Some(address));
            Endpoint::new(config, Some((*quic.server_far).clone()), socket, runtime)
        });
        let endpoint = bound.map_err(|source| BindError::Socket { address, source })?;
        inner.cluster_endpoint.replace(Some(endpoint.clone()));
        tokio::task::spawn_local(accept::run(inner.clone(), endpoint));
        inner.listen_also(ip);
        Ok(())
    }

    /// The OSDs that have a cluster address, but are reached at their public one.
    pub fn detours(&self) -> Vec<OsdId> {
        let detour = |session: &Rc<Session>| match session.route()? {
            Route::Replica(id) => session.is_detour.get().then_some(*id),
            _ => None,
        };
        self.inner.sessions.borrow().values().filter_map(detour).collect()
    }
}

pub(super) async fn reply(inner: &Inner, stream: &mut SendStream) -> io::Result<()> {
    let own = inner.cluster_endpoint.borrow().as_ref().and_then(|it| it.local_addr().ok());
    Ok(stream.write_all(own.map(|own| own.to_string()).unwrap_or_default().as_bytes()).await?)
}

async fn ask(connection: &Connection) -> Option<SocketAddr> {
    let (mut send, mut receive) = connection.open_bi().await.ok()?;
    send.write_all(&[ADDRESS_REQUEST, 0]).await.ok()?;
    String::from_utf8(receive.read_to_end(ADDRESS_BYTES_MAX).await.ok()?).ok()?.parse().ok()
}

async fn attempt(
    inner: &Inner,
    session: &Session,
    public: &Connection,
    peer: &EntityName,
) -> Option<Dialed> {
    let from = inner.cluster_endpoint.borrow().clone()?;
    let target = timeout(PATIENCE, ask(public)).await.ok()??;
    let dialed = timeout(PATIENCE, transport::reach(inner, &from, peer, target)).await;
    let dialed = dialed.ok().and_then(Result::ok);
    session.is_detour.set(dialed.is_none());
    dialed
}

/// The connection for a replication session. If it is the public one, the session ends as soon as
/// the second network works.
pub(super) async fn prefer(inner: &Rc<Inner>, session: &Rc<Session>, public: Dialed) -> Dialed {
    let (connection, peer) = (public.connection.clone(), public.entity.clone());
    if let Some(dialed) = attempt(inner, session, &connection, &peer).await {
        connection.close(explain::CODE_NORMAL.into(), b"moving to the cluster network");
        session.is_on_cluster_network.set(true);
        return dialed;
    }
    let (inner, session) = (inner.clone(), session.clone());
    tokio::task::spawn_local(async move {
        let mut successes = 0;
        while !session.has_ended() {
            sleep(RETRY_PERIOD).await;
            let works = attempt(&inner, &session, &connection, &peer).await.is_some();
            successes = if works { successes + 1 } else { 0 };
            if successes == SUCCESSES {
                inner.forget_route(&session);
                session.end(explain::CODE_NORMAL, "moving to the cluster network");
            }
        }
    });
    public
}
