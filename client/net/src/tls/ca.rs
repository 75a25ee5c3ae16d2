//! The cluster's certificate authority and the key pairs it vouches for.

use nacre_types::EntityName;
use rcgen::{
    BasicConstraints, CertificateParams, CertificateSigningRequestParams, DistinguishedName,
    DnType, ExtendedKeyUsagePurpose, IsCa, Issuer, KeyPair, KeyUsagePurpose, SanType,
};
use std::time::Duration;
use time::OffsetDateTime;

/// The library's default is P-384, with which a credential does not fit into a secret of libvirt.
fn generate_key() -> Result<KeyPair, rcgen::Error> {
    KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256)
}

/// The CA outlives every disk of the cluster.
const CA_YEARS: u32 = 20;
/// Certificates are made anew with the daemon or client, seldom otherwise.
const ENTITY_YEARS: u32 = 10;
/// Clocks of hosts differ: a certificate is valid a day before it is made.
const CLOCK_SKEW: Duration = Duration::from_secs(24 * 3600);
const YEAR: Duration = Duration::from_secs(365 * 24 * 3600 + 6 * 3600);

/// Why the CA could not be made or used, or a request not be signed.
#[derive(Debug, thiserror::Error)]
pub enum CaError {
    #[error("the cluster CA's key is not usable: {0}")]
    Key(rcgen::Error),
    #[error("the cluster CA's certificate is not usable: {0}")]
    Certificate(String),
    #[error("the certificate signing request of {entity} is not usable: {reason}")]
    Request { entity: EntityName, reason: String },
    #[error("cannot generate a key pair: {0}")]
    Generate(rcgen::Error),
    #[error("cannot sign a certificate for {entity}: {reason}")]
    Sign { entity: EntityName, reason: String },
}

/// From when to when a certificate is good.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Validity {
    pub not_before: OffsetDateTime,
    pub not_after: OffsetDateTime,
}

impl Validity {
    /// From now (less some clock skew) for `lifetime`.
    pub fn lasting(lifetime: Duration) -> Validity {
        let now = OffsetDateTime::now_utc();
        Validity { not_before: now - CLOCK_SKEW, not_after: now + lifetime }
    }
}

impl Default for Validity {
    fn default() -> Validity {
        Validity::lasting(YEAR * ENTITY_YEARS)
    }
}

/// The key and certificate that make a cluster: whoever holds the key can be anybody in it.
pub struct ClusterCa {
    fsid: String,
    certificate_pem: String,
    key_pem: String,
    issuer: Issuer<'static, KeyPair>,
    /// The CA that this one replaces, while both are trusted.
    previous: Option<Box<ClusterCa>>,
}

impl ClusterCa {
    /// A new CA for the cluster `fsid`.
    pub fn create(fsid: &str) -> Result<ClusterCa, CaError> {
        ClusterCa::generate(fsid, 0)
    }

    /// A new CA to replace the one with this certificate.
    pub fn successor_of(certificate_pem: &str) -> Result<ClusterCa, CaError> {
        let der =
            super::certificate::der_from_pem(certificate_pem).map_err(CaError::Certificate)?;
        let (fsid, _) = super::certificate::ca_subject(&der).map_err(CaError::Certificate)?;
        let now = OffsetDateTime::now_utc().unix_timestamp().unsigned_abs();
        ClusterCa::generate(&fsid, now.max(generation(certificate_pem) + 1))
    }

    fn generate(fsid: &str, generation: u64) -> Result<ClusterCa, CaError> {
        let key = generate_key().map_err(CaError::Generate)?;
        let params = ca_params(fsid, generation);
        let certificate =
            params.self_signed(&key).map_err(|e| CaError::Certificate(e.to_string()))?;
        ClusterCa::from_pem(&certificate.pem(), &key.serialize_pem())
    }

    /// The CA out of its two PEM texts. A second certificate and key are those of the CA that it
    /// is replacing.
    pub fn from_pem(certificate_pem: &str, key_pem: &str) -> Result<ClusterCa, CaError> {
        let key = KeyPair::from_pem(key_pem).map_err(CaError::Key)?;
        let refuse = |reason: String| CaError::Certificate(reason);
        let der = super::certificate::der_from_pem(certificate_pem).map_err(refuse)?;
        let (fsid, public_key) = super::certificate::ca_subject(&der).map_err(refuse)?;
        if public_key != key.public_key_raw() {
            return Err(CaError::Certificate("it belongs to another key".into()));
        }
        let issuer =
            Issuer::from_ca_cert_der(&der, key).map_err(|e| CaError::Certificate(e.to_string()))?;
        let previous = after_first(certificate_pem)
            .map(|older| ClusterCa::from_pem(older, after_first(key_pem).unwrap_or_default()))
            .transpose()?;
        if previous.as_ref().is_some_and(|old| {
            old.fsid != fsid || generation(&old.certificate_pem) >= generation(certificate_pem)
        }) {
            return Err(refuse("it is no successor of the present one".into()));
        }
        Ok(ClusterCa {
            previous: previous.map(Box::new),
            fsid,
            certificate_pem: certificate_pem.into(),
            key_pem: key_pem.into(),
            issuer,
        })
    }

    /// The id of the cluster, as the CA's certificate names it.
    pub fn fsid(&self) -> &str {
        &self.fsid
    }

    /// The CA's own certificate, which every entity has and trusts.
    pub fn certificate_pem(&self) -> &str {
        &self.certificate_pem
    }

    /// The CA's private key, unencrypted: for the monitors alone.
    pub fn key_pem(&self) -> &str {
        &self.key_pem
    }

    /// The default validity, but from the CA's own start. A certificate that is signed while the
    /// clocks are far ahead then still works after they are corrected.
    pub fn entity_validity(&self) -> Validity {
        let default = Validity::default();
        let start = super::certificate::not_before(&self.certificate_pem);
        let not_before = start.map_or(default.not_before, |start| start.min(default.not_before));
        Validity { not_before, ..default }
    }

    /// A certificate (PEM) for `entity` with the public key of the request. Nothing else in the
    /// request counts, and its signature proves that the requester holds the key.
    pub fn sign(
        &self,
        csr_pem: &str,
        entity: &EntityName,
        validity: Validity,
    ) -> Result<String, CaError> {
        self.sign_numbered(csr_pem, entity, validity, 0)
    }

    /// Like [`ClusterCa::sign`], with an issue number: see `AuthMap::first_issues`. 0 is none.
    pub fn sign_numbered(
        &self,
        csr_pem: &str,
        entity: &EntityName,
        validity: Validity,
        issue_number: u64,
    ) -> Result<String, CaError> {
        let request = CertificateSigningRequestParams::from_pem(csr_pem)
            .map_err(|e| CaError::Request { entity: entity.clone(), reason: e.to_string() })?;
        let sign = |reason: rcgen::Error| CaError::Sign {
            entity: entity.clone(),
            reason: reason.to_string(),
        };
        let name = entity.to_string();
        let mut params = CertificateParams::default();
        (params.not_before, params.not_after) = (validity.not_before, validity.not_after);
        params.subject_alt_names = vec![SanType::DnsName(name.as_str().try_into().map_err(sign)?)];
        params.distinguished_name = subject(&self.fsid, &name);
        if issue_number > 0 {
            params
                .distinguished_name
                .push(DnType::OrganizationalUnitName, issue_number.to_string());
        }
        params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
        params.extended_key_usages =
            vec![ExtendedKeyUsagePurpose::ServerAuth, ExtendedKeyUsagePurpose::ClientAuth];
        params.use_authority_key_identifier_extension = true;
        let own = params.signed_by(&request.public_key, &self.issuer).map_err(sign)?.pem();
        let Some(previous) = &self.previous else { return Ok(own) };
        // A peer that knows only the old CA accepts the certificate through this link.
        let mut link = ca_params(&self.fsid, generation(&self.certificate_pem));
        link.not_before = validity.not_before;
        Ok(own + &link.signed_by(self.issuer.key(), &previous.issuer).map_err(sign)?.pem())
    }

    /// A certificate (PEM) for an HTTPS server with those DNS names and IP addresses. Its subject
    /// names no cluster, so no daemon or client takes it for an entity's.
    pub fn sign_server(&self, csr_pem: &str, names: &[String]) -> Result<String, String> {
        // HTTPS clients learn of a new CA only from their operator, so the old one signs to the end.
        if let Some(previous) = &self.previous {
            return previous.sign_server(csr_pem, names);
        }
        let text = |error: rcgen::Error| error.to_string();
        let request = CertificateSigningRequestParams::from_pem(csr_pem).map_err(text)?;
        let mut params = CertificateParams::new(names).map_err(text)?;
        let validity = Validity::lasting(YEAR);
        (params.not_before, params.not_after) = (validity.not_before, validity.not_after);
        params.distinguished_name = DistinguishedName::new();
        params.distinguished_name.push(DnType::CommonName, "Nacre HTTPS server");
        params.is_ca = IsCa::ExplicitNoCa;
        params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
        params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ServerAuth];
        params.use_authority_key_identifier_extension = true;
        Ok(params.signed_by(&request.public_key, &self.issuer).map_err(text)?.pem())
    }

    /// A key pair and its certificate in one go, for bootstrap and tests: certificate and key, PEM.
    pub fn issue(
        &self,
        entity: &EntityName,
        validity: Validity,
    ) -> Result<(String, String), CaError> {
        let identity = Identity::generate()?;
        let certificate = self.sign(&identity.signing_request(entity)?, entity, validity)?;
        Ok((certificate, identity.key_pem()))
    }
}

impl std::fmt::Debug for ClusterCa {
    /// Never shows the key.
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("ClusterCa").field("fsid", &self.fsid).finish_non_exhaustive()
    }
}

fn ca_params(fsid: &str, generation: u64) -> CertificateParams {
    let mut params = CertificateParams::default();
    let validity = Validity::lasting(YEAR * CA_YEARS);
    (params.not_before, params.not_after) = (validity.not_before, validity.not_after);
    let name =
        if generation == 0 { "Nacre cluster CA".into() } else { format!("Nacre CA {generation}") };
    params.distinguished_name = subject(fsid, &name);
    params.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
    params.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::DigitalSignature];
    params
}

/// A PEM text from its second block on.
fn after_first(pem: &str) -> Option<&str> {
    pem.match_indices("-----BEGIN").nth(1).map(|(at, _)| &pem[at..])
}

/// The generation of the CA that has issued the first certificate of a PEM text.
pub(super) fn generation(pem: &str) -> u64 {
    super::certificate::der_from_pem(pem)
        .map_or(0, |der| super::certificate::issuer_generation(&der))
}

fn subject(fsid: &str, common_name: &str) -> DistinguishedName {
    let mut name = DistinguishedName::new();
    name.push(DnType::OrganizationName, fsid);
    name.push(DnType::CommonName, common_name);
    name
}

/// A key pair of an entity. The private half never leaves the host that made it: the CA sees a
/// signing request.
pub struct Identity {
    key: KeyPair,
}

impl Identity {
    /// A new key pair, from the system's randomness.
    pub fn generate() -> Result<Identity, CaError> {
        Ok(Identity { key: generate_key().map_err(CaError::Generate)? })
    }

    /// The key pair of a private key in PEM; `CaError::Key` if the text is none.
    pub fn from_pem(key_pem: &str) -> Result<Identity, CaError> {
        Ok(Identity { key: KeyPair::from_pem(key_pem).map_err(CaError::Key)? })
    }

    /// The private key in PEM, unencrypted, as a credentials file holds it.
    pub fn key_pem(&self) -> String {
        self.key.serialize_pem()
    }

    /// The PEM text of a request to certify this key for `entity`.
    pub fn signing_request(&self, entity: &EntityName) -> Result<String, CaError> {
        let refuse =
            |e: rcgen::Error| CaError::Request { entity: entity.clone(), reason: e.to_string() };
        let mut params = CertificateParams::default();
        params.distinguished_name = DistinguishedName::new();
        params.distinguished_name.push(DnType::CommonName, entity.to_string());
        params.serialize_request(&self.key).and_then(|csr| csr.pem()).map_err(refuse)
    }
}

impl std::fmt::Debug for Identity {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Identity")
    }
}
