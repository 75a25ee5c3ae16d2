//! Adaptive polling: a reactor that waits for one small read stays awake for it, because waking a
//! thread takes about as long as a fast device does.
//!
//! Drivers report the requests that they start and complete, and the thread's policy decides.
//! Polling only replaces a blocking `epoll_wait` by non-blocking ones, so no event depends on it.
//! Outside [`block_on`](super::block_on) the reports have no effect.

mod limits;
mod policy;
#[cfg(test)]
mod tests;

pub(super) use limits::window;

use nacre_wire::op::{ObjectOpKind, OsdOp};
use policy::Policy;
use std::cell::RefCell;
use std::task::{Poll, Waker};
use std::time::{Duration, Instant};

/// The longest read to poll for. A wake-up is a small part of a longer one.
pub const READ_BYTES_MAX: usize = 32 << 10;

struct Poller {
    policy: Policy,
    /// Wakes a task that does nothing: tokio does not block while a task is runnable.
    waker: Waker,
}

thread_local! {
    static POLLER: RefCell<Option<Poller>> = const { RefCell::new(None) };
}

fn with_poller<T: Default>(action: impl FnOnce(&mut Poller) -> T) -> T {
    POLLER.with_borrow_mut(|poller| poller.as_mut().map(action).unwrap_or_default())
}

/// Reports a new request, and whether it is a small read with nothing else in flight.
pub fn started(is_lone_read: bool) {
    with_poller(|poller| poller.policy.started(is_lone_read));
}

/// Reports that the result of a request has arrived.
pub fn completed() {
    with_poller(|poller| poller.policy.completed(Instant::now));
}

/// Whether this thread's recent requests were all small reads, one at a time.
pub fn is_serial() -> bool {
    with_poller(|poller| poller.policy.is_serial())
}

/// Whether a request changes nothing and reads at most [`READ_BYTES_MAX`] of object data.
pub(crate) fn is_small_read(request: &OsdOp) -> bool {
    request.ops.iter().filter_map(|op| op.kind.as_ref()).all(|kind| match kind {
        ObjectOpKind::Read(extent) => extent.length <= READ_BYTES_MAX as u64,
        other => !other.is_mutation(),
    })
}

/// Enables polling on this thread for as long as it runs as a task.
pub(super) async fn run(window: Duration) {
    /// The waker would keep the descriptors of an ended runtime open.
    struct Uninstall;
    impl Drop for Uninstall {
        fn drop(&mut self) {
            POLLER.take();
        }
    }
    let waker = std::future::poll_fn(|cx| Poll::Ready(cx.waker().clone())).await;
    POLLER.set(Some(Poller { policy: Policy::new(window), waker }));
    let _uninstall = Uninstall;
    std::future::pending().await
}

/// Runs when the runtime has no work and is about to block.
pub(super) fn before_park() {
    with_poller(|poller| {
        if poller.policy.should_poll(Instant::now) {
            // The thread that has to produce the result may be waiting for this core.
            std::thread::yield_now();
            poller.waker.wake_by_ref();
        }
    });
}
