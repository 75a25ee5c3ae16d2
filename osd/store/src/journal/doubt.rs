//! Marks the PGs whose last write a replay may have dropped.
//!
//! A last record that fails its checksums was either torn by a crash, or acknowledged and damaged
//! afterwards. The disk cannot tell which, so the store only says which PGs it concerns. Their peering
//! then asks another replica.

use crate::index::keys;
use crate::{Kv, KvError, KvOp, OSD_META};
use bytes::Bytes;
use nacre_types::PgId;
use std::collections::BTreeSet;

/// The key that a mount adds to the metadata of such a PG. The store never removes it.
#[doc(hidden)]
pub const DOUBT_KEY: &[u8] = b"?";

/// What a replay has found at the end of the journal, and could not use.
pub(crate) enum Dropped {
    Nothing,
    /// A record whose head is intact, with its changes of the index.
    Changes(Vec<KvOp>),
    /// A record whose head is damaged, so that it may concern any PG.
    Unknown,
}

impl Dropped {
    /// The rows that mark the PGs. A PG that has no metadata yet has acknowledged no write.
    pub fn marks<K: Kv>(&self, kv: &K) -> Result<Vec<KvOp>, KvError> {
        let mut pgs = match self {
            Dropped::Nothing => return Ok(Vec::new()),
            _ => keys::meta_pgs(|first, end, visit| kv.scan(first, end, visit))?,
        };
        if let Dropped::Changes(ops) = self {
            let written: BTreeSet<PgId> = ops.iter().filter_map(written_pg).collect();
            pgs.retain(|pg| written.contains(pg));
        }

        let mark = |pg| KvOp::Put { key: keys::meta(pg, DOUBT_KEY), value: Bytes::new() };
        Ok(pgs.into_iter().filter(|pg| pg.pool != OSD_META.pool).map(mark).collect())
    }
}

/// Each write of a client adds an entry to its PG's log, which is metadata.
fn written_pg(op: &KvOp) -> Option<PgId> {
    let KvOp::Put { key, .. } = op else { return None };
    keys::parse_number(key).filter(|_| key.starts_with(keys::METAS.0)).map(PgId::from_u64)
}
