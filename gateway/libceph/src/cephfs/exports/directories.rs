//! Listing directories.

use super::files::{ceph_close, ceph_ll_close};
use crate::cephfs::client::{Fs, Perms};
use crate::cephfs::directories::{Stream, dirent};
use crate::cephfs::errno::{Errno, Outcome, require, unsigned};
use crate::cephfs::files::Fh;
use crate::cephfs::mount::Call;
use crate::cephfs::stat::{Reply, Statx};
use crate::cephfs::walk::{Ino, Target};
use crate::pointers::{Buffer, Ptr, Text};
use nacre_ceph::Result;
use nacre_client::fs::Entry;

type Dirent = Ptr<libc::dirent>;

fn open(fs: Fs, perms: Option<Perms>, at: Target, opened: Ptr<Fh>) -> Result<i32> {
    opened.required()?.set(fs.call_as(perms, async move |call| call.open_stream(at).await)?)
}

fn with_stream<T: Send + 'static>(
    fs: Fs,
    dir: Fh,
    work: impl AsyncFnOnce(&Call, &mut Stream) -> Outcome<T> + Send + 'static,
) -> Result<T> {
    fs.call(async move |call| {
        let file = call.file(dir.fd())?;
        work(&call, file.stream.lock().await.as_mut().ok_or(Errno(libc::EBADF))?).await
    })
}

/// Stores entries until one does not fit, and returns their bytes. `put` gets the bytes so far.
fn fill(
    fs: Fs,
    dir: Fh,
    put: impl Fn(usize, &Entry) -> Result<usize> + Send + 'static,
) -> Result<i32> {
    with_stream(fs, dir, async move |call, stream| {
        let mut used = 0;
        loop {
            let next = stream.peek(call).await;
            match next.and_then(|next| Ok(next.map_or(Ok(0), |entry| put(used, entry))?)) {
                Err(errno) if used == 0 => return Err(errno),
                Ok(0) | Err(_) => return Ok(used as i32),
                Ok(bytes) => used += bytes,
            }
            stream.next(call).await?;
        }
    })
}

/// A listing's attributes lack what other clients have buffered, so they are requested again.
async fn describe(call: &Call, entry: &Entry, reply: Reply) -> Outcome<i32> {
    reply.send(call, &call.files.attributes(entry.inode.ino).await?).await
}

export!(
    fn ceph_opendir(fs: Fs, path: Text, opened: Ptr<Fh>) -> i32 {
        open(fs, None, Target::path(path), opened)
    }

    fn ceph_fdopendir(fs: Fs, fd: i32, opened: Ptr<Fh>) -> i32 {
        open(fs, None, Target::Fd(fd), opened)
    }

    fn ceph_ll_opendir(fs: Fs, ino: Ino, opened: Ptr<Fh>, perms: Perms) -> i32 {
        open(fs, Some(perms), Target::Inode(ino), opened)
    }

    fn ceph_closedir(fs: Fs, dir: Fh) -> i32 {
        if let Some(fd) = with_stream(fs, dir, async |_, stream| Ok(stream.adopted))? {
            // A program that was written for Ceph 16 may have closed it already.
            ceph_close(fs, fd);
        }
        Ok(ceph_ll_close(fs, dir))
    }

    fn ceph_ll_releasedir(fs: Fs, dir: Fh) -> i32 {
        Ok(ceph_ll_close(fs, dir))
    }

    // Only `errno` tells a failure from the end, and waiting for another thread can change it.
    fn ceph_readdir(fs: Fs, dir: Fh) -> Dirent {
        let before = std::io::Error::last_os_error().raw_os_error().unwrap_or(0);
        let next = with_stream(fs, dir, async |call, stream| {
            stream.shown = stream.next(call).await?.as_ref().map(dirent);
            Ok(if stream.shown.is_some() { Ptr::lend(stream.shown.as_slice()) } else { Ptr::NULL })
        });
        let errno = next.as_ref().map_or_else(|error| error.errno, |_| before);
        // SAFETY: each thread has an `errno` of its own.
        unsafe { *libc::__errno_location() = errno };
        next
    }

    fn ceph_readdir_r(fs: Fs, dir: Fh, entry: Dirent) -> i32 {
        Ok(ceph_getdents(fs, dir, entry, size_of::<libc::dirent>() as i32).min(1))
    }

    fn ceph_readdirplus_r(
        fs: Fs,
        dir: Fh,
        entry: Dirent,
        statx: Ptr<Statx>,
        want: u32,
        flags: i32,
        found: Ptr<Ino>,
    ) -> i32 {
        let (entry, reply) = (entry.required()?, Reply::new(found, statx, want, flags)?);
        with_stream(fs, dir, async move |call, stream| {
            require(stream.is_searchable, libc::EACCES)?;
            while let Some(next) = stream.next(call).await? {
                entry.set(dirent(&next))?;
                match describe(call, &next, reply).await {
                    // It was removed after the listing. A damaged inode is listed without links.
                    Err(Errno(libc::ESTALE)) => require(next.inode.nlink > 0, libc::EIO)?,
                    result => return result.map(|_| 1),
                }
            }
            Ok(0)
        })
    }

    fn ceph_getdents(fs: Fs, dir: Fh, entries: Dirent, room: i32) -> i32 {
        let (room, size) = (unsigned(room.into())? as usize, size_of::<libc::dirent>());
        fill(fs, dir, move |used, entry| {
            entries.add(used / size).put((room - used) / size, &[dirent(entry)]).map(|_| size)
        })
    }

    fn ceph_getdnames(fs: Fs, dir: Fh, buffer: Buffer, room: i32) -> i32 {
        let room = unsigned(room.into())? as usize;
        fill(fs, dir, move |used, entry| {
            Ok(buffer.add(used).put(room - used, &[&entry.name[..], &[0]].concat())? as usize)
        })
    }

    fn ceph_telldir(fs: Fs, dir: Fh) -> i64 {
        with_stream(fs, dir, async |_, stream| Ok(stream.position as i64))
    }

    fn ceph_seekdir(fs: Fs, dir: Fh, offset: i64) {
        with_stream(fs, dir, async move |_, stream| {
            stream.seek(unsigned(offset).unwrap_or(i64::MAX as u64));
            Ok(())
        })
    }

    fn ceph_rewinddir(fs: Fs, dir: Fh) {
        ceph_seekdir(fs, dir, 0);
        Ok(())
    }
);
