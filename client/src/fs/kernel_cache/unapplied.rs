//! Replies with a timeout that the kernel may not have applied yet.
//!
//! The calling thread applies a reply, and only then starts its timeout. That thread can stall for
//! any time. So a reply counts as unapplied until its thread is known to have continued, also
//! across sessions and takeovers.

use super::{HANDOFF_TIME_MAX, KernelCache, Name};
use crate::fs::handoff::{NameRow, UnappliedRow};
use crate::fs::{FileSystem, Mount};
use nacre_types::Instant;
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
    /// The names that may get the timeout. The kernel can move its entry meanwhile.
    pub(super) names: Vec<Name>,
    pub(super) timeout: Duration,
    pub(super) made: Instant,
    /// A check has not shown that the thread has continued.
    pub(super) was_pending: bool,
    /// Its capability is released, so its names are [suspect](super::suspects).
    pub(super) is_released: bool,
}

impl Unapplied {
    fn to_row(&self) -> UnappliedRow {
        let (Subject::Attributes(ino) | Subject::Name(ino)) = self.subject;
        let row = |name: &Name| NameRow { parent: name.parent, name: name.name.to_vec() };
        let is_name = matches!(self.subject, Subject::Name(_));
        UnappliedRow { ino, is_name, names: self.names.iter().map(row).collect() }
    }
}

impl KernelCache {
    pub(super) fn is_unapplied(&self, subject: Subject) -> bool {
        self.unapplied.values().any(|reply| reply.subject == subject)
    }

    /// Adds a reply of the previous process.
    pub(in crate::fs) fn restore_unapplied(&mut self, thread: u32, row: &UnappliedRow) {
        let name = |name: &NameRow| Name::new(row.ino, name.parent, &name.name);
        let reply = Unapplied {
            subject: if row.is_name {
                Subject::Name(row.ino)
            } else {
                Subject::Attributes(row.ino)
            },
            names: row.names.iter().map(name).collect(),
            timeout: HANDOFF_TIME_MAX,
            made: Instant::ZERO,
            was_pending: true,
            is_released: true,
        };
        self.unapplied.insert(thread, reply);
    }

    /// Makes the kernel ignore the attributes that an earlier session or process has left unapplied.
    pub(super) fn cancel_inherited_attributes(&self) {
        let Some(cache) = &self.cache else { return };
        for (&thread, reply) in &self.unapplied {
            if let Subject::Attributes(ino) = reply.subject
                && !cache.has_continued(thread)
            {
                cache.invalidate_attributes(&[ino]);
            }
        }
    }
}

impl FileSystem {
    /// Notes that a thread has applied all replies to its earlier requests.
    pub fn thread_continued(&self, thread: u32) {
        self.mount.applied(thread);
    }

    /// Takes over the unapplied replies of a lost session with the same cache. Call this before the
    /// first call is served.
    pub fn inherit_replies(&self, lost: &FileSystem) {
        let (mut old, mut new) = (lost.mount.kernel.borrow_mut(), self.mount.kernel.borrow_mut());
        // Each session has its own clock.
        let (old_now, now) = (lost.mount.cluster.now(), self.mount.cluster.now());
        for (name, until) in std::mem::take(&mut old.suspects) {
            new.suspects.insert(name, now + until.max(old_now).since(old_now));
        }
        for (thread, reply) in std::mem::take(&mut old.unapplied) {
            self.mount.save_reply(thread, &reply);
            new.unapplied.insert(thread, Unapplied { made: now, is_released: true, ..reply });
        }
        new.cancel_inherited_attributes();
        self.mount.save_kernel_cache(new.is_in_use());
    }
}

impl Mount {
    pub(super) fn save_reply(&self, thread: u32, reply: &Unapplied) {
        self.save_unapplied(thread, || Some(reply.to_row()));
    }

    /// Checks the threads of the chosen replies.
    pub(super) fn poll_unapplied(&self, is_chosen: impl Fn(&Unapplied) -> bool) {
        let Some(cache) = self.kernel.borrow().cache.clone() else { return };
        let mut continued = Vec::new();
        for (&thread, reply) in &mut self.kernel.borrow_mut().unapplied {
            if is_chosen(reply) {
                match cache.has_continued(thread) {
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
        self.save_unapplied(thread, || None);
        let until = self.cluster.now() + reply.timeout + ROUNDING_MAX;
        // Otherwise it is this process that was stopped. An invalidation would make the kernel
        // ignore the new attributes that it has requested since.
        if let Subject::Attributes(ino) = reply.subject
            && (reply.was_pending || self.has_lease())
        {
            kernel.attributes.entry(ino).and_modify(|old| *old = until.max(*old));
        }
        for name in reply.names {
            if reply.is_released {
                kernel.add_suspect(name, until);
            } else if kernel.names.get(&name).is_some_and(|cached| cached.until < until) {
                kernel.add_name(name, until);
            }
        }
    }
}
