//! The list of an object's watchers in its xattr `w`, from level 2.
//!
//! A new primary restores the list when a request first concerns the object's watchers. Each
//! restored watcher has its full timeout, from the PG's activation, to register again.

use super::{Registry, Watcher};
use crate::objects::ops::{INFO_ATTR, Mutation, load_versioned, wire_version};
use bytes::Bytes;
use nacre_store::{ObjectStore, StoreError};
use nacre_types::{ClientId, EVersion, EntityName, Instant, ObjectId, PgId};
use nacre_wire::messages::{LogEntry, LogKind};
use nacre_wire::transaction::Pair;
use nacre_wire::{ObjectName, Transaction};
use prost::Message;
use std::collections::BTreeMap;
use std::time::Duration;

const WATCHERS_ATTR: &[u8] = b"w";

#[derive(Clone, PartialEq, Message)]
struct List {
    #[prost(message, repeated, tag = "1")]
    watchers: Vec<Listed>,
}

#[derive(Clone, PartialEq, Message)]
struct Listed {
    #[prost(string, tag = "1")]
    entity: String,
    #[prost(fixed64, tag = "2")]
    instance: u64,
    #[prost(uint64, tag = "3")]
    cookie: u64,
    #[prost(uint64, tag = "4")]
    timeout_ms: u64,
}

/// An object whose stored list may differ from the registry.
#[derive(Debug, Default)]
pub(crate) struct Unsaved {
    pub retry_at: Instant,
    /// The operations whose replies wait for the list.
    pub ops: Vec<u64>,
}

/// The lists that are not committed yet.
#[derive(Debug, Default)]
pub(crate) struct Saves {
    pub unsaved: BTreeMap<ObjectId, Unsaved>,
    /// The operations that wait for each write.
    pub in_flight: BTreeMap<EVersion, Vec<u64>>,
}

impl Saves {
    pub fn mark(&mut self, object: &ObjectId) -> &mut Unsaved {
        self.unsaved.entry(object.clone()).or_default()
    }
}

impl Registry {
    /// Takes over the watchers of earlier intervals, unless the registry knows the object.
    pub(crate) fn restore(
        &mut self,
        store: &dyn ObjectStore,
        now: Instant,
        object: &ObjectId,
        may_watch: impl Fn(&EntityName, ClientId) -> bool,
    ) -> Result<(), StoreError> {
        if self.objects.contains_key(object) || self.saves.unsaved.contains_key(object) {
            return Ok(());
        }
        let Some(value) = store.attr(object, WATCHERS_ATTR)? else { return Ok(()) };
        let list = List::decode(value)
            .map_err(|_| StoreError::Corrupt(format!("the watchers of {object} do not decode")))?;
        for Listed { entity, instance, cookie, timeout_ms } in list.watchers {
            let Ok(entity) = entity.parse::<EntityName>() else { continue };
            let client = ClientId { entity: entity.tag(), number: instance };
            let timeout = Duration::from_millis(super::clamp(timeout_ms));
            let expires = self.active_since + timeout;
            if expires > now
                && may_watch(&entity, client)
                && self.watcher_shares.take(&client.entity, 1)
            {
                let watcher = Watcher { entity, session: None, timeout, expires };
                self.objects.entry(object.clone()).or_default().insert((client, cookie), watcher);
            }
        }
        self.saves.mark(object);
        Ok(())
    }

    /// Whether the object is watched, and its PG has more watchers than `count`.
    pub(crate) fn is_among_more_than(&self, object: &ObjectId, count: usize) -> bool {
        self.objects.contains_key(object) && self.objects.values().flatten().nth(count).is_some()
    }

    /// The write that brings the stored list up to date, if it is not. Clients see neither a new
    /// version nor a new modification time.
    pub(crate) fn list_update(
        &self,
        store: &dyn ObjectStore,
        (pg, object): (PgId, &ObjectId),
        version: EVersion,
        wall_ms: u64,
    ) -> Result<Option<Mutation>, StoreError> {
        let watchers = self.objects.get(object).into_iter().flatten();
        let listed = watchers.map(|(&(client, cookie), watcher)| Listed {
            entity: watcher.entity.to_string(),
            instance: client.number,
            cookie,
            timeout_ms: watcher.timeout.as_millis() as u64,
        });
        let value = Bytes::from(List { watchers: listed.collect() }.encode_to_vec());
        let Some((info, user_version)) = load_versioned(store, object)? else { return Ok(None) };
        if info.whiteout || store.attr(object, WATCHERS_ATTR)?.unwrap_or_default() == value {
            return Ok(None);
        }
        let entry = LogEntry {
            kind: LogKind::Modify as i32,
            object: Some(ObjectName::from(object)),
            version: Some(wire_version(version)),
            prior_version: Some(wire_version(info.version())),
            modified_ms: wall_ms,
            ..LogEntry::default()
        };
        let (mut transaction, key) = (Transaction::new(pg), Bytes::from_static(WATCHERS_ATTR));
        let info = info.numbered(version).to_attr_with(user_version);
        let mut pairs = vec![Pair { key: INFO_ATTR.into(), value: info }];
        if value.is_empty() {
            transaction.remove_attrs(object, vec![key]);
        } else {
            pairs.push(Pair { key, value });
        }
        transaction.set_attrs(object, pairs);
        Ok(Some(Mutation { transaction, entries: vec![entry] }))
    }
}
