//! File data: buffered here, striped over objects at the OSDs.

use super::layout::{DATA_OBJECT_BYTES, FILE_BYTES_MAX, data_object, is_directory};
use super::names::GONE;
use super::work::Work;
use super::{Answer, Content, Errno, FileSystem, Mount};
use crate::{ErrorCode, Object, ObjectRequest, OpError};
use bytes::{Bytes, BytesMut};
use futures_util::{StreamExt as _, stream};
use nacre_wire::errno::{EFBIG, EISDIR, ENOSPC};
use nacre_wire::messages::{FsHold, FsInode, FsOp, FsWritten};
use nacre_wire::op::OBJECT_OPS_MAX;
use std::collections::BTreeMap;
use std::future::poll_fn;
use std::rc::Rc;
use std::task::{Poll, Waker};

/// Written data that is not at the OSDs yet, over all files: beyond, writers wait.
const DIRTY_BYTES_MAX: usize = 64 << 20;
/// A file with so much of it is written back at once.
const DIRTY_BYTES_DUE: usize = DATA_OBJECT_BYTES as usize;
/// Objects that are read or written at once for one file.
const OBJECTS_AT_ONCE: usize = 16;

/// One object's part of a range: its number, where in it, and how much.
type Part = (u64, u64, u64);

fn parts(offset: u64, length: u64) -> impl Iterator<Item = Part> {
    let end = offset + length;
    (offset / DATA_OBJECT_BYTES..end.div_ceil(DATA_OBJECT_BYTES)).map(move |index| {
        let start = offset.max(index * DATA_OBJECT_BYTES);
        let stop = end.min((index + 1) * DATA_OBJECT_BYTES);
        (index, start % DATA_OBJECT_BYTES, stop - start)
    })
}

impl FileSystem {
    /// Up to `length` bytes; fewer at the end of the file.
    pub async fn read(&self, ino: u64, offset: u64, length: u64) -> Answer<Bytes> {
        let mount = &self.mount;
        let _used = mount.using(ino, FsHold::Shared, 0).await?;
        let end = offset.saturating_add(length);
        let inode = loop {
            // The file as it is now: what grows while this waits is not at the OSDs yet.
            let (inode, needs_flush, losses) = {
                let mut nodes = mount.nodes.borrow_mut();
                let node = nodes.get_mut(ino).ok_or(GONE)?;
                node.reads += 1;
                let needs_flush = node.flushing || node.dirty.overlaps(offset, end);
                (node.inode.clone(), needs_flush, node.losses)
            };
            if needs_flush {
                mount.until_flushed(ino).await?;
            }
            // What was lost is no part of it.
            if mount.losses(ino) == losses {
                break inode;
            }
        };
        let length = length.min(inode.size.saturating_sub(offset));
        if length == 0 {
            return Ok(Bytes::new());
        }
        let pieces = stream::iter(parts(offset, length))
            .map(|(index, at, length)| {
                let object = mount.object(&inode_key(&inode), index);
                async move {
                    let bytes = match object.read(at, length).await {
                        Ok(bytes) => bytes,
                        // Never written: a hole.
                        Err(error) if error.code == ErrorCode::NotFound => Bytes::new(),
                        Err(error) => return Err(errno_of(&error)),
                    };
                    Ok(padded(bytes, length as usize))
                }
            })
            .buffered(OBJECTS_AT_ONCE)
            .collect::<Vec<Answer<Bytes>>>()
            .await;
        let mut pieces = pieces.into_iter().collect::<Answer<Vec<Bytes>>>()?;
        match pieces.len() {
            1 => Ok(pieces.remove(0)),
            _ => Ok(pieces.concat().into()),
        }
    }

    /// Writes at an offset, or with `append` at the end of the file. It is durable after
    /// [`sync`](Self::sync). Answers the inode as it is then.
    pub async fn write(&self, ino: u64, offset: u64, data: &[u8], append: bool) -> Answer<FsInode> {
        let mount = &self.mount;
        if mount.data.is_full() {
            return Err(Errno(ENOSPC));
        }
        let mut offset = offset;
        loop {
            let end = offset.checked_add(data.len() as u64).filter(|&end| end <= FILE_BYTES_MAX);
            let end = end.ok_or(Errno(EFBIG))?;
            let _used = mount.using(ino, FsHold::Exclusive, end).await?;
            mount.until_room(ino).await?;
            let now = mount.cluster.now();
            let mut nodes = mount.nodes.borrow_mut();
            let node = nodes.get_mut(ino).ok_or(GONE)?;
            if append && node.inode.size != offset {
                offset = node.inode.size;
                continue;
            }
            if node.error != 0 {
                return Err(Errno(std::mem::take(&mut node.error)));
            }
            let before = node.dirty.bytes();
            node.dirty.write(offset, data);
            node.wrote += 1;
            node.inode.size = node.inode.size.max(end);
            (node.inode.mtime, node.inode.ctime) = (mount.wall_ns(), mount.wall_ns());
            node.untold.get_or_insert(now);
            mount.dirty_bytes.set(mount.dirty_bytes.get() + node.dirty.bytes() - before);
            if node.dirty.bytes() >= DIRTY_BYTES_DUE && !node.flushing {
                node.flushing = true;
                mount.start(Work::Flush(ino));
            }
            return Ok(node.inode.clone());
        }
    }

    /// Resolves when all that was written is durable, with the file's name; unless `data_only`, its
    /// times as well.
    pub async fn sync(&self, ino: u64, data_only: bool) -> Answer<()> {
        let mount = &self.mount;
        let (losses, early) = (mount.losses(ino), self.early_answers());
        mount.until_flushed(ino).await?;
        let needs_word = mount.nodes.borrow().get(ino).is_some_and(|node| {
            let is_open = node.untold.is_some() || node.telling > 0;
            is_open && (!data_only || node.inode.size != node.told_size)
        });
        if needs_word {
            mount.tell(ino).await?;
        }
        mount.until_durable(early).await?;
        mount.lost_since(ino, losses)
    }

    /// Cuts a file, or lets it grow by a hole.
    pub async fn truncate(&self, ino: u64, size: u64) -> Answer<FsInode> {
        self.resize(ino, size, true).await
    }

    /// Makes a file at least `size` bytes long. One that is longer stays as it is, also if somebody
    /// else has made it so just now.
    pub async fn grow(&self, ino: u64, size: u64) -> Answer<FsInode> {
        self.resize(ino, size, false).await
    }

    async fn resize(&self, ino: u64, size: u64, may_cut: bool) -> Answer<FsInode> {
        if size > FILE_BYTES_MAX {
            return Err(Errno(EFBIG));
        }
        let mount = self.mount.clone();
        // Whoever waits may be killed: half of it would leave old data past the end.
        self.mount.in_background(async move { mount.resize(ino, size, may_cut).await }).await
    }

    /// Makes a range read as zeroes; the file keeps its size.
    pub async fn zero(&self, ino: u64, offset: u64, length: u64) -> Answer<()> {
        let mount = &self.mount;
        let _used = mount.using(ino, FsHold::Exclusive, 0).await?;
        mount.flush(ino).await?;
        let inode = mount.nodes.borrow().get(ino).map(|node| node.inode.clone()).ok_or(GONE)?;
        let (from, to) = (offset.min(inode.size), offset.saturating_add(length).min(inode.size));
        let content = Content::of(&mount.data, ino, inode.generation);
        content.zero(from, to).await.map_err(|error| errno_of(&error))
    }
}

/// Groups buffered pieces into requests that an OSD accepts, each with its object's index.
fn write_requests(pieces: &BTreeMap<u64, Bytes>) -> Vec<(u64, ObjectRequest)> {
    let mut requests: Vec<(u64, ObjectRequest)> = Vec::new();
    for (&offset, piece) in pieces {
        let index = offset / DATA_OBJECT_BYTES;
        let open = requests.pop_if(|(of, request)| *of == index && request.len() < OBJECT_OPS_MAX);
        let request = open.map_or_else(ObjectRequest::new, |(_, request)| request);
        requests.push((index, request.write(offset % DATA_OBJECT_BYTES, piece.clone())));
    }
    requests
}

fn inode_key(inode: &FsInode) -> (u64, u64) {
    (inode.ino, inode.generation)
}

fn padded(bytes: Bytes, length: usize) -> Bytes {
    if bytes.len() >= length {
        return bytes;
    }
    let mut padded = BytesMut::from(&bytes[..]);
    padded.resize(length, 0);
    padded.freeze()
}

fn errno_of(error: &OpError) -> Errno {
    Errno(error.code.errno() as u32)
}

impl Mount {
    fn object(&self, &(ino, generation): &(u64, u64), index: u64) -> Object {
        self.data.object(data_object(ino, generation, index))
    }

    /// Waits until the buffers have room.
    async fn until_room(&self, ino: u64) -> Answer<()> {
        poll_fn(|cx| {
            if let Some(errno) = self.dead.get() {
                return Poll::Ready(Err(errno));
            }
            if self.dirty_bytes.get() < DIRTY_BYTES_MAX {
                return Poll::Ready(Ok(()));
            }
            if let Some(node) = self.nodes.borrow_mut().get_mut(ino)
                && !node.flushing
                && !node.dirty.is_empty()
            {
                node.flushing = true;
                self.start(Work::Flush(ino));
            }
            self.waiters.borrow_mut().push(cx.waker().clone());
            Poll::Pending
        })
        .await
    }

    /// Resolves when all that was written so far is at the OSDs. Everybody who waited hears of a
    /// loss.
    pub(super) async fn flush(&self, ino: u64) -> Answer<()> {
        let losses = self.losses(ino);
        self.until_flushed(ino).await?;
        self.lost_since(ino, losses)
    }

    /// An error if something was lost since then, or earlier and nobody has been told.
    fn lost_since(&self, ino: u64, losses: u64) -> Answer<()> {
        let mut nodes = self.nodes.borrow_mut();
        let Some(node) = nodes.get_mut(ino) else { return Ok(()) };
        let is_untold = std::mem::take(&mut node.error) != 0;
        match is_untold || node.losses != losses {
            true => Err(Errno(node.lost)),
            false => Ok(()),
        }
    }

    fn losses(&self, ino: u64) -> u64 {
        self.nodes.borrow().get(ino).map_or(0, |node| node.losses)
    }

    /// Resolves when nothing that was written so far is buffered any more.
    pub(super) async fn until_flushed(&self, ino: u64) -> Answer<()> {
        let target = self.nodes.borrow().get(ino).map_or(0, |node| node.wrote);
        poll_fn(|cx| {
            if let Some(errno) = self.dead.get() {
                return Poll::Ready(Err(errno));
            }
            let mut nodes = self.nodes.borrow_mut();
            let Some(node) = nodes.get_mut(ino) else { return Poll::Ready(Ok(())) };
            if node.flushed >= target {
                return Poll::Ready(Ok(()));
            }
            if !node.flushing {
                node.flushing = true;
                self.start(Work::Flush(ino));
            }
            node.wakers.push(cx.waker().clone());
            Poll::Pending
        })
        .await
    }

    /// Writes a file's buffer to its objects.
    pub(super) async fn write_back(self: &Rc<Mount>, ino: u64) {
        // Nobody would find, or ever remove, the data of a file whose creation was lost.
        let made = self.nodes.borrow().get(ino).map_or(0, |node| node.made);
        if self.until_durable(made).await.is_err() {
            return;
        }
        let taken = self.nodes.borrow_mut().get_mut(ino).map(|node| {
            let bytes = node.dirty.bytes();
            (inode_key(&node.inode), node.wrote, bytes, node.dirty.take())
        });
        let Some((key, wrote, bytes, pieces)) = taken else { return };
        let pieces: BTreeMap<u64, Bytes> =
            pieces.into_iter().map(|(offset, piece)| (offset, piece.freeze())).collect();
        let end = pieces.last_key_value().map_or(0, |(&at, piece)| at + piece.len() as u64);
        let writes = stream::iter(write_requests(&pieces))
            .map(|(index, request)| {
                let object = self.object(&key, index);
                async move { object.run(request).await }
            })
            .buffer_unordered(OBJECTS_AT_ONCE);
        let error = writes.fold(0, |error, result| async move {
            result.map_or_else(|failed| errno_of(&failed).0, |_| error)
        });
        let error = error.await;
        let mut nodes = self.nodes.borrow_mut();
        self.dirty_bytes.set(self.dirty_bytes.get() - bytes);
        let Some(node) = nodes.get_mut(ino) else { return };
        (node.flushing, node.flushed) = (false, wrote);
        if error == 0 {
            node.safe_size = node.safe_size.max(end);
        } else {
            // As if it had not been written: nobody is to find zeroes at the end.
            (node.error, node.lost) = (error, error);
            node.losses += 1;
            node.inode.size = node.safe_size.max(node.dirty.end());
            node.untold.get_or_insert(self.cluster.now());
        }
        let woken: Vec<Waker> = node.changed().collect();
        drop(nodes);
        woken.into_iter().for_each(Waker::wake);
        self.wake_all();
    }

    async fn resize(self: &Rc<Mount>, ino: u64, size: u64, may_cut: bool) -> Answer<FsInode> {
        let used = self.using(ino, FsHold::Exclusive, size).await?;
        let old = {
            let mut nodes = self.nodes.borrow_mut();
            let node = nodes.get_mut(ino).ok_or(GONE)?;
            if is_directory(&node.inode) {
                return Err(Errno(EISDIR));
            }
            if !may_cut && size <= node.inode.size {
                return Ok(node.inode.clone());
            }
            let before = node.dirty.bytes();
            node.dirty.remove(size, u64::MAX);
            self.dirty_bytes.set(self.dirty_bytes.get() + node.dirty.bytes() - before);
            node.inode.size
        };
        if size < old {
            self.until(ino, |node| !node.flushing).await?;
            self.set_cutting(ino, true);
            let cut = self.cut(ino, size, old).await;
            self.set_cutting(ino, false);
            cut?;
        }
        let inode = {
            let mut nodes = self.nodes.borrow_mut();
            let node = nodes.get_mut(ino).ok_or(GONE)?;
            (node.inode.size, node.safe_size) = (size, size);
            (node.inode.mtime, node.inode.ctime) = (self.wall_ns(), self.wall_ns());
            node.untold.get_or_insert(self.cluster.now());
            node.inode.clone()
        };
        drop(used);
        Ok(inode)
    }

    fn set_cutting(&self, ino: u64, cutting: bool) {
        if let Some(node) = self.nodes.borrow_mut().get_mut(ino) {
            node.cutting = cutting;
            node.changed().for_each(Waker::wake);
        }
    }

    /// The server learns of the new end first: should this client die in between, it cuts the rest.
    async fn cut(self: &Rc<Mount>, ino: u64, size: u64, old: u64) -> Answer<()> {
        let (mtime, ctime) = (Some(self.wall_ns()), self.wall_ns());
        let emptied = size == 0;
        let written = FsWritten { ino, size, mtime, ctime, clean: false, emptied };
        self.ask(FsOp::Written(written)).await?;
        if emptied {
            // A new generation, without any data: the server removes the old one.
            return Ok(());
        }
        let generation = self.nodes.borrow().get(ino).ok_or(GONE)?.inode.generation;
        let content = Content::of(&self.data, ino, generation);
        content.cut(size, old).await.map_err(|error| errno_of(&error))
    }
}
