//! Long calls, which report their progress on the caller's thread.

use crate::connection::{Connection, Session};
use crate::pointers::Argument;
use futures_util::future::{AbortHandle, Abortable};
use nacre_ceph::Result;
use std::cell::Cell;
use std::rc::Rc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::sync::{Arc, mpsc};

const STEPS: u64 = 1000;

pub type Reporter = Option<extern "C" fn(u64, u64, Argument) -> i32>;
/// Receives the completed fraction.
pub type Report = Box<dyn Fn(f64)>;

/// A negative result of the callback cancels the call, and becomes its result.
pub struct Progress {
    callback: Reporter,
    argument: Argument,
    is_interruptible: bool,
    is_canceled: Arc<AtomicBool>,
}

enum Event {
    Reached(u64),
    Done(Result<()>),
}

impl Progress {
    pub fn new(callback: Reporter, argument: Argument) -> Progress {
        Progress { callback, argument, is_interruptible: true, is_canceled: Arc::default() }
    }

    /// For a call that changes what an open image holds. It is never dropped, because its requests
    /// could then overtake later writes. After the first report, only the call itself can stop.
    pub fn uninterruptible(self) -> Progress {
        Progress { is_interruptible: false, ..self }
    }

    /// Returns a test of whether the callback has asked to cancel the call.
    pub fn cancellation(&self) -> impl Fn() -> bool + Send + use<> {
        let is_canceled = self.is_canceled.clone();
        move || is_canceled.load(Relaxed)
    }

    fn report(&self, step: u64) -> Result<()> {
        match self.callback.map(|callback| callback(step, STEPS, self.argument)) {
            Some(code) if code < 0 => Err(code.saturating_neg().into()),
            _ => Ok(()),
        }
    }

    pub fn run(
        self,
        connection: &Connection,
        work: impl AsyncFnOnce(Rc<Session>, Report) -> Result<()> + Send + 'static,
    ) -> Result<i32> {
        self.report(0)?;
        let ((events, received), (abort, registration)) =
            (mpsc::channel(), AbortHandle::new_pair());
        connection.spawn(async move |session| {
            let (steps, last) = (events.clone(), Cell::new(0));
            let report = Box::new(move |fraction: f64| {
                let step = (fraction * STEPS as f64) as u64;
                if last.replace(step) != step {
                    let _ = steps.send(Event::Reached(step));
                }
            });
            if let Ok(result) = Abortable::new(work(session, report), registration).await {
                let _ = events.send(Event::Done(result));
            }
        })?;
        self.wait(&received, &abort)
    }

    fn wait(self, events: &mpsc::Receiver<Event>, abort: &AbortHandle) -> Result<i32> {
        let mut canceled = None;
        for event in events {
            match event {
                Event::Done(Err(error)) if error.errno == libc::ECANCELED => {
                    return Err(canceled.unwrap_or(error));
                }
                Event::Done(result) => return result.map(|()| 0),
                Event::Reached(_) if canceled.is_some() => {}
                Event::Reached(step) => {
                    canceled = self.report(step).err();
                    self.is_canceled.store(canceled.is_some(), Relaxed);
                    if canceled.is_some() && self.is_interruptible {
                        abort.abort();
                    }
                }
            }
        }
        Err(canceled.unwrap_or(libc::EIO.into()))
    }
}
