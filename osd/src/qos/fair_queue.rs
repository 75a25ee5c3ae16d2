//! A queue in which tenants get equal shares of cost: start-time fair queuing (Goyal, Vin and
//! Cheng, 1996). A tenant that has nothing waiting goes to the front.
//!
//! Each request *starts*, in virtual time, where its tenant's previous one has ended, and lasts for
//! its cost. The earliest start leaves first. Here A has queued three requests before B's two:
//!
//! ```text
//!  A  |--a1--|--a2--|--a3--|
//!  B  |-----b1------|-----b2------|        order: a1, b1, a2, a3, b2
//! ```

use super::Key;
use std::collections::BTreeMap;

/// A virtual start time, and a number that keeps the order of arrival.
pub(super) type Position = (u64, u64);

#[derive(Debug)]
struct Waiting {
    key: Key,
    cost: u64,
}

#[derive(Debug, Default)]
pub(super) struct FairQueue {
    waiting: BTreeMap<Position, Waiting>,
    /// The virtual time at which each tenant's last request ends.
    ends: BTreeMap<u64, u64>,
    /// The virtual time: the start of the request that has left last.
    time: u64,
    arrivals: u64,
    /// The sum over `waiting`.
    cost: u64,
}

impl FairQueue {
    pub fn push(&mut self, tenant: u64, cost: u64, key: Key) -> Position {
        // An end in the past has no effect, so forgetting it bounds the memory for free.
        if self.ends.len() > 2 * self.waiting.len() + 1024 {
            self.ends.retain(|_, end| *end > self.time);
        }

        // A tenant that was idle starts now, and gets nothing for the time that it has not used.
        let end = self.ends.entry(tenant).or_default();
        let start = self.time.max(*end);
        *end = start.saturating_add(cost);

        self.arrivals += 1;
        let position = (start, self.arrivals);
        self.waiting.insert(position, Waiting { key, cost });
        self.cost += cost;
        position
    }

    pub fn pop(&mut self) -> Option<Key> {
        let position = *self.waiting.first_key_value()?.0;
        self.time = position.0;
        self.remove(position)
    }

    pub fn remove(&mut self, position: Position) -> Option<Key> {
        let Waiting { key, cost } = self.waiting.remove(&position)?;
        self.cost -= cost;

        // Once nothing waits, no tenant has had more than its share at another's expense.
        if self.waiting.is_empty() {
            self.ends.clear();
        }
        Some(key)
    }

    pub fn is_empty(&self) -> bool {
        self.waiting.is_empty()
    }

    /// The cost of the request that is next.
    pub fn first_cost(&self) -> Option<u64> {
        self.waiting.first_key_value().map(|(_, first)| first.cost)
    }

    pub fn total_cost(&self) -> u64 {
        self.cost
    }

    pub fn key_at(&self, position: Position) -> Option<Key> {
        self.waiting.get(&position).map(|waiting| waiting.key)
    }

    /// Panics unless the queue is consistent. Returns its length.
    pub fn check(&self) -> usize {
        let cost: u64 = self.waiting.values().map(|waiting| waiting.cost).sum();
        assert_eq!(self.cost, cost, "the total cost is that of the waiting requests");

        let first_start = self.waiting.keys().next().map_or(self.time, |&(start, _)| start);
        assert!(first_start >= self.time, "virtual time never passes a waiting request");
        self.waiting.len()
    }
}
