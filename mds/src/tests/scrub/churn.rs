//! A healthy tree has no findings, whatever happens to it during the scrub.

use super::{ask, at, command, finish, make, scrub, start, turn, write};
use crate::record::{DIRECTORY, REGULAR, ROOT, TYPE_MASK};
use crate::tests::tree::Tree;
use crate::tests::world::World;
use nacre_admin::fs_scrub::{ScrubMode, ScrubState};
use nacre_wire::messages::{FsOp, FsRename};
use std::time::Duration;

fn change_something(world: &mut World, tree: &mut Tree) {
    let ino = tree.some_node(&mut world.rng, |_| true);
    if tree.nodes[&ino].mode & TYPE_MASK == REGULAR {
        let (size, emptied) = (world.rng.below(9 << 20), world.rng.chance(1, 3));
        write(world, ino, size, emptied);
    }
    let (op, client) = (tree.some_request(&mut world.rng), world.rng.below(2) as usize);
    let reply = ask(world, client, op.clone());
    let made = reply.seen.get(1).map(|seen| seen.inode.ino);
    assert_eq!(reply.errno, tree.execute(&op, made), "{op:?}");
}

#[test]
fn random_changes_and_failovers_cause_no_finding() {
    let (mut passes, mut data_objects) = (0, 0);
    for seed in 0..20 {
        let (mut world, mut tree) = (World::new(seed, 2), Tree::new());
        world.clients[0].early = true;
        // At level 1, so the first scrub overlaps the count.
        (0..seed * 3).for_each(|_| change_something(&mut world, &mut tree));
        world.raise_level();
        world.crash();
        let mut running = start(&mut world, ScrubMode::Repair);
        for _ in 0..400 {
            change_something(&mut world, &mut tree);
            match world.rng.below(200) {
                0 => world.crash(),
                1..=20 => world.tick(Duration::from_secs(20)),
                21..=60 => (0..10).for_each(|_| turn(&mut world)),
                _ => {}
            }
            let status = command(&mut world, &running);
            assert_eq!((status.findings, status.leaked_objects), (vec![], 0), "seed {seed}");
            if status.state == ScrubState::Finished {
                (passes, data_objects) = (passes + 1, data_objects + status.data_objects);
                running = start(&mut world, ScrubMode::Repair);
            }
        }
        finish(&mut world);
        let entries: usize = tree.nodes.values().map(|node| node.names.len()).sum();
        assert_eq!(scrub(&mut world, ScrubMode::Check).entries, entries as u64, "seed {seed}");
    }
    assert!(passes > 100 && data_objects > 100, "{passes} passes, {data_objects} objects");
}

#[test]
fn a_large_directory_is_counted_only_while_it_is_quiet() {
    let mut world = World::new(1, 1);
    world.raise_level();
    world.settle();
    let dir = make(&mut world, 0, at(ROOT, "large"), DIRECTORY);
    let subs = ["a", "b", "c", "d"].map(|name| make(&mut world, 0, at(dir, name), DIRECTORY));
    let file = make(&mut world, 0, at(subs[0], "moving"), REGULAR);
    for n in 0..4200 {
        let link = nacre_wire::messages::FsLink { ino: file, to: at(dir, &n.to_string()) };
        world.begin(0, FsOp::Link(link));
        turn(&mut world);
    }
    world.settle();
    start(&mut world, ScrubMode::Repair);
    // This changes the totals of the subdirectories, and not their sum.
    for n in 0..100_000 {
        let (from, to) = (at(subs[n % 4], "moving"), at(subs[(n + 1) % 4], "moving"));
        assert_eq!(
            ask(&mut world, 0, FsOp::Rename(FsRename { from, to, flags: 0, closed: 0 })).errno,
            0
        );
        if !world.mds.is_scrubbing() {
            break;
        }
    }
    let busy = finish(&mut world);
    assert_eq!((busy.findings, busy.busy_directories), (vec![], 1));
    let quiet = scrub(&mut world, ScrubMode::Check);
    assert_eq!((quiet.findings, quiet.busy_directories, quiet.entries), (vec![], 0, 4206));
}
