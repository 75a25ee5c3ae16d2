//! Named master keys for server-side encryption. They are stored encrypted, by the caller.

use crate::records::Record;
use crate::{Result, Store};
use bytes::Bytes;

/// A named key with all its versions. No version is ever removed, because objects refer to them.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct MasterKey {
    /// Oldest first. New objects use the last.
    #[prost(bytes = "bytes", repeated, tag = "1")]
    pub versions: Vec<Bytes>,
    #[prost(uint64, tag = "2")]
    pub rotated_ms: u64,
    #[prost(bool, tag = "3")]
    pub disabled: bool,
}

impl Record for MasterKey {}

impl Store {
    /// A key, and the revision of its record.
    pub async fn master_key(&self, name: &str) -> Result<Option<(MasterKey, u64)>> {
        self.shared.master_keys.get(name).await
    }

    /// Replaces the revision `seen`, or creates the key. Returns `false` if it has changed since.
    pub async fn put_master_key(
        &self,
        name: &str,
        key: &MasterKey,
        seen: Option<u64>,
    ) -> Result<bool> {
        Ok(self.shared.master_keys.put(name, key, seen).await?.is_some())
    }

    /// The names of all keys, sorted.
    pub async fn master_key_names(&self) -> Result<Vec<String>> {
        Ok(self.shared.master_keys.all().await?.into_iter().map(|key| key.name).collect())
    }
}
