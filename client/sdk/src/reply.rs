//! Returns results from the connection's thread to the callers, a batch at a time.
//!
//! Waking each caller directly costs about one context switch per reply, because the woken thread
//! preempts the connection's thread or falls asleep again before the next reply. So the wakers of a
//! batch are queued, and only one is woken. That caller wakes the others from its own thread, where
//! it needs no system call. If it does not run soon, the connection's thread wakes them.
//!
//! A caller with one call at a time has no batches. For it, the connection's thread stays awake
//! briefly after a reply, which saves one of the two wake-ups of each call.

use crate::{Error, ErrorKind, Result};
use futures_util::future::OptionFuture;
use std::collections::VecDeque;
use std::pin::Pin;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::{Context, Poll, Waker};
use std::time::{Duration, Instant};
use tokio::sync::Notify;

/// How long a batch waits for the caller that was woken first.
const RELAY_TIMEOUT: Duration = Duration::from_millis(1);
/// How often a batch that keeps growing is extended.
const GATHER_ROUNDS_MAX: usize = 16;
/// Turns of the runtime in which a reply gets from the socket to its call.
const GATHER_TURNS: usize = 4;
/// How long the connection's thread spins for the next call of its only caller. It covers the
/// time to wake an idle virtual CPU.
const SPIN: Duration = Duration::from_micros(200);
/// Replies without spinning after a spin that no call has ended.
const SPIN_PAUSE: u32 = 16;

/// The callers of one connection whose results are ready.
#[derive(Default)]
pub(crate) struct Relay {
    wakers: Mutex<VecDeque<Waker>>,
    has_new: Notify,
    /// Calls that have no result yet.
    running: AtomicUsize,
}

impl Relay {
    /// Hands batches over, on the connection's thread. Never ends.
    pub async fn run(&self) {
        let (mut timeout, mut spin_pause) = (None, 0);
        loop {
            tokio::select! {
                biased;
                Some(()) = OptionFuture::from(timeout.as_mut()) => {
                    timeout = None;
                    self.wake_all();
                }
                () = self.has_new.notified() => {
                    self.gather().await;
                    match self.wake_first() {
                        0 => {}
                        1 if spin_pause > 0 => spin_pause -= 1,
                        1 if self.spin_for_call() => {}
                        1 => spin_pause = SPIN_PAUSE,
                        _ if timeout.is_some() => {}
                        _ => timeout = Some(Box::pin(tokio::time::sleep(RELAY_TIMEOUT))),
                    }
                }
            }
        }
    }

    /// Lets the calls whose replies have arrived join the batch. It does not wait for others.
    async fn gather(&self) {
        for _ in 0..GATHER_ROUNDS_MAX {
            if self.running.load(Relaxed) == 0 {
                return;
            }
            let before = lock(&self.wakers).len();
            for _ in 0..GATHER_TURNS {
                tokio::task::yield_now().await;
            }
            if lock(&self.wakers).len() == before {
                return;
            }
        }
    }

    /// Returns the size of the batch.
    fn wake_first(&self) -> usize {
        let mut wakers = lock(&self.wakers);
        let (size, first) = (wakers.len(), wakers.pop_front());
        drop(wakers);
        first.into_iter().for_each(Waker::wake);
        size
    }

    /// Returns whether a call runs, or begins within [`SPIN`].
    fn spin_for_call(&self) -> bool {
        let began = Instant::now();
        while self.running.load(Relaxed) == 0 {
            if began.elapsed() >= SPIN {
                return false;
            }
            // The caller may have been woken on this CPU.
            std::thread::yield_now();
        }
        true
    }

    pub fn wake_all(&self) {
        let wakers = std::mem::take(&mut *lock(&self.wakers));
        wakers.into_iter().for_each(Waker::wake);
    }

    pub fn channel<T>(self: &Arc<Relay>) -> (Responder<T>, Reply<T>) {
        self.running.fetch_add(1, Relaxed);
        let state = Mutex::new(SlotState { result: None, waker: None });
        let slot = Arc::new(Slot { state, relay: self.clone() });
        (Responder(Some(slot.clone())), Reply(slot))
    }
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

struct Slot<T> {
    state: Mutex<SlotState<T>>,
    relay: Arc<Relay>,
}

struct SlotState<T> {
    result: Option<Result<T>>,
    waker: Option<Waker>,
}

impl<T> Slot<T> {
    fn fill(&self, result: Result<T>) -> Option<Waker> {
        self.relay.running.fetch_sub(1, Relaxed);
        let mut state = lock(&self.state);
        state.result = Some(result);
        state.waker.take()
    }
}

/// The side of the connection's thread.
pub(crate) struct Responder<T>(Option<Arc<Slot<T>>>);

impl<T> Responder<T> {
    /// Without a caller the result is dropped, which closes whatever it has opened.
    pub fn send(mut self, result: Result<T>) {
        if let Some(slot) = self.0.take()
            && let Some(waker) = slot.fill(result)
        {
            lock(&slot.relay.wakers).push_back(waker);
            slot.relay.has_new.notify_one();
        }
    }
}

impl<T> Drop for Responder<T> {
    fn drop(&mut self) {
        let waker = self.0.take().and_then(|slot| slot.fill(Err(panicked())));
        waker.into_iter().for_each(Waker::wake);
    }
}

pub(crate) fn panicked() -> Error {
    Error::new(ErrorKind::Internal, "the connection's thread panicked: see standard error")
}

/// The result of submitted work.
pub(crate) struct Reply<T>(Arc<Slot<T>>);

impl<T> Future for Reply<T> {
    type Output = Result<T>;

    fn poll(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Result<T>> {
        let mut state = lock(&self.0.state);
        let Some(result) = state.result.take() else {
            state.waker = Some(cx.waker().clone());
            return Poll::Pending;
        };
        Poll::Ready(result)
    }
}

impl<T> Drop for Reply<T> {
    /// Runs after the result was taken, and also if the caller has given up.
    fn drop(&mut self) {
        let waker = lock(&self.0.state).waker.take();
        // With a split stream, one half discards the requests of the other, which asks again.
        waker.into_iter().for_each(Waker::wake);
        self.0.relay.wake_all();
    }
}
