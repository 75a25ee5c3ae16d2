//! Requests that run into damage fail with `EIO`, and health reports it until it is repaired.

use super::damage::Editor;
use super::{Listing, ask, assert_clean, at, list, sample, scrub};
use crate::place::key;
use crate::record::{DIRECTORY, REGULAR, ROOT, Scope};
use crate::table::Table;
use crate::tests::snapshots::{confirm, take};
use crate::tests::world::World;
use crate::view::{fragment, fragments};
use bytes::Bytes;
use nacre_admin::fs_scrub::ScrubMode;
use nacre_wire::errno::{EIO, ENOENT, ENOTEMPTY};
use nacre_wire::messages::{FsLink, FsList, FsMake, FsName, FsOp, FsRemove, FsRename};

fn listing(ino: u64) -> FsOp {
    FsOp::List(FsList { ino, after: 0, entries_max: 1000 })
}

fn remove(at: FsName, directory: bool) -> FsOp {
    FsOp::Remove(FsRemove { at, directory, ..FsRemove::default() })
}

fn create(at: FsName) -> FsOp {
    FsOp::Make(FsMake { at, mode: REGULAR | 0o644, ..FsMake::default() })
}

fn rename(from: FsName, to: FsName) -> FsOp {
    FsOp::Rename(FsRename { from, to, ..FsRename::default() })
}

fn assert_fail(world: &mut World, requests: impl IntoIterator<Item = FsOp>) {
    for op in requests {
        assert_eq!(ask(world, 0, op.clone()).errno, EIO, "{op:?}");
    }
}

/// The error outlasts a failover, and a repair ends it.
fn assert_repaired(world: &mut World, before: &Listing, words: &str) {
    world.settle();
    assert!(world.cluster_log.iter().any(|line| line.contains(words)), "{:?}", world.cluster_log);
    world.crash();
    let damaged = world.problems().damaged;
    assert!(damaged.len() == 1 && damaged[0].contains(words), "{damaged:?}");
    scrub(world, ScrubMode::Repair);
    assert_eq!(list(world, ROOT, ""), *before);
    assert_eq!(world.problems().damaged, [""; 0]);
    assert_clean(world, words);
}

#[test]
fn a_lost_directory_is_neither_empty_nor_free_for_new_names() {
    let (mut world, before) = sample(1, false);
    let mut editor = Editor(&mut world.objects, &before);
    editor.lose(editor.names("/a"));
    let [a, ok, h] = ["/a", "/ok", "/ok/h"].map(|path| before[path].0);
    world.crash();
    let requests = [
        listing(a),
        FsOp::Lookup(at(a, "f")),
        create(at(a, "f")),
        FsOp::Link(FsLink { ino: h, to: at(a, "f") }),
        rename(at(ok, "h"), at(a, "f")),
        rename(at(ROOT, "ok"), at(ROOT, "a")),
        remove(at(a, "f"), false),
        remove(at(ROOT, "a"), true),
    ];
    assert_fail(&mut world, requests);
    assert_eq!(ask(&mut world, 0, FsOp::Lookup(at(ok, "none"))).errno, ENOENT);
    assert_eq!(ask(&mut world, 0, remove(at(ROOT, "ok"), true)).errno, ENOTEMPTY);
    assert_repaired(&mut world, &before, "entries of the directory /a are lost");
}

#[test]
fn a_directory_whose_inode_only_says_that_it_is_empty_is_not_removed() {
    let (mut world, before) = sample(2, false);
    Editor(&mut world.objects, &before).inode("/ok", |inode| inode.entries = 0);
    world.crash();
    assert_eq!(ask(&mut world, 0, listing(before["/ok"].0)).entries.len(), 1);
    assert_fail(&mut world, [remove(at(ROOT, "ok"), true)]);
    assert_repaired(&mut world, &before, "/ok");
}

#[test]
fn a_name_without_its_inode_is_listed_and_fails() {
    for row in [None, Some(&[255][..])] {
        let (mut world, before) = sample(3, false);
        Editor(&mut world.objects, &before).row("/a/f", key::inode, row);
        let a = before["/a"].0;
        world.crash();
        let entries = ask(&mut world, 0, listing(a)).entries;
        let damaged = entries.iter().find(|entry| entry.name == "f").unwrap();
        assert_eq!((entries.len(), damaged.seen.inode.mode, damaged.seen.grant), (4, REGULAR, 0));
        let requests = [
            FsOp::Lookup(at(a, "f")),
            create(at(a, "f")),
            remove(at(a, "f"), false),
            rename(at(a, "f"), at(a, "new")),
            rename(at(a, "g"), at(a, "f")),
        ];
        assert_fail(&mut world, requests);
        assert_repaired(&mut world, &before, "the metadata of /a/f is lost");
    }
}

#[test]
fn a_lost_root_is_reported() {
    let (mut world, before) = sample(4, false);
    Editor(&mut world.objects, &before).row("", key::inode, None);
    world.crash();
    assert_fail(&mut world, [listing(ROOT)]);
    assert_repaired(&mut world, &before, "the metadata of / is lost");
}

#[test]
fn a_lost_fragment_fails_the_listing_and_a_healthy_lookup_reads_no_other() {
    let (mut world, before) = sample(5, false);
    // As if `/a` had been large when `f` was created.
    let mut editor = Editor(&mut world.objects, &before);
    editor.inode("/a", |inode| inode.layers = 1);
    let (a, first) = (before["/a"].0, editor.names("/a"));
    let mut of_f = first;
    for (key, row) in world.objects.rows.remove(&first).unwrap() {
        let place =
            if key[8..] == *b"f" { fragment(a, 1, key::number(&key).unwrap()) } else { first };
        of_f = if place == first { of_f } else { place };
        world.objects.rows.entry(place).or_default().insert(key, row);
    }
    // Only a lookup in the fragment of `f` meets no empty one.
    assert!((0..50).any(|number| {
        world.crash();
        assert_eq!(ask(&mut world, 0, FsOp::Lookup(at(a, &format!("no{number}")))).errno, ENOENT);
        fragments(a, 1).filter(|&place| world.mds.cache().is_counted(place)).count() <= 2
    }));
    assert_eq!(list(&mut world, ROOT, ""), before);
    assert!(world.problems().damaged.is_empty());

    world.objects.rows.remove(&of_f);
    world.crash();
    assert_fail(&mut world, [FsOp::Lookup(at(a, "f"))]);
    world.crash();
    // The server before the crash may have answered all other pages.
    let last_page = FsOp::List(FsList { ino: a, after: u64::MAX >> 1, entries_max: 1000 });
    assert_fail(&mut world, [last_page, listing(a)]);
    world.settle();
    // The next server has read no other fragment.
    world.crash();
    assert_fail(&mut world, [create(at(a, "f"))]);
    assert_repaired(&mut world, &before, "entries of the directory /a are lost");
}

#[test]
fn the_count_of_a_fragment_outlasts_the_cache_but_not_an_unseen_change() {
    let (mut table, row) = (Table::default(), |key: &'static str| (Bytes::from(key), Bytes::new()));
    let (first, last) = (fragment(9, 0, 0), fragment(9, 1, u64::MAX >> 1));
    for place in fragments(9, 1) {
        assert_eq!(table.name_count(9, 1), None);
        table.loaded(place, [row("a")]);
    }
    table.change(last, "b".into(), Some(Bytes::new()));
    table.shrink(0, u64::MAX);
    table.loaded(first, []);
    assert_eq!((table.is_loaded(last), table.name_count(9, 1)), (false, Some(9)));
    table.change(last, "c".into(), Some(Bytes::new()));
    assert_eq!(table.name_count(9, 1), None);
}

#[test]
fn damage_in_a_snapshot_is_reported_also_after_the_live_tree_is_repaired() {
    let (mut world, before) = sample(6, false);
    let mut editor = Editor(&mut world.objects, &before);
    editor.lose(editor.names("/a"));
    editor.row("/ok/h", key::inode, None);
    world.crash();
    let root = take(&mut world, "s", |world| confirm(world, 1, 0)).seen[1].inode.clone();
    assert_eq!(root.mode & DIRECTORY, DIRECTORY);
    scrub(&mut world, ScrubMode::Repair);
    assert!(world.problems().damaged.is_empty());
    let [a, ok] = ["/a", "/ok"].map(|path| Scope::split(root.ino).0.join(before[path].0));
    assert_fail(&mut world, [listing(a), FsOp::Lookup(at(a, "f")), FsOp::Lookup(at(ok, "h"))]);
    assert_eq!(ask(&mut world, 0, listing(ok)).entries[0].seen.grant, 0);
    assert_repaired(&mut world, &before, "in the snapshot 's'");
}
