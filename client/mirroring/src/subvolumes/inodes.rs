//! Copies the data and the attributes of single inodes between two mounts.

use super::mounts::Source;
use crate::follow::Transfer;
use crate::link::REQUEST_BYTES_MAX;
use bytes::Bytes;
use nacre_client::fs::layout::{DIRECTORY, ROOT, SYMLINK, Scope, TYPE_MASK, is_directory};
use nacre_client::fs::{Answer, Changes, Errno, FileSystem, NewNode, When};
use nacre_client::image::mirror::concurrently;
use nacre_client::{ErrorCode, OpError, Result};
use nacre_wire::errno::EEXIST;
use nacre_wire::messages::FsInode;
use std::cell::RefCell;
use std::collections::BTreeMap;
use std::ops::Range;

/// Inodes that are worked on at once.
pub(super) const WINDOW: usize = 64;
pub(super) const PAGE_ENTRIES: u32 = 256;
/// Data is read in stretches of this size, and a hole is searched for before each.
const STRETCH_BYTES: u64 = 64 << 20;
const QUOTAS_MAX: usize = 1_000_000;

pub(super) struct Copier<'a> {
    pub transfer: &'a Transfer<'a>,
    pub source: &'a Source,
    pub from: &'a FileSystem,
    pub to: &'a FileSystem,
    /// Quotas of bytes and files by directory. They could refuse a step, so they are set last.
    pub quotas: RefCell<BTreeMap<u64, (u64, u64)>>,
}

pub(super) fn failed(Errno(errno): Errno) -> OpError {
    let cause = std::io::Error::from_raw_os_error(errno.cast_signed());
    OpError::new(ErrorCode::Io, format!("cannot copy a file: {cause}"))
}

pub(super) fn mismatch() -> OpError {
    let text = "the peer's changes do not fit the copy: remove the copy to get a new one";
    OpError::new(ErrorCode::Io, text)
}

/// The name in the staging directory for an inode of the peer.
pub(super) fn staged_name(ino: u64) -> Bytes {
    Scope::split(ino).1.to_string().into()
}

impl<'a> Copier<'a> {
    pub fn new(
        transfer: &'a Transfer<'a>,
        source: &'a Source,
        (from, to): (&'a FileSystem, &'a FileSystem),
    ) -> Copier<'a> {
        Copier { transfer, source, from, to, quotas: RefCell::default() }
    }

    pub async fn remote<T>(&self, call: impl Future<Output = Answer<T>>) -> Result<T> {
        self.transfer.turn.remote(async { Box::pin(call).await.map_err(failed) }).await
    }

    /// An inode of the peer as it was at the point.
    pub fn at_point(&self, ino: u64) -> u64 {
        Scope::Snapshot(self.source.point.number).join(Scope::split(ino).1)
    }

    /// It never leads into `.snap`, whatever name the peer has sent.
    pub async fn lookup(&self, dir: u64, name: &Bytes) -> Result<Option<FsInode>> {
        let found = self.to.lookup(dir, name).await.map_err(failed)?;
        Ok(found.filter(|inode| Scope::split(inode.ino).0 == Scope::split(dir).0))
    }

    /// Creates an inode like one of the peer's, or finds the one that has the name.
    pub async fn make(&self, dir: u64, name: &Bytes, like: &FsInode) -> Result<FsInode> {
        let FsInode { mode, uid, gid, rdev, target, .. } = like.clone();
        match self.to.make(dir, name, NewNode { mode, uid, gid, rdev, target }).await {
            Err(Errno(EEXIST)) => self.lookup(dir, name).await?.ok_or(failed(Errno(EEXIST))),
            made => made.map_err(failed),
        }
    }

    /// The point's name was drawn at random, so no file of the point has it.
    fn staging_name(&self) -> Bytes {
        self.source.point.name.clone().into()
    }

    /// Creates the staging directory.
    pub async fn begin(&self) -> Result<u64> {
        let like = FsInode { mode: DIRECTORY | 0o700, ..FsInode::default() };
        Ok(self.make(ROOT, &self.staging_name(), &like).await?.ino)
    }

    pub async fn finish(&self, staging: u64) -> Result<()> {
        self.empty(staging).await?;
        self.to.remove(ROOT, &self.staging_name(), true).await.map_err(failed)?;
        self.to.sync_all().await.map_err(failed)?;
        for (dir, (bytes, files)) in self.quotas.take() {
            self.to.set_quota(dir, Some(bytes), Some(files)).await.map_err(failed)?;
        }
        let root = self.remote(self.from.attributes(self.at_point(ROOT))).await?;
        self.copy_attributes(&root, ROOT, true).await
    }

    /// Removes everything below a directory.
    pub async fn empty(&self, top: u64) -> Result<()> {
        let mut path = vec![top];
        while let Some(&dir) = path.last() {
            let (entries, _) = self.to.list(dir, 0, PAGE_ENTRIES).await.map_err(failed)?;
            path.pop_if(|_| entries.is_empty());
            for entry in entries {
                let is_dir = is_directory(&entry.inode);
                match self.to.remove(dir, &entry.name, is_dir).await {
                    Err(Errno(nacre_wire::errno::ENOTEMPTY)) => {
                        self.check_has_entries(entry.inode.ino).await?;
                        path.push(entry.inode.ino);
                    }
                    removed => removed.map_err(failed)?,
                }
                self.quotas.borrow_mut().remove(&entry.inode.ino);
            }
        }
        Ok(())
    }

    /// A directory that is refused as not empty and has no entries would be tried for ever.
    async fn check_has_entries(&self, dir: u64) -> Result<()> {
        let text = "a directory that the peer has removed has snapshots here: remove those that \
                    `nacre fs snapshot ls` lists for it";
        match self.to.list(dir, 0, PAGE_ENTRIES).await.map_err(failed)?.0.is_empty() {
            true => Err(OpError::new(ErrorCode::NotEmpty, text)),
            false => Ok(()),
        }
    }

    pub fn plan_quota(&self, dir: u64, quota: (u64, u64)) -> Result<()> {
        let mut quotas = self.quotas.borrow_mut();
        quotas.remove(&dir);
        quotas.extend((quota != (0, 0)).then_some((dir, quota)));
        let text = "the subvolume has too many directory quotas to be mirrored";
        if quotas.len() > QUOTAS_MAX {
            Err(OpError::new(ErrorCode::TooLarge, text))
        } else {
            Ok(())
        }
    }

    /// The times come last, so they show that the rest is done.
    pub async fn copy_attributes(&self, source: &FsInode, ino: u64, xattrs: bool) -> Result<()> {
        let mode = (source.mode & TYPE_MASK != SYMLINK).then_some(source.mode & !TYPE_MASK);
        let (uid, gid) = (Some(source.uid), Some(source.gid));
        if xattrs {
            self.copy_xattrs(source, ino).await?;
        }
        let [atime, mtime] = [source.atime, source.mtime].map(|ns| Some(When::At(ns)));
        self.to
            .change(ino, Changes { mode, uid, gid, atime, mtime })
            .await
            .map(drop)
            .map_err(failed)
    }

    async fn copy_xattrs(&self, source: &FsInode, ino: u64) -> Result<()> {
        let wanted = match source.xattrs {
            0 => Vec::new(),
            _ => self.remote(self.from.xattrs(self.at_point(source.ino))).await?,
        };
        // A new inode may have inherited an ACL that its original lacks.
        let present = self.to.xattrs(ino).await.map_err(failed)?;
        for (name, _) in present.iter().filter(|pair| !wanted.contains(pair)) {
            self.to.set_xattr(ino, name, None, 0).await.map_err(failed)?;
        }
        for (name, value) in wanted.iter().filter(|pair| !present.contains(pair)) {
            self.to.set_xattr(ino, name, Some(value.clone()), 0).await.map_err(failed)?;
        }
        if is_directory(source) && ino != ROOT {
            let usage = self.remote(self.from.usage(self.at_point(source.ino))).await?;
            self.plan_quota(ino, (usage.max_bytes, usage.max_files))?;
        }
        Ok(())
    }

    /// Runs `write` on an open file, gives that its size, and makes it durable.
    pub async fn rewrite(
        &self,
        ino: u64,
        size: u64,
        write: impl Future<Output = Result<()>>,
    ) -> Result<()> {
        self.to.open_node(ino).await.map_err(failed)?;
        let work = async {
            write.await?;
            if self.to.attributes(ino).await.map_err(failed)?.size != size {
                self.to.truncate(ino, size).await.map_err(failed)?;
            }
            self.to.sync(ino, false).await.map_err(failed)
        };
        let result = Box::pin(work).await;
        self.to.release(ino);
        result
    }

    /// `own` is the file here before the transfer. Holes stay holes.
    pub async fn copy_range(
        &self,
        source: u64,
        own: &FsInode,
        mut range: Range<u64>,
    ) -> Result<()> {
        let source = self.at_point(source);
        let punch = async |start: u64, end: u64| match start < end.min(own.size) {
            true => self.to.zero(own.ino, start, end - start).await.map_err(failed),
            false => Ok(()),
        };
        while !range.is_empty() {
            if range.end - range.start > STRETCH_BYTES {
                let data = self.remote(self.from.seek_data(source, range.start)).await?;
                let data = data.unwrap_or(range.end).clamp(range.start, range.end);
                punch(std::mem::replace(&mut range.start, data), data).await?;
            }
            let end = range.end.min(range.start.saturating_add(STRETCH_BYTES));
            let copy = async |offset: u64| {
                let length = REQUEST_BYTES_MAX.min(end - offset);
                let _permit = self.transfer.admit(length).await?;
                match self.remote(self.from.read_direct(source, offset, length)).await? {
                    data if data.len() as u64 != length => Err(mismatch()),
                    data if data[0] == 0 && data[1..] == data[..data.len() - 1] => {
                        punch(offset, offset + length).await
                    }
                    data => {
                        self.to.write(own.ino, offset, &data, false).await.map(drop).map_err(failed)
                    }
                }
            };
            concurrently((range.start..end).step_by(REQUEST_BYTES_MAX as usize), 16, copy).await?;
            range.start = end;
        }
        Ok(())
    }
}
