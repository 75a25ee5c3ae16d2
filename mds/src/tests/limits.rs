//! How far a writer may write, and how it raises that limit.

use super::holding::make;
use super::world::World;
use crate::record::{FILE_BYTES_MAX, FIRST_LIMIT};
use nacre_wire::errno::{EBADF, EFBIG};
use nacre_wire::messages::{FsExtend, FsLook, FsOp};

#[test]
fn a_writer_raises_its_limit_while_its_capability_is_recalled() {
    let mut world = World::new(1, 2);
    let made = make(&mut world, 0, "a").seen[1].clone();
    let ino = made.inode.ino;
    let extend = |limit: u64| FsOp::Extend(FsExtend { ino, limit });
    let look = world.begin(1, FsOp::Look(FsLook { ino }));
    assert_eq!(world.clients[0].recalls.len(), 1);
    for asked in [3 * FIRST_LIMIT, 3 * FIRST_LIMIT, 1] {
        let reply = world.ask(0, extend(asked));
        let seen = &reply.seen[0];
        assert_eq!((reply.errno, seen.inode.limit, seen.grant), (0, 3 * FIRST_LIMIT, 0));
    }
    assert_eq!(world.answer(1, look), None, "the recall is still open");
    assert_eq!(world.ask(0, extend(FILE_BYTES_MAX + 1)).errno, EFBIG);
    assert_eq!(world.ask(1, extend(1)).errno, EBADF);
    world.clients[0].held = vec![made];
    world.crash();
    assert_eq!(world.ask(0, extend(1)).seen[0].inode.limit, 3 * FIRST_LIMIT, "it was durable");
}
