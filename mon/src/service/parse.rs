//! Decoding a batch and all its parts, before anything of it is applied.

use super::{AuthChange, Batch, Service};
use bytes::Bytes;
use nacre_maps::{AuthEntry, FsMap, Incremental, MapError, MonMap, OsdMap};
use nacre_types::{EntityName, Level};
use prost::Message as _;
use std::collections::BTreeMap;

pub(crate) struct Parsed {
    pub batch: Batch,
    /// The next osdmap, and the encoded incremental that leads to it.
    pub step: Option<(OsdMap, Bytes)>,
    pub monmap: Option<MonMap>,
    pub fsmap: Option<FsMap>,
    pub auth: Vec<(EntityName, Option<AuthEntry>)>,
}

/// Why a batch cannot be applied.
#[derive(Debug)]
pub(crate) struct Unreadable {
    pub reason: String,
    /// Monitors of the first level skip such a batch, so their logs can hold one. All monitors
    /// must reach the same state, so at that level it is still skipped.
    pub level: Level,
}

impl Service {
    /// `None` if the batch was made for another state.
    pub fn parse(&self, bytes: &[u8]) -> Result<Option<Parsed>, Unreadable> {
        let level = self.osdmap.level();
        let batch = Batch::decode(bytes)
            .map_err(|error| Unreadable { reason: error.to_string(), level })?;
        let level = level.max(Level::new(batch.level.into()));
        if level > Level::NEWEST {
            return Err(Unreadable { reason: format!("it is of level {level}"), level });
        }
        if batch.base != self.version {
            return Ok(None);
        }
        self.parse_parts(batch).map(Some).map_err(|reason| Unreadable { reason, level })
    }

    fn parse_parts(&self, batch: Batch) -> Result<Parsed, String> {
        super::support::check_known(&batch.support)?;
        super::catalogue::check_known(&batch.catalogue)?;
        let text = |error: MapError| error.to_string();
        let step = |bytes: Bytes| Ok((self.osdmap.apply(&Incremental::decode(&bytes)?)?, bytes));
        let auth = batch.auth.iter().map(decode_auth).collect::<Option<_>>();
        Ok(Parsed {
            step: batch.osdmap.clone().map(step).transpose().map_err(text)?,
            monmap: batch.monmap.as_deref().map(MonMap::decode).transpose().map_err(text)?,
            fsmap: batch.fsmap.as_deref().map(FsMap::decode).transpose().map_err(text)?,
            auth: auth.ok_or("an entity or a cap in it does not parse")?,
            batch,
        })
    }
}

fn decode_auth(change: &AuthChange) -> Option<(EntityName, Option<AuthEntry>)> {
    let entity = change.entity.parse().ok()?;
    let Some(entry) = &change.entry else { return Some((entity, None)) };
    let mut caps = BTreeMap::new();
    for (service, text) in &entry.caps {
        caps.insert(service.clone(), text.parse().ok()?);
    }
    Some((entity, Some(AuthEntry { caps, created_ms: entry.created_ms })))
}
