//! A request's body on its way to s3s: it may not stand still, and what is left of it unread goes
//! back to the server, which needs the connection for the answer.

use super::chunks::Chunks;
use bytes::Bytes;
use hyper::body::{Body, Frame, Incoming, SizeHint};
use std::collections::VecDeque;
use std::pin::Pin;
use std::sync::{Arc, Mutex, PoisonError};
use std::task::{Context, Poll};
use std::time::Duration;
use tokio::time::{Instant, Sleep, sleep};

/// Why a body ended before its end.
#[derive(Debug, thiserror::Error)]
pub enum BodyError {
    #[error("no data was received for {0:?}")]
    Idle(Duration),
    #[error("a chunk is malformed: {0}")]
    Chunk(&'static str),
    #[error("it ends before its last chunk")]
    Short,
    #[error("the connection broke: {0}")]
    Broken(#[from] hyper::Error),
}

/// Where the rest of a body is left by whoever did not want it.
#[derive(Clone, Default)]
pub struct Unread(Arc<Mutex<Option<Incoming>>>);

impl Unread {
    /// The rest of the body, to be drained. `None` while its reader still has it, or if it was read
    /// to its end.
    pub fn take(&self) -> Option<Incoming> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner).take()
    }
}

/// A request's body that fails when no byte comes for too long, and whose chunks are checked on the
/// way.
pub struct Guarded {
    inner: Option<Incoming>,
    chunks: Option<Chunks>,
    ready: VecDeque<Bytes>,
    timeout: Duration,
    idle: Pin<Box<Sleep>>,
    unread: Unread,
}

impl Guarded {
    /// Guards a body; `chunks` is for one that comes in Amazon's chunks, `timeout` the longest
    /// pause. The `Unread` gets what is left when the body is dropped.
    pub fn new(inner: Incoming, chunks: Option<Chunks>, timeout: Duration) -> (Guarded, Unread) {
        let (unread, idle) = (Unread::default(), Box::pin(sleep(timeout)));
        let (inner, ready) = (Some(inner), VecDeque::new());
        (Guarded { inner, chunks, ready, timeout, idle, unread: unread.clone() }, unread)
    }
}

type Next = Option<Result<Frame<Bytes>, BodyError>>;

impl Body for Guarded {
    type Data = Bytes;
    type Error = BodyError;

    fn poll_frame(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Next> {
        let this = &mut *self;
        loop {
            if let Some(bytes) = this.ready.pop_front() {
                return Poll::Ready(Some(Ok(Frame::data(bytes))));
            }
            let Some(inner) = &mut this.inner else { return Poll::Ready(None) };
            let frame = match Pin::new(inner).poll_frame(cx) {
                Poll::Ready(frame) => frame,
                Poll::Pending => {
                    return match this.idle.as_mut().poll(cx) {
                        Poll::Ready(()) => Poll::Ready(Some(Err(BodyError::Idle(this.timeout)))),
                        Poll::Pending => Poll::Pending,
                    };
                }
            };
            this.idle.as_mut().reset(Instant::now() + this.timeout);
            match frame {
                None => {
                    this.inner = None;
                    let is_short = this.chunks.as_ref().is_some_and(|chunks| !chunks.has_ended());
                    return Poll::Ready(is_short.then_some(Err(BodyError::Short)));
                }
                Some(Err(error)) => {
                    this.inner = None;
                    return Poll::Ready(Some(Err(error.into())));
                }
                Some(Ok(frame)) => match (frame.into_data(), &mut this.chunks) {
                    (Ok(bytes), Some(chunks)) => {
                        if let Err(error) = chunks.pass(bytes, &mut this.ready) {
                            return Poll::Ready(Some(Err(error)));
                        }
                    }
                    (Ok(bytes), None) => this.ready.push_back(bytes),
                    // HTTP's own trailers mean nothing in S3.
                    (Err(_), _) => {}
                },
            }
        }
    }

    fn is_end_stream(&self) -> bool {
        self.ready.is_empty() && self.inner.as_ref().is_none_or(Body::is_end_stream)
    }

    fn size_hint(&self) -> SizeHint {
        match (&self.chunks, &self.inner) {
            (None, Some(inner)) => inner.size_hint(),
            _ => SizeHint::default(),
        }
    }
}

impl Drop for Guarded {
    fn drop(&mut self) {
        let left = self.inner.take().filter(|inner| !inner.is_end_stream());
        *self.unread.0.lock().unwrap_or_else(PoisonError::into_inner) = left;
    }
}
