//! The records about data movement as a draft leaves them.

use super::Draft;
use crate::service::movement::{Record, Table};
use bytes::Bytes;
use nacre_maps::Incremental;
use nacre_types::{Feature, OsdId, PgId};
use std::collections::BTreeMap;

/// By table and key. `None` removes.
pub(super) type Changes = BTreeMap<(u32, u64), Option<Bytes>>;

/// The parts of a draft that the planner reads.
#[derive(PartialEq)]
pub(crate) struct PlacementChanges(Incremental, Changes, Option<BTreeMap<PgId, Vec<OsdId>>>);

impl Draft<'_> {
    pub fn placement_changes(&self) -> PlacementChanges {
        let history = [Table::PlanEntries, Table::Proposals, Table::Undos].map(|one| one as u32);
        let mut records = self.movement.clone();
        records.retain(|(table, _), _| !history.contains(table));
        PlacementChanges(self.step.clone(), records, self.targets.clone())
    }

    pub fn record<R: Record>(&self, key: u64) -> Option<R> {
        match self.movement.get(&(R::TABLE as u32, key)) {
            Some(changed) => R::decode(changed.as_deref()?).ok(),
            None => self.state.movement.get(key),
        }
    }

    pub fn records<R: Record>(&self) -> BTreeMap<u64, R> {
        let mut records: BTreeMap<u64, R> = self.state.movement.all().collect();
        for key in self.changed_records::<R>() {
            match self.record(key) {
                Some(record) => records.insert(key, record),
                None => records.remove(&key),
            };
        }
        records
    }

    /// The keys of the records that this draft adds, changes or removes.
    pub fn changed_records<R: Record>(&self) -> impl Iterator<Item = u64> {
        let table = R::TABLE as u32;
        self.movement.range((table, 0)..=(table, u64::MAX)).map(|(&(_, key), _)| key)
    }

    /// Sets or removes a record. The stored value is no change. The caller has checked the level.
    pub fn set_record<R: Record>(&mut self, key: u64, record: Option<R>) {
        let value = record.map(|record| Bytes::from(record.encode_to_vec()));
        if value.as_ref() == self.state.movement.encoded(R::TABLE, key) {
            self.movement.remove(&(R::TABLE as u32, key));
        } else {
            assert!(self.has(Feature::Balancer), "older monitors would drop the change");
            self.movement.insert((R::TABLE as u32, key), value);
        }
    }
}
