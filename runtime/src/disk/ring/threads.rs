//! Carries out the ring's system calls on threads, where io_uring is not available.
//!
//! The calls are the ones that io_uring would make, and their results have the same form, so
//! ordering and durability are those of the ring.
#![allow(unsafe_code)]

use super::operation::Call;
use std::fs::File;
use std::io;
use std::os::fd::{AsRawFd as _, OwnedFd};
use std::sync::{Arc, Mutex, PoisonError, mpsc};
use std::thread::JoinHandle;
use std::time::Duration;

/// Calls that run at a time. Further ones wait in order.
const THREADS: usize = 32;
const STACK_BYTES: usize = 256 << 10;

/// The index of an operation, and the result of its call: a count, or a negative errno.
pub(super) type Completion = (usize, i32);

pub(super) struct Threads {
    /// `None` once the threads are told to end.
    calls: Option<mpsc::Sender<(usize, Call)>>,
    completions: mpsc::Receiver<Completion>,
    workers: Vec<JoinHandle<()>>,
}

impl Threads {
    /// `wake` is an eventfd that is signalled at each completion.
    pub(super) fn start(file: File, wake: OwnedFd) -> io::Result<Threads> {
        let (calls, queue) = mpsc::channel::<(usize, Call)>();
        let (report, completions) = mpsc::channel();
        let shared = Arc::new((Mutex::new(queue), file, wake));
        let worker = |_| {
            let (shared, report) = (shared.clone(), report.clone());
            let work = move || {
                let (queue, file, wake) = &*shared;
                let next = || queue.lock().unwrap_or_else(PoisonError::into_inner).recv();
                while let Ok((index, call)) = next() {
                    if report.send((index, perform(file, &call))).is_err() {
                        return;
                    }
                    // Fails only if the counter is full, and then the reactor wakes anyway.
                    let _ = rustix::io::write(wake, &1_u64.to_ne_bytes());
                }
            };
            std::thread::Builder::new().name("disk".into()).stack_size(STACK_BYTES).spawn(work)
        };
        let workers = (0..THREADS).map(worker).collect::<io::Result<_>>()?;
        Ok(Threads { calls: Some(calls), completions, workers })
    }

    /// # Safety
    ///
    /// The call's memory must stay valid and untouched until its completion has been taken.
    pub(super) unsafe fn push(&self, index: usize, call: Call) {
        let sent = self.calls.as_ref().is_some_and(|calls| calls.send((index, call)).is_ok());
        assert!(sent, "the threads last as long as the ring");
    }

    pub(super) fn take(&self) -> Option<Completion> {
        self.completions.try_recv().ok()
    }

    pub(super) fn wait(&self, timeout: Duration) -> Option<Completion> {
        self.completions.recv_timeout(timeout).ok()
    }

    /// Ends the threads, which closes their file. Call it when nothing is in flight.
    pub(super) fn join(&mut self) {
        self.calls = None;
        for worker in self.workers.drain(..) {
            let _ = worker.join();
        }
    }
}

fn perform(file: &File, call: &Call) -> i32 {
    let fd = file.as_raw_fd();
    // SAFETY: whoever pushed the call keeps its memory valid until the result is reported.
    let result = unsafe {
        match *call {
            Call::Sync => libc::fdatasync(fd) as isize,
            Call::Read { start, length, at } => libc::pread(fd, start.cast(), length, at as i64),
            Call::Write { start, length, at, flags } => {
                let one = libc::iovec { iov_base: start.cast_mut().cast(), iov_len: length };
                libc::pwritev2(fd, &raw const one, 1, at as i64, flags)
            }
            Call::Writev { iovecs, count, at, flags } => {
                libc::pwritev2(fd, iovecs, count as i32, at as i64, flags)
            }
        }
    };
    match result {
        ..0 => -io::Error::last_os_error().raw_os_error().unwrap_or(libc::EIO),
        // One call moves at most 64 MiB.
        count => count as i32,
    }
}
