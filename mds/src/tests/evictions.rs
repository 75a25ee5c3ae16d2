//! When the server evicts a client, and what waits if it cannot.

use super::holding::{make, named};
use super::world::World;
use nacre_wire::errno::ENOENT;
use nacre_wire::messages::{FsGive, FsLook, FsOp};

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
    world.objects.refuses_fences = false;
    assert_eq!(world.wait_for(1, look).errno, 0);
    assert_eq!(world.objects.evicted, [100]);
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
