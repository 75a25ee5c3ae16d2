//! A queue in which tenants get equal shares of cost: start-time fair queuing (Goyal, Vin and
//! Cheng, 1996). A tenant that has nothing waiting goes to the front.

use super::Key;
use std::collections::BTreeMap;

/// A virtual start time, and a number that keeps the order of arrival.
pub(super) type Position = (u64, u64);

#[derive(Debug, Default)]
pub(super) struct FairQueue {
    waiting: BTreeMap<Position, (Key, u64)>,
    /// The virtual time at which each tenant's last request ends.
    ends: BTreeMap<u64, u64>,
    time: u64,
    arrivals: u64,
    cost: u64,
}

impl FairQueue {
    pub fn push(&mut self, tenant: u64, cost: u64, key: Key) -> Position {
        if self.ends.len() > 2 * self.waiting.len() + 1024 {
            self.ends.retain(|_, end| *end > self.time);
        }
        let end = self.ends.entry(tenant).or_default();
        self.arrivals += 1;
        let position = (self.time.max(*end), self.arrivals);
        *end = position.0.saturating_add(cost);
        self.cost += cost;
        self.waiting.insert(position, (key, cost));
        position
    }

    pub fn pop(&mut self) -> Option<Key> {
        let position = *self.waiting.first_key_value()?.0;
        self.time = position.0;
        self.remove(position)
    }

    pub fn remove(&mut self, position: Position) -> Option<Key> {
        let (key, cost) = self.waiting.remove(&position)?;
        self.cost -= cost;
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
        self.waiting.first_key_value().map(|(_, (_, cost))| *cost)
    }

    pub fn total_cost(&self) -> u64 {
        self.cost
    }
}
