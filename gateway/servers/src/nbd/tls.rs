//! The files for NBD over TLS, which are read again when they change.

use crate::s3::certificate::{POLL_PERIOD, read};
use anyhow::{Context as _, Result, anyhow, ensure};
use clap::Args;
use nacre_nbd::TlsSettings;
use nacre_s3::Certificates;
use rustls::crypto::ring::default_provider;
use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, CertificateRevocationListDer};
use rustls::server::{NoServerSessionStorage, WebPkiClientVerifier};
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
        let (sender, receiver) = watch::channel(first);
        let shared = own.clone();
        follow([clients], move |[pem]| {
            Ok(sender.send(settings(shared.clone(), pem, &cluster_ca)?)?)
        });
        follow([chain, key], move |[chain, key]| {
            own.replace(chain, key).map_err(anyhow::Error::msg)
        });
        Ok(Some(receiver))
    }
}

/// Calls `apply` whenever the files differ from those that it last accepted.
fn follow<const N: usize>(
    paths: [PathBuf; N],
    apply: impl Fn(&[Vec<u8>; N]) -> Result<()> + 'static,
) {
    tokio::task::spawn_local(async move {
        let (name, mut in_use, mut failure) = (paths[0].display(), None, None);
        let mut reload = || {
            let mut contents = [const { Vec::new() }; N];
            for (content, path) in contents.iter_mut().zip(&paths) {
                *content = read(path)?;
            }
            if in_use.as_ref() != Some(&contents) {
                apply(&contents)?;
                in_use.replace(contents).inspect(|_| tracing::info!("reloaded {name}"));
            }
            anyhow::Ok(())
        };
        loop {
            let last = std::mem::replace(&mut failure, reload().err().map(|it| format!("{it:#}")));
            if let Some(why) = failure.as_ref().filter(|_| failure != last) {
                tracing::warn!("{name} was not reloaded: {why}");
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
        .build()?;
    let mut config = ServerConfig::builder_with_provider(provider)
        .with_safe_default_protocol_versions()?
        .with_client_cert_verifier(verifier)
        .with_cert_resolver(own);
    // A resumed session would outlast its certificate.
    (config.session_storage, config.send_tls13_tickets) = (Arc::new(NoServerSessionStorage {}), 0);
    Ok(Arc::new(config))
}
