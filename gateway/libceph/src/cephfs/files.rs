//! Open files and their data. As on a mount, `close` writes back and reports errors.

use super::directories::Stream;
use super::errno::{Errno, Outcome, require, unsigned};
use super::mount::Call;
use super::names::node;
use super::permissions::{READ, WRITE};
use super::walk::{Target, is_symlink};
use crate::pointers::IoVec;
use libc::{
    EBADF, EEXIST, EINVAL, EISDIR, ENOENT, ESTALE, O_CREAT, O_DIRECTORY, O_EXCL, O_NOFOLLOW,
    O_PATH, O_TRUNC,
};
use nacre_client::fs::FileSystem;
use nacre_client::fs::layout::{FILE_BYTES_MAX, is_directory, is_file};
use nacre_client::fs::locks::Locks;
use nacre_wire::messages::FsInode;
use std::borrow::Cow;
use std::cell::{Cell, RefCell};
use std::rc::Rc;
use std::time::{Duration, Instant};
use tokio::sync::Mutex;

/// The first commit after a failed close need not come from the NFS client whose data is lost.
const REPORT_PERIOD: Duration = Duration::from_secs(120);

/// How often other clients may create or remove a name while it is opened. Then `ESTALE`.
const OPEN_ATTEMPTS_MAX: usize = 100;

/// `Fh *` or `ceph_dir_result *`: a descriptor in the place of a pointer.
#[derive(Clone, Copy)]
#[repr(transparent)]
pub struct Fh(pub i64);

impl Fh {
    pub fn fd(self) -> i32 {
        self.0.try_into().unwrap_or(-1)
    }
}

/// The inode exists until this is dropped.
pub struct File {
    files: FileSystem,
    pub ino: u64,
    kind: u32,
    flags: i32,
    /// It was opened by path. The calls on an `Fh` name no user.
    is_user_known: bool,
    offset: Mutex<u64>,
    losses_seen: Cell<u64>,
    pub settled_losses: u64,
    /// The locks that were taken through it, as those of session 0.
    pub locks: RefCell<Locks>,
    pub stream: Mutex<Option<Box<Stream>>>,
}

impl Drop for File {
    fn drop(&mut self) {
        self.files.release(self.ino);
    }
}

fn access(flags: i32) -> u32 {
    match flags & (libc::O_ACCMODE | O_PATH) {
        libc::O_RDONLY => READ,
        libc::O_WRONLY => WRITE,
        _ if flags & O_PATH != 0 => 0,
        _ => READ | WRITE,
    }
}

pub fn require_regular(mode: u32) -> Outcome<()> {
    let kind = mode & libc::S_IFMT;
    require(kind == libc::S_IFREG, if kind == libc::S_IFDIR { EISDIR } else { EINVAL })
}

impl File {
    pub fn is_only_path(&self) -> bool {
        access(self.flags) == 0
    }

    pub fn is_writable(&self) -> bool {
        access(self.flags) & WRITE != 0
    }

    pub async fn sync(&self, data_only: bool) -> Outcome<()> {
        let synced = self.files.sync(self.ino, data_only).await;
        let seen = self.losses_seen.replace(self.files.losses(self.ino));
        Ok(synced.and(self.files.check_losses(self.ino, seen))?)
    }

    pub async fn seek(&self, offset: i64, whence: i32) -> Outcome<u64> {
        let mut at = self.offset.lock().await;
        let from = |base: u64| unsigned(offset.checked_add_unsigned(base).unwrap_or(-1)).map(Some);
        let found = match whence {
            libc::SEEK_SET => from(0)?,
            libc::SEEK_CUR => from(*at)?,
            libc::SEEK_END => from(self.files.attributes(self.ino).await?.size)?,
            libc::SEEK_DATA => self.files.seek_data(self.ino, offset as u64).await?,
            libc::SEEK_HOLE => self.files.seek_hole(self.ino, offset as u64).await?,
            _ => return Err(Errno(EINVAL)),
        };
        *at = found.ok_or(Errno(libc::ENXIO))?;
        Ok(*at)
    }
}

impl Call {
    pub async fn open(&self, target: Target, flags: i32, mode: u32, umask: u32) -> Outcome<File> {
        let flags =
            if flags & O_PATH == 0 { flags } else { flags & (O_PATH | O_DIRECTORY | O_NOFOLLOW) };
        let has = |bits| flags & bits == bits;
        require(!has(libc::O_TMPFILE), libc::ENOTSUP)?;
        require(!has(O_CREAT | O_DIRECTORY), EINVAL)?;
        let follows = match target.ends_in_slash() {
            true => !has(O_CREAT),
            false => !has(O_NOFOLLOW) && !has(O_CREAT | O_EXCL),
        };
        for _ in 0..OPEN_ATTEMPTS_MAX {
            let at = self.dentry(target, follows).await?;
            require(!(has(O_CREAT) && at.ends_in_slash), EISDIR)?;
            if at.inode.is_none() && has(O_CREAT) {
                let new = self.prepare(&at.dir, node(libc::S_IFREG, mode), umask).await?;
                // The permissions of a file that another client has just created must be checked.
                match self.files.create(at.dir.ino, &at.name, new, true).await.map_err(Errno::from)
                {
                    Err(Errno(EEXIST)) if !has(O_EXCL) => continue,
                    created => return Ok(self.opened(&created?, target, flags)),
                }
            }
            require(!has(O_CREAT | O_EXCL), EEXIST)?;
            let inode = at.existing()?;
            self.check_open(target, inode, flags).await?;
            match self.files.open_node(inode.ino).await.map_err(Errno::from) {
                Err(Errno(ENOENT | ESTALE)) if at.is_ordinary() => continue,
                opened => opened?,
            };
            let file = self.opened(inode, target, flags);
            if has(O_TRUNC) && is_file(inode) {
                self.drop_privileges(inode.ino, file.is_user_known).await?;
                self.resize(inode.ino, 0).await?;
            }
            return Ok(file);
        }
        Err(Errno(ESTALE))
    }

    async fn check_open(&self, target: Target, inode: &FsInode, flags: i32) -> Outcome<()> {
        let wanted = access(flags) | if flags & O_TRUNC == 0 { 0 } else { WRITE };
        match is_directory(inode) {
            true => require(wanted & WRITE == 0 && flags & O_CREAT == 0, EISDIR)?,
            false => require(flags & O_DIRECTORY == 0, libc::ENOTDIR)?,
        }
        require(wanted == 0 || !is_symlink(inode), libc::ELOOP)?;
        // An owner reclaims and locks an open file whatever its mode. NFS-Ganesha checks other
        // opens itself, but only after a truncation.
        let may_be_reopen =
            self.is_nfs_server && matches!(target, Target::Inode(_)) && flags & O_TRUNC == 0;
        if may_be_reopen && is_file(inode) && self.user.owns(inode) {
            return if wanted & WRITE == 0 { Ok(()) } else { self.require_owner(inode) };
        }
        self.may(inode, wanted).await
    }

    fn opened(&self, inode: &FsInode, target: Target, flags: i32) -> File {
        File {
            files: self.files.clone(),
            ino: inode.ino,
            kind: inode.mode & libc::S_IFMT,
            flags,
            is_user_known: matches!(target, Target::At(..)),
            offset: Mutex::default(),
            losses_seen: Cell::new(self.files.losses(inode.ino)),
            settled_losses: self.settled_losses(inode.ino),
            locks: RefCell::default(),
            stream: Mutex::default(),
        }
    }

    pub async fn close(&self, fd: i32) -> Outcome<()> {
        let (file, mut result) = (self.remove_descriptor(fd)?, Ok(()));
        if file.is_writable() {
            let synced = self.files.sync_for_close(file.ino).await;
            result = synced.and(self.files.check_losses(file.ino, file.losses_seen.get()));
            if let (Err(errno), true) = (result, self.is_nfs_server) {
                self.failed_closes.borrow_mut().insert(file.ino, (errno.into(), None));
            }
        }
        result.map_err(Errno::from).and(self.release_locks(&file).await)
    }

    /// An NFS commit. Opening the inode makes other clients write it back.
    pub async fn commit(&self, ino: u64, data_only: bool) -> Outcome<()> {
        let file = self.open(Target::Inode(ino), O_PATH, 0, 0).await?;
        let synced = file.sync(data_only).await;
        let (mut failed, now) = (self.failed_closes.borrow_mut(), Instant::now());
        failed.retain(|_, (_, until)| until.is_none_or(|until| now < until));
        if let Some((errno, until)) = failed.get_mut(&ino) {
            until.get_or_insert(now + REPORT_PERIOD);
            return Err(*errno);
        }
        synced?;
        Ok(self.files.check_losses(ino, file.settled_losses)?)
    }

    /// Data that a close has lost no longer matters once the file is emptied.
    pub async fn resize(&self, ino: u64, size: u64) -> Outcome<()> {
        self.files.truncate(ino, size).await?;
        if size == 0 {
            self.failed_closes.borrow_mut().remove(&ino);
        }
        Ok(())
    }

    /// A regular file that is open for `READ` or `WRITE`.
    pub fn file_for(&self, fd: i32, wanted: u32) -> Outcome<Rc<File>> {
        let file = self.file(fd)?;
        require(access(file.flags) & wanted != 0, EBADF)?;
        require_regular(file.kind).map(|()| file)
    }

    /// Reads or writes. A negative offset stands for the descriptor's, and only then does
    /// `O_APPEND` apply.
    pub async fn transfer(
        &self,
        fd: i32,
        direction: u32,
        buffers: &[IoVec],
        offset: i64,
    ) -> Outcome<i32> {
        let file = self.file_for(fd, direction)?;
        let length = buffers.iter().map(|one| one.length).fold(0, usize::saturating_add);
        require(length <= i32::MAX as usize, EINVAL)?;
        if length == 0 {
            return Ok(0);
        }
        let (mut own, mut given) =
            (if offset < 0 { Some(file.offset.lock().await) } else { None }, offset as u64);
        let at = own.as_deref_mut().unwrap_or(&mut given);
        if direction == WRITE {
            *at = self
                .write(&file, buffers, *at, offset < 0 && file.flags & libc::O_APPEND != 0)
                .await?;
            return Ok(length as i32);
        }
        let data = self.files.read_direct(file.ino, *at, length as u64).await?;
        let mut left = &data[..];
        for IoVec { base, length } in buffers {
            let (part, rest) = left.split_at(left.len().min(*length));
            base.put(*length, part)?;
            left = rest;
        }
        *at += data.len() as u64;
        Ok(data.len() as i32)
    }

    /// Returns where the data ends.
    async fn write(
        &self,
        file: &File,
        buffers: &[IoVec],
        offset: u64,
        append: bool,
    ) -> Outcome<u64> {
        let parts: Vec<&[u8]> =
            buffers.iter().map(|one| one.base.slice(one.length)).collect::<Result<_, _>>()?;
        let data = if let [only] = parts[..] { Cow::from(only) } else { parts.concat().into() };
        self.drop_privileges(file.ino, file.is_user_known).await?;
        let inode = self.files.write(file.ino, offset, &data, append).await?;
        if file.flags & libc::O_DSYNC != 0 {
            file.sync(file.flags & libc::O_SYNC != libc::O_SYNC).await?;
        }
        Ok(if append { inode.size } else { offset + data.len() as u64 })
    }

    /// As on a mount, this reserves nothing, and refuses what does not fit now.
    pub async fn allocate(&self, fd: i32, mode: i32, offset: u64, length: u64) -> Outcome<()> {
        const PUNCH: i32 = libc::FALLOC_FL_PUNCH_HOLE | libc::FALLOC_FL_KEEP_SIZE;
        require(length > 0, EINVAL)?;
        require(matches!(mode, 0 | libc::FALLOC_FL_KEEP_SIZE | PUNCH), libc::ENOTSUP)?;
        let (file, end) = (self.file_for(fd, WRITE)?, offset + length);
        self.drop_privileges(file.ino, file.is_user_known).await?;
        if mode == PUNCH {
            return Ok(self.files.zero(file.ino, offset, length).await?);
        }
        require(end <= FILE_BYTES_MAX, libc::EFBIG)?;
        let needed = end.saturating_sub(self.files.attributes(file.ino).await?.size).min(length);
        require(needed == 0 || self.space.has_room(&self.files, needed).await, libc::ENOSPC)?;
        if mode == 0 {
            self.files.grow(file.ino, end).await?;
        }
        Ok(())
    }
}
