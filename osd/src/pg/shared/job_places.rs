//! The places for erasure-coding jobs, which the PGs of an OSD take in turn.

use crate::pg::state::coding::{RANK_LAST, is_rebuild};
use nacre_types::{Instant, PgId};
use std::collections::BTreeMap;
use std::time::Duration;

/// Each job holds a window several times over in memory.
const JOBS_MAX: usize = 4;
/// While recovery waits, jobs that restore no redundancy are this far apart. That is longer than
/// any pause of the throttle.
const YIELD: Duration = Duration::from_secs(5);

#[derive(Debug, Default)]
pub(crate) struct JobPlaces {
    running: usize,
    last_ended: Instant,
    waiting: BTreeMap<PgId, Waiter>,
}

/// The lowest rank goes first, and among equals the PG that has waited longest.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
struct Waiter {
    rank: u64,
    since: Instant,
}

impl JobPlaces {
    /// Queues a PG, and returns whether it is its turn. The `due` time of a repair is its rank, and
    /// all other jobs have the last rank.
    pub fn request(&mut self, pg: PgId, due: Instant, now: Instant, recovery_waits: bool) -> bool {
        let rank = due.0.min(RANK_LAST);
        self.waiting.entry(pg).or_insert(Waiter { rank, since: now }).rank = rank;

        let yields = recovery_waits && !is_rebuild(due) && now < self.last_ended + YIELD;
        !yields && self.next() == Some(pg)
    }

    /// Whether a job can start ahead of the one that is `due` in its PG. It leaves a place for the
    /// queue, and never delays a rebuild.
    pub fn may_overtake(&self, due: Instant) -> bool {
        self.running + 1 < JOBS_MAX && !is_rebuild(due)
    }

    /// The PG that gets a free place.
    pub fn next(&self) -> Option<PgId> {
        let first = self.waiting.iter().min_by_key(|(_, waiter)| **waiter);
        first.map(|(&pg, _)| pg).filter(|_| self.running < JOBS_MAX)
    }

    /// Returns whether the PG was queued.
    pub fn withdraw(&mut self, pg: PgId) -> bool {
        self.waiting.remove(&pg).is_some()
    }

    pub fn started(&mut self, pg: PgId) {
        self.withdraw(pg);
        self.running += 1;
    }

    pub fn ended(&mut self, now: Instant) {
        self.running -= 1;
        self.last_ended = now;
    }
}
