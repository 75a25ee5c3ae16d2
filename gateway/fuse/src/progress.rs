//! Whether a thread has applied the reply to its request, according to `/proc`.
//!
//! A reply makes its thread runnable. Until it has applied the reply, it can also sleep
//! uninterruptibly, for memory or for a page. Any other state shows that it has continued. Elapsed
//! time proves nothing.
//!
//! The serving thread must not read about a running caller itself. `stat` waits for the caller's
//! `execve`, which may be closing a file of this mount. And if the caller exits meanwhile, even the
//! reader of `status` is left to unmap its files, and waits for their write-back.

use rustix::io::Errno;
use rustix::process::{Pid, getpriority_process};
use std::cell::Cell;
use std::sync::mpsc::{Receiver, Sender, channel};
use std::time::Duration;
use std::{fs, thread};

/// A reader that takes longer is replaced, and exits when it can.
const READ_TIME_MAX: Duration = Duration::from_millis(100);

thread_local! {
    static READER: Cell<Option<Reader>> = const { Cell::new(None) };
}

/// A thread that reads the states of others.
struct Reader {
    threads: Sender<u32>,
    states: Receiver<Option<char>>,
}

impl Reader {
    fn start(read: impl Fn(u32) -> Option<char> + Send + 'static) -> Option<Reader> {
        let ((threads, requests), (replies, states)) = (channel(), channel());
        let run = move || requests.iter().try_for_each(|thread| replies.send(read(thread)));
        thread::Builder::new().name("fuse-progress".into()).spawn(run).ok()?;
        Some(Reader { threads, states })
    }

    /// `None` if the state is unknown, as under `hidepid`.
    fn state_of(thread: u32) -> Option<char> {
        let reader = READER.take().or_else(|| Reader::start(state))?;
        reader.threads.send(thread).ok()?;
        let state = reader.states.recv_timeout(READ_TIME_MAX).ok()?;
        READER.set(Some(reader));
        state
    }
}

/// Whether a [thread](crate::protocol::Caller::pid) is known to have applied the replies that were
/// sent to it.
pub fn has_continued(thread: u32) -> bool {
    let id = i32::try_from(thread).ok().and_then(Pid::from_raw);
    let has_exited = getpriority_process(id) == Err(Errno::SRCH);
    has_exited || matches!(Reader::state_of(thread), Some('S' | 'T' | 't' | 'Z' | 'X'))
}

fn state(thread: u32) -> Option<char> {
    let status = fs::read(format!("/proc/{thread}/task/{thread}/status")).ok()?;
    String::from_utf8_lossy(&status).split_once("\nState:\t")?.1.chars().next()
}

/// The calling thread's number in `/proc`.
pub(crate) fn own_thread() -> Option<u32> {
    fs::read_link("/proc/thread-self").ok()?.file_name()?.to_str()?.parse().ok()
}

/// Whether a thread of this process is in an uninterruptible sleep.
pub(crate) fn is_blocked(thread: u32) -> bool {
    state(thread) == Some('D')
}

/// Whether `/proc` belongs to this process's PID namespace.
pub(crate) fn is_observable() -> bool {
    let own = std::process::id().to_string();
    fs::read_link("/proc/self").is_ok_and(|link| link.to_str() == Some(&own))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_runnable_blocked_or_hidden_thread_has_not_continued() {
        for state in [Some('R'), Some('D'), None] {
            READER.set(Reader::start(move |_| state));
            assert!(!has_continued(std::process::id()), "{state:?}");
        }
        assert!(has_continued(i32::MAX as u32));
        assert_eq!(state(own_thread().unwrap()), Some('R'));
    }

    #[test]
    fn a_reader_that_waits_for_the_serving_thread_is_abandoned() {
        let (_reply, write_back) = channel();
        READER.set(Reader::start(move |_| write_back.recv().ok()));
        assert!(!has_continued(std::process::id()));
        assert!(READER.take().is_none());
    }
}
