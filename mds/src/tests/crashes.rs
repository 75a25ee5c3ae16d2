//! Random requests with crashes between any two steps.

use super::holding::{make, named};
use super::tree::Tree;
use super::world::World;
use crate::place::Place;
use crate::record::{DIRECTORY, TYPE_MASK};
use bytes::Bytes;
use nacre_wire::messages::{FsGive, FsList, FsLook, FsOp, FsRemove, FsReply, FsWritten};
use std::collections::BTreeMap;

/// Everything that the server has, compared with the tree.
fn compare(world: &mut World, tree: &Tree) {
    for (&ino, node) in &tree.nodes {
        let reply = world.ask(0, FsOp::Look(FsLook { ino }));
        assert_eq!(reply.errno, 0, "inode {ino}");
        let inode = &reply.seen[0].inode;
        assert_eq!((inode.mode & TYPE_MASK, inode.nlink), (node.mode & TYPE_MASK, node.links));
        if node.mode & TYPE_MASK != DIRECTORY {
            continue;
        }
        assert_eq!((inode.entries, inode.parent), (node.names.len() as u64, node.parent));
        let mut names: BTreeMap<Bytes, u64> = BTreeMap::new();
        let mut after = 0;
        loop {
            let list = FsList { ino, after, entries_max: 1 + world.rng.below(5) as u32 };
            let reply = world.ask(0, FsOp::List(list));
            for entry in &reply.entries {
                assert!(entry.position > after, "positions grow");
                after = entry.position;
                assert_eq!(names.insert(entry.name.clone(), entry.seen.inode.ino), None);
            }
            if !reply.more {
                break;
            }
        }
        assert_eq!(names, node.names);
    }
}

fn check_answer(tree: &mut Tree, op: &FsOp, reply: &FsReply) {
    let made = matches!(op, FsOp::Make(_)).then(|| reply.seen.get(1).map(|s| s.inode.ino));
    let expected = tree.execute(op, made.flatten());
    assert_eq!(reply.errno, expected, "{op:?}");
}

/// F5. The client does not repeat its request, so a crash decides whether that has happened.
#[test]
fn a_file_that_survives_a_crash_has_its_data() {
    for is_truncation in [false, true] {
        let mut survivors = 0;
        for seed in 0..40 {
            let mut world = World::new(seed, 1);
            let ino = make(&mut world, 0, "a").seen[1].inode.ino;
            let written = FsWritten { ino, size: 9, clean: true, ..FsWritten::default() };
            world.ask(0, FsOp::Written(written));
            let op = if is_truncation {
                FsOp::Written(FsWritten { size: 0, emptied: true, ..written })
            } else {
                world.ask(0, FsOp::Give(FsGive { ino, hold: 0, written: None, grant: u64::MAX }));
                FsOp::Remove(FsRemove { at: named("a"), directory: false, closed: 0 })
            };

            let seq = world.begin(0, op);
            (0..seed % 4).for_each(|_| world.turn());
            world.clients[0].forget(seq);
            world.crash();
            world.settle();

            let reply = world.ask(0, FsOp::Look(FsLook { ino }));
            let has_survived = reply.seen.first().is_some_and(|seen| seen.inode.size == 9);
            let has_data = world.objects.removed.iter().all(|&(_, _, from, _)| from >= 9);
            assert_eq!(has_data, has_survived, "seed {seed}, truncation: {is_truncation}");
            survivors += u32::from(has_survived);
        }
        assert!((1..40).contains(&survivors), "the crashes fell on one side of the commit");
    }
}

#[test]
fn what_was_answered_survives_every_crash_and_happened_once() {
    for seed in 0..60 {
        let mut world = World::new(seed, 1);
        let mut tree = Tree::new();
        world.clients[0].early = seed % 2 == 0;
        for _ in 0..150 {
            let op = tree.some_request(&mut world.rng);
            let seq = world.begin(0, op.clone());
            let mut crashes = 0;
            let reply = loop {
                if let Some(reply) = world.answer(0, seq) {
                    break reply;
                }
                if crashes < 3 && world.rng.chance(1, 40) {
                    crashes += 1;
                    world.crash();
                }
                world.turn();
            };
            check_answer(&mut tree, &op, &reply);
            if world.rng.chance(1, 20) {
                world.crash();
            }
            if world.rng.chance(1, 50) {
                world.settle();
            }
        }
        compare(&mut world, &tree);
        world.crash();
        compare(&mut world, &tree);
        // At rest nothing is left of what was removed, and that takes no further restart.
        world.settle();
        assert!(
            !world.places().iter().any(|place| matches!(place, Place::Purge(_))),
            "seed {seed}"
        );
        world.crash();
        world.settle();
        compare(&mut world, &tree);
        let left = world.places();
        assert!(!left.iter().any(|place| matches!(place, Place::Purge(_))), "{left:?}");
        for place in left {
            if let Place::Names { dir, .. } = place {
                assert!(tree.nodes.contains_key(&dir), "the names of {dir} are left");
            }
        }
        let inodes = world.objects.rows.iter().filter(|(p, _)| matches!(p, Place::Inodes(_)));
        let inodes: usize = inodes.map(|(_, rows)| rows.len()).sum();
        assert_eq!(inodes, tree.nodes.len(), "seed {seed}");
    }
}
