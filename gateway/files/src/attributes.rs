//! Inodes as the kernel has them, and back.

use nacre_client::fs::layout::Scope;
use nacre_client::fs::{Errno as FsErrno, When};
use nacre_fuse::protocol::{Attributes, Entry, Errno, SetTime, Stat, Time};
use nacre_wire::messages::FsInode;
use std::time::Duration;

const NS_PER_S: i64 = 1_000_000_000;
/// What suits reads and writes: the largest request.
const BLOCK_BYTES: u32 = 1 << 20;

/// The client's error as the kernel is told it. Both use the numbers of Linux.
pub fn errno(FsErrno(code): FsErrno) -> Errno {
    Errno::new(code)
}

fn time(ns: i64) -> Time {
    Time { seconds: ns.div_euclid(NS_PER_S), nanoseconds: ns.rem_euclid(NS_PER_S) as u32 }
}

/// A time to set, in the client's nanoseconds since 1970. One beyond their range becomes the
/// nearest there is.
pub fn when(set: SetTime) -> When {
    match set {
        SetTime::Now => When::Now,
        SetTime::At(Time { seconds, nanoseconds }) => {
            When::At(seconds.saturating_mul(NS_PER_S).saturating_add(nanoseconds.into()))
        }
    }
}

/// The inode number that programs see on a mount of `root`. A mount of one snapshot has the live
/// numbers, by which backup tools recognize files. Elsewhere `cp` and `diff` would take two
/// versions of a file for the same one.
pub fn number(ino: u64, root: u64) -> u64 {
    if matches!(Scope::split(root).0, Scope::Snapshot(_)) { Scope::split(ino).1 } else { ino }
}

/// What stat(2) shows of an inode that takes `allocated` bytes.
fn attributes(inode: &FsInode, allocated: u64, root: u64) -> Attributes {
    Attributes {
        inode: number(inode.ino, root),
        size: inode.size,
        blocks: allocated.div_ceil(512),
        accessed: time(inode.atime),
        modified: time(inode.mtime),
        changed: time(inode.ctime),
        mode: inode.mode,
        links: inode.nlink,
        uid: inode.uid,
        gid: inode.gid,
        device: inode.rdev,
        block_bytes: BLOCK_BYTES,
    }
}

/// For no time: somebody else may change it in the next moment.
pub fn stat(inode: &FsInode, allocated: u64, root: u64) -> Stat {
    Stat { attributes: attributes(inode, allocated, root), valid: Duration::ZERO }
}

/// The answer for a name that leads to this inode. The kernel may keep neither name nor attributes.
pub fn entry(inode: &FsInode, allocated: u64, root: u64) -> Entry {
    Entry {
        node: inode.ino,
        attributes: attributes(inode, allocated, root),
        entry_valid: Duration::ZERO,
        attributes_valid: Duration::ZERO,
    }
}
