//! Replies with a timeout that the kernel may not have applied yet.
//!
//! The calling thread applies a reply, and only then starts its timeout. That thread can stall for
//! any time. So a reply counts as unapplied until its thread is known to have continued.

use super::{KernelCache, Name};
use crate::fs::{FileSystem, Mount};
use nacre_types::Instant;
use std::collections::BTreeSet;
use std::time::Duration;

/// The kernel rounds a timeout up by at most two ticks of its clock.
const ROUNDING_MAX: Duration = Duration::from_millis(20);

/// What a reply lets the kernel cache, and under which inode's capability.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Subject {
    Attributes(u64),
    Name(u64),
}

pub(super) struct Unapplied {
    pub(super) subject: Subject,
    pub(super) timeout: Duration,
    /// The end of the timeout, as recorded with the reply.
    pub(super) until: Instant,
    pub(super) has_continued: Box<dyn FnMut() -> bool>,
    /// `has_continued` has returned false.
    pub(super) was_pending: bool,
}

impl KernelCache {
    pub(super) fn is_unapplied(&self, subject: Subject) -> bool {
        self.unapplied.values().any(|reply| reply.subject == subject)
    }

    pub(super) fn unapplied_subjects(&self) -> BTreeSet<Subject> {
        let new_files = self.new_files.keys().map(|&ino| Subject::Attributes(ino));
        self.unapplied.values().map(|reply| reply.subject).chain(new_files).collect()
    }
}

impl FileSystem {
    /// Notes that a thread has applied all replies to its earlier requests.
    pub fn thread_continued(&self, thread: u32) {
        self.mount.applied(thread);
    }
}

impl Mount {
    /// Checks the threads of the chosen replies.
    pub(super) fn poll_unapplied(&self, is_chosen: impl Fn(Subject) -> bool) {
        let mut continued = Vec::new();
        for (&thread, reply) in &mut self.kernel.borrow_mut().unapplied {
            if is_chosen(reply.subject) {
                match (reply.has_continued)() {
                    true => continued.push(thread),
                    false => reply.was_pending = true,
                }
            }
        }
        continued.into_iter().for_each(|thread| self.applied(thread));
    }

    /// Counts the timeout of a thread's reply from now.
    fn applied(&self, thread: u32) {
        let mut kernel = self.kernel.borrow_mut();
        let Some(reply) = kernel.unapplied.remove(&thread) else { return };
        let until = self.cluster.now() + reply.timeout + ROUNDING_MAX;
        if let Subject::Name(ino) = reply.subject
            && kernel.new_files.get(&ino) == Some(&thread)
        {
            kernel.new_files.remove(&ino);
            if let Some(old) = kernel.attributes.get_mut(&ino) {
                *old = until.max(*old);
            } else if let Some(cache) = &kernel.cache {
                // They were revoked before the kernel had them.
                cache.invalidate_attributes(&[ino]);
            }
        }
        match reply.subject {
            _ if until <= reply.until => {}
            // It is this process that was stopped. An invalidation would make the kernel ignore
            // the new attributes that it has requested since.
            Subject::Attributes(_) if !reply.was_pending && !self.has_lease() => {}
            Subject::Attributes(ino) => {
                kernel.attributes.entry(ino).and_modify(|old| *old = until.max(*old));
            }
            // All of them, because a rename may have moved the name.
            Subject::Name(ino) => {
                let names: Vec<Name> = kernel.names_of(ino).map(|one| one.0.clone()).collect();
                names.into_iter().for_each(|name| kernel.add_name(name, until));
            }
        }
    }
}
