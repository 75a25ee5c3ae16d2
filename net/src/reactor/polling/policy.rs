//! Decides when a reactor polls: only for serial reads, and only while polling saves more time than
//! it wastes.
//!
//! A result that arrives within the window earns the time of one wake-up. A window that expires
//! costs all the time that passed, including any for which another thread had the core. So a slow
//! device, a distant peer and a busy host all lead to debt, and debt pauses polling.

use std::time::{Duration, Instant};

/// Reads in a row, each alone in flight, from which the load counts as serial.
const SERIAL_READS_MIN: u32 = 8;
/// About what it takes to wake a thread on an idle core.
const WAKE_UP: Duration = Duration::from_micros(20);
/// Bound on credit and on debt. It covers a few time slices lost to background work.
const BALANCE_MAX: Duration = Duration::from_millis(10);
/// A pause is this many times the debt, so futile polling takes 1 % of the time.
const PAUSE_FACTOR: u32 = 100;

#[derive(Clone, Copy)]
enum State {
    Off,
    /// A result is expected, and the reactor still has other work.
    Expecting,
    Polling {
        since: Instant,
    },
}

pub(super) struct Policy {
    window: Duration,
    state: State,
    serial_reads: u32,
    credit: Duration,
    paused_until: Option<Instant>,
}

impl Policy {
    pub(super) fn new(window: Duration) -> Policy {
        Policy {
            window,
            state: State::Off,
            serial_reads: 0,
            credit: Duration::ZERO,
            paused_until: None,
        }
    }

    pub(super) fn is_serial(&self) -> bool {
        self.serial_reads >= SERIAL_READS_MIN
    }

    pub(super) fn started(&mut self, is_lone_read: bool) {
        self.serial_reads = if is_lone_read { self.serial_reads.saturating_add(1) } else { 0 };
        self.state = if self.is_serial() { State::Expecting } else { State::Off };
    }

    pub(super) fn completed(&mut self, clock: impl FnOnce() -> Instant) {
        if matches!(self.state, State::Polling { .. }) && self.should_poll(clock) {
            self.credit = (self.credit + WAKE_UP).min(BALANCE_MAX);
        }
        self.state = State::Off;
    }

    /// Whether a reactor without work polls once more. Reads the clock only under a serial load.
    pub(super) fn should_poll(&mut self, clock: impl FnOnce() -> Instant) -> bool {
        match self.state {
            State::Off => {}
            State::Expecting => {
                let now = clock();
                let is_paused = self.paused_until.is_some_and(|until| now < until);
                self.state = if is_paused { State::Off } else { State::Polling { since: now } };
            }
            State::Polling { since } => {
                let now = clock();
                let spent = now - since;
                if spent >= self.window {
                    let debt = spent.saturating_sub(self.credit).min(BALANCE_MAX);
                    self.credit = self.credit.saturating_sub(spent);
                    self.paused_until = Some(now + debt * PAUSE_FACTOR);
                    self.state = State::Off;
                }
            }
        }
        matches!(self.state, State::Polling { .. })
    }
}
