//! Joining on a TCP port that also serves HTTPS.

use super::{JoinAnswer, JoinRequest, PEER_TIMEOUT, PEERS_MAX, pinned, reply};
use crate::tls::Credentials;
use nacre_types::Shares;
use rustls::CipherSuite;
use rustls::crypto::ring::ALL_CIPHER_SUITES;
use rustls::server::ClientHello;
use std::cell::RefCell;
use std::io;
use std::net::IpAddr;
use tokio::net::TcpStream;
use tokio_rustls::StartHandshake;

/// Whether a handshake comes from `nacre join`, which needs the monitor's entity certificate.
///
/// No release sends SNI or ALPN. Proxies may not either, but they offer other cipher suites.
pub fn is_join(hello: &ClientHello<'_>) -> bool {
    let is_ours = |offered: &CipherSuite| {
        *offered == CipherSuite::TLS_EMPTY_RENEGOTIATION_INFO_SCSV
            || ALL_CIPHER_SUITES.iter().any(|known| known.suite() == *offered)
    };
    hello.server_name().is_none()
        && hello.alpn().is_none()
        && hello.cipher_suites().iter().all(is_ours)
}

/// The joins in progress.
pub struct Joins(RefCell<Shares<IpAddr>>);

impl Default for Joins {
    fn default() -> Joins {
        Joins(RefCell::new(Shares::new(PEERS_MAX)))
    }
}

impl Joins {
    /// Completes a handshake for which [`is_join`] holds, and answers its one request.
    pub async fn serve<F: Future<Output = JoinAnswer>>(
        &self,
        handshake: StartHandshake<TcpStream>,
        peer: IpAddr,
        credentials: &Credentials,
        answer: impl Fn(JoinRequest) -> F,
    ) -> io::Result<()> {
        let config = pinned::server_config(&credentials.current()).map_err(io::Error::other)?;
        if !self.0.borrow_mut().take(&peer, 1) {
            return Err(io::Error::other("too many joins are in progress"));
        }
        let exchange = async { reply(handshake.into_stream(config).await?, &answer).await };
        let result = tokio::time::timeout(PEER_TIMEOUT, exchange).await;
        self.0.borrow_mut().give_back(&peer, 1);
        result??;
        tracing::info!("answered a machine at {peer} that wants to join");
        Ok(())
    }
}
