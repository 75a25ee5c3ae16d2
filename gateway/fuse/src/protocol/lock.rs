//! Locks on ranges of files, and on files.

use super::body::Body;
use bytes::BufMut as _;

/// A lock that somebody has or wants.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Lock {
    /// Locks of one owner never conflict. For fcntl(2) it stands for a process, for flock(2) and
    /// open file description locks for an open file.
    pub owner: u64,
    /// The first and the last byte. The last possible one is `i64::MAX`: the lock has no end.
    pub start: u64,
    pub end: u64,
    pub kind: LockKind,
    /// Who wants it; in an answer: who has it.
    pub pid: u32,
    /// Of flock(2). They and those of fcntl(2) know nothing of each other.
    pub is_flock: bool,
}

/// What is wanted of a range: `F_RDLCK`, `F_WRLCK` or `F_UNLCK` of fcntl(2).
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum LockKind {
    Shared,
    Exclusive,
    /// The range is given up.
    Unlock,
}

impl Lock {
    pub(super) fn decode(body: &mut Body) -> Option<Lock> {
        let (owner, start, end) = (body.u64()?, body.u64()?, body.u64()?);
        let kind = match body.u32()? {
            0 => LockKind::Shared,
            1 => LockKind::Exclusive,
            2 => LockKind::Unlock,
            _ => return None,
        };
        let (pid, flags) = (body.u32()?, body.u32()?);
        (start <= end).then_some(Lock { owner, start, end, kind, pid, is_flock: flags & 1 != 0 })
    }

    /// The answer to who is in the way: `None` if nobody is.
    pub fn encode(conflict: Option<Lock>) -> [u8; 24] {
        let mut reply = [0; 24];
        let mut out = &mut reply[..];
        let Some(lock) = conflict else {
            (&mut out[16..]).put_u32_ne(2);
            return reply;
        };
        out.put_u64_ne(lock.start);
        out.put_u64_ne(lock.end);
        out.put_u32_ne(match lock.kind {
            LockKind::Shared => 0,
            LockKind::Exclusive => 1,
            LockKind::Unlock => 2,
        });
        out.put_u32_ne(lock.pid);
        reply
    }
}
