//! Sets up connections to outside servers: the trusted roots, TLS, TCP and the connection pool.

use hyper::body::Body;
use hyper_rustls::{HttpsConnector, HttpsConnectorBuilder};
use hyper_util::client::legacy::{self, connect::HttpConnector};
use hyper_util::rt::TokioExecutor;
use rustls::pki_types::{CertificateDer, pem::PemObject as _};
use rustls::{ClientConfig, RootCertStore};
use std::sync::Arc;
use std::time::Duration;

/// Sends requests with bodies of type `B`, over HTTP/1.1 with or without TLS.
pub type Pool<B> = legacy::Client<HttpsConnector<HttpConnector>, B>;

pub struct PoolLimits {
    /// Without one, only the caller's timeout ends an attempt to connect.
    pub connect_timeout: Option<Duration>,
    pub idle_timeout: Duration,
    /// The most headers in a reply, if not hyper's default of 100.
    pub headers_max: Option<usize>,
}

/// The certificates in `ca_pem`, or else the system's if `url` needs any. There may be none.
pub fn trusted_roots(url: &str, ca_pem: Option<&str>) -> RootCertStore {
    let mut roots = RootCertStore::empty();
    roots.add_parsable_certificates(match ca_pem {
        Some(pem) => CertificateDer::pem_slice_iter(pem.as_bytes()).flatten().collect(),
        None if url.starts_with("https:") => rustls_native_certs::load_native_certs().certs,
        None => Vec::new(),
    });
    roots
}

/// Creates a pool, which connects to nothing yet.
pub fn pool<B>(roots: RootCertStore, limits: &PoolLimits) -> Result<Pool<B>, rustls::Error>
where
    B: Body<Data: Send> + Send,
{
    let provider = Arc::new(crypto_provider());
    let tls = ClientConfig::builder_with_provider(provider)
        .with_safe_default_protocol_versions()?
        .with_root_certificates(roots)
        .with_no_client_auth();

    let mut tcp = HttpConnector::new();
    tcp.enforce_http(false);
    tcp.set_nodelay(true);
    tcp.set_connect_timeout(limits.connect_timeout);
    let connector = HttpsConnectorBuilder::new().with_tls_config(tls).https_or_http();

    let mut builder = legacy::Client::builder(TokioExecutor::new());
    builder.pool_idle_timeout(limits.idle_timeout);
    if let Some(headers_max) = limits.headers_max {
        builder.http1_max_headers(headers_max);
    }
    Ok(builder.build(connector.enable_http1().wrap_connector(tcp)))
}

/// The cryptography of TLS. rustls prefers aws-lc for its post-quantum key exchange, but that is a
/// large C library, and the rest of Nacre uses ring.
#[expect(deprecated)]
pub fn crypto_provider() -> rustls::crypto::CryptoProvider {
    rustls::crypto::ring::default_provider()
}
