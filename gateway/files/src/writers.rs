//! Which threads have written through an open file.
//!
//! A process closes its inherited descriptors when it calls exec. If that waited for its parent's
//! data, a program with unwritten data could start no command while the cluster is away, not even
//! the one that brings it back. So `close` writes back unless only other processes have written,
//! whose own `close` does it.

use std::cell::RefCell;
use std::path::Path;

/// With this many writers, every `close` writes back.
const THREADS_MAX: usize = 16;

#[derive(Default)]
pub struct Writers(RefCell<Vec<u32>>);

impl Writers {
    /// `thread` is 0 if the kernel names none.
    pub fn add(&self, thread: u32) {
        let mut threads = self.0.borrow_mut();
        if threads.len() < THREADS_MAX && !threads.contains(&thread) {
            threads.push(thread);
        }
    }

    /// Whether all writers are known to be running in processes other than that of `closer`.
    pub fn are_all_elsewhere(&self, closer: u32) -> bool {
        let threads = self.0.borrow();
        let exists = |path: String| Path::new(&path).exists();
        let is_elsewhere = |thread: &u32| {
            !exists(format!("/proc/{closer}/task/{thread}")) && exists(format!("/proc/{thread}"))
        };
        (1..THREADS_MAX).contains(&threads.len())
            && !threads.contains(&closer)
            && exists(format!("/proc/{closer}/task/{closer}"))
            && threads.iter().all(is_elsewhere)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_live_writers_in_other_processes_excuse_a_close() {
        let excuses = |threads: &[u32]| {
            let writers = Writers::default();
            threads.iter().for_each(|&thread| writers.add(thread));
            writers.are_all_elsewhere(std::process::id())
        };
        let own = std::fs::read_link("/proc/thread-self").unwrap();
        let own: u32 = own.file_name().unwrap().to_str().unwrap().parse().unwrap();
        let parent = std::os::unix::process::parent_id();
        assert!(excuses(&[parent]));
        for threads in [&[][..], &[own], &[parent, own], &[parent, 0], &[u32::MAX]] {
            assert!(!excuses(threads), "{threads:?}");
        }
    }
}
