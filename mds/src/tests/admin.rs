//! Administrators' commands.

use super::holding::make;
use super::world::World;
use crate::Rights;
use nacre_admin::fs_clients::MdsCommand;
use nacre_wire::ErrorCode;
use nacre_wire::messages::{FsLock, FsLockKind, FsLocking, FsOp};

const MOUNTS: Rights = Rights { read: true, write: true };

#[test]
fn commands_are_checked_before_they_run() {
    let mut world = World::new(1, 1);
    let (list, evict) =
        (MdsCommand::ListClients {}.to_json(), |id: u64| MdsCommand::EvictClient { id }.to_json());
    for (json, rights, is_admin, code) in [
        (list.clone(), Rights::default(), false, ErrorCode::NotPermitted),
        (list.clone(), Rights::default(), true, ErrorCode::Ok),
        (list, MOUNTS, false, ErrorCode::Ok),
        (evict(1), MOUNTS, false, ErrorCode::NotPermitted),
        (evict(2), MOUNTS, true, ErrorCode::NotFound),
        (
            r#"{"prefix": "client ls", "all": true}"#.into(),
            MOUNTS,
            true,
            ErrorCode::InvalidArgument,
        ),
        ("[".into(), MOUNTS, true, ErrorCode::InvalidArgument),
    ] {
        assert_eq!(world.admin(&json, rights, is_admin).code, code as i32, "{json}");
    }
    assert!(world.objects.evicted.is_empty());
}

#[test]
fn an_eviction_frees_locks_and_returns_when_the_lease_is_over() {
    let mut world = World::new(2, 2);
    let ino = make(&mut world, 0, "a").seen[1].inode.ino;
    let lock = FsLock { ino, end: 9, kind: FsLockKind::Write as i32, ..FsLock::default() };
    let take = FsOp::Lock(FsLocking { lock, wait: true });
    world.ask(0, take.clone());
    let waits = world.begin(1, take);
    let (evict, began) = (MdsCommand::EvictClient { id: 1 }.to_json(), world.now);
    world.objects.refuses_fences = true;
    assert_eq!(world.admin(&evict, MOUNTS, true).code, ErrorCode::Busy as i32);
    assert_eq!(world.answer(1, waits), None, "the holder may still write");
    world.objects.refuses_fences = false;
    assert_eq!(world.admin(&evict, MOUNTS, true).code, 0);
    assert!(world.now.since(began) >= crate::LEASE);
    assert_eq!(world.answer(1, waits).map(|reply| reply.errno), Some(0));
    assert_eq!(world.objects.evicted, [100]);
}

#[test]
fn a_refused_mount_learns_which_cap_it_lacks() {
    let mut world = World::new(3, 1);
    world.clients[0].lacks_caps = true;
    world.attach(0);
    let refusal = &world.clients[0].refusal;
    assert!(
        refusal.contains("client.c0 lacks the cap 'osd=allow rw pool=files.data'"),
        "{refusal}"
    );
}
