//! What a client may do to a file: its limit, its times and its locks.

use super::holding::make;
use super::world::World;
use crate::record::{FILE_BYTES_MAX, FIRST_LIMIT};
use nacre_wire::errno::{EBADF, EFBIG, ENOSPC, EROFS};
use nacre_wire::messages::{
    FsExtend, FsHold, FsLock, FsLockKind, FsLocking, FsLook, FsOp, FsWant, FsWritten,
};
use std::time::Duration;

#[test]
fn a_writer_raises_its_limit_while_its_capability_is_recalled() {
    let mut world = World::new(1, 2);
    let made = make(&mut world, 0, "a").seen[1].clone();
    let ino = made.inode.ino;
    let extend = |limit: u64| FsOp::Extend(FsExtend { ino, limit, needed: None });
    let look = world.begin(1, FsOp::Look(FsLook { ino }));
    assert_eq!(world.clients[0].recalls.len(), 1);
    for asked in [3 * FIRST_LIMIT, 3 * FIRST_LIMIT, 1] {
        let reply = world.ask(0, extend(asked));
        let seen = &reply.seen[0];
        assert_eq!((reply.errno, seen.inode.limit, seen.grant), (0, 3 * FIRST_LIMIT, 0));
    }
    assert_eq!(world.answer(1, look), None, "the recall is still open");
    assert_eq!(world.ask(0, extend(FILE_BYTES_MAX + 1)).errno, EFBIG);
    assert_eq!(world.ask(1, extend(1)).errno, EBADF);
    world.clients[0].held = vec![made];
    world.crash();
    assert_eq!(world.ask(0, extend(1)).seen[0].inode.limit, 3 * FIRST_LIMIT, "it was durable");
}

#[test]
fn a_full_cluster_lets_a_file_shrink_and_not_grow() {
    const MIB: u64 = 1 << 20;
    let mut world = World::new(2, 1);
    let ino = make(&mut world, 0, "a").seen[1].inode.ino;
    let resize =
        |size: u64| FsOp::Written(FsWritten { ino, size, clean: true, ..FsWritten::default() });
    // What a client requests for a size of that many MiB.
    let hold = |mib: u64| {
        FsOp::Hold(FsWant { ino, hold: FsHold::Exclusive as i32, limit: mib * MIB + FIRST_LIMIT })
    };
    world.ask(0, resize(3 * MIB));
    world.is_full = true;
    world.tick(Duration::from_millis(1));
    assert_eq!(world.ask(0, hold(4)).errno, ENOSPC);
    assert_eq!(
        world.ask(0, FsOp::Extend(FsExtend { ino, limit: 4 * MIB, needed: None })).errno,
        ENOSPC
    );
    assert_eq!(world.ask(0, hold(1)).errno, 0);
    assert_eq!(world.ask(0, resize(MIB)).seen[0].inode.size, MIB);
}

#[test]
fn a_ctime_in_the_future_yields_to_the_next_write() {
    let mut world = World::new(3, 1);
    let made = make(&mut world, 0, "a").seen[1].inode.clone();
    let mut write = |ctime: i64| {
        let written =
            FsWritten { ino: made.ino, mtime: Some(ctime), ctime, ..FsWritten::default() };
        world.ask(0, FsOp::Written(written)).seen[0].inode.ctime
    };
    let ahead = made.ctime + 3_600_000_000_000;
    assert_eq!(write(ahead), ahead, "its writer has shown that to programs");
    assert_eq!(write(made.ctime + 2), made.ctime + 2);
    assert_eq!(write(made.ctime + 1), made.ctime + 2, "a correct ctime never goes back");
}

#[test]
fn a_read_only_client_takes_no_exclusive_lock() {
    let mut world = World::new(4, 2);
    let ino = make(&mut world, 0, "a").seen[1].inode.ino;
    let lock = |kind: FsLockKind, flock: bool| FsLock {
        ino,
        kind: kind as i32,
        flock,
        ..FsLock::default()
    };
    let take = |lock: FsLock| FsOp::Lock(FsLocking { lock, wait: false });
    world.clients[1].read_only = true;
    world.clients[1].locks = vec![lock(FsLockKind::Write, false)];
    world.attach(1);
    for flock in [false, true] {
        assert_eq!(world.ask(1, take(lock(FsLockKind::Write, flock))).errno, EROFS);
        assert_eq!(world.ask(0, take(lock(FsLockKind::Read, flock))).errno, 0, "nor by a claim");
        assert_eq!(world.ask(1, take(lock(FsLockKind::Read, flock))).errno, 0);
        assert_eq!(world.ask(1, take(lock(FsLockKind::Unlocked, flock))).errno, 0);
    }
}
