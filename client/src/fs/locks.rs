//! `flock` and `fcntl` locks of files.
//!
//! The server's table, and each client's of its own: they lie in memory alone, and clients say
//! again what they have when a server takes over.

use nacre_wire::messages::{FsLock, FsLockKind};
use std::collections::{BTreeMap, BTreeSet};

/// The mount point that an NFS server reports ends with this and its UUID. If the MDS evicts the
/// server, it keeps the locks for the next mount with that credential and UUID.
pub const UUID_MARK: &str = "] uuid=";

/// A session, and the number of its request.
type Request = (u64, u64);
/// Who may have a lock: a session and its owner; `flock` and `fcntl` do not know of each other.
type Owner = (u64, u64, bool);

#[derive(Clone, Debug)]
struct Held {
    session: u64,
    lock: FsLock,
}

/// A table of locks: the ranges that are held, by inode, and the requests that wait.
#[derive(Debug, Default)]
pub struct Locks {
    held: BTreeMap<u64, Vec<Held>>,
    /// In the order of their asking.
    waiting: Vec<(Request, FsLock)>,
}

/// Why a lock was not granted at once. `Held` has the lock that is in the way; `Invalid` is for a
/// bad range or kind, or a file with too many locked ranges.
#[derive(Clone, PartialEq, Debug)]
pub enum Refused {
    /// It will be granted.
    Waits,
    Held(FsLock),
    /// It would wait for somebody who waits for it.
    Cycle,
    Invalid,
}

/// Ranges that one file may have locked: each takes memory, and time to look at.
const RANGES_MAX: usize = 10_000;

impl Locks {
    /// Takes, changes or gives up a lock for the request's session. With `wait`, a request that
    /// meets another's lock is queued, and the answer is `Waits`.
    pub fn set(&mut self, request: Request, lock: &FsLock, wait: bool) -> Result<(), Refused> {
        if lock.end < lock.start || FsLockKind::try_from(lock.kind).is_err() {
            return Err(Refused::Invalid);
        }
        let (session, _) = request;
        if let Some(held) = self.conflict(session, lock) {
            if !wait {
                return Err(Refused::Held(held.clone()));
            }
            if self.makes_cycle(session, lock) {
                return Err(Refused::Cycle);
            }
            self.waiting.push((request, lock.clone()));
            return Err(Refused::Waits);
        }
        let held = self.held.get(&lock.ino).map_or(&[][..], Vec::as_slice);
        // Giving up the middle of a range makes two of it.
        let splits = |old: &Held| {
            owner(old.session, &old.lock) == owner(session, lock)
                && old.lock.start < lock.start
                && lock.end < old.lock.end
        };
        let unlocks = lock.kind == FsLockKind::Unlocked as i32;
        if held.len() >= RANGES_MAX && (!unlocks || held.iter().any(splits)) {
            return Err(Refused::Invalid);
        }
        self.put(session, lock);
        Ok(())
    }

    /// Records a lock that a session had from the previous server, even if another session has
    /// claimed the range. That server can have granted it after an unlock whose reply was lost.
    /// Only the clients know who is right, and the former holder repeats its unlock.
    pub fn reclaim(&mut self, session: u64, lock: &FsLock) {
        // That server granted at most `RANGES_MAX`, so true claims fit beside as many outdated ones.
        let has_room = self.held.get(&lock.ino).is_none_or(|held| held.len() < 2 * RANGES_MAX);
        if lock.start <= lock.end && FsLockKind::try_from(lock.kind).is_ok() && has_room {
            self.put(session, lock);
        }
    }

    /// The lock that is in the way of another.
    pub fn conflict(&self, session: u64, lock: &FsLock) -> Option<&FsLock> {
        self.conflicts(session, lock).next().map(|held| &held.lock)
    }

    /// The sessions whose locks are in the way of another.
    pub fn blockers(&self, session: u64, lock: &FsLock) -> impl Iterator<Item = u64> {
        self.conflicts(session, lock).map(|held| held.session)
    }

    /// A table with the locks that are held on one file, or on all.
    pub(super) fn copy_held(&self, of_file: Option<u64>) -> Locks {
        let files = self.held.range(of_file.map_or(0..=u64::MAX, |ino| ino..=ino));
        Locks { held: files.map(|(&ino, held)| (ino, held.clone())).collect(), waiting: Vec::new() }
    }

    fn conflicts(&self, session: u64, lock: &FsLock) -> impl Iterator<Item = &Held> {
        let wants = lock.kind;
        let own = owner(session, lock);
        let (flock, start, end) = (lock.flock, lock.start, lock.end);
        self.held.get(&lock.ino).into_iter().flatten().filter(move |held| {
            let writes = [wants, held.lock.kind].contains(&(FsLockKind::Write as i32));
            wants != FsLockKind::Unlocked as i32
                && writes
                && held.lock.flock == flock
                && owner(held.session, &held.lock) != own
                && held.lock.start <= end
                && start <= held.lock.end
        })
    }

    /// Whether somebody who is in the way waits, by however many steps, for this owner.
    fn makes_cycle(&self, session: u64, lock: &FsLock) -> bool {
        let own = owner(session, lock);
        let holders = |session: u64, lock: &FsLock| {
            let all = self.conflicts(session, lock).map(|held| owner(held.session, &held.lock));
            all.collect::<Vec<Owner>>()
        };
        let mut next = holders(session, lock);
        let mut seen = BTreeSet::new();
        while let Some(at) = next.pop() {
            if at == own {
                return true;
            }
            if seen.insert(at) {
                let waits = self.waiting.iter().filter(|((s, _), lock)| owner(*s, lock) == at);
                next.extend(waits.flat_map(|((s, _), lock)| holders(*s, lock)));
            }
        }
        false
    }

    /// Replaces what the owner has of the range.
    pub(super) fn put(&mut self, session: u64, lock: &FsLock) {
        let own = owner(session, lock);
        let held = self.held.remove(&lock.ino).unwrap_or_default();
        let mut kept = Vec::with_capacity(held.len() + 2);
        for old in held {
            let overlaps = old.lock.start <= lock.end && lock.start <= old.lock.end;
            if owner(old.session, &old.lock) != own || !overlaps {
                kept.push(old);
                continue;
            }
            if old.lock.start < lock.start {
                let before = FsLock { end: lock.start - 1, ..old.lock.clone() };
                kept.push(Held { session, lock: before });
            }
            if old.lock.end > lock.end {
                let after = FsLock { start: lock.end + 1, ..old.lock };
                kept.push(Held { session, lock: after });
            }
        }
        if lock.kind != FsLockKind::Unlocked as i32 {
            kept.push(Held { session, lock: lock.clone() });
        }
        if !kept.is_empty() {
            self.held.insert(lock.ino, kept);
        }
    }

    /// Grants what waited for a file and is free now.
    pub fn grant(&mut self, ino: u64) -> Vec<Request> {
        let mut granted = Vec::new();
        let mut at = 0;
        while at < self.waiting.len() {
            let ((session, _), lock) = &self.waiting[at];
            if lock.ino != ino || self.conflict(*session, lock).is_some() {
                at += 1;
                continue;
            }
            let (request, lock) = self.waiting.remove(at);
            self.put(request.0, &lock);
            granted.push(request);
            // It may have replaced a write lock for which an earlier request waits.
            at = 0;
        }
        granted
    }

    /// Forgets a request that waits; false if none does.
    pub fn cancel(&mut self, request: Request) -> bool {
        let before = self.waiting.len();
        self.waiting.retain(|(waits, _)| *waits != request);
        self.waiting.len() < before
    }

    /// Forgets all requests of a session that wait: it asks again.
    pub fn cancel_all(&mut self, session: u64) {
        self.waiting.retain(|((of, _), _)| *of != session);
    }

    /// Every lock that is held, with its session, in the order of inodes.
    pub fn held(&self) -> impl Iterator<Item = (u64, &FsLock)> {
        self.held.values().flatten().map(|held| (held.session, &held.lock))
    }

    /// Every lock that is held on a file, with its session.
    pub fn of_file(&self, ino: u64) -> impl Iterator<Item = (u64, &FsLock)> {
        self.held.get(&ino).into_iter().flatten().map(|held| (held.session, &held.lock))
    }

    /// Every lock that is waited for, with its session, oldest request first.
    pub fn waiting(&self) -> impl Iterator<Item = (u64, &FsLock)> {
        self.waiting.iter().map(|((session, _), lock)| (*session, lock))
    }

    /// All that a session has.
    pub fn of_session(&self, session: u64) -> Vec<FsLock> {
        let held = self.held.values().flatten().filter(|held| held.session == session);
        held.map(|held| held.lock.clone()).collect()
    }

    /// Forgets all of a session. Answers the files whose locks went.
    pub fn end_session(&mut self, session: u64) -> Vec<u64> {
        self.cancel_all(session);
        let mut freed = Vec::new();
        self.held.retain(|&ino, held| {
            let before = held.len();
            held.retain(|held| held.session != session);
            if held.len() < before {
                freed.push(ino);
            }
            !held.is_empty()
        });
        freed
    }
}

fn owner(session: u64, lock: &FsLock) -> Owner {
    (session, lock.owner, lock.flock)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn lock(owner: u64, kind: FsLockKind, start: u64, end: u64) -> FsLock {
        FsLock { ino: 9, owner, start, end, kind: kind as i32, ..FsLock::default() }
    }

    #[test]
    fn ranges_split_and_conflict_by_owner() {
        use FsLockKind::{Read, Unlocked, Write};
        let mut locks = Locks::default();
        let mut set = |session, wanted: FsLock| locks.set((session, 1), &wanted, false);
        assert_eq!(set(1, lock(7, Write, 0, 99)), Ok(()));
        assert_eq!(set(1, lock(7, Unlocked, 40, 59)), Ok(()));
        assert_eq!(set(2, lock(7, Write, 40, 59)), Ok(()));
        let Err(Refused::Held(held)) = set(2, lock(7, Read, 30, 45)) else { panic!("it is held") };
        assert_eq!((held.start, held.end), (0, 39));
        // A `flock` is another matter.
        assert_eq!(set(2, FsLock { flock: true, ..lock(7, Write, 0, 99) }), Ok(()));
        // What is read by many is written by none.
        assert_eq!(set(1, lock(7, Read, 0, 39)), Ok(()));
        assert_eq!(set(2, lock(7, Read, 0, 39)), Ok(()));
        assert!(set(1, lock(7, Write, 0, 39)).is_err());
    }

    #[test]
    fn giving_up_holes_does_not_get_round_the_bound() {
        use FsLockKind::{Unlocked, Write};
        let mut locks = Locks::default();
        let mut set = |wanted: FsLock| locks.set((1, 1), &wanted, false);
        assert_eq!(set(lock(7, Write, 0, u64::MAX)), Ok(()));
        let holes = (1..=RANGES_MAX as u64).map(|at| set(lock(7, Unlocked, 2 * at, 2 * at)));
        assert_eq!(holes.filter(Result::is_ok).count(), RANGES_MAX - 1);
        assert_eq!(set(lock(7, Unlocked, 0, u64::MAX)), Ok(()));
    }

    #[test]
    fn a_claim_is_kept_on_a_file_that_is_at_the_limit() {
        let mut locks = Locks::default();
        for at in 0..=RANGES_MAX as u64 {
            locks.reclaim(1, &lock(7, FsLockKind::Write, 2 * at, 2 * at));
        }
        let last = 2 * RANGES_MAX as u64;
        assert!(locks.conflict(2, &lock(7, FsLockKind::Read, last, last)).is_some());
    }

    #[test]
    fn who_waits_is_granted_in_turn_and_never_in_a_circle() {
        use FsLockKind::{Unlocked, Write};
        let mut locks = Locks::default();
        assert_eq!(locks.set((1, 1), &lock(0, Write, 0, 9), true), Ok(()));
        assert_eq!(locks.set((2, 1), &lock(0, Write, 10, 19), true), Ok(()));
        assert_eq!(locks.set((1, 2), &lock(0, Write, 10, 19), true), Err(Refused::Waits));
        assert_eq!(locks.set((2, 2), &lock(0, Write, 0, 9), true), Err(Refused::Cycle));
        assert_eq!(locks.set((3, 1), &lock(0, Write, 10, 19), true), Err(Refused::Waits));
        assert_eq!(locks.set((2, 3), &lock(0, Unlocked, 0, 99), true), Ok(()));
        assert_eq!(locks.grant(9), [(1, 2)]);
        assert_eq!(locks.end_session(1), [9]);
        assert_eq!(locks.grant(9), [(3, 1)]);
        assert!(!locks.cancel((3, 1)));
    }

    #[test]
    fn a_granted_downgrade_wakes_an_earlier_waiter() {
        use FsLockKind::{Read, Unlocked, Write};
        let mut locks = Locks::default();
        assert_eq!(locks.set((1, 1), &lock(0, Write, 0, 10), true), Ok(()));
        assert_eq!(locks.set((2, 1), &lock(0, Write, 11, 20), true), Ok(()));
        assert_eq!(locks.set((3, 1), &lock(0, Read, 0, 10), true), Err(Refused::Waits));
        assert_eq!(locks.set((1, 2), &lock(0, Read, 0, 20), true), Err(Refused::Waits));
        assert_eq!(locks.set((2, 2), &lock(0, Unlocked, 0, 99), true), Ok(()));
        assert_eq!(locks.grant(9), [(1, 2), (3, 1)]);
    }
}
