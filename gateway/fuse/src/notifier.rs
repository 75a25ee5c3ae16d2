//! What a file system tells the kernel unasked.
//!
//! The kernel does what it is told before it returns: it waits for pages that a `read` is about to
//! fill, writes mapped pages back, waits for whoever changes a directory. So that happens in
//! threads of its own, as many as there is to wait for.

use crate::protocol::notification;
use rustix::event::{PollFd, PollFlags, Timespec, poll};
use rustix::io::Errno;
use std::collections::VecDeque;
use std::io;
use std::os::fd::{AsFd as _, BorrowedFd};
use std::panic::RefUnwindSafe;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError};
use std::thread;
use tokio::sync::oneshot;

/// Each waits for one notification. Further ones wait until one of them is through.
const THREADS_MAX: usize = 16;
/// They call the kernel and little else.
const STACK_BYTES: usize = 128 << 10;

/// Notifications of all notifiers that are queued or in the kernel.
static OUTSTANDING: AtomicUsize = AtomicUsize::new(0);

pub(crate) fn are_any_outstanding() -> bool {
    OUTSTANDING.load(Ordering::SeqCst) > 0
}

/// Passes on the error of a notification, unless its mount is gone and so caches nothing any more.
///
/// Recent kernels answer `EINVAL` then, as they do to a malformed message. The device shows which
/// of the two it was.
#[doc(hidden)]
pub fn fail_if_mounted(device: BorrowedFd<'_>, error: io::Error) -> io::Result<()> {
    if Errno::from_io_error(&error) != Some(Errno::INVAL) {
        return Err(error);
    }

    let mut polled = [PollFd::new(&device, PollFlags::empty())];
    poll(&mut polled, Some(&Timespec::default()))?;
    if polled[0].revents().contains(PollFlags::ERR) { Ok(()) } else { Err(error) }
}

/// Sends notifications. A clone is another handle to the same threads, which end with the last one.
///
/// It holds the device open: as long as there is a notifier, the mount does not notice that nobody
/// serves it any more. If a process is killed while the kernel waits for a page that it was to
/// fill, it stays until a [`Watchdog`](crate::Watchdog) or a forced unmount aborts the connection,
/// or a successor serves it.
#[derive(Clone)]
pub struct Notifier {
    last: Arc<Last>,
}

/// Ends the threads when it is dropped.
struct Last(Arc<Shared>);

type Writer = Box<dyn Fn(&[u8]) -> io::Result<()> + Send + Sync + RefUnwindSafe>;

struct Shared {
    write: Writer,
    queue: Mutex<Queue>,
    wake: Condvar,
}

#[derive(Default)]
struct Queue {
    messages: VecDeque<(Vec<u8>, oneshot::Sender<io::Result<()>>)>,
    threads: usize,
    idle: usize,
    ended: bool,
}

impl Notifier {
    /// For what is mounted with `device`, whether it is served yet or not.
    pub fn new(device: BorrowedFd<'_>) -> io::Result<Notifier> {
        let device = device.try_clone_to_owned()?;
        Ok(Notifier::with_writer(move |message| {
            let written = rustix::io::write(&device, message).map(drop);
            written.or_else(|error| fail_if_mounted(device.as_fd(), error.into()))
        }))
    }

    /// One whose threads call `write` to pass a message to the device.
    pub fn with_writer(
        write: impl Fn(&[u8]) -> io::Result<()> + Send + Sync + RefUnwindSafe + 'static,
    ) -> Notifier {
        let shared =
            Shared { write: Box::new(write), queue: Mutex::default(), wake: Condvar::new() };
        Notifier { last: Arc::new(Last(Arc::new(shared))) }
    }

    /// Another notifier for the same mount, whose waits do not delay this one's.
    pub(crate) fn with_own_threads(&self) -> Notifier {
        let shared = Arc::clone(&self.last.0);
        Notifier::with_writer(move |message| (shared.write)(message))
    }

    /// The kernel's attributes of `node` are old, and its pages from `offset` on: `length` bytes,
    /// all if that is 0. Resolves when mapped pages that were written to have come back as
    /// `write`s, and none of the range is left, in no mapping either. Until then reads, writes and
    /// new sizes of the node must go on being answered.
    ///
    /// Before Linux 6.16, a [`WriteBackBarrier`](crate::WriteBackBarrier) has to wait for some of
    /// those `write`s afterwards.
    pub async fn inval_inode(&self, node: u64, offset: u64, length: u64) -> io::Result<()> {
        let signed = |number| i64::try_from(number).unwrap_or(i64::MAX);
        self.send(notification::inval_inode(node, signed(offset), signed(length))).await
    }

    /// Only the kernel's attributes of `node` are old. Waits for nothing.
    pub async fn inval_attributes(&self, node: u64) -> io::Result<()> {
        self.send(notification::inval_inode(node, -1, 0)).await
    }

    /// What `name` leads to has to be looked up again. Waits for whoever changes the directory.
    pub async fn inval_entry(&self, parent: u64, name: &[u8]) -> io::Result<()> {
        self.send(notification::inval_entry(parent, name)).await
    }

    /// Copies `data` into the kernel's pages of `node`, and raises its size to their end. Waits for
    /// pages that a `read` is about to fill.
    pub async fn store(&self, node: u64, offset: u64, data: &[u8]) -> io::Result<()> {
        self.send(notification::store(node, offset, data)).await
    }

    pub(crate) async fn send(&self, message: Vec<u8>) -> io::Result<()> {
        let shared = &self.last.0;
        let (sender, receiver) = oneshot::channel();
        {
            let mut queue = shared.lock();
            queue.messages.push_back((message, sender));
            if queue.messages.len() > queue.idle && queue.threads < THREADS_MAX {
                let thread = Arc::clone(shared);
                let started = thread::Builder::new()
                    .name("fuse-notify".into())
                    .stack_size(STACK_BYTES)
                    .spawn(move || thread.run());
                match started {
                    Ok(_) => queue.threads += 1,
                    Err(error) if queue.threads == 0 => {
                        queue.messages.pop_back();
                        return Err(error);
                    }
                    // Those that there are will come to it.
                    Err(_) => {}
                }
            }
            OUTSTANDING.fetch_add(1, Ordering::SeqCst);
            shared.wake.notify_one();
        }
        receiver.await.unwrap_or_else(|_| Err(io::Error::other("the notifier has ended")))
    }
}

impl Shared {
    /// A thread that panics leaves the queue as it is, and whole.
    fn lock(&self) -> MutexGuard<'_, Queue> {
        self.queue.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn run(&self) {
        let mut queue = self.lock();
        loop {
            if let Some((message, sender)) = queue.messages.pop_front() {
                drop(queue);
                let result = self.tell(&message);
                OUTSTANDING.fetch_sub(1, Ordering::SeqCst);
                // Whoever asked may have gone.
                let _ = sender.send(result);
                queue = self.lock();
            } else if queue.ended {
                return;
            } else {
                queue.idle += 1;
                queue = self.wake.wait(queue).unwrap_or_else(PoisonError::into_inner);
                queue.idle -= 1;
            }
        }
    }

    fn tell(&self, message: &[u8]) -> io::Result<()> {
        let Err(error) = (self.write)(message) else { return Ok(()) };
        match Errno::from_io_error(&error) {
            // The kernel does not know the node or name, or there is no mount any more.
            Some(Errno::NOENT | Errno::NODEV | Errno::NOTCONN) => Ok(()),
            _ => Err(error),
        }
    }
}

impl Drop for Last {
    fn drop(&mut self) {
        self.0.lock().ended = true;
        self.0.wake.notify_all();
    }
}
