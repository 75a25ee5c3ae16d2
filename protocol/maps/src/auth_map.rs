//! The authmap: which entities there are and what each may do. Daemons follow it, so that a change
//! of caps or a removed entity takes effect at once; clients never get it.

use crate::{Access, Caps, MapError};
use bytes::Bytes;
use nacre_types::{EntityName, Epoch};
use prost::Message;
use std::collections::BTreeMap;

/// What an entity may do, by the kind of daemon that checks it (`mon`, `osd`, `mds`), as text and
/// parsed.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct AuthEntry {
    pub caps: BTreeMap<String, Caps>,
    pub created_ms: u64,
}

/// All entities and their caps at one epoch. Its epochs are its own, not the osdmap's.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct AuthMap {
    pub epoch: Epoch,
    pub entities: BTreeMap<EntityName, AuthEntry>,
    /// For entities created at level 2 or later: the lowest issue number of a valid certificate.
    /// Issue numbers only grow, so a certificate of a removed entity of the same name is below it.
    pub first_issues: BTreeMap<EntityName, u64>,
}

#[derive(Clone, PartialEq, Message)]
struct AuthMapBytes {
    #[prost(uint64, tag = "1")]
    epoch: u64,
    #[prost(message, repeated, tag = "2")]
    entities: Vec<EntityBytes>,
}

#[derive(Clone, PartialEq, Message)]
struct EntityBytes {
    #[prost(string, tag = "1")]
    name: String,
    #[prost(btree_map = "string, string", tag = "2")]
    caps: BTreeMap<String, String>,
    #[prost(uint64, tag = "3")]
    created_ms: u64,
    #[prost(uint64, tag = "4")]
    first_issue: u64,
}

impl AuthMap {
    /// Whether the entity exists, whatever it may do.
    pub fn contains(&self, entity: &EntityName) -> bool {
        self.entities.contains_key(entity)
    }

    /// What `entity` may do at a daemon of kind `service`; nothing if it is unknown.
    pub fn caps(&self, entity: &EntityName, service: &str) -> Option<&Caps> {
        self.entities.get(entity)?.caps.get(service)
    }

    /// Whether an object operation is allowed.
    pub fn allow_object(
        &self,
        entity: &EntityName,
        needed: Access,
        pool: &str,
        namespace: &str,
    ) -> bool {
        self.caps(entity, "osd").is_some_and(|caps| caps.allow(needed, pool, namespace))
    }

    /// Whether an entity may create, resize, snapshot and remove the subvolumes in a data pool:
    /// it is an administrator, or has `rwx` on all namespaces of the pool.
    pub fn manages_subvolumes(&self, entity: &EntityName, data_pool: &str) -> bool {
        let changes = Access { execute: false, ..Access::ALL };
        let uses_files = matches!(entity, EntityName::Client(_) | EntityName::Mds(_));
        // No namespace has a NUL in its name, so only a grant for all of them matches.
        self.caps(entity, "mon").is_some_and(|caps| caps.allow_anywhere(changes))
            || uses_files && self.allow_object(entity, Access::ALL, data_pool, "\0")
    }

    /// The whole map as the monitors send it to daemons, with caps in their text form.
    pub fn encode(&self) -> Bytes {
        let entity = |(name, entry): (&EntityName, &AuthEntry)| EntityBytes {
            name: name.to_string(),
            caps: entry
                .caps
                .iter()
                .map(|(service, caps)| (service.clone(), caps.to_string()))
                .collect(),
            created_ms: entry.created_ms,
            first_issue: self.first_issues.get(name).copied().unwrap_or(0),
        };
        let entities = self.entities.iter().map(entity).collect();
        AuthMapBytes { epoch: self.epoch.0, entities }.encode_to_vec().into()
    }

    /// Reads what `encode` wrote. One name or cap that does not parse makes the whole map an error.
    pub fn decode(bytes: &[u8]) -> Result<AuthMap, MapError> {
        let bad = |e: &dyn ToString| MapError::malformed("authmap", e.to_string());
        let raw = AuthMapBytes::decode(bytes).map_err(|e| bad(&e))?;
        let (mut entities, mut first_issues) = (BTreeMap::new(), BTreeMap::new());
        for entity in raw.entities {
            let name: EntityName = entity.name.parse().map_err(|e| bad(&e))?;
            let mut caps = BTreeMap::new();
            for (service, text) in entity.caps {
                caps.insert(service, text.parse().map_err(|e| bad(&e))?);
            }
            if entity.first_issue > 0 {
                first_issues.insert(name.clone(), entity.first_issue);
            }
            entities.insert(name, AuthEntry { caps, created_ms: entity.created_ms });
        }
        Ok(AuthMap { epoch: Epoch(raw.epoch), entities, first_issues })
    }
}
