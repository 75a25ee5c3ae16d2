//! Backpressure for `AsyncRead` and `AsyncWrite`.
//!
//! A semaphore would reserve room for its waiters. A stream is not told when its caller gives up,
//! so its reservation would block other streams indefinitely. Waiting here reserves nothing.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::{Context, Poll, Waker};

/// What a call counts as at least, which limits the number of small calls.
pub(crate) const CALL_BYTES_MIN: usize = 128 << 10;
/// Data of all streams of a connection. The last request that is admitted may exceed it.
const WINDOW_BYTES: usize = 32 << 20;

#[derive(Default)]
pub(crate) struct Window(Mutex<Usage>);

#[derive(Default)]
struct Usage {
    bytes: usize,
    waiters: Vec<Waker>,
}

/// Room in the window, until it is dropped.
pub(crate) struct Share {
    window: Arc<Window>,
    bytes: usize,
}

impl Window {
    pub fn poll_take(self: &Arc<Window>, cx: &Context<'_>, bytes: usize) -> Poll<Share> {
        let mut usage = self.lock();
        if usage.bytes >= WINDOW_BYTES {
            if !usage.waiters.iter().any(|waker| waker.will_wake(cx.waker())) {
                usage.waiters.push(cx.waker().clone());
            }
            return Poll::Pending;
        }
        let bytes = bytes.max(CALL_BYTES_MIN);
        usage.bytes += bytes;
        Poll::Ready(Share { window: self.clone(), bytes })
    }

    fn lock(&self) -> MutexGuard<'_, Usage> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Drop for Share {
    fn drop(&mut self) {
        let mut usage = self.window.lock();
        usage.bytes -= self.bytes;
        if usage.bytes < WINDOW_BYTES {
            let waiters = std::mem::take(&mut usage.waiters);
            drop(usage);
            waiters.into_iter().for_each(Waker::wake);
        }
    }
}
