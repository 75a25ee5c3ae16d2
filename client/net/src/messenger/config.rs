//! Settings of a messenger, and the QUIC settings that follow from them.

use super::congestion::LanWindow;
use crate::tls::{self, Credentials};
use nacre_types::EntityKind;
use quinn::crypto::rustls::{QuicClientConfig, QuicServerConfig};
use quinn::{
    AckFrequencyConfig, ClientConfig, Connection, EndpointConfig, IdleTimeout, MtuDiscoveryConfig,
    ServerConfig, TransportConfig, VarInt,
};
use quinn_proto::HashedConnectionIdGenerator;
use ring::hmac;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;
use tokio_rustls::{TlsAcceptor, TlsConnector};

/// The IPv6 and UDP headers.
const HEADER_BYTES: u16 = 48;
/// UDP payload where the path allows it: that of a jumbo frame.
pub(super) const MTU_BYTES: u16 = 9000 - HEADER_BYTES;
/// Kernel buffers of the socket, each direction.
pub(super) const SOCKET_BUFFER_BYTES: usize = 4 << 20;
/// One stream per lane, and some to spare for lanes of later versions. Each may hold one incomplete
/// frame.
const STREAMS_MAX: u32 = 8;
/// What a session may have sent or be about to send without an acknowledgement.
const SEND_WINDOW_BYTES: u64 = 8 << 20;
/// Both windows of an accepted connection, until [`Quic::widen`]: QUIC's buffers are in no other
/// budget.
const NARROW_BYTES: u32 = 128 << 10;
/// So many connections of one entity are widened.
pub(super) const WIDE_MAX: u64 = 64;
/// The protocol's name in the TLS handshake of a bulk connection.
const BULK_ALPN: &[u8] = b"nacre-bulk/1";

/// How a messenger behaves. [`MessengerConfig::new`] has the values meant for use.
#[derive(Clone, Debug)]
pub struct MessengerConfig {
    pub credentials: Credentials,
    /// `None`: dials only (clients).
    pub listen: Option<SocketAddr>,
    /// Whether messages are taken only from those that may send them, before they are decoded.
    pub senders_checked: bool,
    /// An attempt to connect gives up after this.
    pub handshake_timeout: Duration,
    /// An idle session shows that it is alive this often.
    pub keep_alive: Duration,
    /// A session without a sign of life for this long is over.
    pub idle_timeout: Duration,
    /// A session whose peer leaves more than this unread is closed.
    pub send_queue_bytes_max: usize,
    /// The same for all peers that connected here together, of which each entity has a share.
    pub unread_bytes_max: usize,
    /// Received and not yet taken by the reactor: an entity is not read any more, and flow control
    /// pushes back, once it has half of this or as much as is left.
    pub inbox_bytes_max: usize,
    /// Of frames that have begun to arrive; an entity's further ones wait once it has its share.
    pub begun_bytes_max: usize,
    /// First and longest pause before dialing an address that failed.
    pub backoff_min: Duration,
    pub backoff_max: Duration,
    /// Handshakes of others at a time: above the first, peers must prove their address; above the
    /// second, refused.
    pub handshakes_unproven_max: usize,
    pub handshakes_max: usize,
    /// Sessions at a time, both kinds; of those that others made, each entity has a share.
    pub sessions_max: usize,
}

impl MessengerConfig {
    /// The settings meant for use; without `listen`, those of a messenger that only dials.
    pub fn new(credentials: Credentials, listen: Option<SocketAddr>) -> MessengerConfig {
        MessengerConfig {
            credentials,
            listen,
            // A client has few peers, whom it dialed; a daemon may be one under its own name.
            senders_checked: listen.is_some(),
            handshake_timeout: Duration::from_secs(2),
            keep_alive: Duration::from_secs(1),
            idle_timeout: Duration::from_secs(10),
            send_queue_bytes_max: 256 << 20,
            unread_bytes_max: 1 << 30,
            inbox_bytes_max: 128 << 20,
            begun_bytes_max: 512 << 20,
            backoff_min: Duration::from_millis(50),
            backoff_max: Duration::from_secs(1),
            handshakes_unproven_max: 64,
            handshakes_max: 512,
            sessions_max: 16_384,
        }
    }

    /// Whether this is an OSD's daemon, which alone sends and returns probes.
    pub(super) fn is_osd(&self) -> bool {
        self.listen.is_some() && self.credentials.entity.kind() == EntityKind::Osd
    }

    /// Where the socket is bound.
    pub(crate) fn bind_address(&self) -> SocketAddr {
        self.listen.unwrap_or_else(|| {
            let is_v6 = |address: &str| matches!(address.parse(), Ok(SocketAddr::V6(_)));
            if self.credentials.monitors.iter().any(|m| is_v6(&m.address)) {
                (Ipv6Addr::UNSPECIFIED, 0).into()
            } else {
                (Ipv4Addr::UNSPECIFIED, 0).into()
            }
        })
    }
}

/// quinn's settings, for peers on this machine (`near`) and elsewhere (`far`).
pub(super) struct Quic {
    pub endpoint: EndpointConfig,
    pub client_near: ClientConfig,
    pub client_far: ClientConfig,
    pub server_near: Arc<ServerConfig>,
    pub server_far: Arc<ServerConfig>,
    /// TLS for bulk connections, with the same certificate.
    pub bulk_connector: TlsConnector,
    pub bulk_acceptor: TlsAcceptor,
    receive_window: VarInt,
}

impl Quic {
    /// `socket_buffer_bytes`: what the kernel really granted, which flow control must stay below.
    pub fn new(config: &MessengerConfig, socket_buffer_bytes: usize) -> Result<Quic, String> {
        let near = Arc::new(transport(config, socket_buffer_bytes, true));
        let far = Arc::new(transport(config, socket_buffer_bytes, false));
        let narrow = |near| {
            let mut transport = transport(config, socket_buffer_bytes, near);
            transport
                .receive_window(VarInt::from_u32(NARROW_BYTES))
                .send_window(NARROW_BYTES.into());
            Arc::new(transport)
        };

        let crypto = tls::client_config(&config.credentials)?;
        let mut bulk_client = crypto.clone();
        bulk_client.alpn_protocols = vec![BULK_ALPN.to_vec()];
        bulk_client.enable_secret_extraction = true;
        let crypto = Arc::new(QuicClientConfig::try_from(crypto).map_err(|e| e.to_string())?);
        let mut client_near = ClientConfig::new(crypto.clone());
        client_near.transport_config(near.clone());
        let mut client_far = ClientConfig::new(crypto);
        client_far.transport_config(far.clone());

        let crypto = tls::server_config(&config.credentials)?;
        let mut bulk_server = crypto.clone();
        bulk_server.alpn_protocols = vec![BULK_ALPN.to_vec()];
        bulk_server.enable_secret_extraction = true;
        let crypto = Arc::new(QuicServerConfig::try_from(crypto).map_err(|e| e.to_string())?);
        let mut server_far = ServerConfig::with_crypto(crypto);
        server_far.max_incoming(config.handshakes_max);
        server_far.incoming_buffer_size_total(16 << 20);
        server_far.migration(false);
        let mut server_near = server_far.clone();
        server_far.transport_config(narrow(false));
        server_near.transport_config(narrow(true));

        Ok(Quic {
            endpoint: endpoint_config(config, config.listen),
            client_near,
            client_far,
            server_near: Arc::new(server_near),
            server_far: Arc::new(server_far),
            bulk_connector: Arc::new(bulk_client).into(),
            bulk_acceptor: Arc::new(bulk_server).into(),
            receive_window: VarInt::from_u32(receive_window(socket_buffer_bytes)),
        })
    }
}

impl Quic {
    /// Gives an accepted connection the room that those have which we dial.
    pub fn widen(&self, connection: &Connection) {
        connection.set_receive_window(self.receive_window);
        connection.set_send_window(SEND_WINDOW_BYTES);
    }
}

/// A daemon that restarts at the same address keeps its keys for stateless resets (RFC 9000, section
/// 10.3). Its peers then drop their old connections at the next packet, and not after the idle timeout.
/// Endpoints must not share these keys, or one would reveal the tokens of another.
pub(super) fn endpoint_config(
    config: &MessengerConfig,
    listen: Option<SocketAddr>,
) -> EndpointConfig {
    let mut endpoint = EndpointConfig::default();
    endpoint.max_udp_payload_size(MTU_BYTES).expect("QUIC allows jumbo frames");
    let Some(listen) = listen.filter(|listen| listen.port() != 0) else { return endpoint };
    let secret = hmac::Key::new(hmac::HMAC_SHA256, config.credentials.key_pem.as_bytes());
    let derive = |purpose: &str| hmac::sign(&secret, format!("{purpose} {listen}").as_bytes());
    let reset_key = hmac::Key::new(hmac::HMAC_SHA256, derive("stateless reset").as_ref());
    let id_key = *derive("connection id").as_ref().first_chunk().expect("SHA-256 has 32 bytes");
    let id_key = u64::from_le_bytes(id_key);
    endpoint
        .reset_key(Arc::new(reset_key))
        .cid_generator(move || Box::new(HashedConnectionIdGenerator::from_key(id_key)))
        .min_reset_interval(Duration::from_millis(1));
    endpoint
}

/// Whether packets to `peer` stay on this machine, whose own address on that path is `local`.
pub(super) fn is_near(peer: IpAddr, local: Option<IpAddr>) -> bool {
    let peer = peer.to_canonical();
    peer.is_loopback() || local.is_some_and(|local| local.to_canonical() == peer)
}

/// A peer may fill three quarters of the socket's buffer, and one stream two thirds of that.
fn receive_window(socket_buffer_bytes: usize) -> u32 {
    (socket_buffer_bytes / 4 * 3).clamp(96 << 10, 3 << 20) as u32
}

fn transport(config: &MessengerConfig, socket_buffer_bytes: usize, near: bool) -> TransportConfig {
    let window = receive_window(socket_buffer_bytes);
    let mut transport = TransportConfig::default();
    transport
        .max_concurrent_bidi_streams(VarInt::from_u32(0))
        .max_concurrent_uni_streams(VarInt::from_u32(STREAMS_MAX))
        .receive_window(VarInt::from_u32(window))
        .stream_receive_window(VarInt::from_u32(window / 3 * 2))
        .send_window(SEND_WINDOW_BYTES)
        // Lanes have priorities; within one priority there is one stream.
        .send_fairness(false)
        // The first guess at the round trip, which paces the first packets and times their
        // repetition.
        .initial_rtt(Duration::from_millis(10))
        .keep_alive_interval(Some(config.keep_alive))
        .max_idle_timeout(IdleTimeout::try_from(config.idle_timeout).ok())
        .datagram_receive_buffer_size(config.is_osd().then_some(super::probe::BUFFER_BYTES))
        .datagram_send_buffer_size(super::probe::BUFFER_BYTES)
        .allow_spin(false)
        .enable_segmentation_offload(true)
        .congestion_controller_factory(Arc::new(LanWindow::default()));
    let mut discovery = MtuDiscoveryConfig::default();
    discovery.upper_bound(MTU_BYTES);
    if near && let Ok(mtu) = super::socket::loopback_mtu() {
        let bytes = mtu.saturating_sub(HEADER_BYTES).min(MTU_BYTES);
        transport.initial_mtu(bytes);
        discovery.upper_bound(bytes);
    }
    transport.mtu_discovery_config(Some(discovery));
    let mut acks = AckFrequencyConfig::default();
    acks.ack_eliciting_threshold(VarInt::from_u32(10))
        .max_ack_delay(Some(Duration::from_millis(2)));
    transport.ack_frequency_config(Some(acks));
    transport
}
