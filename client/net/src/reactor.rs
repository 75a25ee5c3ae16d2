//! What clients and daemons share: the runtime that a state machine lives on, its timer, its log.

use crate::clock::Clock;
use nacre_types::Instant;
use nacre_wire::messages::LogLevel;
use std::future::Future;
use std::io;
use std::pin::Pin;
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
}

impl Alarm {
    /// An alarm that is not set.
    pub fn new(clock: Clock) -> Alarm {
        let sleep = Box::pin(tokio::time::sleep_until(clock.at(Instant::ZERO)));
        Alarm { clock, deadline: None, sleep }
    }

    /// Ready once `deadline` has passed; never for none. Cancel-safe.
    pub async fn wait(&mut self, deadline: Option<Instant>) {
        let Some(at) = deadline else { return std::future::pending().await };
        loop {
            let set: Instant = self.deadline.filter(|&set| set <= at).unwrap_or_else(|| {
                self.sleep.as_mut().reset(self.clock.at(at));
                at
            });
            self.deadline = Some(set);
            self.sleep.as_mut().await;
            // A sleep must not be polled again once it has ended.
            self.deadline = None;
            if set == at {
                return;
            }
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
