//! A client's connection under the HTTP server. It fails a stalled write or request head, and
//! can send a `100 Continue` that hyper would leave out.

use std::cell::Cell;
use std::io::{self, IoSlice};
use std::pin::Pin;
use std::rc::Rc;
use std::task::{Context, Poll, ready};
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::time::{Instant, Sleep, sleep, sleep_until};

const CONTINUE: &[u8] = b"HTTP/1.1 100 Continue\r\n\r\n";

/// What a connection shares with its requests.
#[derive(Default)]
pub struct Interim {
    pub endpoint: crate::Endpoint,
    pub tls_version: Option<&'static str>,
    /// Each request holds a clone until its body and its reply have ended.
    busy: Rc<()>,
    /// When the unfinished head of a request has begun.
    head_since: Cell<Option<Instant>>,

    unsent: Cell<&'static [u8]>,
    /// Part of an earlier reply may still be buffered.
    is_writing: Cell<bool>,
}

impl Interim {
    pub fn new(endpoint: crate::Endpoint, tls_version: Option<&'static str>) -> Interim {
        Interim {
            endpoint,
            tls_version,
            head_since: Some(Instant::now()).into(),
            ..Interim::default()
        }
    }

    pub fn begin_request(&self) -> Rc<()> {
        self.head_since.set(None);
        self.busy.clone()
    }

    /// For a request that expects it and has no body. Older versions of botocore misread the next
    /// reply on the connection without it.
    pub fn send_continue(&self) {
        if !self.is_writing.get() {
            self.unsent.set(CONTINUE);
        }
    }
}

pub struct Socket<S> {
    stream: S,
    interim: Rc<Interim>,
    timeout: Duration,
    stalled: Option<Pin<Box<Sleep>>>,
    head_timeout: Duration,
    head_timer: Option<Pin<Box<Sleep>>>,
}

impl<S: AsyncWrite + Unpin> Socket<S> {
    pub fn new(stream: S, interim: Rc<Interim>, config: &crate::Config) -> Socket<S> {
        let (timeout, head_timeout) = (config.body_timeout, config.headers_timeout);
        Socket { stream, interim, timeout, stalled: None, head_timeout, head_timer: None }
    }

    fn timed<T>(
        &mut self,
        cx: &mut Context<'_>,
        write: impl FnOnce(Pin<&mut S>, &mut Context<'_>) -> Poll<io::Result<T>>,
    ) -> Poll<io::Result<T>> {
        let result = write(Pin::new(&mut self.stream), cx);
        if result.is_ready() {
            self.stalled = None;
            return result;
        }
        let timeout = self.timeout;
        ready!(self.stalled.get_or_insert_with(|| Box::pin(sleep(timeout))).as_mut().poll(cx));
        Poll::Ready(Err(io::Error::new(
            io::ErrorKind::TimedOut,
            "the client does not read the reply",
        )))
    }

    fn poll_interim(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.interim.is_writing.set(true);
        while let unsent @ [_, ..] = self.interim.unsent.get() {
            match ready!(self.timed(cx, |stream, cx| stream.poll_write(cx, unsent)))? {
                0 => return Poll::Ready(Err(io::ErrorKind::WriteZero.into())),
                written => self.interim.unsent.set(&unsent[written..]),
            }
        }
        Poll::Ready(Ok(()))
    }
}

impl<S: AsyncRead + Unpin> AsyncRead for Socket<S> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let read = Pin::new(&mut self.stream).poll_read(cx, buffer);
        match self.interim.head_since.get() {
            Some(since) if read.is_pending() => {
                let timer = Box::pin(sleep_until(since + self.head_timeout));
                ready!(self.head_timer.insert(timer).as_mut().poll(cx));
                return Poll::Ready(Err(io::ErrorKind::TimedOut.into()));
            }
            None if read.is_ready() && Rc::strong_count(&self.interim.busy) == 1 => {
                self.interim.head_since.set(Some(Instant::now()))
            }
            _ => {}
        }
        read
    }
}

impl<S: AsyncWrite + Unpin> AsyncWrite for Socket<S> {
    fn poll_write(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        self.poll_write_vectored(cx, &[IoSlice::new(bytes)])
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        slices: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        ready!(self.poll_interim(cx))?;
        self.timed(cx, |stream, cx| stream.poll_write_vectored(cx, slices))
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        ready!(self.timed(cx, |stream, cx| stream.poll_flush(cx)))?;
        self.interim.is_writing.set(false);
        Poll::Ready(Ok(()))
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.timed(cx, |stream, cx| stream.poll_shutdown(cx))
    }
}
