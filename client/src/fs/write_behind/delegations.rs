//! Requesting directories for write-behind, and releasing those that are idle.

use crate::fs::Mount;
use crate::fs::layout::{is_directory, is_live};
use crate::fs::work::{WORK_AT_ONCE, Work};
use futures_util::future::select;
use nacre_types::Instant;
use nacre_wire::messages::{FsHold, FsLook, FsOp};
use std::collections::BTreeMap;
use std::future::poll_fn;
use std::pin::pin;
use std::rc::Rc;
use std::task::Poll;
use std::time::Duration;

/// Directories that are delegated or were just refused. In further ones, changes are not queued.
const DIRECTORIES_MAX: usize = 1024;
/// A delegation that was not used for this long is released, and a refused one requested again.
const IDLE_MAX: Duration = Duration::from_secs(2);
/// How long a change waits for conflicting requests. If it did not wait at all, concurrent
/// programs would keep each other's changes out of the queue.
const CONFLICT_WAIT_MAX: Duration = Duration::from_millis(2);

/// When each directory was last used or requested.
#[derive(Default)]
pub(super) struct Delegations(BTreeMap<u64, Instant>);

impl Delegations {
    pub(super) fn used(&mut self, dir: u64, now: Instant) {
        self.0.insert(dir, now);
    }

    pub(super) fn has_room(&self) -> bool {
        self.0.len() < DIRECTORIES_MAX
    }
}

impl Mount {
    /// Tries to get a directory ready for a queued change of its names.
    pub(super) async fn prepare_directory(self: &Rc<Mount>, dir: u64, creates: bool) {
        let hold = || {
            let nodes = self.nodes.borrow();
            let node = nodes.get(dir).filter(|node| !node.recalled && !node.is_leaving())?;
            (is_live(dir) && is_directory(&node.inode) && node.inode.xattrs == 0)
                .then_some(node.hold)
        };
        if hold() == Some(FsHold::Shared) && self.begin_request(dir) {
            // After a refusal, the change goes to the server, which reports any real error.
            let _ = self.ask(FsOp::Delegate(FsLook { ino: dir })).await;
        }
        if hold() == Some(FsHold::Exclusive) && self.has_conflict(&[dir], creates) {
            let answered = poll_fn(|cx| {
                if !self.has_conflict(&[dir], creates) {
                    return Poll::Ready(());
                }
                self.write_behind.borrow_mut().waiters.push(cx.waker().clone());
                Poll::Pending
            });
            select(pin!(answered), pin!(self.cluster.sleep(CONFLICT_WAIT_MAX))).await;
        }
    }

    fn begin_request(&self, dir: u64) -> bool {
        let delegations = &mut self.write_behind.borrow_mut().delegations;
        let is_due = delegations.has_room() && !delegations.0.contains_key(&dir);
        if is_due {
            delegations.used(dir, self.cluster.now());
        }
        is_due
    }

    /// If this client fails, others must wait for its eviction to read a delegated directory.
    pub(in crate::fs) fn release_idle_delegations(&self) {
        let (nodes, now, mut released) = (self.nodes.borrow(), self.cluster.now(), 0);
        self.write_behind.borrow_mut().delegations.0.retain(|&ino, used| {
            let is_idle = now.since(*used) >= IDLE_MAX;
            let held = nodes.get(ino).filter(|dir| dir.hold == FsHold::Exclusive);
            if is_idle && held.is_some_and(|dir| !dir.recalled) && released < 4 * WORK_AT_ONCE {
                released += 1;
                self.start(Work::GiveBack { ino, to: FsHold::Shared, grant: 0 });
            }
            !is_idle || held.is_some()
        });
    }
}
