//! Reaches an OSD through another one, for a client whose own link to it is cut.
//!
//! ```text
//! 1  QUIC  client -> relay   the request and the target's ID, on a new bidirectional stream
//! 2  TCP   relay -> target   a connection, if the relay's own session with the target is alive
//! 3  QUIC  relay -> client   a TCP port and a single-use token, as for a bulk connection
//! 4  TCP   client -> relay   the token. The relay then copies bytes in both directions
//! 5  TCP   client -> target  a tunnel, with its own TLS handshake
//! ```
//!
//! **Architecture Invariant:** a relay can neither read nor change what it copies, and it connects
//! only to OSDs that it talks to itself. The target authenticates the client as always.

use super::bulk::{self, Owner};
use super::dial::{self, Dialed, Failure};
use super::session::Session;
use super::{Inner, Messenger, Route, tunnel, watch};
use nacre_maps::OsdMap;
use nacre_types::{EntityName, OsdId};
use quinn::{Connection, RecvStream, SendStream};
use std::collections::BTreeMap;
use std::io::{self, Error, ErrorKind};
use std::net::SocketAddr;
use std::rc::Rc;
use std::time::Duration;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _, BufReader, copy_buf};
use tokio::net::TcpStream;
use tokio::time::{Instant, sleep, timeout};

/// Stands in place of a bulk handshake's version. A daemon of 0.3.0 declines it.
pub(super) const REQUEST: u8 = 0x81;
/// The first byte of step 4. Neither TLS nor a tunnel starts with it.
pub(super) const RELAY_BYTE: u8 = 0xf2;

/// A direct connection gets this long first, over UDP and then over TCP.
const HEAD_START: Duration = Duration::from_millis(400);
/// A relay is tried for this long after it was named.
const NAMED_FOR: Duration = Duration::from_secs(60);
/// Most OSDs that fail to connect are simply down, so the map is searched only this often for each.
const NAMING_GAP: Duration = Duration::from_secs(1);
/// The relays are chosen among the members of this many of the target's PGs.
const PGS_SEARCHED: usize = 8;
const SESSION_POLL: Duration = Duration::from_millis(10);
const BUFFER_BYTES: usize = 32 << 10;
/// An OSD begins at most this many relays in that time, and half of them for one entity. The target
/// counts their handshakes against this host, whose own connections must still find room.
pub(super) const STARTS_MAX: usize = 16;
const STARTS_PERIOD: Duration = Duration::from_secs(8);

/// The OSD through which to try another.
pub(super) struct Relay {
    via: OsdId,
    address: String,
    named: Instant,
}

/// By target. It holds only those that have failed lately.
pub(super) type Relays = BTreeMap<OsdId, Relay>;

impl Messenger {
    /// Names a relay for an OSD whose session has failed, and another one at each later call.
    pub(crate) fn name_relay(&self, map: &OsdMap, target: OsdId) {
        let mut relays = self.inner.relays.borrow_mut();
        relays.retain(|&osd, relay| map.is_up(osd) && relay.named.elapsed() < NAMED_FOR);
        let last: Option<&Relay> = relays.get(&target);
        let Some(own) = map.osd(target).filter(|info| info.up) else { return };
        if last.is_some_and(|relay| relay.named.elapsed() < NAMING_GAP) {
            return;
        }

        // OSDs that share a PG ping each other. Those of the target's host are probably cut off too.
        let sets = map.pgs().filter_map(|pg| map.pg(pg)).filter(|pg| pg.acting.contains(&target));
        let mut peers: Vec<OsdId> =
            sets.take(PGS_SEARCHED).flat_map(|pg| pg.acting.to_vec()).collect();
        peers.retain(|&osd| map.osd(osd).is_some_and(|info| info.up && info.host != own.host));
        peers.sort_unstable();
        peers.dedup();

        // Clients begin at different peers, so that one does not relay for all.
        let first = crate::client::random().unwrap_or(0) as usize;
        let turn =
            last.and_then(|relay| peers.binary_search(&relay.via).ok()).map_or(first, |at| at + 1);
        if let Some(&via) = turn.checked_rem(peers.len()).map(|at| &peers[at])
            && let Some(address) = map.address(via)
        {
            relays.insert(target, Relay { via, address: address.into(), named: Instant::now() });
        }
    }
}

/// Runs `direct`, and beside it tries the relay that was named for the OSD, if there is one. A
/// failure is always that of the direct attempt.
pub(super) async fn reach(
    inner: &Rc<Inner>,
    (osd, session): (OsdId, &Session),
    direct: impl Future<Output = Result<Dialed, Failure>>,
) -> Result<Dialed, Failure> {
    let fresh = |relay: &Relay| {
        (relay.named.elapsed() < NAMED_FOR).then(|| (relay.via, relay.address.clone()))
    };
    let named: Option<(OsdId, String)> = inner.relays.borrow().get(&osd).and_then(fresh);
    let Some((via, via_address)) = named else { return direct.await };

    // A firewall that rejects makes the direct attempt fail at once, and that ends its head start.
    let mut direct = std::pin::pin!(direct);
    let early: Option<Failure> = match timeout(HEAD_START, &mut direct).await {
        Ok(Err(failure)) if !failure.rejected => Some(failure),
        Ok(result) => return result,
        Err(_) => None,
    };
    let direct = async { if let Some(failure) = early { Err(failure) } else { direct.await } };

    let relayed = async {
        let address: &str = session.address();
        let steps = dial_through(inner, (via, &via_address), (osd, address));
        let dialed = timeout(inner.config.handshake_timeout, steps).await.map_err(Error::from);
        let report = |why: &Error| tracing::debug!("{via} does not relay to {osd}: {why}");
        let dialed: Dialed = dialed.flatten().inspect_err(report).ok()?;
        inner.log.warn(|| {
            format!("{osd} at {address} is reached only through {via}: check the network")
        });
        session.is_relayed.set(true);
        Some(dialed)
    };

    let (mut direct, mut relayed) = (std::pin::pin!(direct), std::pin::pin!(relayed));
    tokio::select! {
        biased;
        result = &mut direct => match result {
            Err(failure) if !failure.rejected => relayed.await.ok_or(failure),
            result => result,
        },
        dialed = &mut relayed => match dialed {
            Some(dialed) => Ok(dialed),
            None => direct.await,
        },
    }
}

/// The client's side.
async fn dial_through(
    inner: &Rc<Inner>,
    (via, via_address): (OsdId, &str),
    (osd, address): (OsdId, &str),
) -> io::Result<Dialed> {
    let target: SocketAddr = dial::resolve(address).await.map_err(Error::other)?;
    let session: Rc<Session> = inner.session_for(Route::Osd(via), via_address);
    let connection: Connection = loop {
        match session.connection() {
            Some(connection) => break connection,
            None if inner.sessions.borrow().contains_key(&session.id) => sleep(SESSION_POLL).await,
            None => return Err(ErrorKind::NotConnected.into()),
        }
    };

    let mut control: (SendStream, RecvStream) = connection.open_bi().await?;
    control.0.write_all(&[&[REQUEST, 0][..], &osd.0.to_le_bytes()].concat()).await?;
    let mut relay: SocketAddr = connection.remote_address();
    relay.set_ip(relay.ip().to_canonical());
    relay.set_port(control.1.read_u16_le().await?);
    let mut token = bulk::Secret::default();
    control.1.read_exact(&mut token).await.map_err(Error::other)?;

    let mut stream: TcpStream = bulk::connect_tcp(inner.endpoint.local_addr()?, relay).await?;
    stream.write_all(&[&[RELAY_BYTE][..], &token].concat()).await?;

    // The offer lasts only while `control` is open, so that stays until the handshake is done.
    let endpoint = tunnel::start(inner, stream, target)?;
    let dialed = dial::connect(inner, &endpoint, &EntityName::Osd(osd), target).await;
    drop(control);
    Ok(Dialed { is_tunnel: true, ..dialed.map_err(|failure| Error::other(failure.reason))? })
}

/// The relay's side, after the first two bytes of a request.
pub(super) async fn serve(
    owner: &Owner,
    (inner, session): (&Inner, &Session),
    control: &mut (SendStream, RecvStream),
) -> io::Result<()> {
    let osd = OsdId(control.1.read_u32_le().await?);
    let target: SocketAddr = live_address(inner, osd)
        .ok_or_else(|| Error::other(format!("{osd} is not heard from here either")))?;

    let (peer, connection) =
        session.peer().zip(session.connection()).ok_or(ErrorKind::NotConnected)?;
    let start = inner.relay_starts.take(peer.tag(), 1).ok_or(ErrorKind::QuotaExceeded)?;
    tokio::task::spawn_local(async move {
        sleep(STARTS_PERIOD).await;
        drop(start);
    });

    // Each of the two sockets counts against the client's share of bulk connections. The first byte
    // is the relay's, so that a client can open nothing but a tunnel.
    let places = (owner.place()?, owner.place()?);
    let mut far = bulk::prepare(bulk::connect_tcp(inner.endpoint.local_addr()?, target).await?)?;
    far.write_u8(tunnel::TUNNEL_BYTE).await?;
    let bulk::Connected::Relay(mut near) = owner.offer(control).await? else {
        return Err(Error::other("the token of a relay was used for a bulk connection"));
    };

    // It ends with either socket, or with the session that has asked for it.
    tokio::task::spawn_local(async move {
        let ((from_near, mut to_near), (from_far, mut to_far)) = (near.split(), far.split());
        let [mut from_near, mut from_far] =
            [from_near, from_far].map(|half| BufReader::with_capacity(BUFFER_BYTES, half));
        tokio::select! {
            _ = copy_buf(&mut from_near, &mut to_far) => {}
            _ = copy_buf(&mut from_far, &mut to_near) => {}
            _ = connection.closed() => {}
        }
        drop(places);
    });
    Ok(())
}

/// Where an OSD listens, if this is an OSD that has dialed it and still hears it.
fn live_address(inner: &Inner, osd: OsdId) -> Option<SocketAddr> {
    let id = *inner.routes.borrow().get(&Route::Osd(osd)).filter(|_| inner.config.is_osd())?;
    let session: Rc<Session> = inner.sessions.borrow().get(&id)?.clone();
    let connection =
        session.connection().filter(|_| session.heard.get().1 < watch::SILENT_LOOKS)?;
    let address: SocketAddr = connection.remote_address();
    Some(SocketAddr::new(address.ip().to_canonical(), address.port()))
}

#[cfg(test)]
impl Messenger {
    pub(super) fn set_relay(&self, target: OsdId, via: OsdId, address: SocketAddr) {
        let relay = Relay { via, address: address.to_string(), named: Instant::now() };
        self.inner.relays.borrow_mut().insert(target, relay);
    }
}
