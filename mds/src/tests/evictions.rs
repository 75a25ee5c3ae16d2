//! When the server evicts a client, and what waits if it cannot.

use super::holding::{make, named};
use super::world::World;
use nacre_types::Instant;
use nacre_wire::errno::{EAGAIN, ENOENT};
use nacre_wire::messages::{FsCancel, FsGive, FsLock, FsLockKind, FsLocking, FsLook, FsOp};
use std::time::Duration;

const SECOND: Duration = Duration::from_secs(1);

pub fn run_for(world: &mut World, seconds: u64) {
    let until = world.now + Duration::from_secs(seconds);
    while world.now < until {
        world.turn();
    }
}

#[test]
fn a_refused_fence_is_retried_and_blocks_only_that_clients_files() {
    let mut world = World::new(1, 2);
    let ino = make(&mut world, 0, "a").seen[1].inode.ino;
    world.objects.refuses_fences = true;
    world.clients[0].silent = true;
    let look = world.begin(1, FsOp::Look(FsLook { ino }));
    world.settle();
    assert!(world.is_running());
    assert_eq!(world.answer(1, look), None, "its writer may still write");
    make(&mut world, 1, "b");
    assert!(world.problems().unfenced[0].contains("client.c0"), "{:?}", world.problems());
    world.objects.refuses_fences = false;
    assert_eq!(world.wait_for(1, look).errno, 0);
    assert_eq!(world.objects.evicted, [100]);
    assert_eq!(world.problems(), crate::Problems::default());
}

#[test]
fn unsafe_requests_of_a_client_that_cannot_be_fenced_block_nobody_and_are_never_replayed() {
    let mut world = World::new(2, 2);
    world.clients[0].early = true;
    make(&mut world, 0, "first");
    let grant = make(&mut world, 0, "second").seen[0].grant;
    world.ask(0, FsOp::Give(FsGive { ino: crate::record::ROOT, grant, ..FsGive::default() }));
    assert!(make(&mut world, 0, "unsafe").early.is_some());
    world.objects.refuses_fences = true;
    world.clients[0].silent = true;
    world.crash();
    assert_eq!(world.ask(1, FsOp::Lookup(named("unsafe"))).errno, ENOENT);
    make(&mut world, 1, "other");
    world.objects.refuses_fences = false;
    world.clients[0].silent = false;
    world.crash();
    assert_eq!(world.objects.evicted, [100]);
    assert_eq!(world.ask(1, FsOp::Lookup(named("unsafe"))).errno, ENOENT);
}

#[test]
fn an_outage_of_the_server_does_not_count_against_clients() {
    for is_stopped in [false, true] {
        let mut world = World::new(3, 1);
        world.speaks_until = world.now + 2 * SECOND;
        world.tick(SECOND);
        // It has dropped the connection, and needs a while to come back.
        world.clients[0].silent = true;
        if is_stopped {
            world.now = world.now + 60 * SECOND;
        } else {
            run_for(&mut world, 60);
        }
        world.speaks_until = Instant::MAX;
        run_for(&mut world, 25);
        assert_eq!(world.objects.evicted, [0_u64; 0]);
        run_for(&mut world, 10);
        assert_eq!(world.objects.evicted, [100], "a dead client is still evicted");
    }
}

#[test]
fn the_reclaim_window_starts_again_after_an_outage() {
    let mut world = World::new(4, 2);
    world.clients[0].silent = true;
    world.crash();
    let lookup = world.begin(1, FsOp::Lookup(named("a")));
    world.speaks_until = world.now;
    run_for(&mut world, 60);
    world.speaks_until = Instant::MAX;
    run_for(&mut world, 2);
    assert_eq!(world.answer(1, lookup), None);
    assert_eq!(world.wait_for(1, lookup).errno, ENOENT);
}

#[test]
fn a_lock_outlasts_a_failover_until_its_holder_is_evicted() {
    for comes_back in [true, false] {
        let mut world = World::new(5, 2);
        let ino = make(&mut world, 0, "a").seen[1].inode.ino;
        let lock = FsLock { ino, end: 9, kind: FsLockKind::Write as i32, ..FsLock::default() };
        let take = FsOp::Lock(FsLocking { lock: lock.clone(), wait: false });
        assert_eq!(world.ask(0, take.clone()).errno, 0);
        world.clients[0].silent = true;
        world.crash();
        let (cancelled, second) = (world.begin(1, take.clone()), world.begin(1, take));
        run_for(&mut world, 7);
        assert_eq!(world.ask(1, FsOp::Cancel(FsCancel { seq: cancelled })).errno, 0);
        assert_eq!(world.answer(1, second), None);
        if comes_back {
            (world.clients[0].silent, world.clients[0].locks) = (false, vec![lock]);
            world.attach(0);
        }
        assert_eq!(world.wait_for(1, second).errno, if comes_back { EAGAIN } else { 0 });
        assert_eq!(world.objects.evicted.is_empty(), comes_back);
        assert_eq!(world.answer(1, cancelled), None);
    }
}

#[test]
fn an_outdated_claim_does_not_cost_the_holder_its_lock() {
    let mut world = World::new(6, 3);
    let ino = make(&mut world, 0, "a").seen[1].inode.ino;
    let lock = |kind: FsLockKind| FsLock { ino, end: 9, kind: kind as i32, ..FsLock::default() };
    let set = |kind| FsOp::Lock(FsLocking { lock: lock(kind), wait: false });
    assert_eq!(world.ask(1, set(FsLockKind::Write)).errno, 0);
    // Client 0 had the lock before, and has missed the reply to its unlock.
    for client in [0, 1] {
        world.clients[client].silent = true;
        world.clients[client].locks = vec![lock(FsLockKind::Write)];
    }
    world.crash();
    for client in [0, 1] {
        world.clients[client].silent = false;
        world.attach(client);
        run_for(&mut world, 1);
    }
    assert_eq!(world.ask(0, set(FsLockKind::Unlocked)).errno, 0);
    assert_eq!(world.ask(2, set(FsLockKind::Write)).errno, EAGAIN);
    assert_eq!(world.ask(1, set(FsLockKind::Unlocked)).errno, 0);
    assert_eq!(world.ask(2, set(FsLockKind::Write)).errno, 0);
}
