//! The files for NBD over TLS, which are read again when they change.

use crate::s3::certificate::{POLL_PERIOD, read};
use anyhow::{Context as _, Result, anyhow, ensure};
use clap::Args;
use nacre_nbd::TlsSettings;
use nacre_s3::Certificates;
use rustls::crypto::ring::default_provider;
use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, CertificateRevocationListDer};
use rustls::server::{NoServerSessionStorage, ResolvesServerCertUsingSni, WebPkiClientVerifier};
use rustls::{RootCertStore, ServerConfig};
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
        let cluster_ca = CertificateDer::from_pem_slice(cluster_ca.as_bytes())?;
        let own = Certificates::new(&read(&chain)?, &read(&key)?).map_err(|why| {
            anyhow!("cannot use {} with {}: {why}", chain.display(), key.display())
        })?;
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
    cluster_ca: &CertificateDer<'_>,
) -> Result<Arc<ServerConfig>> {
    const MALFORMED: &str = "it is truncated or is not valid PEM";
    let (provider, mut roots) = (Arc::new(default_provider()), RootCertStore::empty());
    for ca in CertificateDer::pem_slice_iter(clients_pem) {
        let ca = ca.ok().context(MALFORMED)?;
        ensure!(
            ca != *cluster_ca,
            "it has the cluster's own CA, so any credential would reach all images of this \
             gateway, even a revoked one: create a CA for the gateway's clients"
        );
        roots.add(ca)?;
    }
    ensure!(!roots.is_empty(), "it contains no certificate in PEM form");
    let lists: Result<Vec<_>, _> =
        CertificateRevocationListDer::pem_slice_iter(clients_pem).collect();
    // Only the first list of a CA counts, and people append the newer one.
    let verifier = WebPkiClientVerifier::builder_with_provider(roots.into(), provider.clone())
        .with_crls(lists.ok().context(MALFORMED)?.into_iter().rev())
        .allow_unknown_revocation_status()
        // Without hints a client shows even a wrong certificate, so the log can say what is wrong.
        .clear_root_hint_subjects()
        .build()?;
    let mut config = ServerConfig::builder_with_provider(provider)
        .with_safe_default_protocol_versions()?
        .with_client_cert_verifier(verifier)
        .with_cert_resolver(own);
    // A resumed session would outlast its certificate.
    (config.session_storage, config.send_tls13_tickets) = (Arc::new(NoServerSessionStorage {}), 0);
    Ok(Arc::new(config))
}
