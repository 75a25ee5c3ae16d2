//! The result of an asynchronous call, for librados and librbd.
//!
//! The call holds a reference of its own, so the program may release a completion at any time, also
//! in its callback.

use crate::boundary::explain;
use crate::connection::{Callbacks, Connection, is_library_thread, lock};
use crate::pointers::{Argument, Handle};
use nacre_ceph::Result;
use std::sync::{Arc, Condvar, Mutex, PoisonError};

pub type Callback = Option<extern "C" fn(Handle<Completion>, Argument)>;
/// Runs after the callbacks.
pub type Announce = Arc<dyn Fn(&Arc<Completion>) + Send + Sync>;

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Default)]
pub enum Stage {
    #[default]
    Pending,
    Complete,
    /// Its callbacks have returned as well.
    CalledBack,
}

#[derive(Clone, Copy, Default)]
pub struct State {
    pub stage: Stage,
    pub result: i64,
    is_awaited: bool,
}

pub struct Completion {
    pub argument: Argument,
    callbacks: [Callback; 2],
    state: Mutex<State>,
    changed: Condvar,
}

impl Completion {
    pub fn new(argument: Argument, callbacks: [Callback; 2]) -> Completion {
        Completion { argument, callbacks, state: Mutex::default(), changed: Condvar::new() }
    }

    pub fn state(&self) -> State {
        *lock(&self.state)
    }

    /// Returns the result. A callback does not wait for others, which are queued behind it.
    pub fn wait(&self, stage: Stage) -> i64 {
        let stage = if is_library_thread() { Stage::Complete } else { stage };
        let mut state = lock(&self.state);
        state.is_awaited = true;
        let state = self.changed.wait_while(state, |state| state.stage < stage);
        state.unwrap_or_else(PoisonError::into_inner).result
    }

    fn advance(&self, stage: Stage, result: i64) {
        let mut state = lock(&self.state);
        (state.stage, state.result) = (stage, result);
        if state.is_awaited {
            drop(state);
            self.changed.notify_all();
        }
    }

    /// Call it once nothing can refuse the call any more.
    pub fn promise(self: Arc<Completion>, connection: &Connection) -> Result<Promise> {
        let callbacks = connection.callbacks()?.clone();
        lock(&self.state).stage = Stage::Pending;
        Ok(Promise { completion: self, callbacks, result: -i64::from(libc::EIO), announce: None })
    }
}

/// Completes a completion exactly once. If it is dropped, as in a panic, the result is `EIO`.
pub struct Promise {
    completion: Arc<Completion>,
    callbacks: Callbacks,
    result: i64,
    pub announce: Option<Announce>,
}

impl Promise {
    pub fn finish(mut self, result: Result<i64>) {
        self.result = result.unwrap_or_else(|error| {
            explain("a request failed", &error);
            -i64::from(error.errno)
        });
    }
}

impl Drop for Promise {
    fn drop(&mut self) {
        let (completion, result, announce) =
            (self.completion.clone(), self.result, self.announce.take());
        let call_back = move || {
            for callback in completion.callbacks.iter().flatten() {
                callback(Handle::lend(&completion), completion.argument);
            }
            completion.advance(Stage::CalledBack, result);
            announce.inspect(|announce| announce(&completion));
        };
        if self.completion.callbacks.iter().all(Option::is_none) {
            return call_back();
        }
        self.completion.advance(Stage::Complete, result);
        self.callbacks.run(call_back);
    }
}
