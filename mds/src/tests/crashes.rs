//! Random requests with crashes between any two steps.

use super::tree::Tree;
use super::world::World;
use crate::place::Place;
use crate::record::{DIRECTORY, TYPE_MASK};
use bytes::Bytes;
use nacre_wire::messages::{FsList, FsLook, FsOp, FsReply};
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
