//! Who may take a session over, and how long it waits for a successor.

use super::evictions::run_for;
use super::holding::make;
use super::world::World;
use nacre_wire::errno::{EAGAIN, EINVAL, ESTALE};
use nacre_wire::messages::{
    FsAttach, FsLock, FsLockKind, FsLocking, FsOp, FsSuspend, FsSync, FsTakeOver,
};

/// Returns the errno of the reply.
fn take_over(world: &mut World, at: usize, number: u64, predecessors: &[u64]) -> u32 {
    (world.clients[at].number, world.clients[at].refused) = (number, 0);
    let attach = FsAttach { fs: 1, run: 1, ..FsAttach::default() };
    world.send(at, 0, FsTakeOver { attach, predecessors: predecessors.into(), fence: true }.into());
    run_for(world, 2);
    world.clients[at].refused
}

#[test]
fn only_the_same_entity_takes_over_and_only_after_the_fence() {
    let mut world = World::new(1, 2);
    assert_eq!(take_over(&mut world, 1, 200, &[100]), ESTALE);
    assert_eq!(take_over(&mut world, 0, 200, &[100; 65]), EINVAL);
    world.objects.refuses_fences = true;
    for _ in 0..2 {
        assert_eq!(take_over(&mut world, 0, 200, &[100]), EAGAIN);
    }
    assert!(world.objects.evicted.is_empty());
    world.objects.refuses_fences = false;
    assert_eq!(take_over(&mut world, 0, 200, &[100]), EAGAIN);
    assert_eq!(take_over(&mut world, 0, 300, &[100, 200]), 0);
    assert_eq!(take_over(&mut world, 0, 200, &[100]), ESTALE, "a late message of a dead successor");
    assert_eq!(world.objects.evicted, [100]);
    (world.clients[0].silent, world.clients[1].number, world.clients[1].refused) = (true, 101, 0);
    world.crash();
    run_for(&mut world, 31);
    assert_eq!(world.objects.evicted, [100, 300], "the journal names the new owner");
}

#[test]
fn a_silent_client_loses_a_wanted_lock_after_ten_seconds_or_sixty_if_it_was_stopped() {
    for (wait, is_stopped, seconds) in [(true, false, 10), (false, false, 10), (true, true, 60)] {
        let mut world = World::new(2, 2);
        let ino = make(&mut world, 0, "a").seen[1].inode.ino;
        let lock = FsLock { ino, end: 9, kind: FsLockKind::Write as i32, ..FsLock::default() };
        let take = FsOp::Lock(FsLocking { lock, wait });
        assert_eq!(world.ask(0, take.clone()).errno, 0);
        let waiting = wait.then(|| world.begin(1, take.clone()));
        run_for(&mut world, 20);
        if is_stopped {
            world.send(0, 0, FsSuspend {}.into());
        }
        world.clients[0].silent = true;
        for (pause, is_free) in [(seconds - 2, false), (3, true)] {
            run_for(&mut world, pause);
            let reply = match waiting {
                Some(seq) => world.answer(1, seq),
                None => Some(world.ask(1, take.clone())),
            };
            assert_eq!(reply.is_some_and(|reply| reply.errno == 0), is_free, "{wait} {is_stopped}");
        }
    }
}

#[test]
fn a_suspension_outlasts_a_failover_from_level_2_until_the_client_is_back() {
    for (is_upgraded, returns, seconds) in
        [(true, false, 300), (true, true, 30), (false, false, 30)]
    {
        let mut world = World::new(3, 2);
        if is_upgraded {
            world.raise_level();
        }
        world.settle();
        world.clients[0].early = true;
        make(&mut world, 0, "a");
        world.send(0, 0, FsSuspend {}.into());
        world.ask(0, FsOp::Sync(FsSync {}));
        if returns {
            assert_eq!(take_over(&mut world, 0, 100, &[]), 0);
        }
        world.clients[0].silent = true;
        world.crash();
        run_for(&mut world, seconds - 2);
        assert_eq!(make(&mut world, 1, "b").errno, 0, "other clients do not wait for it");
        assert!(world.objects.evicted.is_empty(), "{is_upgraded} {returns}");
        run_for(&mut world, 4);
        assert_eq!(world.objects.evicted, [100], "{is_upgraded} {returns}");
    }
}
