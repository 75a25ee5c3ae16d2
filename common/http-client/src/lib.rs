//! Small HTTP requests to servers that an administrator has chosen. It follows no redirects.
//! A client that streams its bodies builds on [`Pool`] instead.
//!
//! This crate is internal: its items can change in any release.

mod pool;

pub use pool::{Pool, PoolLimits, crypto_provider, pool, trusted_roots};

use anyhow::{Context as _, Result, ensure};
use bytes::Bytes;
use http::{Request, Response, Uri};
use http_body_util::{BodyExt as _, Full, Limited};
use std::net::IpAddr;
use std::pin::Pin;
use std::time::Duration;

const TIMEOUT: Duration = Duration::from_secs(30);
const POOL_LIMITS: PoolLimits = PoolLimits {
    connect_timeout: None,
    // Most servers keep an idle connection for longer, so a request rarely meets a closing one.
    idle_timeout: Duration::from_secs(1),
    headers_max: None,
};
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
pub struct Client(Pool<Full<Bytes>>);

impl Client {
    /// A client for the server at `url`. It trusts `ca_pem`, or else the system's certificates.
    pub fn new(url: &str, ca_pem: Option<&str>) -> Result<Client> {
        let roots = trusted_roots(url, ca_pem);
        ensure!(ca_pem.is_none() || !roots.is_empty(), "the CA file has no certificate in PEM");
        Ok(Client(pool(roots, &POOL_LIMITS)?))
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
