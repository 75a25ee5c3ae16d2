//! The I/O of an open image, and its write cache.
//!
//! A cached write is sent at once, and completes without waiting for the OSDs. Requests that overlap
//! it, and flushes, wait until it is durable. Only while it waits for space is it read from memory.
//! If it is lost, every later request fails: a flush that was retried must not report success.

use crate::completion::Promise;
use crate::pointers::{IoVec, Ptr};
use bytes::Bytes;
use nacre_ceph::config::Config;
use nacre_ceph::{Error, Result, warn_once};
use nacre_client::image::{Disk, Segment};
use nacre_client::order::{Access, Order};
use nacre_client::{ErrorCode, Image};
use std::cell::{Cell, OnceCell, RefCell};
use std::collections::BTreeMap;
use std::time::Duration;
use tokio::sync::{Semaphore, watch};

/// More would only lengthen the queues of the OSDs, and with them a flush.
const CACHED_WRITES_MAX: u32 = 128;
const FULL_RETRY_PERIOD: Duration = Duration::from_secs(1);
/// How much of a repeated pattern is written at once.
const PATTERN_BYTES: u64 = 4 << 20;

pub enum Kind {
    Read(Vec<IoVec>),
    Write(Bytes),
    /// Writes these bytes again and again.
    Repeat(Bytes),
    Discard,
    CompareAndWrite {
        expected: Bytes,
        new: Bytes,
        mismatch: Ptr<u64>,
    },
    /// It shows that the program flushes, which turns the cache on.
    Flush,
}

pub struct Request {
    pub kind: Kind,
    pub offset: u64,
    pub length: u64,
    /// The write must be durable when it completes.
    pub is_forced: bool,
    /// The result counts the bytes. Without that, a write that is cut off would look whole.
    pub returns_length: bool,
}

pub struct CachedDisk {
    pub disk: Disk,
    order: Order,
    /// It is 0 without a cache.
    dirty_bytes_max: u32,
    room: Semaphore,
    /// The cached writes by their offsets. They do not overlap, since each has its turn.
    dirty: RefCell<BTreeMap<u64, Bytes>>,
    /// The number of cached writes that wait for space.
    stalled: watch::Sender<usize>,
    awaits_flush: Cell<bool>,
    lost: OnceCell<Error>,
}

impl CachedDisk {
    pub fn new(disk: Disk, config: &Config) -> CachedDisk {
        let is_on = config.flag("rbd_cache") && config.text("rbd_cache_policy") != "writethrough";
        let bytes = if is_on { config.number("rbd_cache_max_dirty").min(1 << 30) } else { 0 };
        CachedDisk {
            disk,
            order: Order::default(),
            dirty_bytes_max: bytes as u32,
            room: Semaphore::new(bytes as usize),
            awaits_flush: Cell::new(config.flag("rbd_cache_writethrough_until_flush")),
            dirty: RefCell::default(),
            stalled: watch::Sender::new(0),
            lost: OnceCell::new(),
        }
    }

    fn check(&self) -> Result<()> {
        self.lost.get().cloned().map_or(Ok(()), Err)
    }

    /// Waits until all earlier writes are durable.
    pub async fn flush(&self) -> Result<()> {
        self.unless_stalled(self.order.enter(Access::AfterWrites)).await?;
        self.check()
    }

    /// Fails instead of waiting for writes that wait for space, because QEMU cannot pause a guest
    /// with requests in flight.
    async fn unless_stalled<T>(&self, wait: impl Future<Output = T>) -> Result<T> {
        let stall = async { drop(self.stalled.subscribe().wait_for(|&writes| writes > 0).await) };
        tokio::select! {
            biased;
            value = wait => Ok(value),
            () = stall => Err(libc::ENOSPC.into()),
        }
    }

    pub async fn close(&self) -> Result<()> {
        self.order.enter(Access::AfterAll).await;
        self.check().and(self.disk.close().await.map_err(Error::from))
    }

    pub async fn serve(&self, request: Request, promise: Promise) {
        let access = match request.kind {
            Kind::Read(_) => Access::read(request.offset, request.length as usize),
            Kind::Flush => Access::AfterWrites,
            _ => Access::write(request.offset, request.length),
        };
        let turn = self.unless_stalled(self.order.enter(access)).await;
        if !matches!(request.kind, Kind::Read(_))
            && let Err(error) = turn
        {
            return promise.finish(Err(error));
        }
        let mut promise = Some(promise);
        match (self.perform(request, &mut promise).await, promise) {
            // QEMU pauses a guest only for this number.
            (Err(error), Some(promise)) if error.errno == libc::EDQUOT => {
                promise.finish(Err(libc::ENOSPC.into()))
            }
            (result, Some(promise)) => promise.finish(result),
            (Ok(_), None) => {}
            (Err(error), None) => {
                let text = format!("a cached write was lost, so reopen the image: {error}");
                warn_once(&self.lost.get_or_init(|| Error::new(error.errno, text)).message);
            }
        }
    }

    async fn perform(&self, request: Request, promise: &mut Option<Promise>) -> Result<i64> {
        self.check()?;
        let Request { kind, offset, length: asked, is_forced, returns_length } = request;
        let length = asked.min(self.disk.view().size().saturating_sub(offset));
        let may_be_cut = match kind {
            Kind::Discard => true,
            Kind::CompareAndWrite { .. } => false,
            _ => returns_length,
        };
        if length < asked && (length == 0 || !may_be_cut) {
            return Err(libc::EINVAL.into());
        }
        let result = if returns_length { length as i64 } else { 0 };
        match kind {
            Kind::Flush => self.awaits_flush.set(false),
            _ if length == 0 => {}
            Kind::Read(buffers) => {
                let cached = self.cached(offset, length);
                let read =
                    self.disk.reading(async |image| image.read_segments(offset, length).await);
                let mut at = 0;
                for segment in read.await? {
                    at += scatter(&segment, &buffers, at)?;
                }
                for (at, data) in cached {
                    scatter(&Segment::Data(data), &buffers, at)?;
                }
            }
            Kind::Write(mut data) => {
                data.truncate(length as usize);
                let cost = (length as u32).max(self.dirty_bytes_max / CACHED_WRITES_MAX);
                let is_cached = !is_forced
                    && !self.awaits_flush.get()
                    && cost <= self.dirty_bytes_max
                    && !self.disk.view().pool().is_full();
                let _room = if is_cached {
                    self.unless_stalled(self.room.acquire_many(cost)).await?.ok()
                } else {
                    None
                };
                let write = async |image: &Image| {
                    // Other writers of a shared image must see a write once it has completed.
                    let is_early = is_cached && !self.disk.is_shared() && !image.pool().is_full();
                    let Some(promise) = promise.take_if(|_| is_early) else {
                        return image.write(offset, data).await;
                    };
                    promise.finish(Ok(result));
                    self.dirty.borrow_mut().insert(offset, data.clone());
                    let written = self.write_back(image, offset, data).await;
                    self.dirty.borrow_mut().remove(&offset);
                    written
                };
                Box::pin(self.disk.writing(write)).await?;
            }
            Kind::Discard => {
                Box::pin(self.disk.writing(async |image| image.discard(offset, length).await))
                    .await?;
            }
            Kind::Repeat(pattern) => Box::pin(self.repeat(&pattern, offset, length)).await?,
            Kind::CompareAndWrite { expected, new, mismatch } => {
                if let Some(at) = Box::pin(self.compare_and_write(offset, expected, new)).await? {
                    mismatch.offer(offset + at as u64);
                    return Err(libc::EILSEQ.into());
                }
            }
        }
        Ok(result)
    }

    /// The cached parts of a range, with their positions in it.
    fn cached(&self, offset: u64, length: u64) -> Vec<(usize, Bytes)> {
        let part = |(&at, data): (&u64, &Bytes)| {
            let (start, end) = (at.max(offset), (at + data.len() as u64).min(offset + length));
            let inside = (start - at) as usize..(end - at) as usize;
            (start < end).then(|| ((start - offset) as usize, data.slice(inside)))
        };
        self.dirty.borrow().range(..offset + length).rev().map_while(part).collect()
    }

    async fn repeat(&self, pattern: &[u8], offset: u64, length: u64) -> Result<()> {
        let piece = Bytes::from(
            pattern.repeat(length.min(PATTERN_BYTES).div_ceil(pattern.len() as u64) as usize),
        );
        for at in (0..length).step_by(piece.len()) {
            let data = piece.slice(..piece.len().min((length - at) as usize));
            self.disk.writing(async |image| image.write(offset + at, data).await).await?;
        }
        Ok(())
    }

    /// Returns the position of the first byte that differs, if there is one.
    async fn compare_and_write(
        &self,
        offset: u64,
        expected: Bytes,
        new: Bytes,
    ) -> Result<Option<usize>> {
        let work = async |image: &Image| match image
            .compare_and_write(offset, expected.clone(), new)
            .await
        {
            Err(error) if error.code == ErrorCode::Canceled => {
                let found = image.read(offset, expected.len() as u64).await?;
                Ok(Some(found.iter().zip(&expected).position(|(a, b)| a != b).unwrap_or(0)))
            }
            result => result.map(|()| None),
        };
        Ok(self.disk.writing(work).await?)
    }

    /// Nobody else has this data any more, so it waits for space.
    async fn write_back(
        &self,
        image: &Image,
        offset: u64,
        data: Bytes,
    ) -> nacre_client::Result<()> {
        loop {
            match image.write(offset, data.clone()).await {
                Err(error)
                    if matches!(error.code, ErrorCode::NoSpace | ErrorCode::QuotaExceeded) =>
                {
                    warn_once(&format!("cached writes to '{}' wait for free space", image.name()));
                    self.stalled.send_modify(|writes| *writes += 1);
                    image.pool().cluster().sleep(FULL_RETRY_PERIOD).await;
                    self.stalled.send_modify(|writes| *writes -= 1);
                }
                result => return result,
            }
        }
    }
}

/// Puts a segment `skip` bytes into the buffers, and returns its length.
fn scatter(segment: &Segment, buffers: &[IoVec], mut skip: usize) -> Result<usize> {
    let (data, length) = match segment {
        Segment::Data(data) => (Some(data), data.len()),
        Segment::Zero(length) => (None, *length as usize),
    };
    let mut done = 0;
    for buffer in buffers {
        let at = skip.min(buffer.length);
        let count = (buffer.length - at).min(length - done);
        match data {
            _ if count == 0 => {}
            Some(data) => drop(buffer.base.add(at).put(count, &data[done..done + count])?),
            None => buffer.base.add(at).zero(count)?,
        }
        (skip, done) = (skip - at, done + count);
    }
    Ok(length)
}
