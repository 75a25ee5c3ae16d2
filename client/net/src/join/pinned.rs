//! TLS between a monitor and a machine that has no certificate yet and knows the cluster's CA by
//! its hash.

use super::CA_BYTES;
use crate::tls::{CertificateInfo, Credentials, all_from_pem, ca_subject, der_from_pem};
use nacre_types::EntityKind;
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::client::verify_server_cert_signed_by_trust_anchor;
use rustls::crypto::{WebPkiSupportedAlgorithms, verify_tls13_signature};
use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName, UnixTime};
use rustls::server::ParsedCertificate;
use rustls::{
    CertificateError, ClientConfig, DigitallySignedStruct, Error, OtherError, RootCertStore,
    ServerConfig, SignatureScheme,
};
use std::sync::Arc;

fn pin_of(certificate: &[u8]) -> [u8; CA_BYTES] {
    let hash = ::ring::digest::digest(&::ring::digest::SHA256, certificate);
    let mut pin = [0; CA_BYTES];
    pin.copy_from_slice(&hash.as_ref()[..CA_BYTES]);
    pin
}

/// What a join token holds of a CA: the first bytes of the SHA-256 of its certificate.
pub fn pin_of_pem(ca_pem: &str) -> Result<[u8; CA_BYTES], String> {
    der_from_pem(ca_pem).map(|der| pin_of(&der))
}

/// A monitor shows its certificate and that of the CA.
pub fn server_config(credentials: &Credentials) -> Result<Arc<ServerConfig>, String> {
    let chain = [all_from_pem(&credentials.cert_pem), all_from_pem(&credentials.ca_pem)].concat();
    let key =
        PrivateKeyDer::from_pem_slice(credentials.key_pem.as_bytes()).map_err(|e| e.to_string())?;
    let config = ServerConfig::builder_with_provider(Arc::new(crate::tls::crypto_provider()))
        .with_protocol_versions(&[&rustls::version::TLS13])
        .map_err(|e| e.to_string())?
        .with_no_client_auth()
        .with_single_cert(chain, key);
    config.map(Arc::new).map_err(|e| e.to_string())
}

/// TLS for a joining machine: it shows no certificate, and accepts only a monitor of the CA that
/// has this pin.
pub fn client_config(pin: [u8; CA_BYTES]) -> Arc<ClientConfig> {
    let provider = Arc::new(crate::tls::crypto_provider());
    let algorithms = provider.signature_verification_algorithms;
    let mut config = ClientConfig::builder_with_provider(provider)
        .with_protocol_versions(&[&rustls::version::TLS13])
        .expect("the provider has TLS 1.3")
        .dangerous()
        .with_custom_certificate_verifier(Arc::new(PinnedVerifier { pin, algorithms }))
        .with_no_client_auth();
    config.enable_sni = false;
    Arc::new(config)
}

/// Names of hosts mean nothing: what counts is that it is a monitor of that CA's cluster.
pub fn server_name() -> ServerName<'static> {
    ServerName::try_from("monitor").expect("a legal name")
}

#[derive(Debug)]
struct PinnedVerifier {
    pin: [u8; CA_BYTES],
    algorithms: WebPkiSupportedAlgorithms,
}

fn refuse(reason: &str) -> Error {
    let reason = std::io::Error::other(reason.to_string());
    Error::InvalidCertificate(CertificateError::Other(OtherError(Arc::new(reason))))
}

impl ServerCertVerifier for PinnedVerifier {
    fn verify_server_cert(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        _server_name: &ServerName<'_>,
        _ocsp_response: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        let ca = intermediates.iter().find(|certificate| pin_of(certificate) == self.pin);
        let ca =
            ca.ok_or_else(|| refuse("the server there is not a monitor of the token's cluster"))?;
        let mut roots = RootCertStore::empty();
        roots.add(ca.clone().into_owned())?;
        let parsed = ParsedCertificate::try_from(end_entity)?;
        verify_server_cert_signed_by_trust_anchor(
            &parsed,
            &roots,
            intermediates,
            now,
            self.algorithms.all,
        )?;
        let (fsid, _) = ca_subject(ca).map_err(|e| refuse(&e))?;
        let info = CertificateInfo::from_der(end_entity).and_then(|info| info.of_cluster(&fsid));
        match info {
            Ok(info) if info.entity.kind() == EntityKind::Mon => {
                Ok(ServerCertVerified::assertion())
            }
            Ok(info) => {
                Err(refuse(&format!("{} answers there, which is not a monitor", info.entity)))
            }
            Err(error) => Err(refuse(&error.to_string())),
        }
    }

    fn verify_tls12_signature(
        &self,
        _message: &[u8],
        _certificate: &CertificateDer<'_>,
        _signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        Err(Error::General("TLS 1.2 is not supported".into()))
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        verify_tls13_signature(message, certificate, signature, &self.algorithms)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.algorithms.supported_schemes()
    }
}
