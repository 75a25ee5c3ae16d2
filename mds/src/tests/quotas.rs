//! Totals, back-links, and the reservations of writers.

use super::holding::{make, named};
use super::world::World;
use crate::place::{Place, key};
use crate::record::{DIRECTORY, FIRST_LIMIT, NameRecord, REGULAR, ROOT, is_directory};
use nacre_wire::errno::{EDQUOT, EPERM};
use nacre_wire::messages::{
    FsChange, FsExtend, FsGive, FsHold, FsInode, FsLink, FsLook, FsMake, FsName, FsOp, FsRemove,
    FsRename, FsSetQuota, FsUnreserve, FsUsage, FsWritten,
};
use prost::Message as _;
use std::collections::{BTreeMap, BTreeSet};

fn upgraded(clients: usize) -> World {
    let mut world = World::new(1, clients);
    world.raise_level();
    world.settle();
    world
}

fn usage(world: &mut World, ino: u64) -> FsUsage {
    let mut reply = world.ask(0, FsOp::Usage(FsLook { ino }));
    FsUsage::decode(reply.xattrs.remove(0).value.unwrap()).unwrap()
}

fn quota(max_bytes: u64, max_files: u64) -> FsOp {
    FsOp::SetQuota(FsSetQuota { ino: ROOT, max_bytes: Some(max_bytes), max_files: Some(max_files) })
}

fn extend(ino: u64, limit: u64) -> FsOp {
    FsOp::Extend(FsExtend { ino, limit, needed: None })
}

/// Makes a file that needs nothing from other clients.
fn unnamed(world: &mut World, at: usize) -> u64 {
    let make = FsMake { at: named(""), mode: REGULAR, ..FsMake::default() };
    world.ask(at, FsOp::MakeUnnamed(make)).seen[0].inode.ino
}

/// Waits for the recall of a reservation, and returns the response that keeps `limit`.
fn response(world: &mut World, at: usize, limit: u64) -> FsOp {
    for _ in 0..1000 {
        if world.clients[at].recalls.is_empty() {
            world.turn();
        }
    }
    let recall = world.clients[at].recalls.pop_front().expect("a reservation is recalled");
    assert_eq!(recall.hold, FsHold::Exclusive as i32);
    FsOp::Unreserve(FsUnreserve { ino: recall.ino, limit: Some(limit), recall: recall.grant })
}

fn respond(world: &mut World, at: usize, limit: u64) {
    let response = response(world, at, limit);
    assert_eq!(world.ask(at, response).errno, 0);
}

/// One random change. Many are refused, which must change nothing.
fn change(world: &mut World, dirs: &mut Vec<u64>, files: &mut Vec<u64>) {
    let [at, to] = [(); 2].map(|()| FsName {
        parent: dirs[world.rng.below(dirs.len() as u64) as usize],
        name: world.rng.below(3).to_string().into(),
    });
    let ino = files[files.len() - 1 - world.rng.below(files.len().min(8) as u64) as usize];
    let (size, hold) = (world.rng.below(1000), FsHold::Exclusive as i32);
    let op = match world.rng.below(9) {
        0 if dirs.len() < 12 => FsOp::Make(FsMake { at, mode: DIRECTORY, ..FsMake::default() }),
        0 | 1 => FsOp::Make(FsMake { at, mode: REGULAR, hold, ..FsMake::default() }),
        2 => FsOp::Link(FsLink { ino, to }),
        3 => FsOp::Written(FsWritten { ino, size, ..FsWritten::default() }),
        kind @ (4 | 5) => FsOp::Remove(FsRemove { at, directory: kind == 4, closed: 0 }),
        kind => FsOp::Rename(FsRename { from: at, to, flags: kind as u32 - 6, closed: 0 }),
    };
    for seen in world.ask(0, op).seen {
        let list = if is_directory(&seen.inode) { &mut *dirs } else { &mut *files };
        list.retain(|&ino| ino != seen.inode.ino);
        if seen.inode.nlink > 0 || !is_directory(&seen.inode) {
            list.push(seen.inode.ino);
        }
    }
}

/// Compares back-links and totals with the stored names and inodes.
fn check_totals(world: &mut World) {
    world.settle();
    let (mut names, mut links, mut inodes) = (BTreeSet::new(), BTreeSet::new(), BTreeMap::new());
    for (place, rows) in &world.objects.rows {
        for (key, value) in rows {
            if let Place::Names { dir, .. } = *place {
                names.insert((NameRecord::decode(value).unwrap().ino, dir, key[8..].to_vec()));
            } else if let (Place::Inodes(_), Some(ino)) = (place, key::number(key)) {
                links.extend(key::back_link_parts(key).map(|(dir, name)| (ino, dir, name.into())));
                if key.len() == 8 {
                    inodes.insert(ino, FsInode::decode(value.clone()).unwrap());
                }
                assert!(inodes.contains_key(&ino), "{key:?} has outlived its inode");
            }
        }
    }
    assert_eq!(links, names);
    let home = |ino: u64| {
        let dirs = names.iter().filter(|name| name.0 == ino).map(|name| name.1);
        dirs.min_by_key(|&dir| (dir != inodes[&ino].parent, dir))
    };
    for dir in inodes.values().filter(|inode| is_directory(inode)) {
        let above = |ino| std::iter::successors(home(ino), |&dir| home(dir));
        let below = inodes.values().filter(|inode| above(inode.ino).any(|ino| ino == dir.ino));
        let (subdirs, files): (Vec<&FsInode>, Vec<_>) = below.partition(|one| is_directory(one));
        let bytes = files.iter().map(|file| file.size).sum();
        let found = usage(world, dir.ino);
        assert_eq!(
            (found.is_counting, found.bytes, found.files as usize, found.subdirs as usize),
            (false, bytes, files.len(), subdirs.len())
        );
    }
    let sum = |of: fn(&FsInode) -> u64| inodes.values().map(of).sum::<u64>();
    assert_eq!(world.mds.usage().unwrap().0, sum(|inode| inode.size));
    assert_eq!(world.mds.reserved_bytes(), sum(|inode| inode.limit - inode.size));
}

#[test]
fn a_tree_is_counted_through_changes_and_crashes() {
    let mut interrupted = 0;
    for seed in 0..12 {
        let mut world = World::new(seed, 1);
        world.clients[0].early = seed % 2 == 0;
        let (mut dirs, mut files) = (vec![ROOT], vec![0]);
        (0..200).for_each(|_| change(&mut world, &mut dirs, &mut files));
        for name in 10..400 {
            let at = FsName { parent: ROOT, name: name.to_string().into() };
            world.ask(0, FsOp::Make(FsMake { at, mode: REGULAR, ..FsMake::default() }));
        }
        world.settle();
        world.raise_level();
        for changes in [1, 2, 3, 5, 100, 200] {
            world.crash();
            (0..changes).for_each(|_| change(&mut world, &mut dirs, &mut files));
            interrupted += u32::from(usage(&mut world, ROOT).is_counting);
        }
        check_totals(&mut world);
    }
    assert!(interrupted > 0, "no crash fell into a count");
}

#[test]
fn a_new_quota_takes_reservations_back_and_a_crossed_response_is_void() {
    let mut world = upgraded(2);
    let ino = make(&mut world, 0, "a").seen[1].inode.ino;
    let setting = world.begin(1, quota(1000, 0));
    let crossed = response(&mut world, 0, 10);
    assert_eq!(world.ask(0, extend(ino, 20)).seen[0].inode.limit, FIRST_LIMIT);
    world.ask(0, crossed);
    assert_eq!((world.mds.reserved_bytes(), world.answer(1, setting)), (FIRST_LIMIT, None));
    respond(&mut world, 0, 5000);
    assert_eq!(world.wait_for(1, setting).errno, 0);
    let buffered = FsWritten { ino, size: 5000, ..FsWritten::default() };
    assert_eq!(world.ask(0, FsOp::Written(buffered)).errno, 0, "what was accepted is kept");
    assert_eq!(world.ask(0, extend(ino, 5001)).errno, EDQUOT);
}

#[test]
fn a_lost_writer_is_fenced_and_its_file_is_cut_before_its_reservation_is_reused() {
    for fails_over in [false, true] {
        let mut world = upgraded(2);
        world.ask(0, quota(8000, 0));
        let lost = make(&mut world, 0, "a").seen[1].inode.ino;
        world.clients[0].silent = true;
        if fails_over {
            world.crash();
        }
        let ino = unnamed(&mut world, 1);
        let growing = world.begin(1, extend(ino, 8000));
        respond(&mut world, 1, 0);
        assert_eq!(world.wait_for(1, growing).errno, 0);
        assert_eq!(world.objects.evicted, [100]);
        assert_eq!(world.objects.removed, [(lost, 0, 0, 1000)]);
    }
}

#[test]
fn the_space_of_a_removed_file_is_reused_although_a_client_has_not_reconnected() {
    let mut world = upgraded(2);
    world.ask(0, quota(8000, 0));
    let ino = unnamed(&mut world, 0);
    assert_eq!(world.ask(0, extend(ino, 8000)).errno, 0);
    world.clients[1].silent = true;
    world.crash();
    let ino = make(&mut world, 0, "a").seen[1].inode.ino;
    assert_eq!(world.ask(0, extend(ino, 8000)).errno, 0);
    assert_eq!(world.objects.evicted, [101]);
}

#[test]
fn the_space_of_a_removed_file_is_reused_although_its_directory_is_not_cached() {
    // Each client's inodes are in an object of its own. Only the first always stays cached.
    let mut world = upgraded(3);
    world.ask(2, quota(8000, 0));
    let other = unnamed(&mut world, 1);
    let dir = FsMake { at: named("d"), mode: DIRECTORY, ..FsMake::default() };
    let at = FsName { parent: world.ask(2, FsOp::Make(dir)).seen[1].inode.ino, ..named("") };
    let file = FsMake { at, mode: REGULAR, ..FsMake::default() };
    let made = world.ask(0, FsOp::MakeUnnamed(file)).seen.remove(0);
    let ino = made.inode.ino;
    assert_eq!(world.ask(0, extend(ino, 7000)).errno, 0);
    let written = Some(FsWritten { ino, size: 7000, clean: true, ..FsWritten::default() });
    let give = FsGive { ino, hold: FsHold::Open as i32, written, grant: made.grant };
    assert_eq!(world.ask(0, FsOp::Give(give)).errno, 0);
    world.mds.set_cache_limit(0);
    world.settle();

    let growth = world.begin(1, extend(other, 8000));
    respond(&mut world, 1, 0);
    let response = response(&mut world, 0, 7000);
    let close = FsGive { hold: FsHold::Nothing as i32, written: None, ..give };
    assert_eq!(world.ask(0, FsOp::Give(close)).errno, 0);
    world.ask(0, response);
    assert_eq!(world.wait_for(1, growth).errno, 0);
}

#[test]
fn room_that_is_not_durably_free_gets_no_early_reply() {
    let mut world = upgraded(1);
    world.ask(0, quota(0, 3));
    make(&mut world, 0, "first");
    world.clients[0].early = true;
    let node = |name| FsOp::Make(FsMake { at: named(name), mode: REGULAR, ..FsMake::default() });
    world.ask(0, node("a"));
    assert!(world.ask(0, node("b")).early.is_some());
    assert_eq!(world.ask(0, node("c")).errno, EDQUOT);
    let remove = FsRemove { at: named("a"), directory: false, closed: 0 };
    assert!(world.ask(0, FsOp::Remove(remove)).early.is_some());
    let reply = world.ask(0, node("c"));
    assert_eq!((reply.errno, reply.early), (0, None));
}

#[test]
fn the_size_of_a_subvolume_is_a_quota_that_no_mount_changes() {
    let mut world = upgraded(1);
    world.mds.set_size(8000);
    assert_eq!(world.ask(0, quota(0, 0)).errno, EPERM);
    make(&mut world, 0, "a");
    assert_eq!((world.mds.take_back_reservations(), world.mds.reserved_bytes()), (false, 1000));
    respond(&mut world, 0, 7);
    assert_eq!((world.mds.take_back_reservations(), world.mds.reserved_bytes()), (true, 7));
}

#[test]
fn golden_bytes() {
    use crate::record::{CountRecord, QuotaRecord, StampFloor, TotalsRecord, UnlinkedRecord};
    let keys = [key::acl(1, true), key::back_link(1, 2, b"n"), key::totals(1), key::quota(1)];
    let tails = keys.map(|key| format!("{:x}", key.slice(7..)));
    assert_eq!(tails, ["016101", "016c00000000000000026e", "0174", "0171"]);
    let main = [key::COUNT, &key::unlinked(1), &key::reserving(2)].concat();
    assert_eq!(main, b"qu\0\0\0\0\0\0\0\x01w\0\0\0\0\0\0\0\x02");
    let fields = [8, 1, 16, 2, 24, 3, 32, 4, 40, 5, 48, 6, 56, 14];
    let (generation, ctime) = (1, 7);
    let totals = TotalsRecord {
        generation,
        bytes: 2,
        files: 3,
        subdirs: 4,
        reserved: 5,
        unlinked: 6,
        ctime,
    };
    assert_eq!(totals.encode_to_vec(), fields);
    assert_eq!(QuotaRecord { max_bytes: 1, max_files: 2 }.encode_to_vec(), fields[..4]);
    let count = CountRecord { generation, next_ino: 2, after: 3, end_ino: 4 };
    assert_eq!(count.encode_to_vec(), fields[..8]);
    let floor = Some(StampFloor { size: 1, mtime: 2, writer: 3, has_failed: true });
    let unlinked = UnlinkedRecord { generation, home: 2, size: 3, reserved: 4, floor };
    assert_eq!(unlinked.encode_to_vec(), [&fields[..8], &[42, 8], &fields[..6], &[32, 1]].concat());
}

#[test]
fn a_change_moves_the_rctime_above_every_name_of_a_file() {
    for links in [1, 70] {
        let mut world = upgraded(1);
        let mut create = |parent, name: &'static str, mode| {
            let make =
                FsMake { at: FsName { parent, name: name.into() }, mode, ..FsMake::default() };
            world.ask(0, FsOp::Make(make)).seen[1].inode.ino
        };
        let [home, top, other] = ["home", "top", "other"].map(|name| create(ROOT, name, DIRECTORY));
        let (parent, ino) = (create(top, "sub", DIRECTORY), create(home, "file", REGULAR));
        for at in 0..links {
            let to = FsName { parent, name: format!("{at}").into() };
            assert_eq!(world.ask(0, FsOp::Link(FsLink { ino, to })).errno, 0);
        }
        world.tick(std::time::Duration::from_millis(100));
        let change = FsChange { ino, mode: Some(0o600), ..FsChange::default() };
        let ctime = world.ask(0, FsOp::Change(change)).seen[0].inode.ctime;
        let moved = [home, top, other].map(|dir| usage(&mut world, dir).ctime == ctime);
        assert_eq!(moved, [true, true, links == 70]);
    }
}
