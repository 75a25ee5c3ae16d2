//! Entities, what each may do, and their certificates.

use crate::text::outline;
use crate::{Answer, Word};
use nacre_types::EntityName;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// Lists entities with their caps.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Ls {}

/// The answer to `auth ls`: every entity of the authmap.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Entities {
    pub auth_dump: Vec<Entity>,
}

/// One entity of the authmap with its caps as text; the answer to `auth get`.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Entity {
    pub entity: Word<EntityName>,
    /// By service: `mon`, `osd`, `mds`, `host`.
    pub caps: BTreeMap<String, String>,
    pub created_ms: u64,
}

impl Answer for Entities {
    fn text(&self) -> String {
        self.auth_dump.iter().map(Entity::text).collect()
    }
}

impl Answer for Entity {
    fn text(&self) -> String {
        let caps = self.caps.iter().map(|(service, cap)| format!("    {service}: {cap}\n"));
        format!("{}\n{}", self.entity, caps.collect::<String>())
    }
}

/// Shows an entity.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Get {
    pub entity: Word<EntityName>,
}

/// Makes an entity, or keeps the one there is, and signs its certificate.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct GetOrCreate {
    pub entity: Word<EntityName>,
    /// Without them an entity that is there keeps what it has.
    pub caps: Option<BTreeMap<String, String>>,
    /// A signing request, in PEM.
    pub csr: Option<String>,
}

/// An entity with what it needs to connect.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Issued {
    #[serde(flatten)]
    pub entity: Entity,
    pub fsid: String,
    /// The cluster's CA, in PEM.
    pub ca: String,
    /// In PEM, if a signing request came with the command.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub cert: Option<String>,
    pub mons: Vec<Mon>,
}

/// A monitor as it is told to somebody who has to connect: its name and `ip:port`.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Mon {
    pub name: String,
    pub address: String,
}

impl Answer for Issued {
    fn text(&self) -> String {
        outline(&serde_json::to_value(self).unwrap_or_default())
    }
}

/// Changes what an entity may do, at once.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Caps {
    pub entity: Word<EntityName>,
    /// All that it may do from now on.
    #[serde(default)]
    pub caps: BTreeMap<String, String>,
}

/// Removes an entity: its certificate opens nothing any more.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Rm {
    pub entity: Word<EntityName>,
}

/// Signs a new certificate for the sender itself. Every entity may ask.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Renew {
    /// A signing request, in PEM.
    pub csr: String,
}
