//! The queue of the thread that runs the program's callbacks.

use crate::connection::{is_library_thread, lock};
use std::sync::{Arc, Mutex, mpsc};

type Queue = Arc<Mutex<Vec<Box<dyn FnOnce() + Send>>>>;

/// Queues closures for the callback thread, which runs them in order.
#[derive(Clone)]
pub struct Callbacks {
    queue: Queue,
    wakeups: mpsc::Sender<()>,
}

impl Callbacks {
    /// Also returns the thread's work, which ends after the last clone is dropped.
    pub fn new() -> (Callbacks, impl FnOnce() + Send) {
        let (queue, (wakeups, woken)) = (Queue::default(), mpsc::channel());
        (Callbacks { queue: queue.clone(), wakeups }, move || {
            for () in woken.iter().chain([()]) {
                let batch = std::mem::take(&mut *lock(&queue));
                batch.into_iter().for_each(|callback| callback());
            }
        })
    }

    pub fn run(&self, callback: impl FnOnce() + Send + 'static) {
        let mut queue = lock(&self.queue);
        queue.push(Box::new(callback));
        if queue.len() > 1 {
            return;
        }
        drop(queue);
        let wakeup = Wakeup(self.wakeups.clone());
        // The tasks that are ready run first, so the replies of one turn share a wake-up.
        if let Ok(runtime) = tokio::runtime::Handle::try_current() {
            runtime.spawn(async move { drop(wakeup) });
        }
    }

    /// Waits for the callbacks that are queued, unless the caller is one.
    pub fn flush(&self) {
        if !is_library_thread() {
            let (done, wait) = mpsc::channel::<()>();
            self.run(move || drop(done));
            let _ = wait.recv();
        }
    }
}

/// Wakes the thread when it is dropped, also by a runtime that shuts down.
struct Wakeup(mpsc::Sender<()>);

impl Drop for Wakeup {
    fn drop(&mut self) {
        let _ = self.0.send(());
    }
}
