//! `AsyncRead`, `AsyncWrite` and `AsyncSeek` over a [`Handle`].
//!
//! A write is accepted when it is submitted, so that many are in flight. If one fails, the writes
//! that have not started are skipped, and every later write, flush and close fails.

use crate::handle::Handle;
use crate::opening::{Backend, Device};
use crate::reply::Reply;
use crate::{Error, ErrorKind, Result};
use bytes::Bytes;
use nacre_client::order::Access;
use std::io::SeekFrom;
use std::pin::Pin;
use std::rc::Rc;
use std::sync::atomic::{AtomicBool, Ordering::SeqCst};
use std::task::{Context, Poll, ready};
use tokio::io::ReadBuf;

/// The most that one poll reads or writes: an object of the default size.
const CHUNK_BYTES: usize = 4 << 20;

pub(crate) struct Stream<S: Backend> {
    pub handle: Handle<S>,
    /// `None` after an append: the end, wherever that is.
    position: Option<u64>,
    seek: Option<SeekFrom>,
    /// The device's write limit when it was last requested.
    limit: u64,
    pending: Pending,
    /// The device was changed after the requests in `pending` were cancelled.
    is_outdated: AtomicBool,
}

/// Requests that an earlier poll submitted. They are discarded when the position changes.
#[derive(Default)]
struct Pending {
    read: Option<Reply<Bytes>>,
    size: Option<Reply<u64>>,
    limit: Option<Reply<u64>>,
    flush: Option<Reply<()>>,
}

impl<S: Backend> Clone for Stream<S> {
    fn clone(&self) -> Stream<S> {
        Stream { position: self.position, ..Stream::new(self.handle.clone()) }
    }
}

/// Submits `work` unless `slot` has a request already, and polls the reply.
fn poll_call<S: Backend, T: Send + 'static>(
    handle: &Handle<S>,
    slot: &mut Option<Reply<T>>,
    cx: &mut Context<'_>,
    (bytes, access): (usize, Access),
    work: impl AsyncFnOnce(Rc<S::Device>) -> Result<T> + Send + 'static,
) -> Poll<Result<T>> {
    let reply = match slot {
        Some(reply) => reply,
        None => slot.insert(ready!(handle.poll_submit(cx, bytes, access, || work))?),
    };
    let result = ready!(Pin::new(reply).poll(cx));
    *slot = None;
    Poll::Ready(result)
}

impl<S: Backend> Stream<S> {
    pub fn new(handle: Handle<S>) -> Stream<S> {
        Stream {
            handle,
            position: Some(0),
            seek: None,
            limit: 0,
            pending: Pending::default(),
            is_outdated: AtomicBool::new(false),
        }
    }

    /// The handle, for a call that may change the device.
    pub fn changing(&self) -> &Handle<S> {
        self.is_outdated.store(true, SeqCst);
        &self.handle
    }

    fn discard_outdated(&mut self) {
        if std::mem::take(self.is_outdated.get_mut()) {
            (self.pending, self.limit) = (Pending::default(), 0);
        }
    }

    fn move_to(&mut self, position: Option<u64>) {
        (self.position, self.pending) = (position, Pending::default());
    }

    pub fn start_seek(&mut self, to: SeekFrom) {
        (self.seek, self.pending) = (Some(to), Pending::default());
    }

    /// Completes a seek, if one was started, and returns the position.
    pub fn poll_position(&mut self, cx: &mut Context<'_>) -> Poll<Result<u64>> {
        self.discard_outdated();
        let (base, distance) = match (self.seek, self.position) {
            (None, Some(position)) => return Poll::Ready(Ok(position)),
            (Some(SeekFrom::Start(offset)), _) => (Some(offset), 0),
            (Some(SeekFrom::Current(distance)), position) => (position, distance),
            (Some(SeekFrom::End(distance)), _) => (None, distance),
            (None, None) => (None, 0),
        };
        let base = match base {
            Some(base) => Ok(base),
            None => {
                let (slot, request) = (&mut self.pending.size, (0, Access::AfterWrites));
                ready!(poll_call(&self.handle, slot, cx, request, async |device| {
                    device.size().await
                }))
            }
        };
        self.seek = None;
        let base = base?;
        let position = base.checked_add_signed(distance).ok_or_else(|| {
            let text = format!("cannot seek by {distance} bytes from offset {base}");
            Error::new(ErrorKind::InvalidInput, text)
        })?;
        self.move_to(Some(position));
        Poll::Ready(Ok(position))
    }

    pub fn poll_read(&mut self, cx: &mut Context<'_>, buf: &mut ReadBuf<'_>) -> Poll<Result<()>> {
        let offset = ready!(self.poll_position(cx))?;
        let length = buf.remaining().min(CHUNK_BYTES);
        if length == 0 {
            return Poll::Ready(Ok(()));
        }
        let (slot, request) =
            (&mut self.pending.read, (length, Handle::<S>::read_access(offset, length)));
        let data = ready!(poll_call(&self.handle, slot, cx, request, async move |device| {
            device.read(offset, length).await
        }))?;
        // A read that was cancelled may have asked for more.
        let length = data.len().min(length);
        buf.put_slice(&data[..length]);
        self.move_to(Some(offset + length as u64));
        Poll::Ready(Ok(()))
    }

    pub fn poll_write(&mut self, cx: &mut Context<'_>, buf: &[u8]) -> Poll<Result<usize>> {
        let status = self.handle.ticket.status.clone();
        status.check_writes()?;
        if buf.is_empty() {
            return Poll::Ready(Ok(0));
        }
        let offset = if self.handle.appends { 0 } else { ready!(self.poll_position(cx))? };
        let length = ready!(self.poll_fit(cx, offset, buf.len().min(CHUNK_BYTES)))?;
        // With the byte before it, a write waits for the one that it follows, and leaves no hole.
        let before = u8::from(<S::Device as Device>::GROWS && offset > 0);
        let access =
            self.handle.write_access(offset - u64::from(before), length + usize::from(before));
        let prepare = || {
            let data = Bytes::copy_from_slice(&buf[..length]);
            async move |device: Rc<S::Device>| {
                if status.failure.get().is_none()
                    && let Err(error) = device.write(offset, data).await
                {
                    status.failure.get_or_init(|| error);
                }
                Ok(())
            }
        };
        drop(ready!(self.handle.poll_submit(cx, length, access, prepare))?);
        self.move_to((!self.handle.appends).then_some(offset + length as u64));
        Poll::Ready(Ok(length))
    }

    /// How much of a write fits below the device's limit. Fails if nothing does.
    fn poll_fit(
        &mut self,
        cx: &mut Context<'_>,
        offset: u64,
        length: usize,
    ) -> Poll<Result<usize>> {
        if offset.saturating_add(length as u64) > self.limit {
            let (slot, request) = (&mut self.pending.limit, (0, Access::AfterWrites));
            self.limit = ready!(poll_call(&self.handle, slot, cx, request, async |device| {
                device.write_limit()
            }))?;
        }
        if offset >= self.limit {
            let (noun, limit) = (<S::Device as Device>::NOUN, self.limit);
            let text = format!("cannot write at offset {offset}: the {noun} ends at {limit}");
            return Poll::Ready(Err(Error::new(ErrorKind::OutOfRange, text)));
        }
        Poll::Ready(Ok((self.limit - offset).min(length as u64) as usize))
    }

    pub fn poll_flush(&mut self, cx: &mut Context<'_>) -> Poll<Result<()>> {
        self.discard_outdated();
        let (slot, request) = (&mut self.pending.flush, (0, Access::AfterWrites));
        let flushed = ready!(poll_call(&self.handle, slot, cx, request, async |device| {
            device.flush().await
        }));
        Poll::Ready(self.handle.ticket.status.check_writes().and(flushed))
    }
}

/// Implements tokio's I/O traits for a type with a field `stream`.
macro_rules! impl_async_io {
    ($type:ty) => {
        const _: () = {
            use std::io::{Result, SeekFrom};
            use std::pin::Pin;
            use std::task::{Context, Poll};
            use tokio::io::{AsyncRead, AsyncSeek, AsyncWrite, ReadBuf};

            impl AsyncRead for $type {
                fn poll_read(
                    mut self: Pin<&mut Self>,
                    cx: &mut Context<'_>,
                    buf: &mut ReadBuf<'_>,
                ) -> Poll<Result<()>> {
                    self.stream.poll_read(cx, buf).map_err(Into::into)
                }
            }

            impl AsyncWrite for $type {
                fn poll_write(
                    mut self: Pin<&mut Self>,
                    cx: &mut Context<'_>,
                    buf: &[u8],
                ) -> Poll<Result<usize>> {
                    self.stream.poll_write(cx, buf).map_err(Into::into)
                }

                fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Result<()>> {
                    self.stream.poll_flush(cx).map_err(Into::into)
                }

                fn poll_shutdown(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Result<()>> {
                    self.poll_flush(cx)
                }
            }

            impl AsyncSeek for $type {
                fn start_seek(mut self: Pin<&mut Self>, to: SeekFrom) -> Result<()> {
                    self.stream.start_seek(to);
                    Ok(())
                }

                fn poll_complete(
                    mut self: Pin<&mut Self>,
                    cx: &mut Context<'_>,
                ) -> Poll<Result<u64>> {
                    self.stream.poll_position(cx).map_err(Into::into)
                }
            }
        };
    };
}

pub(crate) use impl_async_io;
