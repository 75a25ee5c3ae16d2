//! `RENAME_WHITEOUT`.

use super::holding::{make, named};
use super::world::World;
use nacre_wire::errno::{EEXIST, EINVAL};
use nacre_wire::messages::{FsGive, FsHold, FsOp, FsRename, FsReply};

/// Renames, and releases the directory when that is recalled.
fn rename(world: &mut World, from: &'static str, to: &'static str, flags: u32) -> FsReply {
    let rename = FsRename { from: named(from), to: named(to), flags, closed: 0 };
    let seq = world.begin(0, FsOp::Rename(rename));
    if let Some(recall) = world.clients[0].recalls.pop_front() {
        world.ask(
            0,
            FsOp::Give(FsGive { ino: recall.ino, grant: recall.grant, ..FsGive::default() }),
        );
    }
    world.wait_for(0, seq)
}

#[test]
fn a_whiteout_takes_the_old_name_in_the_same_durable_step() {
    for (to, flags, entries) in [("new", 4, 3), ("new", 5, 3), ("b", 4, 2)] {
        let mut world = World::new(1, 1);
        world.clients[0].early = true;
        let ino = make(&mut world, 0, "a").seen[1].inode.ino;
        make(&mut world, 0, "b");
        assert_eq!(rename(&mut world, "a", "b", 5).errno, EEXIST);
        assert_eq!(rename(&mut world, "a", "b", 6).errno, EINVAL);
        world.settle();
        let held = world.ask(0, FsOp::Lookup(named("a")));
        assert_eq!(World::level(&held, 0), FsHold::Shared);
        world.ask(
            0,
            FsOp::Rename(FsRename { from: named("a"), to: named("b"), flags: 2, closed: 0 }),
        );
        assert!(rename(&mut world, "a", "b", 2).early.is_some(), "others are answered early");

        let reply = rename(&mut world, "a", to, flags);
        assert_eq!((reply.errno, reply.early), (0, None));
        assert_eq!(World::level(&reply, 0), FsHold::Nothing, "it may cache no names");
        world.crash();
        let old = world.ask(0, FsOp::Lookup(named("a")));
        let (dir, whiteout) = (&old.seen[0].inode, &old.seen[1].inode);
        assert_eq!((whiteout.mode, whiteout.rdev, whiteout.nlink), (0o020_000, 0, 1));
        assert_eq!(dir.entries, entries);
        assert_eq!(world.ask(0, FsOp::Lookup(named(to))).seen[1].inode.ino, ino);
    }
}
