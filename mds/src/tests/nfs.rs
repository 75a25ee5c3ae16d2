//! What NFS servers need: a grace period for their locks, and the directories of a file.

use super::evictions::run_for;
use super::holding::{make, named};
use super::world::World;
use crate::event::Rights;
use crate::place::key;
use crate::record::{DIRECTORY, GraceRecord, ROOT};
use nacre_wire::errno::EAGAIN;
use nacre_wire::messages::FsLockKind::{self, Read, Unlocked, Write};
use nacre_wire::messages::{FsLink, FsLock, FsLocking, FsMake, FsName, FsOp, FsRemove};
use prost::Message as _;

const SERVER: usize = 0;
const OTHER: usize = 1;

fn lock(owner: u64, kind: FsLockKind, at: u64) -> FsOp {
    let lock = FsLock { ino: 9, owner, start: at, end: at, kind: kind as i32, ..FsLock::default() };
    FsOp::Lock(FsLocking { lock, wait: false })
}

fn start_server(world: &mut World, client: usize, uuid: &str) {
    let number = world.clients[client].number + 10;
    world.clients[client] = Default::default();
    world.clients[client].number = number;
    world.clients[client].place = format!("host:libcephfs[1] uuid={uuid}");
    world.attach(client);
}

/// The server is session 3. It has exclusive locks on bytes 0 and 1, and two shared ones on byte 2.
fn with_failed_server() -> World {
    let mut world = World::new(1, 2);
    world.raise_level();
    start_server(&mut world, SERVER, "a");
    for op in [lock(1, Write, 0), lock(1, Write, 1), lock(1, Read, 2), lock(2, Read, 2)] {
        assert_eq!(world.ask(SERVER, op).errno, 0);
    }
    world.clients[SERVER].silent = true;
    world
}

fn try_bytes(world: &mut World, client: usize) -> [u32; 4] {
    [0, 1, 2, 3].map(|at| world.ask(client, lock(7, Write, at)).errno)
}

#[test]
fn locks_await_the_successor_also_through_a_failover() {
    for fails_over in [false, true] {
        let mut world = with_failed_server();
        run_for(&mut world, 280);
        if fails_over {
            world.crash();
        }
        assert_eq!(try_bytes(&mut world, OTHER), [EAGAIN, EAGAIN, EAGAIN, 0]);
        start_server(&mut world, SERVER, "a");
        for op in [lock(5, Write, 0), lock(5, Unlocked, 0), lock(5, Read, 2), lock(5, Unlocked, 2)]
        {
            assert_eq!(world.ask(SERVER, op).errno, 0);
        }
        run_for(&mut world, 110);
        assert_eq!(try_bytes(&mut world, OTHER), [0, EAGAIN, EAGAIN, 0]);
        run_for(&mut world, 20);
        assert_eq!(try_bytes(&mut world, OTHER), [0; 4]);
        world.crash();
        assert_eq!(try_bytes(&mut world, OTHER), [0; 4]);
    }
}

#[test]
fn another_uuid_or_credential_waits_for_the_timeout() {
    for (client, uuid) in [(SERVER, "b"), (OTHER, "a")] {
        let mut world = with_failed_server();
        start_server(&mut world, client, uuid);
        run_for(&mut world, 320);
        assert_eq!(try_bytes(&mut world, client), [EAGAIN, EAGAIN, EAGAIN, 0]);
        run_for(&mut world, 20);
        assert_eq!(try_bytes(&mut world, client), [0; 4]);
    }
}

#[test]
fn all_locks_wait_if_the_server_fails_with_the_mds() {
    let mut world = with_failed_server();
    world.crash();
    let requests = [0, 1].map(|at| world.begin(OTHER, lock(7, Write, at)));
    run_for(&mut world, 60);
    start_server(&mut world, SERVER, "a");
    assert_eq!(world.ask(SERVER, lock(5, Write, 0)).errno, 0);
    assert_eq!(requests.map(|seq| world.wait_for(OTHER, seq).errno), [EAGAIN, 0]);
}

#[test]
fn a_successor_that_keeps_restarting_does_not_keep_the_locks() {
    let mut world = with_failed_server();
    for _ in 0..5 {
        start_server(&mut world, SERVER, "a");
        run_for(&mut world, 100);
    }
    assert_eq!(try_bytes(&mut world, OTHER), [0; 4]);
}

#[test]
fn an_administrator_ends_the_grace_period() {
    let mut world = with_failed_server();
    for errno in [EAGAIN, 0] {
        let rights = Rights { read: true, write: true };
        assert_eq!(world.admin(r#"{"prefix":"client evict","id":3}"#, rights, true).code, 0);
        assert_eq!(try_bytes(&mut world, OTHER), [errno, errno, errno, 0]);
    }
}

#[test]
fn a_directory_that_the_inode_still_records_is_no_parent() {
    let mut world = World::new(1, 1);
    let ino = make(&mut world, 0, "a").seen[1].inode.ino;
    let dir = FsMake { at: named("export"), mode: DIRECTORY, ..FsMake::default() };
    let dir = world.ask(0, FsOp::Make(dir)).seen[1].inode.ino;
    let at = FsName { parent: dir, name: "b".into() };
    world.ask(0, FsOp::Link(FsLink { ino, to: at.clone() }));
    world.ask(0, FsOp::Remove(FsRemove { at, ..FsRemove::default() }));
    world.raise_level();
    world.settle();
    let reply = world.ask(0, FsOp::Lookup(FsName { parent: ino, name: "..".into() }));
    assert_eq!(reply.seen[0].inode.parent, dir);
    assert_eq!(reply.xattrs[0].value.as_deref(), Some(&ROOT.to_be_bytes()[..]));
}

#[test]
fn golden_bytes() {
    let locks = vec![FsLock { ino: 9, ..FsLock::default() }];
    let record =
        GraceRecord { entity: "e".into(), uuid: "u".into(), locks, has_unknown_locks: true };
    assert_eq!(record.encode_to_vec(), b"\x0a\x01e\x12\x01u\x1a\x02\x08\x09\x20\x01");
    assert_eq!(&key::grace(1)[..], b"g\0\0\0\0\0\0\0\x01");
}
