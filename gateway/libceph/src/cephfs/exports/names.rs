//! Lookups, new names, removals and snapshots.

use crate::cephfs::client::{Fs, Perms};
use crate::cephfs::errno::{Errno, require, unsigned};
use crate::cephfs::names::node;
use crate::cephfs::stat::{Reply, Statx};
use crate::cephfs::walk::{Ino, Target, is_symlink};
use crate::connection::lock;
use crate::pointers::{Argument, Buffer, Ptr, Text};
use bytes::Bytes;
use libc::{AT_FDCWD, EEXIST, EINVAL, S_IFDIR};
use nacre_ceph::{Error, Result};
use nacre_client::fs::NewNode;
use nacre_client::fs::layout::SNAP_DIR_NAME;

/// `CEPH_NOSNAP`.
const LIVE: u64 = u64::MAX - 1;

/// `vinodeno_t`. Programs take Ceph's snapshot ID from `stx_dev`.
#[derive(Clone, Copy)]
#[repr(C)]
pub struct FileHandle {
    ino: u64,
    device: u64,
}

/// `struct snap_info`.
#[repr(C)]
pub struct SnapshotInfo {
    id: u64,
    metadata_count: usize,
    metadata: Argument,
}

fn by_handle(fs: Fs, handle: FileHandle) -> Result<Ino> {
    fs.call(async move |call| {
        require([LIVE, call.device()].contains(&handle.device), libc::ESTALE)?;
        Ok(call.by_number(handle.ino).await?.ino)
    })
}

fn special(mode: u32, device: u64) -> Result<NewNode> {
    let kind = match mode & libc::S_IFMT {
        0 => libc::S_IFREG,
        S_IFDIR | libc::S_IFLNK => return Err(EINVAL.into()),
        kind => kind,
    };
    Ok(NewNode { rdev: device.try_into().map_err(|_| EINVAL)?, ..node(kind, mode) })
}

fn symlink(content: Text) -> Result<NewNode> {
    let target = Bytes::copy_from_slice(content.raw()?);
    require(target.len() < libc::PATH_MAX as usize, libc::ENAMETOOLONG)?;
    Ok(NewNode { target, ..node(libc::S_IFLNK, 0o777) })
}

fn make(fs: Fs, perms: Option<Perms>, at: Target, new: NewNode, reply: Reply) -> Result<i32> {
    let umask = if new.target.is_empty() { fs.get()?.umask() } else { 0 };
    fs.call_as(perms, async move |call| {
        reply.send(&call, &call.make(&call.dentry(at, false).await?, new, umask).await?).await
    })
}

fn read_link(fs: Fs, perms: Option<Perms>, at: Target, buffer: Buffer, room: usize) -> Result<i32> {
    fs.call_as(perms, async move |call| {
        let inode = call.resolve(at).await?;
        require(is_symlink(&inode), EINVAL)?;
        Ok(buffer.put(room, &inode.target[..room.min(inode.target.len())])?)
    })
}

fn link(fs: Fs, perms: Option<Perms>, old: Target, new: Target) -> Result<i32> {
    fs.call_as(perms, async move |call| {
        call.link(&call.resolve(old).await?, &call.dentry(new, false).await?).await.map(|()| 0)
    })
}

fn remove(fs: Fs, perms: Option<Perms>, at: Target, directory: bool) -> Result<i32> {
    fs.call_as(perms, async move |call| call.remove(at, directory).await.map(|()| 0))
}

fn rename(fs: Fs, perms: Option<Perms>, old: Target, new: Target) -> Result<i32> {
    fs.call_as(perms, async move |call| call.rename(old, new).await.map(|()| 0))
}

/// The result ends in a zero byte.
fn snapshot_path(path: Text, name: Text) -> Result<Vec<u8>> {
    require(!path.raw()?.is_empty() && !name.raw()?.contains(&b'/'), EINVAL)?;
    Ok([path.raw()?, b"/", SNAP_DIR_NAME, b"/", name.raw()?, &[0]].concat())
}

export!(
    fn ceph_chdir(fs: Fs, path: Text) -> i32 {
        fs.call(async move |call| call.change_directory(path.raw()?).await.map(|()| 0))
    }

    fn ceph_getcwd(fs: Fs) -> Text {
        let names = fs.call(async |call| Ok(call.working_directory.borrow().names.join(&b'/')))?;
        let (client, path) = (fs.get()?, [b"/", &names[..], &[0]].concat());
        let shown = &mut lock(&client.state).shown_directory;
        // Another thread may still be reading an equal string.
        if *shown != path {
            *shown = path;
        }
        Ok(Ptr::lend(shown))
    }

    fn ceph_ll_lookup_root(fs: Fs, found: Ptr<Ino>) -> i32 {
        found.set(fs.call(async |call| Ok(call.root.get()))?)
    }

    fn ceph_ll_lookup_vino(fs: Fs, handle: FileHandle, found: Ptr<Ino>) -> i32 {
        found.set(by_handle(fs, handle)?)
    }

    fn ceph_ll_lookup_inode(fs: Fs, ino: u64, found: Ptr<Ino>) -> i32 {
        found.set(by_handle(fs, FileHandle { ino, device: LIVE })?)
    }

    fn ceph_ll_get_inode(fs: Fs, handle: FileHandle) -> Ino {
        by_handle(fs, handle)
    }

    // An `Inode *` is only a number, so there is nothing to count.
    fn ceph_ll_get(_fs: Fs, _ino: Ino) {
        Ok(())
    }

    fn ceph_ll_put(_fs: Fs, _ino: Ino) -> i32 {
        Ok(0)
    }

    fn ceph_ll_forget(_fs: Fs, _ino: Ino, _count: i32) -> i32 {
        Ok(0)
    }

    fn ceph_mkdir(fs: Fs, path: Text, mode: u32) -> i32 {
        Ok(ceph_mkdirat(fs, AT_FDCWD, path, mode))
    }

    fn ceph_mkdirat(fs: Fs, fd: i32, path: Text, mode: u32) -> i32 {
        make(fs, None, Target::At(fd, path, 0), node(S_IFDIR, mode), Reply::NONE)
    }

    fn ceph_mkdirs(fs: Fs, path: Text, mode: u32) -> i32 {
        let (whole, mut result) = (path.raw()?, -EEXIST);
        let ends_name =
            |&at: &usize| whole[at] != b'/' && whole.get(at + 1).is_none_or(|&next| next == b'/');
        for last in (0..whole.len()).filter(ends_name) {
            result = ceph_mkdir(fs, Ptr::lend(&[&whole[..=last], &[0]].concat()), mode);
            require(result == 0 || result == -EEXIST, -result)?;
        }
        Ok(result)
    }

    fn ceph_ll_mkdir(
        fs: Fs,
        parent: Ino,
        name: Text,
        mode: u32,
        found: Ptr<Ino>,
        statx: Ptr<Statx>,
        want: u32,
        flags: i32,
        perms: Perms,
    ) -> i32 {
        let reply = Reply::new(found, statx, want, flags)?;
        make(fs, Some(perms), Target::Child(parent, name), node(S_IFDIR, mode), reply)
    }

    fn ceph_mknod(fs: Fs, path: Text, mode: u32, device: u64) -> i32 {
        make(fs, None, Target::link(path), special(mode, device)?, Reply::NONE)
    }

    fn ceph_ll_mknod(
        fs: Fs,
        parent: Ino,
        name: Text,
        mode: u32,
        device: u64,
        found: Ptr<Ino>,
        statx: Ptr<Statx>,
        want: u32,
        flags: i32,
        perms: Perms,
    ) -> i32 {
        let reply = Reply::new(found, statx, want, flags)?;
        make(fs, Some(perms), Target::Child(parent, name), special(mode, device)?, reply)
    }

    fn ceph_symlink(fs: Fs, content: Text, path: Text) -> i32 {
        Ok(ceph_symlinkat(fs, content, AT_FDCWD, path))
    }

    fn ceph_symlinkat(fs: Fs, content: Text, fd: i32, path: Text) -> i32 {
        make(fs, None, Target::At(fd, path, 0), symlink(content)?, Reply::NONE)
    }

    fn ceph_ll_symlink(
        fs: Fs,
        parent: Ino,
        name: Text,
        content: Text,
        found: Ptr<Ino>,
        statx: Ptr<Statx>,
        want: u32,
        flags: i32,
        perms: Perms,
    ) -> i32 {
        let reply = Reply::new(found, statx, want, flags)?;
        make(fs, Some(perms), Target::Child(parent, name), symlink(content)?, reply)
    }

    fn ceph_readlink(fs: Fs, path: Text, buffer: Buffer, room: i64) -> i32 {
        Ok(ceph_readlinkat(fs, AT_FDCWD, path, buffer, room))
    }

    fn ceph_readlinkat(fs: Fs, fd: i32, path: Text, buffer: Buffer, room: i64) -> i32 {
        let at = Target::At(fd, path, libc::AT_SYMLINK_NOFOLLOW);
        read_link(fs, None, at, buffer, unsigned(room)? as usize)
    }

    fn ceph_ll_readlink(fs: Fs, ino: Ino, buffer: Buffer, room: usize, perms: Perms) -> i32 {
        read_link(fs, Some(perms), Target::Inode(ino), buffer, room)
    }

    fn ceph_link(fs: Fs, old: Text, new: Text) -> i32 {
        link(fs, None, Target::path(old), Target::link(new))
    }

    fn ceph_ll_link(fs: Fs, ino: Ino, parent: Ino, name: Text, perms: Perms) -> i32 {
        link(fs, Some(perms), Target::Inode(ino), Target::Child(parent, name))
    }

    fn ceph_unlink(fs: Fs, path: Text) -> i32 {
        remove(fs, None, Target::link(path), false)
    }

    fn ceph_rmdir(fs: Fs, path: Text) -> i32 {
        remove(fs, None, Target::link(path), true)
    }

    fn ceph_unlinkat(fs: Fs, fd: i32, path: Text, flags: i32) -> i32 {
        require(flags & !libc::AT_REMOVEDIR == 0, EINVAL)?;
        remove(fs, None, Target::At(fd, path, 0), flags != 0)
    }

    fn ceph_ll_unlink(fs: Fs, parent: Ino, name: Text, perms: Perms) -> i32 {
        remove(fs, Some(perms), Target::Child(parent, name), false)
    }

    fn ceph_ll_rmdir(fs: Fs, parent: Ino, name: Text, perms: Perms) -> i32 {
        remove(fs, Some(perms), Target::Child(parent, name), true)
    }

    fn ceph_may_delete(fs: Fs, path: Text) -> i32 {
        fs.call(async move |call| {
            let at = call.dentry(Target::link(path), false).await?;
            call.may_delete(&at.dir, at.existing()?).await.map(|()| 0)
        })
    }

    fn ceph_rename(fs: Fs, old: Text, new: Text) -> i32 {
        rename(fs, None, Target::link(old), Target::link(new))
    }

    fn ceph_ll_rename(fs: Fs, from: Ino, old: Text, to: Ino, new: Text, perms: Perms) -> i32 {
        rename(fs, Some(perms), Target::Child(from, old), Target::Child(to, new))
    }

    fn ceph_mksnap(
        fs: Fs,
        path: Text,
        name: Text,
        mode: u32,
        _metadata: Argument,
        count: usize,
    ) -> i32 {
        if count > 0 {
            return Err(Error::unsupported("not supported: metadata of a snapshot"));
        }
        Ok(ceph_mkdir(fs, Ptr::lend(&snapshot_path(path, name)?), mode))
    }

    fn ceph_rmsnap(fs: Fs, path: Text, name: Text) -> i32 {
        Ok(ceph_rmdir(fs, Ptr::lend(&snapshot_path(path, name)?)))
    }

    fn ceph_get_snap_info(fs: Fs, path: Text, info: Ptr<SnapshotInfo>) -> i32 {
        fs.call(async move |call| {
            let snapshot = call.snapshot_of(call.resolve(Target::path(path)).await?.ino).await?;
            let id = snapshot.ok_or(Errno(EINVAL))?.id;
            Ok(info.set(SnapshotInfo { id, metadata_count: 0, metadata: Ptr::NULL })?)
        })
    }

    // Without metadata, nothing was allocated.
    fn ceph_free_snap_info_buffer(_info: Ptr<SnapshotInfo>) {
        Ok(())
    }
);
