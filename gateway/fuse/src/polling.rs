//! Keeps the reactor awake for a moment after each reply.
//!
//! A program that creates a file sends five requests in a row, and waking the reactor for each takes
//! longer than serving it. The reactor's other tasks keep running. Polling pauses where it does not
//! pay, and an idle mount never polls.

use std::cell::Cell;
use std::time::{Duration, Instant};
use tokio::sync::Notify;

/// Enough for the caller to wake up and send its next request.
const WINDOW: Duration = Duration::from_micros(50);
/// A window without a request adds this much waste. One with a request subtracts 1.
const MISS_WASTE: u32 = 2;
/// With more waste, polling pauses.
const WASTE_MAX: u32 = 8;
const PAUSE_REPLIES: u32 = 64;

#[derive(Default)]
pub(crate) struct Polling {
    until: Cell<Option<Instant>>,
    started: Notify,
    waste: Cell<u32>,
    paused_replies: Cell<u32>,
}

impl Polling {
    pub(crate) fn request_arrived(&self) {
        if self.until.take().is_some() {
            self.waste.update(|waste| waste.saturating_sub(1));
        }
    }

    pub(crate) fn reply_sent(&self, now: Instant) {
        if let Some(left) = self.paused_replies.get().checked_sub(1) {
            return self.paused_replies.set(left);
        }
        self.until.set(Some(now + WINDOW));
        self.started.notify_one();
    }

    /// Never resolves.
    pub(crate) async fn run(&self) {
        loop {
            self.started.notified().await;
            // Each yield makes the runtime check its descriptors without sleeping. The thread does
            // not yield its CPU: on a busy host it would wait a whole time slice for it.
            tokio::task::yield_now().await;
            while self.continues(Instant::now()) {
                tokio::task::yield_now().await;
            }
        }
    }

    fn continues(&self, now: Instant) -> bool {
        if self.until.get().is_some_and(|until| now >= until) {
            self.until.set(None);
            self.waste.update(|waste| waste + MISS_WASTE);
            if self.waste.get() > WASTE_MAX {
                self.waste.set(WASTE_MAX - MISS_WASTE);
                self.paused_replies.set(PAUSE_REPLIES);
            }
        }
        self.until.get().is_some()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// How many of 1,000 replies start polling, if a request follows each after `gap`.
    fn polls(polling: &Polling, gap: Duration) -> u32 {
        let (now, mut polls) = (Instant::now(), 0);
        for _ in 0..1000 {
            polling.reply_sent(now);
            let has_started = polling.continues(now);
            assert_eq!(polling.continues(now + gap), has_started && gap < WINDOW);
            polling.request_arrived();
            assert!(!polling.continues(now));
            polls += u32::from(has_started);
        }
        polls
    }

    #[test]
    fn polling_pauses_for_slow_callers_and_resumes_for_fast_ones() {
        let polling = Polling::default();
        assert!(!polling.continues(Instant::now()));
        assert_eq!(polls(&polling, WINDOW / 2), 1000);
        assert!(polls(&polling, WINDOW) < 40);
        assert!(polls(&polling, WINDOW / 2) >= 1000 - PAUSE_REPLIES);
    }
}
