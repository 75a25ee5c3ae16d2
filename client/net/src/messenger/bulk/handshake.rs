//! Opens a bulk connection and binds it to its session.
//!
//! ```text
//! 1  QUIC  dialer -> daemon  version (1 byte) and lane (1), on a new bidirectional stream
//! 2  QUIC  daemon -> dialer  TCP port (2, little-endian), a single-use token (32), and the
//!                            namespace (32) and name (32) of its Unix socket
//! 3  TCP   dialer -> daemon  TLS handshake with both certificates, then the token
//! 4  TCP   both ways         32 KiB of padding: the path must carry full-size segments
//! 5  QUIC  daemon -> dialer  keying material exported from the TLS connection (32)
//! 6  QUIC  dialer -> daemon  the same value, if it is the dialer's too
//! ```
//!
//! TCP goes to the session's IP address. Step 5 proves that both ends of the session share one TLS
//! connection (RFC 8446, section 7.5). On a [`local`] socket, step 3 is the token alone, there is no
//! step 4, and the value is zeroes. Either end declines by closing the stream, which does not affect
//! the session. An end starts to send when the peer's [`keeper`](super::keeper) has reported.

use super::keeper::Control;
use super::link::{Cipher, Link};
use super::local::{self, LocalAddress};
use super::records::Keys;
use super::socket::{self, Place, Socket};
use super::{Owner, Slot};
use crate::messenger::{cluster_network, relay};
use crate::tls::CertificateInfo;
use nacre_wire::Lane;
use std::io::{self, Error};
use std::net::SocketAddr;
use std::rc::Rc;
use std::time::Duration;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpStream, UnixStream};
use tokio::sync::oneshot;
use tokio::time::{sleep, timeout};
use tokio_rustls::TlsStream;

/// The limit for step 3. The whole handshake gets twice as long.
pub(super) const TIMEOUT: Duration = Duration::from_secs(5);
/// Release 0.2.0 has version 1. Each declines the other's requests.
const VERSION: u8 = 2;
const PADDING_BYTES: usize = 32 << 10;
const EXPORTER_LABEL: &[u8] = b"EXPORTER-nacre-bulk";

pub type Secret = [u8; 32];

/// A connection after step 3.
pub enum Connected {
    Tls(Box<TlsStream<TcpStream>>),
    Local(UnixStream),
    /// It is for a [relay](crate::messenger::relay), which needs no TLS of its own.
    Relay(TcpStream),
}

impl Owner {
    /// The dialer's side: opens a connection and keeps it. After a failure it waits for a period.
    pub(super) async fn open(self, lane: Lane) {
        let slot: &Slot = self.slot(lane);
        match self.while_open(self.request(lane)).await {
            Some(Ok((link, control))) => self.keep(slot, link, control).await,
            Some(Err(error)) => {
                tracing::debug!("no bulk connection to {}: {error}", self.session.describe());
                self.while_open(sleep(self.inner.bulk.period.get())).await;
            }
            None => {}
        }
        slot.is_dialed.set(false);
    }

    /// Waits until the session ends if the peer has no bulk connections.
    async fn request(&self, lane: Lane) -> io::Result<(Rc<Link>, Control)> {
        if self.inner.bulk.is_paused(self.session.address()) {
            return Err(Error::other("an earlier bulk connection failed"));
        }
        let mut control: Control = self.connection.open_bi().await?;
        let steps = async {
            let place: Place = self.place()?;
            control.0.write_all(&[VERSION, lane.index() as u8]).await?;
            let connected: Connected = self.follow_offer(&mut control).await?;
            let (link, binding) = self.establish(connected, place).await?;
            expect(&mut control, binding).await?;
            control.0.write_all(&binding).await?;
            Ok((link, control))
        };
        timeout(2 * TIMEOUT, steps).await?
    }

    /// The daemon's side: answers a request, and keeps the connection.
    pub(super) async fn accept(self, mut control: Control) {
        let steps = async {
            let version: u8 = control.1.read_u8().await?;
            let lane: usize = control.1.read_u8().await?.into();
            if version == cluster_network::ADDRESS_REQUEST {
                return cluster_network::reply(&self.inner, &mut control.0).await.map(|()| None);
            }
            if version == relay::REQUEST {
                return relay::serve(&self, (&self.inner, &self.session), &mut control)
                    .await
                    .map(|()| None);
            }
            let Some(&lane) = Lane::ALL.get(lane).filter(|_| version == VERSION && lane > 0) else {
                return Err(Error::other(format!("version {version}, lane {lane} is unsupported")));
            };
            let place: Place = self.place()?;
            let connected: Connected = self.offer(&mut control).await?;
            let (link, binding) = self.establish(connected, place).await?;
            control.0.write_all(&binding).await?;
            expect(&mut control, binding).await.map(|()| Some((lane, link)))
        };
        let result = self.while_open(async { timeout(2 * TIMEOUT, steps).await? }).await;
        match result {
            Some(Ok(Some((lane, link)))) => self.keep(self.slot(lane), link, control).await,
            Some(Err(error)) => {
                tracing::debug!("no bulk connection from {}: {error}", self.session.describe());
            }
            Some(Ok(None)) | None => {}
        }
    }

    pub fn place(&self) -> io::Result<Place> {
        let peer = self.session.peer().ok_or(io::ErrorKind::NotConnected)?;
        Place::take(&self.inner.bulk.places, peer.tag())
            .ok_or_else(|| Error::other("too many bulk connections"))
    }

    /// Checks the peer's certificate and performs step 4. Returns the value for step 5.
    async fn establish(
        &self,
        connected: Connected,
        place: Place,
    ) -> io::Result<(Rc<Link>, Secret)> {
        let mut tls: TlsStream<TcpStream> = match connected {
            Connected::Tls(tls) => *tls,
            Connected::Relay(_) => return Err(Error::other("a bulk connection needs TLS")),
            Connected::Local(stream) => {
                local::prepare(&stream);
                let link = Link::new(Socket::new(stream.into_std()?.into())?, None, place);
                return Ok((Rc::new(link), Secret::default()));
            }
        };
        let certificate = tls.get_ref().1.peer_certificates().and_then(<[_]>::first);
        let info = certificate.and_then(|der| CertificateInfo::from_der(der).ok());
        if info.is_none_or(|info| Some(info.entity) != self.session.peer()) {
            return Err(Error::other("the TLS certificate is not that of the session's peer"));
        }
        let mut padding: Vec<u8> = vec![0; PADDING_BYTES];
        if !self.is_dialer() {
            tls.read_exact(&mut padding).await?;
        }
        tls.write_all(&padding).await?;
        tls.flush().await?;
        if self.is_dialer() {
            tls.read_exact(&mut padding).await?;
        }
        // Neither end sends more before step 5, so rustls has read nothing ahead.
        let (stream, tls) = match tls {
            TlsStream::Client(tls) => either(tls.into_inner()),
            TlsStream::Server(tls) => either(tls.into_inner()),
        };
        let binding = tls.export_keying_material(Secret::default(), EXPORTER_LABEL, None);
        let secrets = tls.dangerous_extract_secrets().map_err(Error::other)?;
        let (sending, receiving) = (Keys::new(secrets.tx)?, Keys::new(secrets.rx)?);
        let cipher = Cipher { sending, receiving, incomplete: Vec::new() };
        let link = Link::new(Socket::new(stream.into_std()?.into())?, Some(cipher), place);
        Ok((Rc::new(link), binding.map_err(Error::other)?))
    }

    pub async fn offer(&self, control: &mut Control) -> io::Result<Connected> {
        let bulk = &self.inner.bulk;
        let port: u16 = bulk.port.get().ok_or(io::ErrorKind::Unsupported)?;
        let (token, LocalAddress { namespace, name }) = (random()?, bulk.local_address.get());
        let (offer, connected) = oneshot::channel();
        bulk.offers.borrow_mut().retain(|_, offer| !offer.is_closed());
        bulk.offers.borrow_mut().insert(token, offer);
        control.0.write_all(&[&port.to_le_bytes()[..], &token, &namespace, &name].concat()).await?;
        tokio::select! {
            connected = connected => connected.map_err(Error::other),
            _ = control.0.stopped() => Err(Error::other("the peer declined")),
        }
    }

    async fn follow_offer(&self, control: &mut Control) -> io::Result<Connected> {
        let mut target: SocketAddr = self.connection.remote_address();
        target.set_ip(target.ip().to_canonical());
        target.set_port(control.1.read_u16_le().await?);
        let token: Secret = read_secret(control).await?;
        let (namespace, name) = (read_secret(control).await?, read_secret(control).await?);
        // Virtual machines that were restored from one memory image share the namespace's identity,
        // but not their addresses.
        if self.inner.bulk.is_local_enabled.get()
            && std::net::UdpSocket::bind((target.ip(), 0)).is_ok()
            && let Some(mut stream) = (LocalAddress { namespace, name }).connect().await
        {
            return stream.write_all(&token).await.map(|()| Connected::Local(stream));
        }
        let dialed = timeout(TIMEOUT, self.dial(target, token)).await;
        dialed.unwrap_or_else(|_| Err(io::ErrorKind::TimedOut.into())).inspect_err(|error| {
            self.inner.bulk.pause(&self.session);
            tracing::info!(
                "cannot connect to {} at TCP {target}: {error}. Requests use QUIC, which needs \
                 more CPU: check the firewall",
                self.session.describe()
            );
        })
    }

    async fn dial(&self, target: SocketAddr, token: Secret) -> io::Result<Connected> {
        let cluster = self.inner.cluster_endpoint.borrow().clone();
        let from = cluster.filter(|_| self.session.is_on_cluster_network.get());
        let own = from.as_ref().unwrap_or(&self.inner.endpoint).local_addr()?;
        let stream = socket::prepare(socket::connect_tcp(own, target).await?)?;
        let connector = self.inner.quic.borrow().bulk_connector.clone();
        let mut tls = connector.connect(target.ip().into(), stream).await?;
        tls.write_all(&token).await?;
        tls.flush().await?;
        Ok(Connected::Tls(Box::new(tls.into())))
    }
}

fn either(parts: (TcpStream, impl Into<rustls::Connection>)) -> (TcpStream, rustls::Connection) {
    (parts.0, parts.1.into())
}

pub(super) fn random() -> io::Result<Secret> {
    let random = ring::rand::generate(&ring::rand::SystemRandom::new());
    Ok(random.map_err(|_| Error::other("no random numbers"))?.expose())
}

async fn expect(control: &mut Control, binding: Secret) -> io::Result<()> {
    match read_secret(control).await? == binding {
        true => Ok(()),
        false => Err(Error::other("the connection does not end at the session's peer")),
    }
}

async fn read_secret(control: &mut Control) -> io::Result<Secret> {
    let mut secret = Secret::default();
    control.1.read_exact(&mut secret).await.map_err(Error::other)?;
    Ok(secret)
}
