//! Which stamps the server believes, and what waits for them.

use super::evictions::run_for;
use super::holding::{make, named};
use super::scrub::scrub;
use super::world::World;
use crate::place::Place;
use crate::record::{DIRECTORY, FIRST_LIMIT, ROOT, Scope};
use nacre_admin::fs_scrub::ScrubMode;
use nacre_client::fs::SizeStamp;
use nacre_wire::errno::EIO;
use nacre_wire::messages::{
    FsChange, FsGive, FsGrowing, FsHold, FsInode, FsLeave, FsList, FsLock, FsLockKind, FsLocking,
    FsLook, FsMake, FsName, FsOp, FsRemove, FsSeen, FsSetQuota, FsWant,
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

fn write(ino: u64) -> FsOp {
    FsOp::Hold(FsWant { ino, hold: FsHold::Exclusive as i32, limit: 0 })
}

fn snapshot() -> FsOp {
    let at = FsName { parent: Scope::SnapDir.join(ROOT), name: "s".into() };
    FsOp::Make(FsMake { at, mode: DIRECTORY, ..FsMake::default() })
}

/// The writer is evicted while its stamp cannot be read.
fn damaged() -> (World, u64) {
    let (mut world, FsInode { ino, .. }) = stamped();
    world.objects.stuck.insert(ino);
    world.clients[0].silent = true;
    assert_eq!(world.ask(1, FsOp::Look(FsLook { ino })).errno, EIO);
    assert_eq!(world.mds.clients().len(), 1);
    (world, ino)
}

#[test]
fn a_file_fails_until_its_stamp_can_be_read() {
    let (mut world, ino) = damaged();
    // From here on, a removal of data would succeed.
    world.objects.stuck.clear();
    let stamps = std::mem::take(&mut world.objects.stamps);
    world.objects.stamps_error = Some("unfound".into());
    world.settle();
    world.crash();
    world.settle();
    assert!(world.problems().damaged[0].contains("cannot recover the size of /a"));
    for op in [FsOp::Lookup(named("a")), write(ino), snapshot()] {
        assert_eq!(world.ask(1, op.clone()).errno, EIO, "{op:?}");
    }
    let listed = world.ask(1, FsOp::List(FsList { ino: ROOT, after: 0, entries_max: 9 }));
    assert_eq!(listed.entries[0].seen.hold(), FsHold::Nothing);
    let quota = FsSetQuota { ino: ROOT, max_bytes: Some(99), max_files: None };
    assert_eq!(world.ask(1, FsOp::SetQuota(quota)).errno, 0);
    assert_eq!(world.objects.removed, []);

    (world.objects.stamps, world.objects.stamps_error) = (stamps, None);
    run_for(&mut world, 10);
    assert_eq!((world.mds.usage(), world.problems().damaged), (Some((10, 1)), vec![]));
    assert_eq!(world.ask(1, snapshot()).errno, 0);
}

#[test]
fn a_stamp_counts_although_an_earlier_object_is_damaged() {
    let (mut world, inode) = stamped();
    world.objects.stamps_error = Some("unfound".into());
    assert_eq!(after_eviction(&mut world, inode.ino), (10, 5));
}

#[test]
fn a_repair_keeps_all_that_an_unreadable_stamp_may_cover() {
    let (mut world, ino) = damaged();
    assert_eq!(scrub(&mut world, ScrubMode::Check).findings[0].kind, "unknown_size");
    assert_eq!(world.ask(1, write(ino)).errno, EIO);
    assert_eq!(scrub(&mut world, ScrubMode::Repair).unrepaired(), 0);
    run_for(&mut world, 2);
    assert_eq!((world.mds.usage(), world.problems().damaged), (Some((FIRST_LIMIT, 1)), vec![]));
    assert_eq!(world.ask(1, write(ino)).seen[0].inode.size, FIRST_LIMIT);
}

#[test]
fn a_stamp_outlasts_an_unreadable_inode() {
    for is_evicted in [false, true] {
        let (mut world, inode) = stamped();
        let (ino, hold) = (inode.ino, FsHold::Exclusive as i32);
        world.settle();
        world.objects.unreadable.insert(Place::of_inode(ino));
        let claims = vec![FsSeen { inode, hold, grant: 0 }];
        world.clients[0].held = claims.clone();
        world.clients[0].silent = is_evicted;
        world.crash();
        world.settle();
        assert!(world.problems().damaged[0].contains("its metadata is damaged"));
        world.objects.unreadable.clear();
        // As a successor does that has the file open, and does not know its size.
        world.clients[0].held = claims;
        world.crash();
        assert_eq!(world.ask(is_evicted.into(), write(ino)).seen[0].inode.size, 10);
        assert_eq!(world.objects.removed, [(ino, 0, 10, FIRST_LIMIT)]);
    }
}

#[test]
fn a_stamp_outlasts_every_release_without_a_report() {
    for way in ["give", "leave", "attach"] {
        for takes_snapshot in [false, true] {
            let (mut world, FsInode { ino, .. }) = stamped();
            let give = FsGive { ino, grant: u64::MAX, ..FsGive::default() };
            match way {
                "give" => drop(world.ask(0, FsOp::Give(give))),
                "leave" => drop(world.ask(0, FsOp::Leave(FsLeave {}))),
                _ => world.attach(0),
            }
            let mut parent = ROOT;
            if takes_snapshot {
                parent = world.ask(1, snapshot()).seen[1].inode.ino;
            }
            let found = world.ask(1, FsOp::Lookup(FsName { parent, ..named("a") }));
            assert_eq!(found.seen[1].inode.size, 10, "{way}, {takes_snapshot}");
        }
    }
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

#[test]
fn retries_do_not_starve_other_abandoned_files() {
    let (mut world, _) = stamped();
    for number in 0..250 {
        make(&mut world, 0, format!("file-{number}").leak());
    }
    (world.objects.stamps, world.objects.stamps_error) = (Vec::new(), Some("unfound".into()));
    world.ask(0, FsOp::Leave(FsLeave {}));
    world.clients[0].silent = true;
    world.settle();
    let damaged = world.problems().damaged;
    assert!(damaged[0].contains("and 250 more files"), "{damaged:?}");
}
