//! The large buffers of bulk connections. A connection has one only while data passes through it,
//! and all connections of a process share a fixed number. One that gets none does not wait: it moves
//! a TLS record with each system call.

use bytes::{Buf as _, BytesMut};
use std::io::{self, IoSlice};
use std::pin::{Pin, pin};
use std::sync::{Arc, LazyLock};
use std::task::{Context, Poll, ready};
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, ReadBuf};
use tokio::net::TcpStream;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

/// The most that one system call moves. These 15 records fit into four of the kernel's 64 KiB
/// segments, and 16 would need a fifth.
pub(super) const BUFFER_BYTES: usize = 240 << 10;
/// What a sender without a buffer encrypts ahead.
pub(super) const RECORD_BYTES: usize = 16 << 10;
/// 15 MiB. Only a connection that waits for its peer or for the inbox keeps a buffer for long.
const BUFFERS_MAX: usize = 64;

/// One permit for each buffer of this process, which may have several messengers.
pub(super) static BUFFERS: LazyLock<Arc<Semaphore>> =
    LazyLock::new(|| Arc::new(Semaphore::new(BUFFERS_MAX)));

/// A TCP stream that reads ahead, because rustls reads at most one record at a time.
pub(super) struct BufferedStream {
    stream: TcpStream,
    buffers: Arc<Semaphore>,
    /// Freed with its last byte.
    unread: Option<(BytesMut, OwnedSemaphorePermit)>,
}

impl BufferedStream {
    pub fn new(stream: TcpStream, buffers: Arc<Semaphore>) -> BufferedStream {
        BufferedStream { stream, buffers, unread: None }
    }

    /// The right to hold [`BUFFER_BYTES`], if a buffer is free.
    pub fn try_reserve(&self) -> Option<OwnedSemaphorePermit> {
        self.buffers.clone().try_acquire_owned().ok()
    }
}

impl AsyncRead for BufferedStream {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        out: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let (mut bytes, permit) = match self.unread.take() {
            Some(unread) => unread,
            None => {
                ready!(self.stream.poll_read_ready(cx))?;
                let Some(permit) = self.try_reserve() else {
                    return Pin::new(&mut self.stream).poll_read(cx, out);
                };
                let mut bytes = BytesMut::with_capacity(BUFFER_BYTES);
                ready!(pin!(self.stream.read_buf(&mut bytes)).poll(cx))?;
                (bytes, permit)
            }
        };
        let length = bytes.len().min(out.remaining());
        out.put_slice(&bytes[..length]);
        bytes.advance(length);
        self.unread = (!bytes.is_empty()).then_some((bytes, permit));
        Poll::Ready(Ok(()))
    }
}

impl AsyncWrite for BufferedStream {
    fn poll_write(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.stream).poll_write(cx, bytes)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        slices: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.stream).poll_write_vectored(cx, slices)
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(cx)
    }
}
