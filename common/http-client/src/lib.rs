//! Small HTTP requests to servers that an administrator has chosen. It follows no redirects.
//!
//! This crate is internal: its items can change in any release.

use anyhow::{Context as _, Result, ensure};
use bytes::Bytes;
use http::{Request, Response, Uri};
use http_body_util::{BodyExt as _, Full, Limited};
use hyper_rustls::{HttpsConnector, HttpsConnectorBuilder};
use hyper_util::client::legacy::{self, connect::HttpConnector};
use hyper_util::rt::TokioExecutor;
use rustls::pki_types::{CertificateDer, pem::PemObject as _};
use std::net::IpAddr;
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

const TIMEOUT: Duration = Duration::from_secs(30);
/// Most servers keep an idle connection for longer, so a request rarely meets a closing one.
const IDLE_TIMEOUT: Duration = Duration::from_secs(1);
const REPLY_BYTES_MAX: usize = 1 << 20;

/// The future is boxed, so that its code is compiled once and not in each caller.
pub type Call<'a, T> = Pin<Box<dyn Future<Output = Result<T>> + 'a>>;

/// Whether a URL is HTTPS, or HTTP that does not leave this host.
pub fn is_confidential(url: &str) -> bool {
    let url = url.parse::<Uri>().unwrap_or_default();
    let host = url.host().unwrap_or_default().trim_matches(['[', ']']);
    let is_local = host == "localhost" || host.parse().is_ok_and(|ip: IpAddr| ip.is_loopback());
    url.scheme_str() == Some("https") || url.scheme_str() == Some("http") && is_local
}

/// Clones share their connections.
#[derive(Clone)]
pub struct Client(legacy::Client<HttpsConnector<HttpConnector>, Full<Bytes>>);

impl Client {
    /// A client for the server at `url`. It trusts `ca_pem`, or else the system's certificates.
    pub fn new(url: &str, ca_pem: Option<&str>) -> Result<Client> {
        let mut roots = rustls::RootCertStore::empty();
        roots.add_parsable_certificates(match ca_pem {
            Some(pem) => CertificateDer::pem_slice_iter(pem.as_bytes()).flatten().collect(),
            None if url.starts_with("https:") => rustls_native_certs::load_native_certs().certs,
            None => Vec::new(),
        });
        ensure!(ca_pem.is_none() || !roots.is_empty(), "the CA file has no certificate in PEM");
        let provider = Arc::new(rustls::crypto::ring::default_provider());
        let tls = rustls::ClientConfig::builder_with_provider(provider)
            .with_safe_default_protocol_versions()?
            .with_root_certificates(roots)
            .with_no_client_auth();
        let mut tcp = HttpConnector::new();
        tcp.enforce_http(false);
        tcp.set_nodelay(true);
        let connector = HttpsConnectorBuilder::new().with_tls_config(tls).https_or_http();
        let mut builder = legacy::Client::builder(TokioExecutor::new());
        Ok(Client(
            builder
                .pool_idle_timeout(IDLE_TIMEOUT)
                .build(connector.enable_http1().wrap_connector(tcp)),
        ))
    }

    /// Returns the reply, whatever its status.
    pub fn send(&self, request: Request<String>) -> Call<'_, Response<Bytes>> {
        let exchange = async {
            let reply = self.0.request(request.map(Full::from)).await;
            ensure!(
                !reply
                    .as_ref()
                    .is_err_and(|error| format!("{error:?}").contains("CaUsedAsEndEntity")),
                "the server's certificate is that of a CA: create it with basicConstraints=CA:FALSE"
            );
            let (head, body) = reply?.into_parts();
            let body = Limited::new(body, REPLY_BYTES_MAX).collect().await;
            Ok(Response::from_parts(head, body.map_err(anyhow::Error::from_boxed)?.to_bytes()))
        };
        Box::pin(async {
            tokio::time::timeout(TIMEOUT, exchange).await.ok().context("it does not reply")?
        })
    }
}
