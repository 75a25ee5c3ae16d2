//! Locks as the kernel describes them, and as the metadata server does.

use nacre_fuse::protocol::{Lock, LockKind};
use nacre_wire::messages::{FsLock, FsLockKind};

pub fn to_lock(ino: u64, lock: Lock) -> FsLock {
    let kind = match lock.kind {
        LockKind::Shared => FsLockKind::Read,
        LockKind::Exclusive => FsLockKind::Write,
        LockKind::Unlock => FsLockKind::Unlocked,
    };
    FsLock {
        ino,
        owner: lock.owner,
        start: lock.start,
        end: lock.end,
        kind: kind as i32,
        flock: lock.is_flock,
        pid: lock.pid,
    }
}

pub fn of_lock(lock: &FsLock) -> Lock {
    let is_write = lock.kind == FsLockKind::Write as i32;
    Lock {
        owner: lock.owner,
        start: lock.start,
        end: lock.end,
        kind: if is_write { LockKind::Exclusive } else { LockKind::Shared },
        pid: lock.pid,
        is_flock: lock.flock,
    }
}
