//! Locks of open files, F_OFD_SETLK of fcntl(2), which go when the file is closed.
//!
//! The kernel does not say so to a file system: `flush` names the process, whose locks they are
//! not, and `release` only the owner of locks of flock(2). QEMU locks images like that, and none
//! would ever be free again. So the server remembers through which open file a lock was taken. What
//! no `flush` has let go by the time of its `release` was the open file's own.
//!
//! The kernel derives such an owner from the address of the open file, which it reuses at once,
//! while read-ahead can delay the `release`. That must not unlock for the next user of the number.
//!
//! For that open files need to be told apart, and a file system may call them all the same. The
//! server marks a handle in its upper half, where the file system has nothing.

use crate::Answer;
use crate::handoff::{Handoff, LOCK_OWNERS};
use crate::protocol::{Errno, Lock, LockKind, Opened, Operation};
use std::cell::{Cell, RefCell};
use std::collections::HashMap;
use std::rc::Rc;
use std::time::SystemTime;

const MARK_SHIFT: u32 = 32;

/// An owner that has taken locks through a marked handle, all between `start` and `end`.
#[derive(Clone, Copy)]
struct Taken {
    marked: u64,
    owner: u64,
    start: u64,
    end: u64,
}

pub(crate) struct OpenLocks {
    last_mark: Cell<u32>,
    /// By node: marked handles, and the owners of locks that were taken through them.
    owners: RefCell<HashMap<u64, Vec<Taken>>>,
    /// By node and owner: the marked handle through which flock(2) was called last.
    flock_handles: RefCell<HashMap<(u64, u64), u64>>,
    /// By marked handle: the owner for which flock(2) was called.
    flock_owners: RefCell<HashMap<u64, u64>>,
    handoff: Option<Rc<Handoff>>,
}

impl OpenLocks {
    /// No locks yet. Marks begin at a number taken from the clock, to differ from a former
    /// server's.
    pub fn new() -> OpenLocks {
        // Files may be open that a former server has marked.
        let now = SystemTime::now().duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default();
        let last_mark = Cell::new(now.as_micros() as u32);
        let (owners, flock_handles, flock_owners) = Default::default();
        OpenLocks { last_mark, owners, flock_handles, flock_owners, handoff: None }
    }

    /// Continues with what a former server has [saved](Self::save).
    pub fn with_handoff(handoff: Rc<Handoff>) -> OpenLocks {
        let mut locks = OpenLocks::new();
        for ((_, node, marked), row) in handoff.number_rows(LOCK_OWNERS) {
            let Some((&[has_flock, is_last, owner], ranges)) = row.as_chunks::<3>().0.split_first()
            else {
                continue;
            };
            if has_flock == 1 {
                locks.flock_owners.get_mut().insert(marked, owner);
            }
            // A closed file may still claim to be the last. The newer one has the higher handle.
            if is_last == 1 {
                let last = locks.flock_handles.get_mut().entry((node, owner)).or_insert(marked);
                *last = std::cmp::max_by_key(*last, marked, |marked| *marked as u32);
            }
            for &[owner, start, end] in ranges {
                let taken = Taken { marked, owner, start, end };
                locks.owners.get_mut().entry(node).or_default().push(taken);
            }
        }
        OpenLocks { handoff: Some(handoff), ..locks }
    }

    /// Stages what is known of an open file for the next server: whether it has a flock(2) owner,
    /// whether it used that last, and the owner; then owner, start and end of each range.
    pub fn save(&self, node: u64, marked: u64) {
        let Some(handoff) = &self.handoff else { return };
        let flock = self.flock_owners.borrow().get(&marked).copied();
        let last = flock.and_then(|owner| self.flock_handles.borrow().get(&(node, owner)).copied());
        let mut row =
            vec![flock.is_some().into(), (last == Some(marked)).into(), flock.unwrap_or(0)];
        let owners = self.owners.borrow();
        let own = owners.get(&node).into_iter().flatten().filter(|taken| taken.marked == marked);
        row.extend(own.flat_map(|taken| [taken.owner, taken.start, taken.end]));
        match row == [0; 3] {
            true => handoff.remove((LOCK_OWNERS, node, marked)),
            false => handoff.put_numbers((LOCK_OWNERS, node, marked), &row),
        }
    }

    /// Puts a new mark into the handle of a file that was just opened. `OVERFLOW` if the file
    /// system's handle has more than 32 bits.
    pub fn mark(&self, opened: Opened) -> Answer<Opened> {
        if opened.handle >> MARK_SHIFT != 0 {
            tracing::error!(
                handle = opened.handle,
                "a file system gave a handle of more than 32 bits"
            );
            return Err(Errno::OVERFLOW);
        }
        let mark = self.last_mark.get().wrapping_add(1);
        self.last_mark.set(mark);
        Ok(Opened { handle: opened.handle | u64::from(mark) << MARK_SHIFT, ..opened })
    }

    /// The open file that an operation is about, whose handle becomes what the file system calls
    /// it.
    pub fn unmark(operation: &mut Operation) -> u64 {
        let unmark = |handle: &mut u64| {
            let marked = *handle;
            *handle &= (1 << MARK_SHIFT) - 1;
            marked
        };
        match operation {
            Operation::GetAttributes { handle } => handle.as_mut().map_or(0, unmark),
            Operation::SetAttributes(set) => set.handle.as_mut().map_or(0, unmark),
            Operation::Write(write) => unmark(&mut write.handle),
            Operation::CopyRange { from, to, .. } => {
                unmark(&mut to.handle);
                unmark(&mut from.handle)
            }
            Operation::Read { handle, .. }
            | Operation::Flush { handle, .. }
            | Operation::Release { handle, .. }
            | Operation::Sync { handle, .. }
            | Operation::GetLock { handle, .. }
            | Operation::SetLock { handle, .. }
            | Operation::Allocate { handle, .. }
            | Operation::Seek { handle, .. } => unmark(handle),
            _ => 0,
        }
    }

    /// The unlock to do before `lock`, if its owner still has the flock of a file that is closed.
    pub fn left_by_closed_file(&self, node: u64, marked: u64, lock: &Lock) -> Option<Lock> {
        let last = *self.flock_handles.borrow().get(&(node, lock.owner))?;
        (lock.is_flock && last != marked).then_some(Lock { kind: LockKind::Unlock, ..*lock })
    }

    /// `lock` was taken through that open file.
    pub fn taken(&self, node: u64, marked: u64, lock: &Lock) {
        self.note(node, marked, lock);
        self.save(node, marked);
    }

    fn note(&self, node: u64, marked: u64, lock: &Lock) {
        if lock.is_flock {
            self.flock_owners.borrow_mut().insert(marked, lock.owner);
            self.flock_handles.borrow_mut().insert((node, lock.owner), marked);
        }
        if lock.is_flock || lock.kind == LockKind::Unlock {
            return;
        }
        let mut owners = self.owners.borrow_mut();
        let owners = owners.entry(node).or_default();
        let Lock { owner, start, end, .. } = *lock;
        match owners.iter_mut().find(|taken| (taken.marked, taken.owner) == (marked, owner)) {
            Some(taken) => (taken.start, taken.end) = (taken.start.min(start), taken.end.max(end)),
            None => owners.push(Taken { marked, owner, start, end }),
        }
    }

    /// All locks of an owner have gone, through whichever open file it took them.
    pub fn flushed(&self, node: u64, owner: u64) {
        let mut changed = Vec::new();
        self.retain(node, |taken| {
            changed.extend((taken.owner == owner).then_some(taken.marked));
            taken.owner != owner
        });
        changed.into_iter().for_each(|marked| self.save(node, marked));
    }

    /// Forgets an open file's owner of flock(2) locks, and returns it unless a newer open file has
    /// it. Newer kernels name it in `release` only after a call that succeeded, but a killed caller
    /// may have been granted one.
    pub fn take_flock_owner(&self, node: u64, marked: u64, named: Option<u64>) -> Option<u64> {
        let owner = self.flock_owners.borrow_mut().remove(&marked).or(named)?;
        let mut handles = self.flock_handles.borrow_mut();
        if handles.get(&(node, owner)).is_some_and(|&last| last != marked) {
            return None;
        }
        handles.remove(&(node, owner));
        Some(owner)
    }

    /// What still has to be given up when an open file is released.
    pub fn released(&self, node: u64, marked: u64) -> Vec<Lock> {
        let mut locks = Vec::new();
        self.retain(node, |taken| {
            if taken.marked == marked {
                let (owner, start, end) = (taken.owner, 0, i64::MAX as u64);
                let kind = LockKind::Unlock;
                locks.push(Lock { owner, start, end, kind, pid: 0, is_flock: false });
            }
            taken.marked != marked
        });
        // What a newer open file has locked under the same number goes with that file.
        for newer in self.owners.borrow().get(&node).into_iter().flatten() {
            let around = |lock: Lock| {
                if lock.owner != newer.owner {
                    return [Some(lock), None];
                }
                let before = (lock.start < newer.start)
                    .then(|| Lock { end: lock.end.min(newer.start - 1), ..lock });
                let after = (lock.end > newer.end)
                    .then(|| Lock { start: lock.start.max(newer.end + 1), ..lock });
                [before, after]
            };
            locks = locks.into_iter().flat_map(around).flatten().collect();
        }
        locks
    }

    fn retain(&self, node: u64, mut stays: impl FnMut(Taken) -> bool) {
        let mut all = self.owners.borrow_mut();
        if let Some(owners) = all.get_mut(&node) {
            owners.retain(|owner| stays(*owner));
            if owners.is_empty() {
                all.remove(&node);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn lock(owner: u64) -> Lock {
        let kind = LockKind::Shared;
        Lock { owner, start: 5, end: 6, kind, pid: 7, is_flock: false }
    }

    #[test]
    fn only_locks_of_the_open_file_itself_are_left_to_release() {
        let (locks, node) = (OpenLocks::new(), 9);
        let open = || locks.mark(Opened { handle: 3, ..Opened::default() }).unwrap().handle;
        let (first, second) = (open(), open());
        let (process, open_file) = (100, 200);
        for (marked, owner) in [(first, process), (first, open_file), (second, process)] {
            locks.taken(node, marked, &lock(owner));
            locks.taken(node, marked, &lock(owner));
        }
        locks.taken(node, first, &Lock { is_flock: true, ..lock(300) });
        // The process closes the first, and locks anew through the second before the release comes.
        locks.flushed(node, process);
        locks.taken(node, second, &lock(process));
        let left: Vec<u64> = locks.released(node, first).iter().map(|lock| lock.owner).collect();
        assert_eq!(left, [open_file]);
        locks.flushed(node, process);
        assert_eq!(locks.released(node, second), []);
        assert!(locks.owners.borrow().is_empty());
    }

    #[test]
    fn a_late_release_leaves_the_locks_of_the_next_file_at_that_address() {
        let (locks, node, owner) = (OpenLocks::new(), 9, 200);
        let (closed, next) = (1 << 32, 2 << 32);
        let flock = Lock { is_flock: true, ..lock(owner) };
        for marked in [closed, next] {
            let unlock = locks.left_by_closed_file(node, marked, &flock);
            assert_eq!(unlock.map(|lock| lock.kind), (marked == next).then_some(LockKind::Unlock));
            locks.taken(node, marked, &flock);
            locks.taken(node, marked, &lock(owner));
        }
        assert_eq!(locks.take_flock_owner(node, closed, Some(owner)), None);
        let unlocked = locks.released(node, closed).into_iter().map(|lock| (lock.start, lock.end));
        assert_eq!(unlocked.collect::<Vec<_>>(), [(0, 4), (7, i64::MAX as u64)]);
        assert_eq!(locks.take_flock_owner(node, next, None), Some(owner));
        assert_eq!(locks.released(node, next).len(), 1);
        assert!(locks.flock_handles.borrow().is_empty());
    }

    #[test]
    fn handles_come_back_as_they_were_given() {
        let locks = OpenLocks::new();
        let given = Opened { handle: u64::from(u32::MAX), ..Opened::default() };
        let handle = locks.mark(given).unwrap().handle;
        let mut read = Operation::Read { handle, offset: 1, length: 2 };
        assert_eq!(OpenLocks::unmark(&mut read), handle);
        assert_eq!(read, Operation::Read { handle: given.handle, offset: 1, length: 2 });
        let long = Opened { handle: 1 << 32, ..Opened::default() };
        assert_eq!(locks.mark(long), Err(Errno::OVERFLOW));
    }
}
