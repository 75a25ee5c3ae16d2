//! Each kind of damage, done to the stored objects, is found and repaired in one pass.

use super::{Listing, assert_clean, at, list, make, sample, scrub};
use crate::place::{Place, key};
use crate::record::{DIRECTORY, NameRecord, REGULAR, ROOT};
use crate::table::Rows;
use crate::tests::world::{Objects, World};
use Outcome::{Found, Gone, Restored, Stays};
use bytes::Bytes;
use nacre_admin::fs_scrub::ScrubMode;
use nacre_wire::messages::FsInode;
use prost::Message as _;
use std::collections::BTreeMap;

/// Edits the stored objects of the sample tree by path.
pub struct Editor<'a>(pub &'a mut Objects, pub &'a Listing);

impl Editor<'_> {
    pub fn ino(&self, path: &str) -> u64 {
        if path.is_empty() { ROOT } else { self.1[path].0 }
    }

    fn rows(&mut self, place: Place) -> &mut Rows {
        self.0.rows.entry(place).or_default()
    }

    pub fn names(&self, dir: &str) -> Place {
        Place::Names { dir: self.ino(dir), layer: 0, fragment: 0 }
    }

    pub fn lose(&mut self, place: Place) {
        self.0.rows.remove(&place).unwrap();
    }

    fn set(&mut self, place: Place, key: Bytes, value: &[u8]) {
        self.rows(place).insert(key, Bytes::copy_from_slice(value));
    }

    /// Sets or removes a row in an inode's chunk.
    pub fn row(&mut self, path: &str, key: impl Fn(u64) -> Bytes, value: Option<&[u8]>) {
        let ino = self.ino(path);
        match value {
            Some(value) => self.set(Place::of_inode(ino), key(ino), value),
            None => drop(self.rows(Place::of_inode(ino)).remove(&key(ino))),
        }
    }

    pub fn inode(&mut self, path: &str, change: impl FnOnce(&mut FsInode)) {
        let ino = self.ino(path);
        let row = self.rows(Place::of_inode(ino)).get_mut(&key::inode(ino)).unwrap();
        let mut inode = FsInode::decode(row.clone()).unwrap();
        change(&mut inode);
        *row = inode.encode_to_vec().into();
    }

    fn back_link(&mut self, path: &str, dir: &str, name: &str, exists: bool) {
        let dir = self.ino(dir);
        self.row(path, |ino| key::back_link(ino, dir, name.as_bytes()), exists.then_some(&[0; 8]));
    }

    fn entry(&mut self, path: &str) -> (Place, Bytes, Bytes) {
        let (dir, name) = path.rsplit_once('/').unwrap();
        let place = self.names(dir);
        let (key, row) =
            self.rows(place).iter().find(|row| row.0[8..] == *name.as_bytes()).unwrap();
        (place, key.clone(), row.clone())
    }

    fn remove_entry(&mut self, path: &str) {
        let (place, key, _) = self.entry(path);
        self.rows(place).remove(&key);
    }

    /// Stores an entry with the last name of `path` in `dir`.
    fn put_entry(&mut self, path: &str, dir: &str, ino: u64, kind: u32) {
        let (_, key, _) = self.entry(path);
        self.set(self.names(dir), key, &NameRecord { ino, kind }.encode());
    }

    /// Removes the entry and the back-link.
    pub fn unname(&mut self, path: &str) {
        let (dir, name) = path.rsplit_once('/').unwrap();
        self.remove_entry(path);
        self.back_link(path, dir, name, false);
    }
}

/// The tree after the repair.
#[derive(Clone, Copy, PartialEq)]
enum Outcome {
    Restored,
    /// This path is in `lost+found`.
    Found(&'static str),
    Gone(&'static str),
    /// The damage is only reported.
    Stays,
}

/// A description, the kind of finding, the outcome, and the damage.
type Case = (&'static str, &'static str, Outcome, fn(&mut Editor<'_>));

const CASES: &[Case] = &[
    ("lost entry", "missing_entry", Restored, |e| e.remove_entry("/a/f")),
    ("lost entry of a directory", "missing_entry", Restored, |e| e.remove_entry("/a/sub")),
    ("lost hard link", "missing_entry", Restored, |e| e.remove_entry("/b/g2")),
    ("lost directory object", "missing_entry", Restored, |e| e.lose(e.names("/a"))),
    ("garbled entry", "bad_entry", Restored, |e| {
        let (place, key, _) = e.entry("/a/f");
        e.set(place, key, b"?");
    }),
    ("entry with a short key", "bad_entry", Restored, |e| {
        e.set(e.names("/a"), "?".into(), &[0; 9])
    }),
    ("entry under the wrong hash", "bad_entry", Restored, |e| {
        let (place, _, row) = e.entry("/a/f");
        e.remove_entry("/a/f");
        e.set(place, key::name(77, b"f"), &row);
    }),
    ("wrong type", "bad_entry", Restored, |e| e.put_entry("/a/f", "/a", e.ino("/a/f"), DIRECTORY)),
    ("dangling entry", "missing_inode", Restored, |e| e.put_entry("/a/f", "/b", u64::MAX, REGULAR)),
    ("directory with two names", "duplicate_directory", Restored, |e| {
        e.put_entry("/a/sub", "/b", e.ino("/a/sub"), DIRECTORY);
    }),
    ("cut directory", "hidden_entries", Restored, |e| {
        let (_, key, row) = e.entry("/a/f");
        e.remove_entry("/a/f");
        e.set(crate::view::fragment(e.ino("/a"), 1, key::number(&key).unwrap()), key, &row);
    }),
    ("directory cycle", "unreachable", Found("/a"), |e| {
        let sub = e.ino("/a/sub");
        e.put_entry("/a", "/a/sub", e.ino("/a"), DIRECTORY);
        e.unname("/a");
        e.back_link("/a", "/a/sub", "a", true);
        e.inode("/a", |inode| inode.parent = sub);
    }),
    ("orphan file", "unreachable", Found("/a/f"), |e| e.unname("/a/f")),
    ("orphan subtree", "unreachable", Found("/a/sub"), |e| e.unname("/a/sub")),
    ("lost back-link", "bad_back_link", Restored, |e| e.back_link("/a/g", "/b", "g2", false)),
    ("stale back-link", "bad_back_link", Restored, |e| e.back_link("/a/f", "/b", "old", true)),
    ("lost inode", "missing_inode", Restored, |e| e.row("/a/g", key::inode, None)),
    ("garbled inode", "missing_inode", Restored, |e| e.row("/a/f", key::inode, Some(&[255]))),
    ("duplicate inode", "missing_inode", Restored, |e| e.inode("/a/f", |inode| inode.ino += 1)),
    ("lost directory inode", "missing_inode", Restored, |e| e.row("/a", key::inode, None)),
    ("absurd layers", "missing_inode", Restored, |e| e.inode("/a", |inode| inode.layers = 99)),
    ("lost root", "missing_inode", Restored, |e| e.row("", key::inode, None)),
    ("lost inode object", "missing_inode", Restored, |e| e.lose(Place::of_inode(e.ino("/c/x")))),
    ("lost symlink", "missing_inode", Gone("/a/symlink"), |e| {
        e.row("/a/symlink", key::inode, None)
    }),
    ("low link count", "wrong_link_count", Restored, |e| e.inode("/a/g", |inode| inode.nlink = 1)),
    ("high link count", "wrong_link_count", Restored, |e| e.inode("/a/f", |inode| inode.nlink = 3)),
    ("directory links", "wrong_link_count", Restored, |e| e.inode("/a", |inode| inode.nlink = 0)),
    ("entry count", "wrong_entry_count", Restored, |e| e.inode("/a", |inode| inode.entries = 0)),
    ("wrong parent", "bad_inode", Restored, |e| e.inode("/a/sub", |inode| inode.parent = ROOT)),
    ("xattr count", "bad_inode", Restored, |e| e.inode("/a/f", |inode| inode.xattrs = 0)),
    ("garbled quota", "bad_inode", Restored, |e| e.row("/a", key::quota, Some(&[255]))),
    ("stray xattr", "stray_rows", Restored, |e| e.row("/a", |_| key::xattr(400, b"x"), Some(&[]))),
    ("lost totals", "wrong_totals", Restored, |e| e.row("/a/sub", key::totals, None)),
    ("allocator behind", "wrong_next_inode", Restored, |e| {
        e.set(Place::Main, key::NEXT_INODE.into(), &512_u64.to_be_bytes());
    }),
    ("client's allocator behind", "wrong_next_inode", Restored, |e| {
        e.set(Place::Main, key::numbers(2), &e.ino("/c/x").to_be_bytes());
    }),
    ("live file in the purge queue", "wrong_purge", Restored, |e| {
        e.set(Place::of_purge(e.ino("/a/f")), key::orphan(e.ino("/a/f")), &[]);
    }),
    ("data without an inode", "orphan_data", Found("/c/x"), |e| {
        e.unname("/c/x");
        e.row("/c/x", key::inode, None);
    }),
    ("size too small", "data_past_end", Restored, |e| {
        e.inode("/a/f", |inode| (inode.size, inode.limit) = (9, 9));
    }),
    ("data of another generation", "stray_data", Stays, |e| e.0.data.resize(e.1["/a/f"].0, 7, 9)),
    ("unreadable directory", "unreadable", Stays, |e| e.0.unreadable = [e.names("/a")].into()),
    ("unreadable inodes", "unreadable", Stays, |e| e.0.unreadable = [Place::Inodes(1)].into()),
];

/// The stored inodes and entries, without versions and what a count derives.
pub fn stored(world: &mut World) -> BTreeMap<(Place, Bytes), Bytes> {
    world.settle();
    let mut all = BTreeMap::new();
    for (&place, rows) in &world.objects.rows {
        for (key, row) in rows {
            let row = match (place, FsInode::decode(row.clone())) {
                (Place::Inodes(_), _) if key::is_derived(key) => continue,
                (Place::Inodes(_), Ok(inode)) if key.len() == 8 => {
                    FsInode { change: 0, ..inode }.encode_to_vec().into()
                }
                (Place::Inodes(_) | Place::Names { .. }, _) => row.clone(),
                _ => continue,
            };
            all.insert((place, key.clone()), row);
        }
    }
    all
}

fn assert_outcome(world: &mut World, before: &Listing, outcome: Outcome, what: &str) {
    let (mut expected, mut now) = (before.clone(), list(world, ROOT, ""));
    match outcome {
        Restored | Stays => {}
        Gone(path) => expected.retain(|other, _| other != path),
        Found(path) => {
            let to = format!("/lost+found/{}", before[path].0);
            expected =
                before.iter().map(|(one, &file)| (one.replacen(path, &to, 1), file)).collect();
            if let Some(parent) = expected.get_mut(path.rsplit_once('/').unwrap().0) {
                parent.2 -= u32::from(before[path].1 == DIRECTORY);
            }
            now.remove("/lost+found");
        }
    }
    assert_eq!(now, expected, "{what}");
}

#[test]
fn each_kind_of_damage_is_found_and_repaired_in_one_pass() {
    for (seed, &(what, kind, outcome, damage)) in (0..).zip(CASES) {
        let (mut world, mut before) = sample(seed, false);
        damage(&mut Editor(&mut world.objects, &before));
        let data = world.objects.data.clone();
        world.crash();
        make(&mut world, 0, at(before["/ok"].0, "new"), REGULAR);
        let healthy = list(&mut world, before["/ok"].0, "/ok");
        assert_eq!((healthy.len(), healthy["/ok/h"]), (2, before["/ok/h"]), "{what}");
        before.extend(healthy);

        let damaged = stored(&mut world);
        let checked = scrub(&mut world, ScrubMode::Check);
        assert!(checked.findings.iter().any(|one| one.kind == kind), "{what}: {checked:#?}");
        assert_eq!(stored(&mut world), damaged, "{what}: a check changes nothing");
        world.crash();
        assert_eq!(world.problems().damaged.len(), 1, "{what}");

        let repaired = scrub(&mut world, ScrubMode::Repair);
        if outcome == Stays {
            assert_eq!((repaired.found, repaired.repaired), (1, 0), "{what}: {repaired:#?}");
            assert_eq!(stored(&mut world), damaged, "{what}");
            world.objects.unreadable.clear();
        } else {
            assert_eq!(repaired.unrepaired(), 0, "{what}: {repaired:#?}");
            assert_clean(&mut world, what);
        }
        assert_outcome(&mut world, &before, outcome, what);
        assert_eq!(world.objects.data, data, "{what}: no data is removed");
    }
}

#[test]
fn undo_restores_the_damaged_rows_and_a_second_repair_works() {
    let has_undo = |case: &&Case| {
        case.2 != Stays && !["wrong_totals", "wrong_next_inode", "wrong_purge"].contains(&case.1)
    };
    for (seed, &(what, _, outcome, damage)) in (100..).zip(CASES.iter().filter(has_undo)) {
        let (mut world, before) = sample(seed, false);
        damage(&mut Editor(&mut world.objects, &before));
        world.crash();
        let damaged = stored(&mut world);
        scrub(&mut world, ScrubMode::Repair);
        world.crash();
        assert_eq!(scrub(&mut world, ScrubMode::Undo).kept, 0, "{what}");
        assert_eq!(stored(&mut world), damaged, "{what}");
        scrub(&mut world, ScrubMode::Repair);
        assert_clean(&mut world, what);
        assert_outcome(&mut world, &before, outcome, what);
    }
}

#[test]
fn no_file_is_lost_when_random_rows_are_lost_or_garbled() {
    for seed in 0..100 {
        let (mut world, before) = sample(seed, seed % 3 == 0);
        let (data, rng) = (world.objects.data.clone(), &mut world.rng);
        for (_, rows) in world.objects.rows.iter_mut().filter(|one| *one.0 != Place::Main) {
            rows.retain(|_, _| !rng.chance(1 + seed % 4, 8));
            rows.values_mut().filter(|_| rng.chance(1, 10)).for_each(|row| *row = vec![255].into());
        }
        world.raise_level();
        world.crash();
        let repaired = scrub(&mut world, ScrubMode::Repair);
        assert_clean(&mut world, &format!("seed {seed}: {repaired:#?}"));
        let files = |all: Listing| -> BTreeMap<u64, u64> {
            all.into_values()
                .filter(|file| file.1 == REGULAR)
                .map(|file| (file.0, file.3))
                .collect()
        };
        assert_eq!(files(list(&mut world, ROOT, "")), files(before), "seed {seed}");
        assert_eq!(world.objects.data, data, "seed {seed}");
    }
}
