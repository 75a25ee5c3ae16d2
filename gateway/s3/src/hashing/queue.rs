//! Collects the batches of a worker's concurrent uploads, because one pass of MD5 over several costs
//! about as much as over one. No timer is involved: a pass starts when its lanes are full, or as soon
//! as one of its results is needed.

use super::Batch;
use crate::digest::Digests;
use nacre_md5::LANES;
use std::cell::RefCell;
use std::rc::Rc;
use std::sync::LazyLock;
use tokio::sync::{Semaphore, oneshot};

/// With fewer uploads on a worker, latency matters more than CPU time, and no batch waits.
const BUSY_UPLOADS: usize = 3;

/// One for each pass that this process may run at once.
static THREADS: LazyLock<Semaphore> =
    LazyLock::new(|| Semaphore::new(std::thread::available_parallelism().map_or(1, usize::from)));

thread_local! {
    static QUEUE: Queue = Queue::default();
}

struct Work {
    digests: Digests,
    batch: Batch,
    result: oneshot::Sender<Digests>,
}

#[derive(Default)]
struct State {
    waiting: Vec<Work>,
    /// The number of the pass that will take them.
    next_pass: u64,
}

/// One upload's handle on its worker's queue.
#[derive(Default)]
pub struct Queue(Rc<RefCell<State>>);

/// A batch that waits or is being hashed.
pub struct Job {
    pass: u64,
    pub result: oneshot::Receiver<Digests>,
}

impl Queue {
    /// Counts an upload on this thread, until the handle is dropped.
    pub fn join() -> Queue {
        QUEUE.with(|queue| Queue(queue.0.clone()))
    }

    pub fn is_busy(&self) -> bool {
        // One reference is the thread's.
        Rc::strong_count(&self.0) > BUSY_UPLOADS
    }

    pub(super) fn submit(&self, digests: Digests, batch: Batch) -> Job {
        let (sender, result) = oneshot::channel();
        let job = Job { pass: self.0.borrow().next_pass, result };
        self.0.borrow_mut().waiting.push(Work { digests, batch, result: sender });
        if self.0.borrow().waiting.len() == LANES || !self.is_busy() {
            self.start(&job);
        }
        job
    }

    pub fn is_waiting(&self, job: &Job) -> bool {
        self.0.borrow().next_pass == job.pass
    }

    /// Starts the job's pass, unless it has started.
    pub fn start(&self, job: &Job) {
        if !self.is_waiting(job) {
            return;
        }
        let pass = self.0.replace(State { waiting: Vec::new(), next_pass: job.pass + 1 }).waiting;
        match THREADS.try_acquire() {
            Ok(thread) => drop(tokio::task::spawn_blocking(move || {
                hash(pass);
                drop(thread);
            })),
            Err(_) => hash(pass),
        }
    }

    /// Releases the job's memory, if it still waits.
    pub fn cancel(&self, job: Job) {
        drop(job);
        self.0.borrow_mut().waiting.retain(|work| !work.result.is_closed());
    }
}

fn hash(mut pass: Vec<Work>) {
    Digests::update_all(pass.iter_mut().map(|work| (&mut work.digests, &work.batch.bytes[..])));
    for Work { digests, batch, result } in pass {
        drop(batch);
        // The upload may have been cancelled.
        let _ = result.send(digests);
    }
}
