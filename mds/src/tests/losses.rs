//! What the server logs and reports about clients that lose data or block others.

use super::evictions::run_for;
use super::holding::{make, named};
use super::world::World;
use crate::record::{DIRECTORY, REGULAR, ROOT, Scope};
use nacre_admin::fs_clients::LOSS_PREFIX;
use nacre_wire::errno::{ENOSPC, EROFS};
use nacre_wire::messages::{FsGive, FsHold, FsLook, FsLost, FsMake, FsName, FsOp, FsWritten};

fn losses(world: &World) -> Vec<&str> {
    world.cluster_log.iter().filter_map(|line| line.strip_prefix(LOSS_PREFIX)).collect()
}

fn lost(ino: u64) -> FsOp {
    FsOp::Lost(FsLost { ino, errno: ENOSPC, bytes: 7 })
}

/// Creates `/dir/new\nline`, which client 0 then writes.
fn nested_file(world: &mut World) -> u64 {
    let dir = FsMake { at: named("dir"), mode: DIRECTORY | 0o755, ..FsMake::default() };
    let parent = world.ask(0, FsOp::Make(dir)).seen[1].inode.ino;
    let (at, hold) = (FsName { parent, name: "new\nline".into() }, FsHold::Exclusive as i32);
    world.ask(0, FsOp::Make(FsMake { at, mode: REGULAR, hold, ..FsMake::default() })).seen[1]
        .inode
        .ino
}

#[test]
fn a_report_is_logged_with_a_path_that_had_to_be_loaded() {
    let mut world = World::new(1, 2);
    let ino = nested_file(&mut world);
    world.settle();
    world.clients[1].read_only = true;
    world.crash();
    assert_eq!(world.ask(1, lost(ino)).errno, EROFS);
    assert_eq!((world.ask(0, lost(ino)).errno, world.ask(0, lost(999_999)).errno), (0, 0));
    run_for(&mut world, 3);
    let logged = losses(&world).join("|");
    assert_eq!(losses(&world).len(), 2, "{logged}");
    for part in ["client.c0", "7 bytes written to /dir/new\\nline (no space", "inode 999999"] {
        assert!(logged.contains(part), "{logged}");
    }
}

#[test]
fn a_flood_of_reports_is_limited_and_hides_no_other_client() {
    let mut world = World::new(2, 2);
    for ino in 1000..6000 {
        world.ask(0, lost(ino));
        if ino % 100 == 0 {
            world.turn();
        }
    }
    world.ask(1, lost(77));
    run_for(&mut world, 25);
    assert!((100..110).contains(&losses(&world).len()), "{}", losses(&world).len());
    assert!(losses(&world).iter().any(|line| line.contains("client.c1")));
    run_for(&mut world, 1100);
    assert!(losses(&world).last().unwrap().contains("more reports from client 1"));
}

#[test]
fn an_eviction_names_the_files_that_were_being_written() {
    for fails_over in [false, true] {
        let mut world = World::new(3, 2);
        nested_file(&mut world);
        world.clients[0].silent = true;
        if fails_over {
            world.crash();
        }
        world.clients[1].silent = true;
        run_for(&mut world, 40);
        assert_eq!(world.objects.evicted.len(), 2);
        let [line] = losses(&world)[..] else { panic!("{:?}", world.cluster_log) };
        assert!(line.contains("client.c0") && line.contains("/dir/new"), "{line}");
    }
}

#[test]
fn a_power_cut_after_all_files_were_closed_reports_no_loss() {
    let mut world = World::new(3, 1);
    let ino = nested_file(&mut world);
    world.ask(0, FsOp::Written(FsWritten { ino, clean: true, ..FsWritten::default() }));
    world.clients[0].silent = true;
    world.crash();
    run_for(&mut world, 40);
    assert_eq!(world.objects.evicted.len(), 1);
    assert!(losses(&world).is_empty(), "{:?}", world.cluster_log);
    assert!(world.cluster_log.iter().any(|line| line.contains("did not return")));
}

#[test]
fn a_live_client_that_keeps_a_recalled_capability_is_reported() {
    let mut world = World::new(4, 2);
    let ino = make(&mut world, 0, "a").seen[1].inode.ino;
    world.begin(1, FsOp::Look(FsLook { ino }));
    run_for(&mut world, 25);
    assert!(world.problems().unreleased.is_empty());
    run_for(&mut world, 10);
    assert!(world.problems().unreleased[0].contains("has not released /a"));
    let grant = world.clients[0].recalls[0].grant;
    world.ask(0, FsOp::Give(FsGive { ino, grant, ..FsGive::default() }));
    assert!(world.problems().unreleased.is_empty() && world.objects.evicted.is_empty());
}

#[test]
fn names_in_a_subvolume_stay_out_of_the_cluster_log_and_health() {
    let mut world = World::new(5, 2);
    world.is_subvolume = true;
    world.crash();
    let ino = make(&mut world, 0, "secret").seen[1].inode.ino;
    world.ask(0, lost(ino));
    world.begin(1, FsOp::Look(FsLook { ino }));
    let at = FsName { parent: Scope::SnapDir.join(ROOT), name: "secret".into() };
    world.begin(1, FsOp::Make(FsMake { at, mode: DIRECTORY, ..FsMake::default() }));
    run_for(&mut world, 130);
    let mut public = world.problems().unreleased;
    world.clients[0].silent = true;
    run_for(&mut world, 15);
    public.append(&mut world.cluster_log);
    let count = |lines: &[String], part: &str| lines.iter().filter(|l| l.contains(part)).count();
    assert_eq!(count(&public, "secret"), 0, "{public:?}");
    assert_eq!(count(&public, &format!("inode {ino}")), 3, "{public:?}");
    assert_eq!(count(&public, "cannot take a snapshot"), 1, "{public:?}");
    assert_eq!(count(&world.server_log, "/secret"), 2, "{:?}", world.server_log);
}

#[test]
fn closed_files_do_not_displace_an_open_one() {
    let mut world = World::new(6, 1);
    for name in std::iter::once("open".into()).chain((0..150).map(|at| format!("closed{at}"))) {
        let clean = name != "open";
        let ino = make(&mut world, 0, String::leak(name)).seen[1].inode.ino;
        world.ask(0, FsOp::Written(FsWritten { ino, clean, ..FsWritten::default() }));
    }
    world.clients[0].silent = true;
    run_for(&mut world, 40);
    let [line] = losses(&world)[..] else { panic!("{:?}", world.cluster_log) };
    // The test's cache is too small for the paths.
    assert!(line.contains("to inode 2, inode 152,") && line.ends_with("145 more files"), "{line}");
}
