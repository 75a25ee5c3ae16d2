//! The records with which a new monitor starts.

use super::Mon;
use crate::error::OpenError;
use crate::event::Write;
use nacre_maps::MonMap;
use nacre_types::{EntityName, Level};
use std::collections::BTreeMap;

/// The first state of a new cluster, the same for all of its first monitors.
#[derive(Clone, Debug)]
pub struct Bootstrap {
    pub fsid: String,
    /// Name to `ip:port`.
    pub mons: BTreeMap<String, String>,
    /// Entities and their caps by service: `client.admin`, the monitors.
    pub entities: BTreeMap<EntityName, BTreeMap<String, String>>,
    pub ca_key_pem: String,
    pub ca_cert_pem: String,
    /// Settings by section to begin with.
    pub settings: BTreeMap<String, BTreeMap<String, String>>,
    /// CRUSH type over which the default rule spreads copies: `host`, or `osd` for a cluster on one
    /// machine.
    pub failure_domain: String,
    pub created_ms: u64,
}

impl Mon {
    /// The records of one of a new cluster's first monitors.
    pub fn bootstrap_writes(name: &str, bootstrap: &Bootstrap) -> Result<Vec<Write>, OpenError> {
        Mon::bootstrap_writes_at(name, bootstrap, Level::NEWEST)
    }

    /// The same for a cluster that begins at an older level.
    pub fn bootstrap_writes_at(
        name: &str,
        bootstrap: &Bootstrap,
        level: Level,
    ) -> Result<Vec<Write>, OpenError> {
        crate::bootstrap::first(name, bootstrap, level)
    }

    /// The records of a monitor that joins a cluster: `mon add` first, then this with the monmap it
    /// gave.
    pub fn join_writes(name: &str, monmap: &MonMap) -> Result<Vec<Write>, OpenError> {
        crate::bootstrap::joining(name, monmap)
    }
}
