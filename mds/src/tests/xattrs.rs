//! Extended attributes that the file system does not enforce.

use super::holding::make;
use super::world::World;
use crate::place::{Place, key};
use crate::record::ROOT;
use bytes::Bytes;
use nacre_client::fs::acl;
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

#[test]
fn acls_that_an_earlier_release_stored_stay_without_effect_after_the_upgrade() {
    // user::--- group::--- mask::--- other::---
    let entries = [1, 4, 16, 32].map(|tag: u8| [tag, 0, 0, 0, 255, 255, 255, 255]);
    let nothing = Bytes::from([&[2, 0, 0, 0], entries.as_flattened()].concat());
    let set = |name: &'static [u8]| {
        let value = Some(nothing.clone());
        FsOp::SetXattr(FsXattr { ino: ROOT, name: name.into(), value, flags: 0 })
    };
    let mut world = World::new(2, 1);
    world.ask(0, set(b"user.a"));
    world.ask(0, set(b"user.b"));
    world.settle();
    let rows = world.objects.rows.get_mut(&Place::of_inode(ROOT)).unwrap();
    for (old, new) in [(b"user.a", acl::ACCESS), (b"user.b", acl::DEFAULT)] {
        let value = rows.remove(&key::xattr(ROOT, old)).unwrap();
        rows.insert(key::xattr(ROOT, new), value);
    }
    world.raise_level();
    world.crash();
    let listed = world.ask(0, FsOp::GetXattrs(FsLook { ino: ROOT }));
    assert_eq!((listed.xattrs.len(), listed.seen[0].inode.mode & 0o777), (0, 0o755));
    assert_eq!(make(&mut world, 0, "a").seen[1].inode.mode & 0o777, 0o644);
    assert_eq!(world.ask(0, set(acl::DEFAULT)).seen[0].inode.xattrs, 2, "it replaces the old one");
    assert_eq!(make(&mut world, 0, "b").seen[1].inode.mode & 0o777, 0);
}
