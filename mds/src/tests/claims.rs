//! What the worst client can say.

use super::holding::{make, named};
use super::world::World;
use crate::record::ROOT;
use nacre_wire::errno::ENOENT;
use nacre_wire::messages::{FsList, FsLook, FsOp, FsXattr};

#[test]
fn a_listing_may_begin_anywhere() {
    let mut world = World::new(1, 1);
    make(&mut world, 0, "a");
    for after in [u64::MAX, 1 << 63, (1 << 63) - 1] {
        let reply = world.ask(0, FsOp::List(FsList { ino: ROOT, after, entries_max: 9 }));
        assert_eq!((reply.errno, reply.entries.len(), reply.more), (0, 0, false));
    }
}

#[test]
fn more_changes_at_once_than_a_segment_holds_survive_a_crash() {
    let mut world = World::new(2, 1);
    let make = |at: u32| make(&mut world, 0, at.to_string().leak()).seen[1].inode.ino;
    let files: Vec<u64> = (0..100).map(make).collect();
    let value = Some(vec![7; 60_000].into());
    let set = |ino| FsXattr { ino, name: "user.a".into(), value: value.clone(), flags: 0 };
    let asked: Vec<u64> =
        files.iter().map(|&ino| world.begin(0, FsOp::SetXattr(set(ino)))).collect();
    asked.into_iter().for_each(|seq| assert_eq!(world.wait_for(0, seq).errno, 0));
    world.crash();
    for ino in files {
        assert_eq!(world.ask(0, FsOp::GetXattrs(FsLook { ino })).xattrs.len(), 1);
    }
}

#[test]
fn who_claims_another_result_of_an_early_answer_is_shut_out() {
    let mut world = World::new(3, 2);
    world.clients[0].early = true;
    assert_eq!(make(&mut world, 0, "zeroth").early, None, "it has no inode numbers yet");
    assert_eq!(make(&mut world, 0, "first").early, None, "no successor would wait for it yet");
    assert!(make(&mut world, 0, "second").early.is_some());
    world.clients[0].kept[0].1.ino = ROOT;
    world.crash();
    assert_eq!(world.objects.evicted, [100]);
    assert_eq!(world.ask(1, FsOp::Lookup(named("second"))).errno, ENOENT);
}
