//! The sources of `nacre-runtime`'s `tls` that parse, compiled here without RocksDB.

#[path = "../../../../client/net/src/tls/ca.rs"]
mod ca;
#[path = "../../../../client/net/src/tls/certificate.rs"]
mod certificate;
#[path = "../../../../client/net/src/tls/credentials.rs"]
mod credentials;

pub use ca::{ClusterCa, Identity, Validity};
pub use certificate::CertificateInfo;
pub use credentials::{Credentials, MonAddress};
