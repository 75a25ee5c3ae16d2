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

/// The recovery key, and the one before it. An OSD's Secret has it only during a recovery.
pub const RECOVERY_KEY: &str = "recovery.key";
/// A [`Recovery`] as JSON.
pub const RECOVERY_ORDER_KEY: &str = "recover.json";

/// Permits a monitor that has no store to rebuild it from the OSDs' copies.
#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Recovery {
    /// A pod carries out each order once.
    pub id: String,
    /// The present address of each OSD that has a pod.
    pub osds: BTreeMap<u32, std::net::SocketAddr>,
    /// Whether to remove the OSDs that do not respond, and lose what only they have.
    pub destroys_last_copy: bool,
}
