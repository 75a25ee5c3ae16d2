//! The grace period of an evicted NFS server: its locks stay until its clients have reclaimed them.
//!
//! The successor is the session with the same entity and UUID. It alone may take those locks, and
//! it admits only reclaims during its own grace period. Locks are not journaled, so those of a
//! server that fails together with the MDS are unknown, and all other `fcntl` requests wait.

use super::{Effect, Mds, Wait};
use crate::place::{Place, key};
use crate::record::GraceRecord;
use crate::sessions::Session;
use crate::view::Outcome;
use bytes::Bytes;
use nacre_client::fs::locks::UUID_MARK;
use nacre_types::{Feature, Instant, Outbox};
use nacre_wire::messages::{FsLock, FsLockKind, FsLocking, FsOp, LogLevel};
use prost::Message as _;
use std::time::Duration;

/// How long locks wait for a successor. NFS-Ganesha asks for this as its session timeout.
const SUCCESSOR_TIMEOUT: Duration = Duration::from_secs(300);
/// How long they stay once it has mounted. NFS-Ganesha's default grace period is 90 s.
const RECLAIM_TIMEOUT: Duration = Duration::from_secs(120);
/// More locks are stored as unknown.
const STORED_LOCKS_MAX: usize = 4096;

/// Its locks are in the lock table, under the number of the session that has ended.
#[derive(Debug)]
pub(super) struct Grace {
    pub(super) entity: String,
    uuid: String,
    has_unknown_locks: bool,
    successor: Option<u64>,
    /// When it began, or when `successor` last changed.
    since: Instant,
    /// A successor that keeps restarting postpones the end no further.
    latest_start: Instant,
}

fn uuid_of(session: &Session) -> Option<&str> {
    Some(session.place.split_once(UUID_MARK)?.1)
}

impl Grace {
    fn is_for(&self, session: &Session) -> bool {
        !session.evicted
            && uuid_of(session) == Some(&self.uuid)
            && session.entity.to_string() == self.entity
    }
}

impl Mds {
    /// Call it when a session is fenced.
    pub(super) fn begin_grace(&mut self, id: u64, out: &mut Outbox<Effect>) {
        let Some(session) = self.sessions.get(&id) else { return };
        let Some(uuid) = uuid_of(session).map(String::from) else { return };
        let (locks, has_unknown_locks) = (self.locks.of_session(id), self.holds.is_absent(id));
        if locks.is_empty() && !has_unknown_locks || self.graces.contains_key(&id) {
            return;
        }
        let entity = session.entity.to_string();
        let mut record = GraceRecord { entity, uuid, locks, has_unknown_locks };
        self.add_grace(id, record.clone());
        if record.locks.len() > STORED_LOCKS_MAX {
            (record.locks, record.has_unknown_locks) = (Vec::new(), true);
        }
        self.store_grace(id, Some(record.encode_to_vec().into()));
        let which = if has_unknown_locks { "all fcntl locks" } else { "its locks" };
        let text = format!("{} was an NFS server: {which} await its successor", self.describe(id));
        out.push(Effect::ClusterLog { level: LogLevel::Warning, text });
    }

    /// Restarts a stored grace period. The locks of a damaged record are unknown.
    pub(super) fn restore_grace(&mut self, id: u64, row: &[u8]) {
        let unknown = GraceRecord { has_unknown_locks: true, ..GraceRecord::default() };
        let record = GraceRecord::decode(row).unwrap_or(unknown);
        record.locks.iter().for_each(|lock| self.locks.reclaim(id, lock));
        self.add_grace(id, record);
    }

    fn add_grace(&mut self, id: u64, record: GraceRecord) {
        let GraceRecord { entity, uuid, has_unknown_locks, .. } = record;
        let (since, latest_start) = (self.now, self.now + SUCCESSOR_TIMEOUT);
        let grace = Grace { entity, uuid, has_unknown_locks, successor: None, since, latest_start };
        self.graces.insert(id, grace);
    }

    fn store_grace(&mut self, id: u64, row: Option<Bytes>) {
        if row.is_none() || self.level.has(Feature::StoredLockGrace) {
            let rows = [(Place::Main, [(key::grace(id), row)].into())].into();
            self.commit(Outcome { rows, ..Outcome::default() });
        }
    }

    fn predecessors(&self, id: u64) -> Vec<u64> {
        let Some(session) = self.sessions.get(&id) else { return Vec::new() };
        self.graces.iter().filter(|(_, grace)| grace.is_for(session)).map(|one| *one.0).collect()
    }

    /// Whether a request could meet an unknown lock. Successors do not wait for each other.
    pub(super) fn awaits_grace(&self, id: u64, op: &FsOp) -> bool {
        matches!(op, FsOp::Lock(FsLocking { lock, .. }) | FsOp::TestLock(lock) if !lock.flock)
            && self.graces.values().any(|grace| grace.has_unknown_locks)
            && self.predecessors(id).is_empty()
    }

    /// Removes the predecessors' locks that a request replaces. Owners have new numbers after a
    /// restart, so a shared lock replaces only one shared lock, which has the same range.
    pub(super) fn yield_to_successor(&mut self, id: u64, wanted: &FsLock) {
        let predecessors = self.predecessors(id);
        let FsLock { start, end, flock, .. } = *wanted;
        if predecessors.is_empty() || wanted.kind() == FsLockKind::Unlocked {
            return;
        }
        let overlapping = self.locks.of_file(wanted.ino).filter(|(holder, old)| {
            predecessors.contains(holder)
                && old.flock == flock
                && old.start <= end
                && start <= old.end
        });
        let (exclusive, shared): (Vec<_>, Vec<_>) = overlapping
            .map(|(holder, old)| (holder, old.clone()))
            .partition(|(_, old)| [old.kind(), wanted.kind()].contains(&FsLockKind::Write));
        let equal = shared.into_iter().find(|(_, old)| (old.start, old.end) == (start, end));
        for (holder, old) in exclusive.into_iter().chain(equal) {
            let kind = FsLockKind::Unlocked as i32;
            self.locks.reclaim(holder, &FsLock { start, end, kind, ..old });
        }
    }

    pub(super) fn expire_graces(&mut self) {
        let mut over = Vec::new();
        for (&id, grace) in &mut self.graces {
            let successor = self.sessions.iter().rfind(|one| grace.is_for(one.1)).map(|one| *one.0);
            if std::mem::replace(&mut grace.successor, successor) != successor {
                grace.since = self.now.min(grace.latest_start);
            }
            let timeout = if successor.is_some() { RECLAIM_TIMEOUT } else { SUCCESSOR_TIMEOUT };
            let has_locks = grace.has_unknown_locks || self.locks.held().any(|one| one.0 == id);
            if !has_locks || grace.since.max(self.available_since) + timeout <= self.now {
                over.push(id);
            }
        }
        over.into_iter().for_each(|id| self.end_grace(id));
    }

    pub(super) fn end_grace(&mut self, id: u64) {
        self.graces.remove(&id);
        self.store_grace(id, None);
        self.release_locks(id);
        self.wake(Wait::Locks);
    }

    /// Releases the locks of a session that ends, unless they await a successor.
    pub(super) fn release_locks(&mut self, id: u64) {
        if !self.graces.contains_key(&id) {
            self.locks.end_session(id).into_iter().for_each(|ino| self.grant_locks(ino));
        }
    }
}
