//! What clients and daemons share: the runtime that a state machine lives on, its timer, its log.

use crate::clock::Clock;
use nacre_types::Instant;
use nacre_wire::messages::LogLevel;
use std::future::{Future, poll_fn};
use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll, Wake, Waker, ready};
use tokio::runtime::LocalOptions;
use tokio::time::Sleep;

/// Runs a reactor on the calling thread until `work` ends. Everything of a daemon happens inside.
///
/// One queue for all tasks, quinn's and ours: a `LocalSet` inside the runtime would look at the
/// sockets once more whenever one of them wakes the other.
pub fn block_on<T>(work: impl Future<Output = T>) -> io::Result<T> {
    let (work, mut result) = (Box::pin(work), None);
    run(Box::pin(async { result = Some(work.await) }))?;
    Ok(result.expect("the work has ended"))
}

/// This is not generic, so that the scheduler is compiled once, and optimized.
///
/// `work` is a task like the others. Whenever one of those woke the future of `block_on`, tokio would
/// look at the sockets first.
#[allow(unsafe_code)]
fn run(work: Pin<Box<dyn Future<Output = ()> + '_>>) -> io::Result<()> {
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build_local(LocalOptions::default())?;
    // SAFETY: only the lifetime changes. The runtime polls its tasks on this thread, and drops them
    // before this function returns or unwinds.
    let work: Pin<Box<dyn Future<Output = ()>>> = unsafe { std::mem::transmute(work) };
    if let Err(error) = runtime.block_on(runtime.spawn_local(work)) {
        std::panic::resume_unwind(error.into_panic());
    }
    Ok(())
}

/// A sleep until the machine's next deadline. Each request moves that, so the timer is set anew only
/// for an earlier one, or when it has run out.
pub struct Alarm {
    clock: Clock,
    deadline: Option<Instant>,
    sleep: Pin<Box<Sleep>>,
    /// It wakes this task.
    waker: Waker,
}

impl Alarm {
    /// An alarm that is not set.
    pub fn new(clock: Clock) -> Alarm {
        let sleep = Box::pin(tokio::time::sleep_until(clock.at(Instant::ZERO)));
        Alarm { clock, deadline: None, sleep, waker: Waker::noop().clone() }
    }

    /// Ready once `deadline` has passed; never for none. Cancel-safe.
    pub async fn wait(&mut self, deadline: Option<Instant>) {
        poll_fn(|cx| self.poll(cx, deadline)).await;
    }

    /// One poll of [`Alarm::wait`].
    #[inline]
    pub fn poll(&mut self, cx: &mut Context<'_>, deadline: Option<Instant>) -> Poll<()> {
        let Some(at) = deadline else { return Poll::Pending };
        let is_set: bool = self.deadline.is_some_and(|set| set <= at);
        if is_set && !self.sleep.is_elapsed() && self.waker.will_wake(cx.waker()) {
            return Poll::Pending;
        }
        self.poll_sleep(cx, at)
    }

    fn poll_sleep(&mut self, cx: &mut Context<'_>, at: Instant) -> Poll<()> {
        self.waker.clone_from(cx.waker());
        loop {
            let set: Instant = self.deadline.filter(|&set| set <= at).unwrap_or_else(|| {
                self.sleep.as_mut().reset(self.clock.at(at));
                at
            });
            self.deadline = Some(set);
            // Out of budget, the sleep would not register the waker.
            ready!(Pin::new(&mut tokio::task::unconstrained(self.sleep.as_mut())).poll(cx));
            // A sleep must not be polled again once it has ended.
            self.deadline = None;
            if set == at {
                return Poll::Ready(());
            }
        }
    }
}

/// A waker that notes its calls, so that a task polls the sources of rare events only when one of
/// them has something.
#[doc(hidden)]
pub struct Woken {
    is_set: AtomicBool,
    task: Waker,
}

impl Woken {
    /// One that wakes the calling task. It starts as if it had been woken.
    pub async fn of_this_task() -> Arc<Woken> {
        let task: Waker = poll_fn(|cx| Poll::Ready(cx.waker().clone())).await;
        Arc::new(Woken { is_set: AtomicBool::new(true), task })
    }

    #[inline]
    pub fn is_set(&self) -> bool {
        self.is_set.load(Ordering::Acquire)
    }

    /// Whether it was woken since the last call.
    #[inline]
    pub fn take(&self) -> bool {
        self.is_set() && self.is_set.swap(false, Ordering::Acquire)
    }
}

impl Wake for Woken {
    fn wake(self: Arc<Woken>) {
        self.wake_by_ref();
    }

    fn wake_by_ref(self: &Arc<Woken>) {
        if !self.is_set.swap(true, Ordering::AcqRel) {
            self.task.wake_by_ref();
        }
    }
}

/// Writes a log line of a state machine.
pub fn log(level: LogLevel, text: &str) {
    match level {
        LogLevel::Debug => tracing::debug!("{text}"),
        LogLevel::Info => tracing::info!("{text}"),
        LogLevel::Warning => tracing::warn!("{text}"),
        LogLevel::Error => tracing::error!("{text}"),
    }
}
