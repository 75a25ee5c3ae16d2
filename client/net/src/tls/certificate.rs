//! Reading certificates: who is named in one, and of which cluster.

use nacre_types::EntityName;
use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject as _;
use x509_parser::extensions::GeneralName;
use x509_parser::prelude::{FromDer as _, X509Certificate};

/// What a certificate says of its holder.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct CertificateInfo {
    pub entity: EntityName,
    pub fsid: String,
    /// Unix seconds.
    pub not_after: i64,
}

/// Why a certificate with a good signature is of no use here.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum CertificateProblem {
    #[error("the certificate does not decode: {0}")]
    Malformed(String),
    #[error("the certificate names no entity of Nacre")]
    NoEntity,
    #[error("the certificate names no cluster")]
    NoCluster,
    #[error("the certificate is of cluster {found}, this is cluster {expected}")]
    OtherCluster { found: String, expected: String },
}

impl CertificateInfo {
    /// Reads the first certificate of a PEM text. Neither signature nor expiry is checked.
    pub fn from_pem(pem: &str) -> Result<CertificateInfo, CertificateProblem> {
        CertificateInfo::from_der(&der_from_pem(pem).map_err(CertificateProblem::Malformed)?)
    }

    /// Reads a certificate, which must name exactly one entity and one cluster. Neither signature
    /// nor expiry is checked.
    pub fn from_der(der: &[u8]) -> Result<CertificateInfo, CertificateProblem> {
        let certificate = parse(der).map_err(CertificateProblem::Malformed)?;
        let names = certificate
            .subject_alternative_name()
            .map_err(|e| CertificateProblem::Malformed(e.to_string()))?
            .ok_or(CertificateProblem::NoEntity)?;
        let entity = match names.value.general_names.as_slice() {
            [GeneralName::DNSName(name)] => {
                name.parse().map_err(|_| CertificateProblem::NoEntity)?
            }
            _ => return Err(CertificateProblem::NoEntity),
        };
        let fsid = organization(&certificate).ok_or(CertificateProblem::NoCluster)?;
        Ok(CertificateInfo {
            entity,
            fsid,
            not_after: certificate.validity().not_after.timestamp(),
        })
    }

    /// Refuses the certificate of another cluster.
    pub fn of_cluster(self, expected: &str) -> Result<CertificateInfo, CertificateProblem> {
        if self.fsid != expected {
            return Err(CertificateProblem::OtherCluster {
                found: self.fsid,
                expected: expected.into(),
            });
        }
        Ok(self)
    }
}

/// The only certificate of a PEM text.
pub(crate) fn der_from_pem(pem: &str) -> Result<CertificateDer<'static>, String> {
    // The error's own text shows the bytes it tripped over as numbers.
    CertificateDer::from_pem_slice(pem.as_bytes())
        .map_err(|_| "there is no certificate in PEM form".to_string())
}

/// All certificates of a PEM text.
pub(crate) fn all_from_pem(pem: &str) -> Vec<CertificateDer<'static>> {
    CertificateDer::pem_slice_iter(pem.as_bytes()).map_while(Result::ok).collect()
}

/// The generation of the CA that a certificate names as its issuer: 0 for a cluster's first CA, and
/// for later ones the Unix seconds of their creation.
pub(crate) fn issuer_generation(der: &[u8]) -> u64 {
    let Ok(certificate) = parse(der) else { return 0 };
    let name = certificate.issuer().iter_common_name().next();
    name.and_then(|name| name.as_str().ok()?.rsplit(' ').next()?.parse().ok()).unwrap_or(0)
}

/// Whether one of these CAs has signed the certificate itself.
pub(crate) fn is_signed_by(der: &[u8], cas: &[CertificateDer<'_>]) -> bool {
    let has_signed =
        |ca| parse(der).ok()?.verify_signature(Some(parse(ca).ok()?.public_key())).ok();
    cas.iter().any(|ca| has_signed(ca).is_some())
}

/// Unix seconds at which any certificate expires.
pub(super) fn not_after(der: &[u8]) -> Option<i64> {
    Some(parse(der).ok()?.validity().not_after.timestamp())
}

/// The start of any certificate's validity.
pub(super) fn not_before(pem: &str) -> Option<time::OffsetDateTime> {
    Some(parse(&der_from_pem(pem).ok()?).ok()?.validity().not_before.to_datetime())
}

/// The issue number in a certificate's subject; 0 if it has none.
pub(crate) fn issue_number(der: &[u8]) -> u64 {
    let Ok(certificate) = parse(der) else { return 0 };
    let unit = certificate.subject().iter_organizational_unit().next();
    unit.and_then(|unit| unit.as_str().ok()?.parse().ok()).unwrap_or(0)
}

/// The fsid and raw public key of a CA's certificate.
pub(crate) fn ca_subject(der: &[u8]) -> Result<(String, Vec<u8>), String> {
    let certificate = parse(der)?;
    if !certificate.is_ca() {
        return Err("it is not the certificate of a CA".into());
    }
    let fsid = organization(&certificate).ok_or("its subject names no cluster")?;
    Ok((fsid, certificate.public_key().subject_public_key.data.to_vec()))
}

fn parse(der: &[u8]) -> Result<X509Certificate<'_>, String> {
    match X509Certificate::from_der(der) {
        Ok(([], certificate)) => Ok(certificate),
        Ok(_) => Err("there are bytes after it".into()),
        Err(e) => Err(e.to_string()),
    }
}

fn organization(certificate: &X509Certificate<'_>) -> Option<String> {
    let mut names = certificate.subject().iter_organization();
    match (names.next(), names.next()) {
        (Some(name), None) => name.as_str().ok().map(str::to_owned),
        _ => None,
    }
}
