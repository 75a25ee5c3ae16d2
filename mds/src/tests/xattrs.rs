//! Extended attributes that the file system does not enforce.

use super::holding::make;
use super::world::World;
use crate::place::{Place, key};
use nacre_wire::errno::EOPNOTSUPP;
use nacre_wire::messages::{FsLook, FsOp, FsXattr};

const ACL: &str = "system.posix_acl_access";

#[test]
fn system_attributes_are_refused_and_stored_ones_are_hidden() {
    let mut world = World::new(1, 1);
    let ino = make(&mut world, 0, "a").seen[1].inode.ino;
    let set = |name: &'static str| {
        FsOp::SetXattr(FsXattr { ino, name: name.into(), value: Some("v".into()), flags: 0 })
    };
    assert_eq!(world.ask(0, set(ACL)).errno, EOPNOTSUPP);
    assert_eq!(world.ask(0, set("system.nfs4_acl")).errno, EOPNOTSUPP);
    assert_eq!(world.ask(0, set("user.system.a")).errno, 0);
    // An older server stored one.
    world.settle();
    let rows = world.objects.rows.get_mut(&Place::of_inode(ino)).unwrap();
    rows.insert(key::xattr(ino, ACL.as_bytes()), "old".into());
    world.crash();
    let listed = world.ask(0, FsOp::GetXattrs(FsLook { ino })).xattrs;
    assert_eq!(listed.iter().map(|one| &one.name).collect::<Vec<_>>(), ["user.system.a"]);
    let remove = FsXattr { ino, name: ACL.into(), value: None, flags: 0 };
    assert_eq!(world.ask(0, FsOp::SetXattr(remove)).errno, 0);
}
