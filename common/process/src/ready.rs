//! Tells whoever started a daemon how it is, in the way of sd_notify: `READY=1` once it serves its
//! port, and in `STATUS=` what it waits for. Whether the cluster lets it take part is no reason to
//! end it.

use nacre_types::{Instant, Machine, Outbox};
use sd_notify::NotifyState;
use std::sync::mpsc::{RecvTimeoutError, Sender, channel};
use std::thread::JoinHandle;
use std::time::Duration;

/// The status of a daemon that takes part in its cluster.
pub const UP: &str = "up";
/// The status of an OSD that does not.
pub const OSD_WAITS: &str =
    "listening, and waiting for the monitors to mark it up; 'nacre explain osd N' says why";

/// How much more time is asked for at once, and how often.
const MORE_TIME: Duration = Duration::from_secs(60);
const ASK_EVERY: Duration = Duration::from_secs(15);

/// What was told last, so that each change is told once.
#[derive(Default)]
pub struct Told(Option<bool>);

impl Told {
    /// The daemon serves its port. `waiting`: what it waits for while it is not up.
    #[inline]
    pub fn tell(&mut self, up: bool, waiting: &str) {
        if self.0 != Some(up) {
            self.tell_change(up, waiting);
        }
    }

    fn tell_change(&mut self, up: bool, waiting: &str) {
        let status = NotifyState::Status(if up { UP } else { waiting });
        if self.0.is_none() {
            notify(&[NotifyState::Ready, status]);
        } else {
            notify(&[status]);
        }
        if up {
            tracing::info!("ready");
        }
        self.0 = Some(up);
    }
}

/// Passes everything through to a machine and tells when it begins, comes up and goes down.
pub struct WatchReady<M> {
    pub machine: M,
    is_up: fn(&M) -> bool,
    told: Told,
}

impl<M> WatchReady<M> {
    pub fn new(machine: M, is_up: fn(&M) -> bool) -> WatchReady<M> {
        WatchReady { machine, is_up, told: Told::default() }
    }
}

impl<M: Machine> Machine for WatchReady<M> {
    type Event = M::Event;
    type Effect = M::Effect;

    /// The first step is taken when everything is in place.
    fn step(&mut self, now: Instant, event: M::Event, out: &mut Outbox<M::Effect>) {
        self.machine.step(now, event, out);
        self.told.tell((self.is_up)(&self.machine), OSD_WAITS);
    }

    fn next_deadline(&self) -> Option<Instant> {
        self.machine.next_deadline()
    }

    fn check(&self) {
        self.machine.check();
    }
}

/// Asks for more time to start for as long as it lives: a long journal on a slow disk takes minutes
/// to read again.
pub struct MoreTime {
    end: Option<Sender<()>>,
    thread: Option<JoinHandle<()>>,
}

impl MoreTime {
    pub fn to(what: &'static str) -> MoreTime {
        let (end, ended) = channel();
        let ask = move || {
            loop {
                let more = NotifyState::ExtendTimeoutUsec(MORE_TIME.as_micros() as u32);
                notify(&[more, NotifyState::Status(what)]);
                if ended.recv_timeout(ASK_EVERY) != Err(RecvTimeoutError::Timeout) {
                    return;
                }
            }
        };
        // Without the thread there is no more time than the unit gives.
        let thread = std::thread::Builder::new().name("more-time".into()).spawn(ask).ok();
        MoreTime { end: Some(end), thread }
    }
}

impl Drop for MoreTime {
    /// Waits, so that nothing it says comes after what is said next.
    fn drop(&mut self) {
        self.end = None;
        if let Some(thread) = self.thread.take() {
            let _ = thread.join();
        }
    }
}

fn notify(states: &[NotifyState<'_>]) {
    // Whoever listened until the daemon was ready may have stopped.
    if let Err(error) = sd_notify::notify(states)
        && states.iter().any(|state| matches!(state, NotifyState::Ready))
    {
        tracing::warn!("cannot tell the service manager that this daemon is ready: {error}");
    }
}
