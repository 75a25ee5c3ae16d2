//! What a mount saves so that another process can continue its session.
//!
//! The state is mirrored into a [`HandoffStore`] that outlives the process. Each change is
//! committed there before the metadata server, an OSD or a caller can see its effect. To the server,
//! the successor then looks like the same client after a lost connection.

mod calls;
mod files;
mod recover;
mod rows;

pub use recover::{HandoffError, Reopen};
pub(super) use rows::{NameRow, UnappliedRow};

use super::nodes::Node;
use super::session::tells_size;
use super::work::WORK_AT_ONCE;
use super::{FileSystem, Mount};
use bytes::Bytes;
use futures_util::future::join;
use futures_util::{StreamExt as _, stream};
use nacre_wire::Message;
use nacre_wire::messages::{FsAttach, FsHold, FsOp, FsReply, FsSuspend, FsSync, FsTakeOver};
use prost::Message as _;
use rows::{LOCKS, LocksRow, REDOS, SESSION, SessionRow};
use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::ops::Range;
use std::rc::Rc;

/// A table, and two numbers that name a row in it. A mount uses the tables from 16 to 31.
pub type HandoffKey = (u8, u64, u64);

/// Rows that survive the end of this process. They need not survive that of the machine.
pub trait HandoffStore {
    /// Stages a row.
    fn put(&self, key: HandoffKey, value: &[u8]);

    /// Stages the removal of a row.
    fn remove(&self, key: HandoffKey);

    /// Applies all staged changes atomically.
    fn commit(&self);

    /// The committed rows of a table, ordered by key.
    fn rows(&self, table: u8) -> Vec<(HandoffKey, Bytes)>;
}

/// A mount's store, and an index of what it contains.
pub(super) struct Handoff {
    store: Rc<dyn HandoffStore>,
    calls: calls::Calls,
    files: RefCell<BTreeMap<u64, files::SavedFile>>,
    /// File data in the store.
    data_bytes: Cell<usize>,
    /// The numbers of the early replies in the store.
    redos: RefCell<Range<u64>>,
    /// Whether the store has the row [`rows::KERNEL_CACHE`].
    has_kernel_cache: Cell<bool>,
    /// Until a successor has recovered.
    recovery: RefCell<Option<recover::Recovery>>,
}

impl Handoff {
    fn new(store: Rc<dyn HandoffStore>) -> Handoff {
        let (calls, files, data_bytes, redos, has_kernel_cache, recovery) = Default::default();
        Handoff { store, calls, files, data_bytes, redos, has_kernel_cache, recovery }
    }
}

impl FileSystem {
    /// Saves this mount's state from now on, in place of any other session's. Call it once, before
    /// anything is opened or changed.
    pub fn start_handoff(&self, store: Rc<dyn HandoffStore>) {
        for (key, _) in rows::TABLES.flat_map(|table| store.rows(table)) {
            store.remove(key);
        }
        let instances = vec![self.mount.cluster.client_id().number];
        let session = SessionRow { fs: self.mount.fs, instances, first_seq: 1 };
        store.put((SESSION, 0, 0), &session.encode_to_vec());
        store.commit();
        assert!(self.mount.handoff.set(Handoff::new(store)).is_ok(), "a mount has one store");
    }

    /// Writes all files back and gives up the right to write them, so that other clients need not
    /// wait for a successor. The page cache must still be served.
    pub async fn release_files(&self) {
        join(self.mount.stop_kernel_cache(), self.mount.release_files(|_| true)).await;
    }

    /// Prepares for a planned exit, after the last call. The server then waits longer for the
    /// successor, and has no writes to fence.
    pub async fn suspend(&self) {
        let mount = &self.mount;
        let announce = || {
            let link = mount.link.borrow();
            let link = link.as_ref().inspect(|link| link.send(0, FsSuspend {}));
            link.map(Rc::downgrade).unwrap_or_default()
        };
        let mut announced = announce();
        let stamped = |(ino, node): (u64, &mut Node)| node.is_stamped().then_some(ino);
        let mut unsynced = self.unsynced();
        unsynced.extend(mount.nodes.borrow_mut().iter_mut().filter_map(stamped));
        let unsynced = stream::iter(unsynced);
        unsynced.for_each_concurrent(WORK_AT_ONCE, |ino| mount.settle(ino)).await;
        mount.release_files(|node| !node.pages.may_be_dirty()).await;
        // It fails only if the session has ended, which the successor finds out.
        while mount.ask(FsOp::Sync(FsSync {})).await.is_ok()
            && mount.link.borrow().as_ref().map(Rc::as_ptr) != Some(announced.as_ptr())
        {
            // Attaching again, as after a failover, has ended the suspension.
            announced = announce();
        }
    }
}

impl Mount {
    async fn release_files(self: &Rc<Mount>, may_go: impl Fn(&Node) -> bool) {
        let held = |(ino, node): (u64, &mut Node)| {
            (node.hold == FsHold::Exclusive && may_go(node)).then_some(ino)
        };
        let held: Vec<u64> = self.nodes.borrow_mut().iter_mut().filter_map(held).collect();
        let release = async |ino| {
            let mount = self.clone();
            let given = self.in_background(async move {
                mount.give_back(ino, FsHold::Shared, 0).await;
                Ok(())
            });
            // A session that has ended holds nothing.
            let _ = given.await;
        };
        stream::iter(held).for_each_concurrent(WORK_AT_ONCE, &release).await;
    }

    /// The store, unless the session has ended: it may belong to the next one by now.
    fn handoff(&self) -> Option<&Handoff> {
        self.handoff.get().filter(|_| self.dead.get().is_none())
    }

    /// The first message of a connection.
    pub(super) fn greeting(&self, attach: FsAttach) -> Message {
        let recovery = self.handoff().map(|handoff| handoff.recovery.borrow());
        match recovery.as_deref() {
            Some(Some(recovery)) => {
                let (predecessors, fence) = (recovery.predecessors.clone(), recovery.needs_fence);
                FsTakeOver { attach, predecessors, fence }.into()
            }
            _ => attach.into(),
        }
    }

    /// Saves what a request has changed here: when it is queued, and again with its reply.
    pub(super) fn save_request(&self, op: &FsOp, reply: Option<&FsReply>) {
        let Some(handoff) = self.handoff() else { return };
        match op {
            FsOp::Lock(locking) => {
                let locks = self.locks_to_claim(Some(locking.lock.ino));
                let key = (LOCKS, locking.lock.ino, 0);
                match locks.is_empty() {
                    true => handoff.store.remove(key),
                    false => handoff.store.put(key, &LocksRow { locks }.encode_to_vec()),
                }
            }
            FsOp::Lost(lost) => self.save_file(lost.ino),
            _ => {}
        }
        let seen = reply.iter().flat_map(|reply| &reply.seen).map(|seen| seen.inode.ino);
        seen.chain(tells_size(op)).for_each(|ino| self.save_file(ino));
        self.save_redos();
    }

    /// Saves whether a successor has to wait until the kernel's names and attributes time out.
    pub(super) fn save_kernel_cache(&self, is_in_use: bool) {
        let Some(handoff) = self.handoff() else { return };
        match (handoff.has_kernel_cache.replace(is_in_use), is_in_use) {
            (false, true) => handoff.store.put((rows::KERNEL_CACHE, 0, 0), &[]),
            (true, false) => handoff.store.remove((rows::KERNEL_CACHE, 0, 0)),
            _ => return,
        }
        handoff.store.commit();
    }

    /// Stages a thread's unapplied reply, or its removal. The next reply commits it.
    pub(super) fn save_unapplied(&self, thread: u32, row: impl FnOnce() -> Option<UnappliedRow>) {
        let Some(handoff) = self.handoff() else { return };
        let key = (rows::UNAPPLIED, thread.into(), 0);
        match row() {
            Some(row) => handoff.store.put(key, &row.encode_to_vec()),
            None => handoff.store.remove(key),
        }
    }

    /// Brings the saved early replies up to date, and commits. One that the server was allowed to
    /// forget must not stay: claiming it would end the session.
    pub(super) fn save_redos(&self) {
        let Some(handoff) = self.handoff() else { return };
        let early = self.early.borrow();
        let kept = early.count() - early.kept().len() as u64..early.count();
        let saved = handoff.redos.replace(kept.clone());
        for number in saved.start..saved.end.min(kept.start) {
            handoff.store.remove((REDOS, number, 0));
        }
        for (number, redo) in kept.zip(early.kept()).filter(|(number, _)| *number >= saved.end) {
            handoff.store.put((REDOS, number, 0), &redo.encode_to_vec());
        }
        handoff.store.commit();
    }
}
