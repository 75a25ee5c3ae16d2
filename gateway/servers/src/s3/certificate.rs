//! Where a gateway's HTTPS certificate comes from: files, or the cluster's CA.

use anyhow::Context as _;
use nacre_admin::s3::Certify;
use nacre_client::Pool;
use nacre_net::tls::Credentials;
use nacre_net::tls::Identity;
use nacre_s3::{Certificates, pool_name};
use std::cell::RefCell;
use std::io::Read as _;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

const DAY_S: i64 = 86_400;
/// A certificate of the cluster's CA lasts a year.
const RENEW_BEFORE_S: i64 = 120 * DAY_S;
const WARN_BEFORE_S: i64 = 14 * DAY_S;
const FILE_BYTES_MAX: u64 = 1 << 20;
pub const POLL_PERIOD: Duration = Duration::from_secs(2);
const RENEW_RETRY: Duration = Duration::from_secs(60);

pub enum Source {
    Files { chain: PathBuf, key: PathBuf },
    ClusterCa { names: Vec<String>, own: Box<Credentials> },
}

/// The certificate in use, and what keeps it current.
pub struct Certificate {
    pub current: Arc<Certificates>,
    source: Source,
    pool: Pool,
    /// Why the last attempt to replace it failed.
    failure: RefCell<Option<String>>,
}

pub fn read(path: &Path) -> anyhow::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    let read = std::fs::File::open(path)
        .and_then(|file| file.take(FILE_BYTES_MAX).read_to_end(&mut bytes));
    read.and_then(|_| nacre_os::text::normalize(&bytes))
        .with_context(|| format!("cannot read {}", path.display()))
}

impl Source {
    /// The chain and the key, in PEM.
    async fn load(&self, pool: &Pool) -> anyhow::Result<(Vec<u8>, Vec<u8>)> {
        match self {
            Source::Files { chain, key } => Ok((read(chain)?, read(key)?)),
            Source::ClusterCa { names, own } => {
                let identity = Identity::generate()?;
                let order = Certify {
                    pool: pool_name(pool),
                    names: names.clone(),
                    csr: identity.signing_request(&own.entity)?,
                };
                let signed = pool
                    .cluster()
                    .ask(&order)
                    .await
                    .context("cannot get a certificate from the cluster's CA")?;
                Ok((signed.cert.into(), identity.key_pem().into()))
            }
        }
    }

    /// The CAs that this process trusts. When they change, another one may sign.
    fn cas(&self) -> Option<String> {
        if let Source::ClusterCa { own, .. } = self { Some(own.current().ca_pem) } else { None }
    }

    fn name(&self) -> String {
        match self {
            Source::Files { chain, key } => {
                format!("the certificate {} with the key {}", chain.display(), key.display())
            }
            Source::ClusterCa { names, .. } => format!("the certificate for {}", names.join(", ")),
        }
    }
}

impl Certificate {
    pub async fn load(source: Source, pool: &Pool) -> anyhow::Result<Certificate> {
        let (chain, key) = source.load(pool).await?;
        let current = Certificates::new(&chain, &key)
            .map_err(|why| anyhow::anyhow!("cannot use {}: {why}", source.name()))?;
        let certificate =
            Certificate { current, source, pool: pool.clone(), failure: RefCell::default() };
        certificate.problems().iter().for_each(|problem| tracing::warn!("{problem}"));
        Ok(certificate)
    }

    fn left_s(&self) -> i64 {
        self.current.not_after() - (self.pool.cluster().wall_ms() / 1000) as i64
    }

    /// For the health report.
    pub fn problems(&self) -> Vec<String> {
        let expiry = match self.left_s() {
            ..0 => Some(format!("{} has expired", self.source.name())),
            left @ 0..WARN_BEFORE_S => {
                Some(format!("{} expires in {} days", self.source.name(), left / DAY_S))
            }
            _ => None,
        };
        self.failure.borrow().iter().cloned().chain(expiry).collect()
    }

    /// Replaces the certificate when its files change or it is due for renewal. Never returns.
    pub async fn keep_current(&self) {
        let (is_issued, mut in_use) = (matches!(self.source, Source::ClusterCa { .. }), None);
        let mut signed_under = self.source.cas();
        loop {
            let has_failed = is_issued && self.failure.borrow().is_some();
            tokio::time::sleep(if has_failed { RENEW_RETRY } else { POLL_PERIOD }).await;
            let cas = self.source.cas();
            if is_issued && self.left_s() > RENEW_BEFORE_S && cas == signed_under {
                continue;
            }
            let replaced = self.source.load(&self.pool).await.and_then(|pair| {
                if in_use.as_ref() != Some(&pair) {
                    self.current.replace(&pair.0, &pair.1).map_err(anyhow::Error::msg)?;
                    if in_use.replace(pair).is_some() || is_issued {
                        tracing::info!("reloaded {}", self.source.name());
                    }
                }
                signed_under = cas;
                Ok(())
            });
            let failure = replaced
                .err()
                .map(|error| format!("{error:#}: {} was not reloaded", self.source.name()));
            if self.failure.replace(failure.clone()) != failure
                && let Some(failure) = failure
            {
                tracing::warn!("{failure}");
            }
        }
    }
}
