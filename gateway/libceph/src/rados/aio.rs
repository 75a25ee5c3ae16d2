//! `rados_completion_t`. A write is durable when it is complete, so "safe" means the same.

use crate::completion::{Completion, Promise, Stage};
use crate::connection::{Connection, is_library_thread, lock};
use crate::pointers::{Argument, Handle, Ptr};
use nacre_ceph::Result;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::sync::{Arc, Mutex};

pub type Aio = Handle<ObjectCompletion>;
type Callback = Option<extern "C" fn(Aio, Argument)>;

/// A completion that also reports the object's version.
pub struct ObjectCompletion {
    argument: Argument,
    callbacks: [Callback; 2],
    complete: Arc<Completion>,
    called_back: Arc<Completion>,
    pub version: Arc<AtomicU64>,
}

impl ObjectCompletion {
    /// See [`Completion::promise`].
    pub fn promise(self: Arc<Self>, connection: &Connection) -> Result<Promise> {
        let queue = connection.callbacks()?.clone();
        let mut promise = self.complete.clone().promise(connection)?;
        if self.callbacks.iter().any(Option::is_some) {
            let called_back = Mutex::new(Some(self.called_back.clone().promise(connection)?));
            promise.announce = Some(Arc::new(move |_| {
                let (this, called_back) = (self.clone(), lock(&called_back).take());
                queue.run(move || {
                    for callback in this.callbacks.iter().flatten() {
                        callback(Handle::lend(&this), this.argument);
                    }
                    drop(called_back);
                });
            }));
        }
        Ok(promise)
    }
}

export!(
    fn rados_aio_create_completion(
        argument: Argument,
        on_complete: Callback,
        on_safe: Callback,
        result: Ptr<Aio>,
    ) -> i32 {
        let event = || Arc::new(Completion::new(Argument::NULL, [None; 2]));
        let (callbacks, complete, version) = ([on_complete, on_safe], event(), Arc::default());
        let called_back =
            if on_complete.or(on_safe).is_some() { event() } else { complete.clone() };
        let completion = ObjectCompletion { argument, callbacks, complete, called_back, version };
        result.required()?.set(Handle::new(completion))
    }

    fn rados_aio_create_completion2(
        argument: Argument,
        callback: Callback,
        result: Ptr<Aio>,
    ) -> i32 {
        Ok(rados_aio_create_completion(argument, callback, None, result))
    }

    fn rados_aio_release(aio: Aio) {
        aio.release()
    }

    fn rados_aio_wait_for_complete(aio: Aio) -> i32 {
        aio.get()?.complete.wait(Stage::Complete);
        Ok(0)
    }

    // A callback does not wait for others, which are queued behind it.
    fn rados_aio_wait_for_complete_and_cb(aio: Aio) -> i32 {
        let aio = aio.get()?;
        let event = if is_library_thread() { &aio.complete } else { &aio.called_back };
        event.wait(Stage::Complete);
        Ok(0)
    }

    fn rados_aio_is_complete(aio: Aio) -> i32 {
        Ok((aio.get()?.complete.state().stage != Stage::Pending).into())
    }

    fn rados_aio_is_complete_and_cb(aio: Aio) -> i32 {
        Ok((aio.get()?.called_back.state().stage != Stage::Pending).into())
    }

    fn rados_aio_wait_for_safe(aio: Aio) -> i32 {
        Ok(rados_aio_wait_for_complete(aio))
    }

    fn rados_aio_wait_for_safe_and_cb(aio: Aio) -> i32 {
        Ok(rados_aio_wait_for_complete_and_cb(aio))
    }

    fn rados_aio_is_safe(aio: Aio) -> i32 {
        Ok(rados_aio_is_complete(aio))
    }

    fn rados_aio_is_safe_and_cb(aio: Aio) -> i32 {
        Ok(rados_aio_is_complete_and_cb(aio))
    }

    fn rados_aio_get_return_value(aio: Aio) -> i32 {
        Ok(aio.get()?.complete.state().result as i32)
    }

    fn rados_aio_get_version(aio: Aio) -> u64 {
        Ok(aio.get()?.version.load(Relaxed))
    }
);
