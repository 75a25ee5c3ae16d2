//! Opening, reading, writing and locking.

use crate::cephfs::client::{Fs, Perms};
use crate::cephfs::errno::{Errno, Outcome, require, unsigned};
use crate::cephfs::files::Fh;
use crate::cephfs::mount::Call;
use crate::cephfs::permissions::{READ, User, WRITE};
use crate::cephfs::stat::{Reply, Statx};
use crate::cephfs::walk::{Ino, Target};
use crate::connection::{Callbacks, lock};
use crate::pointers::{Argument, Buffer, IoVec, Ptr, Text};
use libc::{AT_FDCWD, EINVAL};
use nacre_ceph::Result;

/// `struct ceph_ll_io_info`.
#[derive(Clone, Copy)]
#[repr(C)]
pub struct Request {
    callback: Option<extern "C" fn(Ptr<Request>)>,
    _argument: Argument,
    fh: Fh,
    buffers: Ptr<IoVec>,
    count: i32,
    offset: i64,
    result: i64,
    write: u8,
    sync: u8,
    data_only: u8,
}

impl Request {
    async fn run(self, call: Call, buffers: Vec<IoVec>) -> Outcome<i32> {
        let (file, mut length) = (call.file(self.fh.fd())?, 0);
        if !buffers.is_empty() {
            let direction = if self.write == 0 { READ } else { WRITE };
            length = call.transfer(self.fh.fd(), direction, &buffers, self.offset).await?;
        }
        if self.sync != 0 {
            file.sync(self.data_only != 0).await?;
        }
        Ok(length)
    }
}

/// Calls back when it is dropped, so also after a panic or the end of the connection.
struct Pending {
    request: Ptr<Request>,
    result: i32,
    callbacks: Callbacks,
}

impl Pending {
    fn finish(mut self, result: Outcome<i32>) {
        self.result = result.unwrap_or_else(|Errno(errno)| -errno);
    }
}

impl Drop for Pending {
    fn drop(&mut self) {
        let pointer = self.request;
        if let Ok(request @ Request { callback: Some(callback), .. }) = pointer.get() {
            pointer.offer(Request { result: self.result.into(), ..request });
            self.callbacks.run(move || callback(pointer));
        }
    }
}

fn open(
    fs: Fs,
    perms: Option<Perms>,
    at: Target,
    flags: i32,
    mode: u32,
    reply: Reply,
) -> Result<i32> {
    let umask = fs.get()?.umask();
    fs.call_as(perms, async move |call| {
        let file = call.open(at, flags, mode, umask).await?;
        reply.send(&call, &call.files.attributes(file.ino).await?).await?;
        Ok(call.add_descriptor(file))
    })
}

/// As with read(2), a longer request is cut to what the result can count.
fn single(base: Buffer, length: i64) -> Outcome<Vec<IoVec>> {
    Ok(vec![IoVec { base, length: unsigned(length.min(i32::MAX.into()))? as usize }])
}

fn several(buffers: Ptr<IoVec>, count: i32) -> Result<Vec<IoVec>> {
    Ok(buffers.slice(unsigned(count.into())? as usize)?.into())
}

fn transfer(fs: Fs, fd: i32, direction: u32, buffers: Vec<IoVec>, offset: i64) -> Result<i32> {
    fs.call(async move |call| call.transfer(fd, direction, &buffers, offset).await)
}

export!(
    fn ceph_open(fs: Fs, path: Text, flags: i32, mode: u32) -> i32 {
        Ok(ceph_openat(fs, AT_FDCWD, path, flags, mode))
    }

    fn ceph_openat(fs: Fs, fd: i32, path: Text, flags: i32, mode: u32) -> i32 {
        open(fs, None, Target::At(fd, path, 0), flags, mode, Reply::NONE)
    }

    fn ceph_ll_open(fs: Fs, ino: Ino, flags: i32, opened: Ptr<Fh>, perms: Perms) -> i32 {
        opened.required()?;
        opened.set(Fh(open(fs, Some(perms), Target::Inode(ino), flags, 0, Reply::NONE)?.into()))
    }

    fn ceph_ll_create(
        fs: Fs,
        parent: Ino,
        name: Text,
        mode: u32,
        open_flags: i32,
        found: Ptr<Ino>,
        opened: Ptr<Fh>,
        statx: Ptr<Statx>,
        want: u32,
        flags: i32,
        perms: Perms,
    ) -> i32 {
        let (at, reply) = (Target::Child(parent, name), Reply::new(found, statx, want, flags)?);
        opened.required()?;
        opened.set(Fh(open(fs, Some(perms), at, open_flags, mode, reply)?.into()))
    }

    fn ceph_close(fs: Fs, fd: i32) -> i32 {
        fs.call(async move |call| call.close(fd).await.map(|()| 0))
    }

    fn ceph_ll_close(fs: Fs, fh: Fh) -> i32 {
        Ok(ceph_close(fs, fh.fd()))
    }

    fn ceph_lseek(fs: Fs, fd: i32, offset: i64, whence: i32) -> i64 {
        fs.call(async move |call| Ok(call.file(fd)?.seek(offset, whence).await? as i64))
    }

    fn ceph_ll_lseek(fs: Fs, fh: Fh, offset: i64, whence: i32) -> i64 {
        Ok(ceph_lseek(fs, fh.fd(), offset, whence))
    }

    fn ceph_read(fs: Fs, fd: i32, buffer: Buffer, length: i64, offset: i64) -> i32 {
        transfer(fs, fd, READ, single(buffer, length)?, offset)
    }

    fn ceph_preadv(fs: Fs, fd: i32, buffers: Ptr<IoVec>, count: i32, offset: i64) -> i32 {
        transfer(fs, fd, READ, several(buffers, count)?, offset)
    }

    fn ceph_ll_read(fs: Fs, fh: Fh, offset: i64, length: i64, buffer: Buffer) -> i32 {
        Ok(ceph_read(fs, fh.fd(), buffer, length, offset))
    }

    fn ceph_ll_readv(fs: Fs, fh: Fh, buffers: Ptr<IoVec>, count: i32, offset: i64) -> i64 {
        Ok(ceph_preadv(fs, fh.fd(), buffers, count, offset).into())
    }

    fn ceph_write(fs: Fs, fd: i32, buffer: Buffer, length: i64, offset: i64) -> i32 {
        transfer(fs, fd, WRITE, single(buffer, length)?, offset)
    }

    fn ceph_pwritev(fs: Fs, fd: i32, buffers: Ptr<IoVec>, count: i32, offset: i64) -> i32 {
        transfer(fs, fd, WRITE, several(buffers, count)?, offset)
    }

    fn ceph_ll_write(fs: Fs, fh: Fh, offset: i64, length: i64, buffer: Buffer) -> i32 {
        Ok(ceph_write(fs, fh.fd(), buffer, length, offset))
    }

    fn ceph_ll_writev(fs: Fs, fh: Fh, buffers: Ptr<IoVec>, count: i32, offset: i64) -> i64 {
        Ok(ceph_pwritev(fs, fh.fd(), buffers, count, offset).into())
    }

    fn ceph_ll_nonblocking_readv_writev(fs: Fs, pointer: Ptr<Request>) -> i64 {
        let (request, user) = (pointer.get()?, User::of_thread()?);
        require(request.callback.is_some(), EINVAL)?;
        let buffers = several(request.buffers, request.count)?;
        let (connection, key) = lock(&fs.get()?.state).mounted()?;
        let pending = Pending {
            request: pointer,
            result: -libc::EIO,
            callbacks: connection.callbacks()?.clone(),
        };
        // From here on, the callback reports any failure.
        let _ = connection.spawn(async move |session| {
            if let Ok(mount) = session.get(key) {
                let work = request.run(Call { mount: mount.clone(), user }, buffers);
                pending.finish(mount.serve(Box::pin(work)).await);
            }
        });
        Ok(0)
    }

    fn ceph_fsync(fs: Fs, fd: i32, data_only: i32) -> i32 {
        fs.call(async move |call| call.file(fd)?.sync(data_only != 0).await.map(|()| 0))
    }

    fn ceph_ll_fsync(fs: Fs, fh: Fh, data_only: i32) -> i32 {
        Ok(ceph_fsync(fs, fh.fd(), data_only))
    }

    fn ceph_ll_sync_inode(fs: Fs, ino: Ino, data_only: i32) -> i32 {
        fs.call(async move |call| call.commit(ino, data_only != 0).await.map(|()| 0))
    }

    fn ceph_fallocate(fs: Fs, fd: i32, mode: i32, offset: i64, length: i64) -> i32 {
        let (offset, length) = (unsigned(offset)?, unsigned(length)?);
        fs.call(async move |call| call.allocate(fd, mode, offset, length).await.map(|()| 0))
    }

    fn ceph_ll_fallocate(fs: Fs, fh: Fh, mode: i32, offset: i64, length: i64) -> i32 {
        Ok(ceph_fallocate(fs, fh.fd(), mode, offset, length))
    }

    // Lazy I/O permits weaker coherence, and does not require it.
    fn ceph_lazyio(fs: Fs, fd: i32, _enable: i32) -> i32 {
        fs.call(async move |call| call.file(fd).map(|_| 0))
    }

    fn ceph_ll_lazyio(fs: Fs, fh: Fh, enable: i32) -> i32 {
        Ok(ceph_lazyio(fs, fh.fd(), enable))
    }

    fn ceph_lazyio_propagate(fs: Fs, fd: i32, _offset: i64, _length: usize) -> i32 {
        Ok(ceph_fsync(fs, fd, 1))
    }

    fn ceph_lazyio_synchronize(fs: Fs, fd: i32, _offset: i64, _length: usize) -> i32 {
        Ok(ceph_fsync(fs, fd, 1))
    }

    fn ceph_flock(fs: Fs, fd: i32, operation: i32, owner: u64) -> i32 {
        fs.call(async move |call| call.lock_file(fd, operation, owner).await.map(|()| 0))
    }

    fn ceph_setlk(fs: Fs, fd: i32, range: Ptr<libc::flock>, owner: u64, wait: i32) -> i32 {
        fs.call(async move |call| {
            call.lock_range(fd, range.get()?, owner, wait != 0).await.map(|()| 0)
        })
    }

    fn ceph_getlk(fs: Fs, fd: i32, range: Ptr<libc::flock>, owner: u64) -> i32 {
        fs.call(async move |call| Ok(range.set(call.test_range(fd, range.get()?, owner).await?)?))
    }

    fn ceph_ll_setlk(fs: Fs, fh: Fh, range: Ptr<libc::flock>, owner: u64, wait: i32) -> i32 {
        Ok(ceph_setlk(fs, fh.fd(), range, owner, wait))
    }

    fn ceph_ll_getlk(fs: Fs, fh: Fh, range: Ptr<libc::flock>, owner: u64) -> i32 {
        Ok(ceph_getlk(fs, fh.fd(), range, owner))
    }

    fn ceph_ll_flock(fs: Fs, fh: Fh, operation: i32, owner: u64) -> i32 {
        Ok(ceph_flock(fs, fh.fd(), operation, owner))
    }
);
