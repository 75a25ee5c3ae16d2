//! The keys and contents of the Secrets that pods mount.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

/// A credential file.
pub const KEYRING_KEY: &str = "keyring.nacre";
/// A [`MonSeed`] as JSON.
pub const SEED_KEY: &str = "seed.json";
/// The dashboard's password.
pub const PASSWORD_KEY: &str = "password";
/// Prometheus's scrape token.
pub const TOKEN_KEY: &str = "token";
/// The certificate of the cluster's CA.
pub const CA_KEY: &str = "ca.crt";

/// Permits a monitor to create its store. The operator removes it once the store exists, because a
/// monitor that started again from an empty store would have forgotten its votes.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum MonSeed {
    /// One of the monitors of a new cluster. All of them must get the same values.
    First {
        /// `IP:PORT` by name.
        mons: BTreeMap<String, String>,
        /// The private key of the cluster's CA.
        ca_key_pem: String,
        /// When the cluster was created, in Unix milliseconds.
        created_ms: u64,
    },
    /// A later monitor. It waits until `mon add` has put it into the monmap.
    Join,
}
