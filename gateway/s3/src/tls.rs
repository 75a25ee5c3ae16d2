//! The gateway's HTTPS certificate, which can be replaced while connections are served.

use nacre_http_client::crypto_provider;
use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::server::{ClientHello, ResolvesServerCert};
use rustls::sign::CertifiedKey;
use std::sync::{Arc, PoisonError, RwLock};
use tokio_rustls::TlsAcceptor;
use x509_parser::certificate::Validity;

/// A certificate chain with its private key.
#[derive(Debug)]
pub struct Certificates(RwLock<(Arc<CertifiedKey>, Validity)>);

/// The key pair, and when the certificate is valid.
fn parse(chain_pem: &[u8], key_pem: &[u8]) -> Result<(Arc<CertifiedKey>, Validity), String> {
    let chain: Result<Vec<_>, _> = CertificateDer::pem_slice_iter(chain_pem).collect();
    let chain = chain.map_err(|_| "the certificate file is truncated or is not valid PEM")?;
    if chain.is_empty() {
        return Err("the certificate file contains no certificate in PEM form".into());
    }
    let (_, first) = x509_parser::parse_x509_certificate(&chain[0])
        .map_err(|error| format!("the certificate is malformed: {error}"))?;
    let validity = first.validity().clone();
    let key = PrivateKeyDer::from_pem_slice(key_pem)
        .map_err(|_| "the key file contains no unencrypted private key in PEM form")?;
    match CertifiedKey::from_der(chain, key, &crypto_provider()) {
        Ok(pair) => Ok((Arc::new(pair), validity)),
        Err(rustls::Error::InconsistentKeys(_)) => {
            Err("the key does not belong to the first certificate in the file".into())
        }
        Err(error) => Err(format!("the certificate or the key cannot be used: {error}")),
    }
}

impl Certificates {
    /// Reads a chain, the server's certificate first, and its key. The error says what is wrong.
    pub fn new(chain_pem: &[u8], key_pem: &[u8]) -> Result<Arc<Certificates>, String> {
        Ok(Arc::new(Certificates(RwLock::new(parse(chain_pem, key_pem)?))))
    }

    /// Uses another certificate for new connections. After an error, the old one stays.
    pub fn replace(&self, chain_pem: &[u8], key_pem: &[u8]) -> Result<(), String> {
        let (pair, validity) = parse(chain_pem, key_pem)?;
        let mut current = self.0.write().unwrap_or_else(PoisonError::into_inner);
        if current.1.is_valid() && !validity.is_valid() {
            let Validity { not_before, not_after } = validity;
            return Err(format!("the certificate is valid only from {not_before} to {not_after}"));
        }
        *current = (pair, validity);
        Ok(())
    }

    /// When the certificate expires, in seconds since 1970.
    pub fn not_after(&self) -> i64 {
        self.0.read().unwrap_or_else(PoisonError::into_inner).1.not_after.timestamp()
    }

    pub(crate) fn acceptor(self: &Arc<Self>) -> TlsAcceptor {
        let builder = rustls::ServerConfig::builder_with_provider(Arc::new(crypto_provider()));
        let builder =
            builder.with_safe_default_protocol_versions().expect("ring supports TLS 1.2 and 1.3");
        let mut config = builder.with_no_client_auth().with_cert_resolver(self.clone());
        config.alpn_protocols = vec![b"http/1.1".to_vec(), b"http/1.0".to_vec()];
        Arc::new(config).into()
    }
}

impl ResolvesServerCert for Certificates {
    fn resolve(&self, _: ClientHello<'_>) -> Option<Arc<CertifiedKey>> {
        Some(self.0.read().unwrap_or_else(PoisonError::into_inner).0.clone())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_truncated_chain_is_reported_as_such() {
        let error = Certificates::new(b"-----BEGIN CERTIFICATE-----\nAAAA\n", b"").unwrap_err();
        assert!(error.contains("truncated"), "{error}");
    }
}
