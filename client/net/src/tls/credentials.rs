//! The credentials file: all a daemon or client needs to join its cluster.
//!
//! ```toml
//! fsid = "5d0c…"
//! entity = "client.admin"
//! ca = """-----BEGIN CERTIFICATE-----…"""
//! cert = """-----BEGIN CERTIFICATE-----…"""
//! key = """-----BEGIN PRIVATE KEY-----…"""
//! [[mon]]
//! name = "a"
//! address = "10.0.0.1:6789"
//! ```
//!
//! The file holds a private key: it is written with mode 0600, and replaced as a whole or not at
//! all.

use super::certificate::{self, CertificateInfo, CertificateProblem};
use crate::private::{NotPrivate, check_private_open};
use nacre_os::file::{Access, replace};
use nacre_types::EntityName;
use serde::{Deserialize, Serialize};
use std::fs::File;
use std::io::{self, Read as _};
use std::path::{Path, PathBuf};

/// A real file is about 3 KiB.
const FILE_BYTES_MAX: u64 = 1 << 20;

/// One monitor to talk to.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct MonAddress {
    pub name: String,
    /// `host:port`.
    pub address: String,
}

impl MonAddress {
    /// As a name, this accepts whichever monitor of the cluster is at the address.
    pub const ANY: &str = "*";
}

/// Who we are, in which cluster, and where its monitors are.
#[derive(Clone, PartialEq, Eq)]
pub struct Credentials {
    pub fsid: String,
    pub entity: EntityName,
    pub monitors: Vec<MonAddress>,
    pub ca_pem: String,
    pub cert_pem: String,
    pub key_pem: String,
}

/// Why credentials cannot be used. Names the file.
#[derive(Debug, thiserror::Error)]
pub enum CredentialsError {
    #[error("cannot read the credentials file {path}: {source}")]
    Read { path: PathBuf, source: io::Error },
    #[error("cannot write the credentials file {path}: {source}")]
    Write { path: PathBuf, source: io::Error },
    #[error("the credentials file {path} is not valid: {reason}")]
    Invalid { path: PathBuf, reason: String },
    #[error(transparent)]
    NotPrivate(#[from] NotPrivate),
}

#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct Text {
    fsid: String,
    entity: String,
    ca: String,
    cert: String,
    key: String,
    #[serde(default, rename = "mon")]
    monitors: Vec<MonAddress>,
}

impl Credentials {
    /// Stands for the key in the file of a sealed monitor.
    pub const SEALED_KEY: &str = "sealed";

    /// Reads and checks a file: it must be its owner's alone, and the certificate name the entity
    /// and cluster it names.
    pub fn load(path: &Path) -> Result<Credentials, CredentialsError> {
        let read = |source| CredentialsError::Read { path: path.into(), source };
        let file = File::open(path).map_err(read)?;
        let metadata = file.metadata().map_err(read)?;
        let text = nacre_os::text::read(file.take(FILE_BYTES_MAX)).map_err(read)?;
        let credentials = Credentials::from_toml(&text)
            .map_err(|reason| CredentialsError::Invalid { path: path.into(), reason })?;
        // Only now is it known to hold a key: nobody is told to close another file.
        check_private_open(path, &metadata)?;
        Ok(credentials)
    }

    /// Whether a file has this very certificate, which costs much less to find out than loading it.
    pub(super) fn is_certificate_in(&self, path: &Path) -> bool {
        let text =
            File::open(path).and_then(|file| nacre_os::text::read(file.take(FILE_BYTES_MAX)));
        text.is_ok_and(|text| text.contains(&self.cert_pem))
    }

    /// The credentials a TOML text holds, or a sentence on what is wrong with it.
    pub fn from_toml(text: &str) -> Result<Credentials, String> {
        let text: Text = toml::from_str(text).map_err(|e| match e.span() {
            // The error's own text quotes the line, which may be the key.
            Some(span) => {
                let line = text[..span.start.min(text.len())].matches('\n').count() + 1;
                format!("line {line}: {}", e.message())
            }
            None => e.message().to_string(),
        })?;
        let entity = text.entity.parse::<EntityName>().map_err(|e| e.to_string())?;
        let credentials = Credentials {
            fsid: text.fsid,
            entity,
            monitors: text.monitors,
            ca_pem: text.ca,
            cert_pem: text.cert,
            key_pem: text.key,
        };
        credentials.check()?;
        Ok(credentials)
    }

    /// Checks that the parts belong together. Expiry is the other side's to judge, whose clock
    /// counts.
    pub fn check(&self) -> Result<(), String> {
        let info = CertificateInfo::from_pem(&self.cert_pem)
            .and_then(|info| info.of_cluster(&self.fsid))
            .map_err(|problem| match problem {
                CertificateProblem::Malformed(reason) => format!("cert: {reason}"),
                other => format!("cert: {other}"),
            })?;
        if info.entity != self.entity {
            return Err(format!("cert: it names {}, not {}", info.entity, self.entity));
        }
        let ca = certificate::der_from_pem(&self.ca_pem).map_err(|e| format!("ca: {e}"))?;
        let (fsid, _) = certificate::ca_subject(&ca).map_err(|e| format!("ca: {e}"))?;
        if fsid != self.fsid {
            return Err(format!("ca: it is of cluster {fsid}, not {}", self.fsid));
        }
        if self.key_pem != Credentials::SEALED_KEY {
            super::Identity::from_pem(&self.key_pem).map_err(|_| "key: it is not a private key")?;
        }
        Ok(())
    }

    /// Unix seconds at which the certificate expires. The CA is a trust anchor: its own dates are
    /// never checked.
    pub fn expires_at(&self) -> Option<i64> {
        certificate::not_after(&certificate::der_from_pem(&self.cert_pem).ok()?)
    }

    /// The text of the credentials file, the private key included.
    pub fn to_toml(&self) -> String {
        let text = Text {
            fsid: self.fsid.clone(),
            entity: self.entity.to_string(),
            ca: self.ca_pem.clone(),
            cert: self.cert_pem.clone(),
            key: self.key_pem.clone(),
            monitors: self.monitors.clone(),
        };
        toml::to_string_pretty(&text).expect("strings and tables are TOML")
    }

    /// Writes the file, mode 0600, and makes it durable. An older file is replaced at once and
    /// whole.
    pub fn save(&self, path: &Path) -> Result<(), CredentialsError> {
        let write = |source| CredentialsError::Write { path: path.into(), source };
        replace(path, self.to_toml().as_bytes(), Access::Private).map_err(write)
    }
}

impl std::fmt::Debug for Credentials {
    /// Never shows the key.
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Credentials")
            .field("fsid", &self.fsid)
            .field("entity", &self.entity)
            .field("monitors", &self.monitors)
            .finish_non_exhaustive()
    }
}
