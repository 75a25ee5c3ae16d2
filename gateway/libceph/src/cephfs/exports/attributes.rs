//! The forms of `stat`, `chmod`, `chown`, `utimes` and `truncate`.

use crate::cephfs::attributes::{Update, new_id, when};
use crate::cephfs::client::{Fs, Perms};
use crate::cephfs::stat::{Reply, Statx};
use crate::cephfs::walk::{Ino, Target};
use crate::pointers::{Ptr, Text};
use libc::{AT_FDCWD, timespec, timeval};
use nacre_ceph::{Result, warn_once};
use nacre_client::fs::Changes;

fn look(fs: Fs, perms: Option<Perms>, at: Target, reply: Reply) -> Result<i32> {
    fs.call_as(perms, async move |call| reply.send(&call, &call.resolve(at).await?).await)
}

fn stat(fs: Fs, at: Target, result: Ptr<libc::stat>) -> Result<i32> {
    fs.call(async move |call| Ok(result.set(call.stat(&call.resolve(at).await?).await?)?))
}

fn statfs(fs: Fs, at: Target, result: Ptr<libc::statvfs>) -> Result<i32> {
    fs.call(async move |call| Ok(result.set(call.statvfs(call.resolve(at).await?.ino).await?)?))
}

fn update(fs: Fs, perms: Option<Perms>, at: Target, update: Update) -> Result<i32> {
    fs.call_as(perms, async move |call| call.update(at, update).await.map(|()| 0))
}

fn chmod(fs: Fs, at: Target, mode: u32) -> Result<i32> {
    update(fs, None, at, Changes { mode: Some(mode), ..Changes::default() }.into())
}

fn chown(fs: Fs, at: Target, uid: u32, gid: u32) -> Result<i32> {
    let changes = Changes { uid: new_id(uid), gid: new_id(gid), ..Changes::default() };
    update(fs, None, at, changes.into())
}

/// `times` has the access and the modification time. Null stands for the present.
fn set_times<T: Copy>(
    fs: Fs,
    at: Target,
    times: Ptr<T>,
    convert: fn(T) -> timespec,
) -> Result<i32> {
    let now = timespec { tv_sec: 0, tv_nsec: libc::UTIME_NOW };
    let time = |index| when(times.add(index).get().map_or(now, convert));
    update(fs, None, at, Changes { atime: time(0)?, mtime: time(1)?, ..Changes::default() }.into())
}

fn seconds(tv_sec: i64) -> timespec {
    timespec { tv_sec, tv_nsec: 0 }
}

fn microseconds(time: timeval) -> timespec {
    timespec { tv_sec: time.tv_sec, tv_nsec: time.tv_usec.saturating_mul(1000) }
}

export!(
    fn ceph_statx(fs: Fs, path: Text, statx: Ptr<Statx>, want: u32, flags: i32) -> i32 {
        Ok(ceph_statxat(fs, AT_FDCWD, path, statx, want, flags))
    }

    fn ceph_statxat(fs: Fs, fd: i32, path: Text, statx: Ptr<Statx>, want: u32, flags: i32) -> i32 {
        look(fs, None, Target::At(fd, path, flags), Reply::new(Ptr::NULL, statx, want, flags)?)
    }

    fn ceph_fstatx(fs: Fs, fd: i32, statx: Ptr<Statx>, want: u32, flags: i32) -> i32 {
        look(fs, None, Target::Fd(fd), Reply::new(Ptr::NULL, statx, want, flags)?)
    }

    fn ceph_ll_getattr(
        fs: Fs,
        ino: Ino,
        statx: Ptr<Statx>,
        want: u32,
        flags: i32,
        perms: Perms,
    ) -> i32 {
        look(fs, Some(perms), Target::Inode(ino), Reply::new(Ptr::NULL, statx, want, flags)?)
    }

    fn ceph_ll_lookup(
        fs: Fs,
        parent: Ino,
        name: Text,
        found: Ptr<Ino>,
        statx: Ptr<Statx>,
        want: u32,
        flags: i32,
        perms: Perms,
    ) -> i32 {
        // Samba passes the absolute path of its share here.
        let is_path = name.raw()?.starts_with(b"/");
        let at = if is_path { Target::link(name) } else { Target::Child(parent, name) };
        look(fs, Some(perms), at, Reply::new(found, statx, want, flags)?)
    }

    fn ceph_ll_walk(
        fs: Fs,
        path: Text,
        found: Ptr<Ino>,
        statx: Ptr<Statx>,
        want: u32,
        flags: i32,
        perms: Perms,
    ) -> i32 {
        let reply = Reply::new(found, statx, want, flags)?;
        look(fs, Some(perms), Target::At(AT_FDCWD, path, flags), reply)
    }

    fn ceph_stat(fs: Fs, path: Text, result: Ptr<libc::stat>) -> i32 {
        stat(fs, Target::path(path), result)
    }

    fn ceph_lstat(fs: Fs, path: Text, result: Ptr<libc::stat>) -> i32 {
        stat(fs, Target::link(path), result)
    }

    fn ceph_fstat(fs: Fs, fd: i32, result: Ptr<libc::stat>) -> i32 {
        stat(fs, Target::Fd(fd), result)
    }

    fn ceph_statfs(fs: Fs, path: Text, result: Ptr<libc::statvfs>) -> i32 {
        statfs(fs, Target::path(path), result)
    }

    fn ceph_ll_statfs(fs: Fs, ino: Ino, result: Ptr<libc::statvfs>) -> i32 {
        statfs(fs, Target::Inode(ino), result)
    }

    fn ceph_setattrx(fs: Fs, path: Text, statx: Ptr<Statx>, mask: i32, flags: i32) -> i32 {
        update(fs, None, Target::At(AT_FDCWD, path, flags), Update::from_statx(statx.get()?, mask)?)
    }

    fn ceph_fsetattrx(fs: Fs, fd: i32, statx: Ptr<Statx>, mask: i32) -> i32 {
        update(fs, None, Target::Fd(fd), Update::from_statx(statx.get()?, mask)?)
    }

    // NFS-Ganesha 4.3 discards the error.
    fn ceph_ll_setattr(fs: Fs, ino: Ino, statx: Ptr<Statx>, mask: i32, perms: Perms) -> i32 {
        let wanted = Update::from_statx(statx.get()?, mask)?;
        update(fs, Some(perms), Target::Inode(ino), wanted).inspect_err(|error| {
            let reason = std::io::Error::from_raw_os_error(error.errno);
            warn_once(&format!("cannot set the attributes of inode {ino}: {reason}"));
        })
    }

    fn ceph_truncate(fs: Fs, path: Text, length: i64) -> i32 {
        update(fs, None, Target::path(path), Update::truncation(length)?)
    }

    fn ceph_ftruncate(fs: Fs, fd: i32, length: i64) -> i32 {
        update(fs, None, Target::Fd(fd), Update::truncation(length)?)
    }

    fn ceph_chmod(fs: Fs, path: Text, mode: u32) -> i32 {
        chmod(fs, Target::path(path), mode)
    }

    fn ceph_lchmod(fs: Fs, path: Text, mode: u32) -> i32 {
        chmod(fs, Target::link(path), mode)
    }

    fn ceph_fchmod(fs: Fs, fd: i32, mode: u32) -> i32 {
        chmod(fs, Target::Fd(fd), mode)
    }

    fn ceph_chmodat(fs: Fs, fd: i32, path: Text, mode: u32, flags: i32) -> i32 {
        chmod(fs, Target::At(fd, path, flags), mode)
    }

    fn ceph_chown(fs: Fs, path: Text, uid: u32, gid: u32) -> i32 {
        chown(fs, Target::path(path), uid, gid)
    }

    fn ceph_lchown(fs: Fs, path: Text, uid: u32, gid: u32) -> i32 {
        chown(fs, Target::link(path), uid, gid)
    }

    fn ceph_fchown(fs: Fs, fd: i32, uid: u32, gid: u32) -> i32 {
        chown(fs, Target::Fd(fd), uid, gid)
    }

    fn ceph_chownat(fs: Fs, fd: i32, path: Text, uid: u32, gid: u32, flags: i32) -> i32 {
        chown(fs, Target::At(fd, path, flags), uid, gid)
    }

    fn ceph_utime(fs: Fs, path: Text, times: Ptr<i64>) -> i32 {
        set_times(fs, Target::path(path), times, seconds)
    }

    fn ceph_futime(fs: Fs, fd: i32, times: Ptr<i64>) -> i32 {
        set_times(fs, Target::Fd(fd), times, seconds)
    }

    fn ceph_utimes(fs: Fs, path: Text, times: Ptr<timeval>) -> i32 {
        set_times(fs, Target::path(path), times, microseconds)
    }

    fn ceph_lutimes(fs: Fs, path: Text, times: Ptr<timeval>) -> i32 {
        set_times(fs, Target::link(path), times, microseconds)
    }

    fn ceph_futimes(fs: Fs, fd: i32, times: Ptr<timeval>) -> i32 {
        set_times(fs, Target::Fd(fd), times, microseconds)
    }

    fn ceph_futimens(fs: Fs, fd: i32, times: Ptr<timespec>) -> i32 {
        set_times(fs, Target::Fd(fd), times, |time| time)
    }

    fn ceph_utimensat(fs: Fs, fd: i32, path: Text, times: Ptr<timespec>, flags: i32) -> i32 {
        set_times(fs, Target::At(fd, path, flags), times, |time| time)
    }
);
