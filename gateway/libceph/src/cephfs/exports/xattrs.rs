//! Extended attributes, which include ACLs and quotas.

use crate::cephfs::client::{Fs, Perms};
use crate::cephfs::walk::{Ino, Target};
use crate::pointers::{Buffer, Ptr, Text};
use bytes::Bytes;
use nacre_ceph::Result;

/// Without room, the program asks only for the length.
fn put(buffer: Buffer, room: usize, value: &[u8]) -> Result<i32> {
    if room == 0 { Ok(value.len() as i32) } else { buffer.put(room, value) }
}

fn get(fs: Fs, perms: Option<Perms>, at: Target, name: Text) -> Result<Bytes> {
    fs.call_as(perms, async move |call| call.xattr(at, name.raw()?).await)
}

fn list(fs: Fs, perms: Option<Perms>, at: Target) -> Result<Vec<u8>> {
    fs.call_as(perms, async move |call| call.xattr_names(at).await)
}

fn set(
    fs: Fs,
    perms: Option<Perms>,
    at: Target,
    name: Text,
    value: Option<&'static [u8]>,
    flags: i32,
) -> Result<i32> {
    fs.call_as(perms, async move |call| {
        call.set_xattr(at, name.raw()?, value, flags).await.map(|()| 0)
    })
}

export!(
    fn ceph_getxattr(fs: Fs, path: Text, name: Text, buffer: Buffer, room: usize) -> i32 {
        put(buffer, room, &get(fs, None, Target::path(path), name)?)
    }

    fn ceph_setxattr(
        fs: Fs,
        path: Text,
        name: Text,
        value: Buffer,
        size: usize,
        flags: i32,
    ) -> i32 {
        set(fs, None, Target::path(path), name, Some(value.slice(size)?), flags)
    }

    fn ceph_removexattr(fs: Fs, path: Text, name: Text) -> i32 {
        set(fs, None, Target::path(path), name, None, 0)
    }

    fn ceph_listxattr(fs: Fs, path: Text, buffer: Buffer, room: usize) -> i32 {
        put(buffer, room, &list(fs, None, Target::path(path))?)
    }

    fn ceph_lgetxattr(fs: Fs, path: Text, name: Text, buffer: Buffer, room: usize) -> i32 {
        put(buffer, room, &get(fs, None, Target::link(path), name)?)
    }

    fn ceph_lsetxattr(
        fs: Fs,
        path: Text,
        name: Text,
        value: Buffer,
        size: usize,
        flags: i32,
    ) -> i32 {
        set(fs, None, Target::link(path), name, Some(value.slice(size)?), flags)
    }

    fn ceph_lremovexattr(fs: Fs, path: Text, name: Text) -> i32 {
        set(fs, None, Target::link(path), name, None, 0)
    }

    fn ceph_llistxattr(fs: Fs, path: Text, buffer: Buffer, room: usize) -> i32 {
        put(buffer, room, &list(fs, None, Target::link(path))?)
    }

    fn ceph_fgetxattr(fs: Fs, fd: i32, name: Text, buffer: Buffer, room: usize) -> i32 {
        put(buffer, room, &get(fs, None, Target::Fd(fd), name)?)
    }

    fn ceph_fsetxattr(fs: Fs, fd: i32, name: Text, value: Buffer, size: usize, flags: i32) -> i32 {
        set(fs, None, Target::Fd(fd), name, Some(value.slice(size)?), flags)
    }

    fn ceph_fremovexattr(fs: Fs, fd: i32, name: Text) -> i32 {
        set(fs, None, Target::Fd(fd), name, None, 0)
    }

    fn ceph_flistxattr(fs: Fs, fd: i32, buffer: Buffer, room: usize) -> i32 {
        put(buffer, room, &list(fs, None, Target::Fd(fd))?)
    }

    fn ceph_ll_getxattr(
        fs: Fs,
        ino: Ino,
        name: Text,
        buffer: Buffer,
        room: usize,
        perms: Perms,
    ) -> i32 {
        put(buffer, room, &get(fs, Some(perms), Target::Inode(ino), name)?)
    }

    fn ceph_ll_setxattr(
        fs: Fs,
        ino: Ino,
        name: Text,
        value: Buffer,
        size: usize,
        flags: i32,
        perms: Perms,
    ) -> i32 {
        set(fs, Some(perms), Target::Inode(ino), name, Some(value.slice(size)?), flags)
    }

    fn ceph_ll_removexattr(fs: Fs, ino: Ino, name: Text, perms: Perms) -> i32 {
        set(fs, Some(perms), Target::Inode(ino), name, None, 0)
    }

    fn ceph_ll_listxattr(
        fs: Fs,
        ino: Ino,
        buffer: Buffer,
        room: usize,
        size: Ptr<usize>,
        perms: Perms,
    ) -> i32 {
        size.set(put(buffer, room, &list(fs, Some(perms), Target::Inode(ino))?)? as usize)
    }
);
