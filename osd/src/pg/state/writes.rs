//! Writes under way, and how far they are durable: here, and on all members.
//!
//! **Invariant:** what is committed by all is durable here, and no write under way is committed by
//! all.

use bytes::Bytes;
use nacre_types::{EVersion, Instant, ObjectId, OsdId};
use nacre_wire::Data;
use std::collections::{BTreeSet, VecDeque};
use std::time::Duration;

/// A write that not all members have committed.
#[derive(Clone, Debug)]
pub struct InFlight {
    pub version: EVersion,
    /// The head it belongs to.
    pub object: ObjectId,
    /// The client's operation that it answers, if one.
    pub op: Option<u64>,
    pub since: Instant,
    /// When members were sent it last.
    pub sent: Instant,
    pub body: Bytes,
    pub payload: Data,
    /// Encoded.
    pub entries: Vec<Bytes>,
    /// Those who get only the entries: they miss the object, or backfill has not come to it.
    pub entries_only: BTreeSet<OsdId>,
    /// Omap keys it sets or removes; `None` if that may be any.
    pub omap_keys: Option<Vec<Bytes>>,
}

/// The writes of a PG that are under way, and the versions up to which all is durable.
#[derive(Debug, Default)]
pub struct Writes {
    /// Primary: oldest first.
    in_flight: VecDeque<InFlight>,
    /// Everything up to here is durable here, in this interval.
    durable: EVersion,
    /// Everything up to here is durable on all members.
    committed_to: EVersion,
    /// How long the last write took to be.
    latency: Duration,
}

impl Writes {
    /// Member: the start of the interval is durable here, with a log up to `head`.
    pub fn start_here(&mut self, head: EVersion) {
        self.durable = head;
    }

    /// Primary: it is on all members.
    pub fn start_everywhere(&mut self, head: EVersion) {
        (self.durable, self.committed_to) = (head, head);
    }

    /// What is under way is given up, or starts over as a client's request.
    pub fn clear(&mut self) {
        self.in_flight.clear();
    }

    /// Primary: a write is under way, newer than all that are.
    pub fn submitted(&mut self, write: InFlight) {
        self.in_flight.push_back(write);
    }

    /// The version up to which everything is durable on this OSD.
    pub fn durable(&self) -> EVersion {
        self.durable
    }

    /// Everything up to `version` is durable here now.
    pub fn durable_here(&mut self, version: EVersion) {
        self.durable = self.durable.max(version);
    }

    /// The version up to which everything is durable on all members.
    pub fn committed_to(&self) -> EVersion {
        self.committed_to
    }

    /// Everything up to `version` is durable on all members now.
    pub fn committed(&mut self, version: EVersion) {
        self.committed_to = self.committed_to.max(version);
    }

    /// The next write that all have committed: it is not under way any more.
    pub fn take_committed(&mut self, now: Instant) -> Option<InFlight> {
        let committed = self.committed_to;
        let write = self.in_flight.pop_front_if(|write| write.version <= committed)?;
        self.latency = now.since(write.since);
        Some(write)
    }

    /// How long the write that was committed last was under way; zero before the first.
    pub fn latency(&self) -> Duration {
        self.latency
    }

    /// The write that has been under way longest, if any is.
    pub fn oldest(&self) -> Option<&InFlight> {
        self.in_flight.front()
    }

    /// Whether one of the keys of an object may have another value once all of them are committed.
    pub fn change_omap(&self, object: &ObjectId, keys: &[Bytes]) -> bool {
        let touches = |changed: &[Bytes]| keys.iter().any(|key| changed.contains(key));
        let mut writes = self.in_flight.iter().filter(|write| write.object == *object);
        writes.any(|write| write.omap_keys.as_deref().is_none_or(touches))
    }

    /// What a member that has all up to `durable` has not acknowledged.
    pub fn after(&self, durable: EVersion) -> impl Iterator<Item = &InFlight> {
        self.in_flight.iter().filter(move |write| write.version > durable)
    }

    /// All of them have been sent again.
    pub fn sent_again(&mut self, now: Instant) {
        self.in_flight.iter_mut().for_each(|write| write.sent = now);
    }

    /// On an active primary whose log ends at `head`.
    pub fn check(&self, head: EVersion) {
        assert!(self.durable <= head, "only what was logged is durable");
        assert!(self.committed_to <= self.durable, "committed includes this OSD");
        assert!(self.in_flight.iter().all(|write| write.version > self.committed_to));
    }
}
