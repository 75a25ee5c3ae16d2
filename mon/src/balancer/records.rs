//! The balancer's replicated records. Each table has at most one for each PG or OSD of the osdmap.

use crate::draft::Draft;
use crate::fault_groups::Disks;
use crate::service::movement::{Record, Table};
use nacre_types::{OsdId, PgId};

/// How long a [`Displaced`] or a [`Hold`] lasts.
const LIFETIME_MS: u64 = 86_400_000;

/// Key 0: `balancer off`.
#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct Off {}

/// Key 0: a placement was restored, and reviews leave it alone until the next change.
#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct Hold {
    #[prost(uint64, tag = "1")]
    pub since_ms: u64,
}

/// By PG: an administrator set its `pg_upmap`.
#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct UserUpmap {}

/// By OSD: it stays in, and all its replicas move elsewhere.
#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct Drain {
    #[prost(uint64, tag = "1")]
    pub since_ms: u64,
}

/// By OSD: its share has changed, and the moves for that are not planned yet.
#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct Reweighted {}

/// Why a move is queued, most urgent first.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, prost::Enumeration)]
pub(crate) enum Reason {
    Drain = 0,
    Change = 1,
    Balance = 2,
}

/// By PG: a queued move.
#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct Move {
    #[prost(uint32, repeated, tag = "1")]
    target: Vec<u32>,
    #[prost(enumeration = "Reason", tag = "2")]
    pub reason: i32,
}

impl Move {
    pub fn new(target: &[OsdId], reason: Reason) -> Move {
        Move { target: target.iter().map(|osd| osd.0).collect(), reason: reason as i32 }
    }

    pub fn target(&self) -> Vec<OsdId> {
        self.target.iter().copied().map(OsdId).collect()
    }
}

/// By PG: members were marked out, and get their place back if they return.
#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct Displaced {
    /// The members before the first one was marked out.
    #[prost(uint32, repeated, tag = "1")]
    pub home: Vec<u32>,
    /// Those of them that were marked out and have not returned.
    #[prost(uint32, repeated, tag = "2")]
    pub absent: Vec<u32>,
    #[prost(uint64, tag = "3")]
    pub since_ms: u64,
}

macro_rules! tables {
    ($($record:ident $table:ident),*) => {
        $(impl Record for $record { const TABLE: Table = Table::$table; })*
    };
}

tables!(Off BalancerOff, Hold Hold, UserUpmap UserUpmaps, Drain Drains);
tables!(Reweighted Reweighted, Move Queue, Displaced Displaced);

pub(super) fn retain<R: Record>(draft: &mut Draft<'_>, keep: impl Fn(&Draft<'_>, u64, &R) -> bool) {
    for (key, record) in draft.records::<R>() {
        if !keep(draft, key, &record) {
            draft.set_record::<R>(key, None);
        }
    }
}

pub(super) fn expire(draft: &mut Draft<'_>) {
    let oldest_ms = draft.at_ms.saturating_sub(LIFETIME_MS);
    retain::<Displaced>(draft, |_, _, record| record.since_ms >= oldest_ms);
    retain::<Hold>(draft, |_, _, record| record.since_ms >= oldest_ms);
}

/// Drops the records of what a draft removes, and copies a split PG's records to its children.
pub(super) fn follow_map(draft: &mut Draft<'_>) {
    if draft.step.osds.values().any(Option::is_none) {
        let exists = |draft: &Draft<'_>, id: u32| draft.osd(OsdId(id)).is_some();
        retain::<Drain>(draft, |draft, key, _| exists(draft, key as u32));
        retain::<Disks>(draft, |draft, key, _| exists(draft, key as u32));
        retain::<Displaced>(draft, |draft, _, one| one.absent.iter().all(|&id| exists(draft, id)));
    }
    follow_pools::<UserUpmap>(draft);
    follow_pools::<Move>(draft);
    follow_pools::<Displaced>(draft);
}

fn follow_pools<R: Record>(draft: &mut Draft<'_>) {
    if draft.step.pools.values().any(Option::is_none) {
        retain::<R>(draft, |draft, key, _| draft.pg_exists(PgId::from_u64(key)));
    }
    for id in Vec::from_iter(draft.step.pools.keys().copied()) {
        let (Some(old), Some(new)) = (draft.state.osdmap.pool(id), draft.pool(id)) else {
            continue;
        };
        for seed in old.pg_num..new.pg_num {
            let child = PgId::new(id, seed);
            let record = draft.record::<R>(crate::pg_count::parent(child).as_u64());
            draft.set_record(child.as_u64(), record);
        }
    }
}
