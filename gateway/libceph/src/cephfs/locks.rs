//! `flock` and `fcntl` locks. Closing a descriptor releases those that were taken through it.

use super::errno::{Errno, Outcome, require, unsigned};
use super::files::File;
use super::mount::Mount;
use libc::{EBADF, EINVAL, F_RDLCK, F_UNLCK, F_WRLCK};
use nacre_wire::messages::{FsLock, FsLockKind};

/// The end of a lock that reaches to the end of the file, as the kernel gives it for a mount.
const END: u64 = i64::MAX as u64;

fn range_lock(range: &libc::flock, owner: u64) -> Outcome<FsLock> {
    require(i32::from(range.l_whence) == libc::SEEK_SET, libc::ENOTSUP)?;
    let kind = match range.l_type.into() {
        F_RDLCK => FsLockKind::Read,
        F_WRLCK => FsLockKind::Write,
        F_UNLCK => FsLockKind::Unlocked,
        _ => return Err(Errno(EINVAL)),
    };
    // NFS has offsets of 64 bits, which NFS-Ganesha passes as they are.
    let start = range.l_start as u64;
    let (start, end) = match range.l_len {
        0 => (start, u64::MAX),
        length @ 1.. => (start, start.saturating_add(length as u64 - 1)),
        length => (unsigned(range.l_start.saturating_add(length))?, start - 1),
    };
    require(start <= END, EINVAL)?;
    let end = end.min(END);
    Ok(FsLock {
        owner,
        start,
        end,
        kind: kind as i32,
        pid: range.l_pid as u32,
        ..FsLock::default()
    })
}

impl Mount {
    async fn lock(&self, fd: i32, lock: FsLock, wait: bool) -> Outcome<()> {
        let file = self.file(fd)?;
        require(!file.is_only_path(), EBADF)?;
        let lock = FsLock { ino: file.ino, ..lock };
        match wait {
            true => self.files.lock_until(&lock, std::future::pending()).await?,
            false => self.files.lock(&lock, false).await?,
        }
        file.locks.borrow_mut().reclaim(0, &lock);
        if self.file(fd).is_err() {
            // Another thread has closed it meanwhile.
            self.release_locks(&file).await?;
            return Err(Errno(EBADF));
        }
        Ok(())
    }

    pub async fn release_locks(&self, file: &File) -> Outcome<()> {
        let (kind, mut result) = (FsLockKind::Unlocked as i32, Ok(()));
        for lock in file.locks.take().of_session(0) {
            result = result.and(self.files.lock(&FsLock { kind, ..lock }, false).await);
        }
        Ok(result?)
    }

    pub async fn lock_file(&self, fd: i32, operation: i32, owner: u64) -> Outcome<()> {
        let kind = match operation & !libc::LOCK_NB {
            libc::LOCK_SH => FsLockKind::Read,
            libc::LOCK_EX => FsLockKind::Write,
            libc::LOCK_UN => FsLockKind::Unlocked,
            _ => return Err(Errno(EINVAL)),
        };
        let (kind, pid) = (kind as i32, std::process::id());
        let lock = FsLock { owner, end: END, kind, flock: true, pid, ..FsLock::default() };
        self.lock(fd, lock, operation & libc::LOCK_NB == 0).await
    }

    pub async fn lock_range(
        &self,
        fd: i32,
        range: libc::flock,
        owner: u64,
        wait: bool,
    ) -> Outcome<()> {
        self.lock(fd, range_lock(&range, owner)?, wait).await
    }

    /// `F_GETLK`.
    pub async fn test_range(
        &self,
        fd: i32,
        range: libc::flock,
        owner: u64,
    ) -> Outcome<libc::flock> {
        let lock = FsLock { ino: self.file(fd)?.ino, ..range_lock(&range, owner)? };
        Ok(match self.files.test_lock(&lock).await? {
            None => libc::flock { l_type: F_UNLCK as i16, ..range },
            Some(held) => libc::flock {
                l_type: if held.kind() == FsLockKind::Write { F_WRLCK } else { F_RDLCK } as i16,
                l_start: held.start as i64,
                l_len: if held.end >= END { 0 } else { (held.end - held.start + 1) as i64 },
                l_pid: held.pid as i32,
                ..range
            },
        })
    }
}
