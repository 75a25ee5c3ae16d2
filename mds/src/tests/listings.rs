//! Listings of a directory whose inodes lie in many chunks.

use super::world::World;
use crate::place::{Place, key};
use crate::record::{DIRECTORY, REGULAR, ROOT};
use nacre_wire::messages::{FsChange, FsList, FsMake, FsName, FsOp};

/// Returns a server that has just started, a directory, and its files: every 200th of 2,000.
fn old_directory() -> (World, u64, Vec<u64>) {
    let mut world = World::new(1, 1);
    let mut make = |parent, name: String, mode| {
        let at = FsName { parent, name: name.into() };
        world.ask(0, FsOp::Make(FsMake { at, mode, ..FsMake::default() })).seen[1].inode.ino
    };
    let [old, other] = ["old", "other"].map(|name| make(ROOT, name.into(), DIRECTORY | 0o755));
    let all =
        (1..=2000).map(|n| make(if n % 200 == 0 { old } else { other }, n.to_string(), REGULAR));
    let files = all.skip(199).step_by(200).collect();
    // The first successor loads what it replays.
    for _ in 0..2 {
        world.settle();
        world.crash();
    }
    world.mds.set_cache_limit(10 << 20);
    (world, old, files)
}

/// The number and the permissions of each entry.
fn list(world: &mut World, ino: u64) -> Vec<(u64, u32)> {
    let reply = world.ask(0, FsOp::List(FsList { ino, after: 0, entries_max: 1000 }));
    let inodes = reply.entries.into_iter().map(|entry| entry.seen.inode);
    let mut entries: Vec<_> = inodes.map(|inode| (inode.ino, inode.mode & 0o777)).collect();
    entries.sort_unstable();
    entries
}

#[test]
fn a_listing_loads_only_its_own_inodes_and_sees_later_changes() {
    let (mut world, dir, files) = old_directory();
    let mut expected: Vec<(u64, u32)> = files.iter().map(|&ino| (ino, 0)).collect();
    assert_eq!(list(&mut world, dir), expected);
    let last = Place::of_inode(files[9]);
    assert!(!world.mds.cache().is_loaded(last));
    assert!(world.mds.cache().cached(last).is_some_and(|rows| rows.len() <= 3));

    let change = |ino| FsOp::Change(FsChange { ino, mode: Some(0o600), ..FsChange::default() });
    assert_eq!(world.ask(0, change(files[9] - 1)).errno, 0, "an unlisted neighbour exists");
    assert_eq!(world.ask(0, change(files[5])).errno, 0);
    expected[5].1 = 0o600;
    assert_eq!(list(&mut world, dir), expected);
}

#[test]
fn only_the_whole_chunk_shows_that_an_inode_is_lost() {
    let (mut world, dir, files) = old_directory();
    let last = Place::of_inode(files[9]);
    world.objects.rows.get_mut(&last).unwrap().remove(&key::inode(files[9]));
    assert_eq!(list(&mut world, dir).len(), 10);
    assert!(world.mds.cache().is_loaded(last));
}
