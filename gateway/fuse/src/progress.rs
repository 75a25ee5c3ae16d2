//! Whether a thread has applied the reply to its request, according to `/proc`.
//!
//! A reply makes its thread runnable. The thread has applied it once it sleeps again, has exited,
//! or has used more CPU time than applying takes. Elapsed time proves nothing.
//!
//! The serving thread must not read a caller's `stat`. That waits for a lock which `execve` holds
//! while it closes files, and closing a file of this mount waits for the serving thread.

use rustix::io::Errno;
use std::thread::{Builder, JoinHandle};
use std::{fs, io};

/// In ticks of 10 ms. One tick may be a rounding step.
const USER_TICKS_MIN: u64 = 2;
/// For threads that never leave the kernel.
const SYSTEM_TICKS_MIN: u64 = 100;

#[derive(Clone, Copy)]
struct Sample {
    state: char,
    user_ticks: u64,
    system_ticks: u64,
}

impl Sample {
    fn read(thread: u32) -> io::Result<Sample> {
        // `/proc/ID/stat` has the times of the whole process.
        let stat = fs::read(format!("/proc/{thread}/task/{thread}/stat"))?;
        Sample::parse(&String::from_utf8_lossy(&stat)).ok_or(io::ErrorKind::InvalidData.into())
    }

    fn parse(stat: &str) -> Option<Sample> {
        let mut fields = stat.rsplit_once(") ")?.1.split(' ');
        Some(Sample {
            state: fields.next()?.parse().ok()?,
            user_ticks: fields.nth(10)?.parse().ok()?,
            system_ticks: fields.next()?.parse().ok()?,
        })
    }
}

/// Watches the [thread](crate::protocol::Caller::pid) of one reply.
pub struct Progress {
    thread: u32,
    first: Option<Sample>,
    /// Reads the next sample.
    sampler: Option<JoinHandle<io::Result<Sample>>>,
}

impl Progress {
    /// Reads nothing yet.
    pub fn of(thread: u32) -> Progress {
        Progress { thread, first: None, sampler: None }
    }

    /// Whether the thread has applied the reply, which must have been sent. A thread that never
    /// sleeps takes more than one call.
    pub fn has_continued(&mut self) -> bool {
        match is_runnable(self.thread) {
            Ok(false) => true,
            Ok(true) => self.next_sample().is_some_and(|sample| self.is_shown_by(sample)),
            // It has exited, or `hidepid` hides it for good.
            Err(error) => matches!(
                Errno::from_io_error(&error),
                Some(Errno::NOENT | Errno::SRCH | Errno::PERM | Errno::ACCESS)
            ),
        }
    }

    /// Returns the sample that an earlier call requested, if it is ready, and requests another.
    fn next_sample(&mut self) -> Option<Sample> {
        let finished = self.sampler.take_if(|sampler| sampler.is_finished());
        if self.sampler.is_none() {
            let (thread, builder) = (self.thread, Builder::new().name("fuse-progress".into()));
            // After a failure, the next call tries again.
            self.sampler = builder.spawn(move || Sample::read(thread)).ok();
        }
        finished?.join().ok()?.ok()
    }

    fn is_shown_by(&mut self, now: Sample) -> bool {
        let first = self.first.get_or_insert(now);
        now.state != 'R'
            || now.user_ticks >= first.user_ticks + USER_TICKS_MIN
            || now.system_ticks >= first.system_ticks + SYSTEM_TICKS_MIN
    }
}

/// Unlike `stat`, `status` does not wait for an `execve`.
fn is_runnable(thread: u32) -> io::Result<bool> {
    let status = fs::read(format!("/proc/{thread}/task/{thread}/status"))?;
    let status = String::from_utf8_lossy(&status);
    let (_, state) = status.split_once("\nState:\t").ok_or(io::ErrorKind::InvalidData)?;
    Ok(state.starts_with('R'))
}

/// The calling thread's number in `/proc`.
pub(crate) fn own_thread() -> Option<u32> {
    fs::read_link("/proc/thread-self").ok()?.file_name()?.to_str()?.parse().ok()
}

/// Whether a thread of this process is in an uninterruptible sleep.
pub(crate) fn is_blocked(thread: u32) -> bool {
    Sample::read(thread).is_ok_and(|sample| sample.state == 'D')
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
    fn a_runnable_thread_must_use_cpu_time() {
        let mut progress = Progress::of(7);
        for (state, user, system, expected) in [
            ('R', 50, 50, false),
            ('R', 51, 149, false),
            ('R', 52, 50, true),
            ('R', 50, 150, true),
            ('S', 50, 50, true),
        ] {
            let stat = format!("7 (a) S (b) {state} 1 7 7 0 -1 0 9 9 9 9 {user} {system} 0 0");
            assert_eq!(progress.is_shown_by(Sample::parse(&stat).unwrap()), expected, "{stat}");
        }
    }

    #[test]
    fn a_running_thread_is_awaited_and_a_missing_one_is_not() {
        assert!(!Progress::of(own_thread().unwrap()).has_continued());
        assert!(Progress::of(u32::MAX).has_continued());
    }
}
