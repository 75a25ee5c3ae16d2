//! Identity: the cluster's certificate authority, key pairs and certificates of entities,
//! credentials files, and the TLS settings of the messenger.
//!
//! Every cluster has its own CA, whose subject carries the cluster's fsid. An entity's certificate
//! names it (SAN, for example `osd.3`) and its cluster (subject O). Both ends of every connection
//! show one and check the other's: chain, validity, fsid, and that it names exactly one entity.
//! What an entity may do is not in its certificate but in the `AuthMap`, so that it can be changed
//! at once.

mod ca;
mod certificate;
mod credentials;
pub(crate) mod monitor_list;
mod rotation;
mod verifier;

pub use ca::{CaError, ClusterCa, Identity, Validity};
pub use certificate::{CertificateInfo, CertificateProblem};
pub(crate) use certificate::{
    all_from_pem, ca_subject, der_from_pem, is_signed_by, issue_number, issuer_generation,
};
pub use credentials::{Credentials, CredentialsError, MonAddress};
pub(crate) use verifier::{client_config, server_config};

#[cfg(test)]
mod tests;

/// The cryptography of TLS. rustls prefers aws-lc for its post-quantum key exchange, but that is a
/// large C library, and the rest of Nacre uses ring.
#[expect(deprecated)]
pub(crate) fn crypto_provider() -> rustls::crypto::CryptoProvider {
    rustls::crypto::ring::default_provider()
}
