//! Which stamps an eviction believes, and what waits for them.

use super::holding::{make, named};
use super::world::World;
use crate::record::{FIRST_LIMIT, ROOT};
use nacre_client::fs::SizeStamp;
use nacre_wire::messages::{
    FsChange, FsGrowing, FsHold, FsInode, FsLock, FsLockKind, FsLocking, FsLook, FsOp, FsRemove,
    FsSeen, FsWant,
};

/// Client 0 has created a file, and stamped 10 bytes.
fn stamped() -> (World, FsInode) {
    let mut world = World::new(1, 2);
    assert!(!world.clients[0].snapshots.recovers_stamps);
    world.raise_level();
    world.settle();
    assert!(world.clients[0].snapshots.recovers_stamps);
    let inode = make(&mut world, 0, "a").seen.remove(1).inode;
    let FsInode { writer, change, .. } = inode;
    world.objects.stamps = vec![SizeStamp { writer, change, size: 10, mtime: 5, ctime: 0 }];
    (world, inode)
}

fn after_eviction(world: &mut World, ino: u64) -> (u64, i64) {
    world.clients[0].silent = true;
    let inode = world.ask(1, FsOp::Look(FsLook { ino })).seen.remove(0).inode;
    (inode.size, inode.mtime)
}

#[test]
fn a_stamp_counts_only_from_the_writer_and_within_its_limit() {
    let (mut world, inode) = stamped();
    let valid = world.objects.stamps[0];
    world.objects.stamps.extend([
        SizeStamp { size: 9, mtime: 4, ..valid },
        SizeStamp { size: 20, writer: valid.writer + 1, ..valid },
        SizeStamp { size: 30, change: valid.change - 1, ..valid },
        SizeStamp { size: FIRST_LIMIT + 1, ..valid },
    ]);
    assert_eq!(after_eviction(&mut world, inode.ino), (10, 5));
    assert_eq!(world.mds.usage(), Some((10, 1)));
}

#[test]
fn a_stamp_outlasts_an_unlink_and_does_not_undo_a_later_time() {
    let (mut world, FsInode { ino, .. }) = stamped();
    world.ask(1, FsOp::Hold(FsWant { ino, hold: FsHold::Open as i32, limit: 0 }));
    world.ask(0, FsOp::Change(FsChange { ino, mtime: Some(3), ..FsChange::default() }));
    let remove = FsRemove { at: named("a"), ..FsRemove::default() };
    assert_eq!(world.ask(0, FsOp::Remove(remove)).errno, 0);
    assert_eq!(after_eviction(&mut world, ino), (10, 3));
}

#[test]
fn unreachable_data_blocks_only_the_lost_writers_files() {
    let (mut world, FsInode { ino, .. }) = stamped();
    world.clients[0].early = true;
    make(&mut world, 0, "b");
    (world.clients[0].silent, world.objects.stalls_stamps) = (true, true);
    world.crash();
    let look = world.begin(1, FsOp::Look(FsLook { ino }));
    make(&mut world, 1, "c");
    let lock = FsLock { ino: ROOT, kind: FsLockKind::Write as i32, ..FsLock::default() };
    assert_eq!(world.ask(1, FsOp::Lock(FsLocking { lock, wait: false })).errno, 0);
    world.settle();
    assert_eq!(world.answer(1, look), None);
    world.objects.stalls_stamps = false;
    world.crash();
    assert_eq!(world.wait_for(1, look).seen[0].inode.size, 10);
}

#[test]
fn a_damaged_object_is_logged_and_ends_the_eviction() {
    let (mut world, inode) = stamped();
    world.objects.stuck.insert(inode.ino);
    assert_eq!(after_eviction(&mut world, inode.ino), (0, inode.mtime));
    assert!(world.server_log.iter().any(|line| line.contains("cannot recover the size")));
    assert_eq!(world.mds.clients().len(), 1);
}

#[test]
fn totals_show_what_the_writer_announces_within_its_limit() {
    let (mut world, inode) = stamped();
    for (client, size, shown) in [(1, 10, 0), (0, u64::MAX, FIRST_LIMIT), (0, 10, 10)] {
        world.ask(client, FsOp::Growing(FsGrowing { ino: inode.ino, size, ctime: 0 }));
        assert_eq!(world.mds.usage(), Some((shown, 1)));
    }
    let (inode, hold) = (FsInode { size: 10, ..inode }, FsHold::Exclusive as i32);
    world.clients[0].held = vec![FsSeen { inode, hold, grant: 0 }];
    world.crash();
    world.settle();
    assert_eq!(world.mds.usage(), Some((10, 1)));
}
