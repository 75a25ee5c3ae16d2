//! The files for NBD over TLS, which are read again when they change.

use crate::s3::certificate::{POLL_PERIOD, read};
use anyhow::{Context as _, Result, anyhow};
use clap::Args;
use nacre_http_client::crypto_provider;
use nacre_nbd::TlsSettings;
use nacre_s3::Certificates;
use rustls::ServerConfig;
use rustls::server::{NoServerSessionStorage, ResolvesServerCertUsingSni};
use std::path::PathBuf;
use std::sync::Arc;
use tokio::sync::watch;

#[derive(Args)]
pub struct TlsArgs {
    /// Require TLS on --listen, with this certificate chain in PEM. The three files are reloaded
    /// when they change.
    #[arg(long, value_name = "FILE", conflicts_with = "unencrypted")]
    #[arg(requires_all = ["listen", "tls_key", "tls_client_ca"])]
    pub tls_cert: Option<PathBuf>,
    /// The unencrypted private key of --tls-cert, in PEM.
    #[arg(long, value_name = "FILE", requires = "tls_cert")]
    tls_key: Option<PathBuf>,
    /// Admit only clients with a certificate from a CA in this file, which may also contain
    /// revocation lists.
    #[arg(long, value_name = "FILE", requires = "tls_cert")]
    tls_client_ca: Option<PathBuf>,
}

impl TlsArgs {
    /// Returns `None` without TLS. It must be called on a reactor.
    pub fn watch(self, cluster_ca: &str) -> Result<Option<TlsSettings>> {
        let (Some(chain), Some(key), Some(clients)) =
            (self.tls_cert, self.tls_key, self.tls_client_ca)
        else {
            return Ok(None);
        };
        let cluster_ca = pem::parse(cluster_ca)?.into_contents();
        let own = Certificates::new(&read(&chain)?, &read(&key)?).map_err(|why| {
            anyhow!("cannot use {} with {}: {why}", chain.display(), key.display())
        })?;
        if own.not_after() < std::time::UNIX_EPOCH.elapsed()?.as_secs().cast_signed() {
            tracing::warn!("{} has expired, so clients will refuse it", chain.display());
        }
        let first = settings(own.clone(), &read(&clients)?, &cluster_ca)
            .with_context(|| format!("cannot use {}", clients.display()))?;
        let mut closed = ServerConfig::clone(&first);
        closed.cert_resolver = Arc::new(ResolvesServerCertUsingSni::new());
        let ((sender, receiver), closed, shared) =
            (watch::channel(first), Arc::new(closed), own.clone());
        follow(vec![clients], move |files| {
            // The change may have been meant to revoke a client.
            let new = files.and_then(|files| settings(shared.clone(), &files[0], &cluster_ca));
            sender.send_replace(new.as_ref().unwrap_or(&closed).clone());
            new.map(drop).context("new connections are refused until it is corrected")
        });
        follow(vec![chain, key], move |files| {
            files.and_then(|files| own.replace(&files[0], &files[1]).map_err(anyhow::Error::msg))
        });
        Ok(Some(receiver))
    }
}

/// Calls `apply` with the contents of the files when they change, and again while it fails.
fn follow(paths: Vec<PathBuf>, apply: impl Fn(Result<Vec<Vec<u8>>>) -> Result<()> + 'static) {
    tokio::task::spawn_local(async move {
        let (name, mut seen, mut failure) = (paths[0].display(), None, None);
        loop {
            let files: Result<Vec<_>> = paths.iter().map(|path| read(path)).collect();
            let before = seen.replace(files.as_ref().ok().cloned());
            if before != seen || failure.is_some() {
                let last =
                    std::mem::replace(&mut failure, apply(files).err().map(|it| format!("{it:#}")));
                match &failure {
                    Some(why) if failure != last => {
                        tracing::warn!("{name} was not reloaded: {why}")
                    }
                    None if before.is_some() => tracing::info!("reloaded {name}"),
                    _ => {}
                }
            }
            tokio::time::sleep(POLL_PERIOD).await;
        }
    });
}

fn settings(
    own: Arc<Certificates>,
    clients_pem: &[u8],
    cluster_ca: &[u8],
) -> Result<Arc<ServerConfig>> {
    let mut config = ServerConfig::builder_with_provider(crypto_provider().into())
        .with_safe_default_protocol_versions()?
        .with_client_cert_verifier(super::client_ca::verifier(clients_pem, cluster_ca)?)
        .with_cert_resolver(own);
    // A resumed session would outlast its certificate.
    (config.session_storage, config.send_tls13_tickets) = (Arc::new(NoServerSessionStorage {}), 0);
    Ok(Arc::new(config))
}
