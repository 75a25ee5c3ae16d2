//! What S3 gateways ask of the monitors. A client with `rwx` on the whole pool may send these.

use crate::Answer;
use serde::{Deserialize, Serialize};

/// Raises the pool's client level to 2, so that no older gateway serves it.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct RequireLevel {
    pub pool: String,
}

/// Returns the key that encrypts the pool's master keys. It is never stored on an OSD in the clear.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct GetRootKey {
    pub pool: String,
}

/// The reply to [`GetRootKey`].
#[derive(Clone, Serialize, Deserialize)]
pub struct RootKey {
    pub key: [u8; 32],
}

impl Answer for RootKey {}

/// Signs an HTTPS server certificate with the cluster's CA. The pool must be labelled `rgw`.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Certify {
    pub pool: String,
    /// DNS names and IP addresses.
    pub names: Vec<String>,
    /// A signing request, in PEM.
    pub csr: String,
}

/// The reply to [`Certify`].
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Certified {
    /// In PEM.
    pub cert: String,
}

impl Answer for Certified {}

/// What a gateway knows to be wrong. Gateways repeat it every few seconds.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Report {
    pub pool: String,
    /// Seconds since the last pass of garbage collection ended, or else since the gateway started.
    pub gc_age_s: u64,
    /// Seconds since the last pass without failures; absent if there was none.
    pub gc_complete_age_s: Option<u64>,
    pub gc_failures: Vec<String>,
    pub near_quota: Vec<String>,
    pub many_versions: Vec<String>,
    /// Problems with this gateway's HTTPS certificate.
    pub certificate: Vec<String>,
}

/// The buckets whose events wait for a webhook. The delivering gateway repeats it while any do.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[non_exhaustive]
pub struct ReportEvents {
    pub pool: String,
    pub delayed: Vec<String>,
}
