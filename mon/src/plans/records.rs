//! The replicated records of plans and changes, by ID, and their bounds.

use super::layout::{self, Pin, PoolTargets, Settings};
use crate::commands::{Context, Failure};
use crate::draft::Draft;
use crate::service::movement::{Record, Table};
use std::cmp::Reverse;
use std::collections::BTreeMap;

/// Plans that are kept, and as many changes: neither pushes the other out.
const ENTRIES_MAX: usize = 32;
/// The same in bytes, besides the newest.
const BYTES_MAX: usize = 8 << 20;

#[derive(Clone, Copy, PartialEq, Eq, Debug, prost::Enumeration)]
pub(super) enum State {
    Planned = 0,
    Applied = 1,
    Reverted = 2,
}

impl State {
    pub fn word(self) -> &'static str {
        match self {
            State::Planned => "planned",
            State::Applied => "applied",
            State::Reverted => "reverted",
        }
    }
}

/// One line of `nacre plans`.
#[derive(Clone, PartialEq, prost::Message)]
pub(super) struct Entry {
    #[prost(enumeration = "State", tag = "1")]
    pub state: i32,
    /// `Service::version` when it entered that state. Plans can be applied in any order.
    #[prost(uint64, tag = "2")]
    pub version: u64,
    #[prost(uint64, tag = "3")]
    pub stamp_ms: u64,
    #[prost(string, tag = "4")]
    pub who: String,
    #[prost(string, tag = "5")]
    pub command: String,
    #[prost(uint64, tag = "6")]
    pub bytes: u64,
    /// Why it has no [`Undo`].
    #[prost(string, optional, tag = "7")]
    pub irreversible: Option<String>,
    /// It is the applied plan of a revert, and has no [`Undo`] either.
    #[prost(bool, tag = "8")]
    pub is_revert: bool,
}

/// A plan that has not been applied: its command, and what it was made for.
#[derive(Clone, PartialEq, prost::Message)]
pub(super) struct Proposal {
    #[prost(string, tag = "1")]
    pub command: String,
    #[prost(bytes = "vec", tag = "2")]
    pub input: Vec<u8>,
    #[prost(message, required, tag = "3")]
    pub settings: Settings,
    #[prost(fixed64, tag = "4")]
    pub placement_hash: u64,
    #[prost(double, tag = "5")]
    pub peak_ratio: f64,
    #[prost(uint64, tag = "6")]
    pub damaged_pgs: u64,
}

/// The placement before a change that is in effect.
#[derive(Clone, PartialEq, prost::Message)]
pub(super) struct Undo {
    #[prost(message, required, tag = "1")]
    pub before: Settings,
    /// What the change left. Any other settings are a conflict.
    #[prost(message, required, tag = "2")]
    pub after: Settings,
    /// The old CRUSH map, if the change edited it.
    #[prost(string, optional, tag = "3")]
    pub crush: Option<String>,
    #[prost(btree_map = "uint64, message", tag = "4")]
    pub pins: BTreeMap<u64, Pin>,
    /// Of all PGs, because the balancer may move any of them later.
    #[prost(btree_map = "uint32, message", tag = "5")]
    pub targets: BTreeMap<u32, PoolTargets>,
}

impl Undo {
    pub fn of(draft: &Draft<'_>) -> Undo {
        let before = Draft::new(draft.state, draft.at_ms);
        Undo {
            before: Settings::of(&before),
            after: Settings::of(draft),
            crush: draft.step.crush.is_some().then(|| before.crush().to_text()),
            pins: layout::pins(&before),
            targets: layout::targets_by_pool(draft.state),
        }
    }
}

impl Record for Entry {
    const TABLE: Table = Table::PlanEntries;
}

impl Record for Proposal {
    const TABLE: Table = Table::Proposals;
}

impl Record for Undo {
    const TABLE: Table = Table::Undos;
}

pub(super) fn next_id(draft: &Draft<'_>) -> u64 {
    draft.records::<Entry>().into_keys().next_back().unwrap_or(0) + 1
}

pub(super) fn entry(draft: &Draft<'_>, id: u64) -> Result<Entry, Failure> {
    draft.record(id).ok_or_else(|| {
        Failure::not_found(format!(
            "there is no plan or change {id}: `nacre plans` lists those that are kept"
        ))
    })
}

/// Stores an entry in a new state, and drops the oldest of its kind beyond the bounds.
pub(super) fn store(
    draft: &mut Draft<'_>,
    context: &Context<'_>,
    id: u64,
    entry: Entry,
    state: State,
) {
    let (version, stamp_ms, who) = (draft.state.version, draft.at_ms, context.entity.to_string());
    draft.set_record(id, Some(Entry { state: state as i32, version, stamp_ms, who, ..entry }));
    let mut others = Vec::from_iter(draft.records::<Entry>());
    // The highest ID stays, so that none is used twice.
    let highest = next_id(draft) - 1;
    others.retain(|(other, entry)| {
        *other != id && (entry.state() == State::Planned) == (state == State::Planned)
    });
    others.sort_by_key(|(_, entry)| Reverse(entry.version));
    let mut bytes = 0;
    for (newer, (other, _)) in others.into_iter().enumerate() {
        for table in [Table::Proposals, Table::Undos] {
            bytes += draft.state.movement.encoded(table, other).map_or(0, |value| value.len());
        }
        if (newer + 1 >= ENTRIES_MAX || bytes > BYTES_MAX) && other != highest {
            draft.set_record::<Entry>(other, None);
            draft.set_record::<Proposal>(other, None);
            draft.set_record::<Undo>(other, None);
        }
    }
}
