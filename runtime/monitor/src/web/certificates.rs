//! The certificates of a monitor's HTTPS server: one that it issues itself from the cluster's CA,
//! and optionally the operator's own.

use super::MonHandle;
use anyhow::Context as _;
use nacre_runtime::host::host_name;
use nacre_runtime::tls::{ClusterCa, Identity};
use nacre_types::EntityName;
use rustls::ServerConfig;
use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName};
use std::cell::RefCell;
use std::io::ErrorKind;
use std::net::IpAddr;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, SystemTime};

/// The operator's certificate chain and private key, in the monitor's directory.
const OWN_FILE: &str = "dashboard.pem";
/// An issued certificate is valid for a year.
const REISSUE_AFTER: Duration = Duration::from_secs(180 * 86_400);

struct Issued {
    /// The monitor's host in the monmap.
    host: String,
    ca: String,
    at: SystemTime,
    config: Arc<ServerConfig>,
}

struct Own {
    last_read: Result<Vec<u8>, ErrorKind>,
    /// From the last content that was valid.
    config: Option<Arc<ServerConfig>>,
}

pub struct Certificates {
    mon: MonHandle,
    listen: IpAddr,
    own_file: PathBuf,
    issued: RefCell<Option<Issued>>,
    own: RefCell<Own>,
}

impl Certificates {
    pub fn new(mon: MonHandle, listen: IpAddr, dir: &Path) -> Certificates {
        let own = RefCell::new(Own { last_read: Err(ErrorKind::NotFound), config: None });
        Certificates { mon, listen, own_file: dir.join(OWN_FILE), issued: RefCell::default(), own }
    }

    /// Clients that use the monmap's address, as Prometheus does, always get the cluster's.
    pub async fn select(&self, server_name: Option<&str>) -> anyhow::Result<Arc<ServerConfig>> {
        let own_entry =
            self.mon.with(|mon, _| mon.monitors().into_iter().find(|(name, _)| name == mon.name()));
        let (name, address) = own_entry.await.context("this monitor is not in the monmap")?;
        let host = address.rsplit_once(':').map_or(&*address, |(host, _)| host);
        let host = host.trim_matches(['[', ']']);
        if server_name.is_some_and(|name| !name.eq_ignore_ascii_case(host))
            && let Some(config) = self.own()
        {
            return Ok(config);
        }
        let ca = self.mon.with(|mon, _| {
            mon.authority().map(|(certificate, key)| (certificate.to_owned(), key.to_owned()))
        });
        let (certificate, key) = ca.await.context("this monitor has not joined its cluster yet")?;
        if let Some(issued) = &*self.issued.borrow()
            && issued.host == host
            && issued.ca == certificate
            && issued.at.elapsed().is_ok_and(|age| age < REISSUE_AFTER)
        {
            return Ok(issued.config.clone());
        }
        let config = self.issue(&ClusterCa::from_pem(&certificate, &key)?, name, host)?;
        let issued = Issued {
            host: host.into(),
            ca: certificate,
            at: SystemTime::now(),
            config: config.clone(),
        };
        self.issued.replace(Some(issued));
        Ok(config)
    }

    fn issue(&self, ca: &ClusterCa, name: String, host: &str) -> anyhow::Result<Arc<ServerConfig>> {
        let mut names = vec![host.to_owned(), host_name()];
        names.extend((!self.listen.is_unspecified()).then(|| self.listen.to_string()));
        names.retain(|name| ServerName::try_from(name.as_str()).is_ok());
        names.sort();
        names.dedup();
        let identity = Identity::generate()?;
        let request = identity.signing_request(&EntityName::Mon(name))?;
        let certificate = ca.sign_server(&request, &names).map_err(anyhow::Error::msg)?;
        server_config((certificate + &identity.key_pem()).as_bytes())
    }

    /// Read for each connection, so that a renewed certificate needs no restart.
    fn own(&self) -> Option<Arc<ServerConfig>> {
        let read = std::fs::read(&self.own_file).map_err(|error| error.kind());
        let Own { last_read, config } = &mut *self.own.borrow_mut();
        if read != *last_read {
            let loaded = match &read {
                Ok(pem) => server_config(pem).map(Some),
                Err(ErrorKind::NotFound) => Ok(None),
                Err(kind) => Err(anyhow::anyhow!("{kind}")),
            };
            match loaded {
                Ok(loaded) => *config = loaded,
                Err(error) => tracing::error!(
                    "cannot use {}, so the previous certificate stays in use: {error}",
                    self.own_file.display()
                ),
            }
            *last_read = read;
        }
        config.clone()
    }
}

pub fn server_config(pem: &[u8]) -> anyhow::Result<Arc<ServerConfig>> {
    let pem: &[u8] = &nacre_os::text::normalize(pem)?;
    // The parser's errors quote the input, which contains a key.
    let chain = CertificateDer::pem_slice_iter(pem).collect::<Result<Vec<_>, _>>().ok();
    let chain = chain.filter(|chain| !chain.is_empty()).context("it has no PEM certificate")?;
    let key = PrivateKeyDer::from_pem_slice(pem).ok().context("it has no unencrypted PEM key")?;
    let provider = Arc::new(nacre_http_client::crypto_provider());
    let mut config = ServerConfig::builder_with_provider(provider)
        .with_safe_default_protocol_versions()?
        .with_no_client_auth()
        .with_single_cert(chain, key)?;
    config.alpn_protocols = vec![b"http/1.1".to_vec(), b"http/1.0".to_vec()];
    Ok(Arc::new(config))
}
