//! Calls that a successor repeats take effect once.
//!
//! A repeated call sends its changes under the request numbers of its first attempt, which the
//! server recognizes. A write, truncation or hole that was saved already is not done again.

use super::Handoff;
use super::rows::{REQUESTS, WRITES};
use crate::fs::{FileSystem, Mount};
use nacre_types::mutant;
use nacre_wire::messages::{FsInode, FsOp, FsRemove, FsRename};
use prost::Message as _;
use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::future::poll_fn;
use std::pin::pin;

/// What an unanswered call has done.
#[derive(Default)]
pub(super) struct Call {
    /// Request numbers, by the checksums of their operations.
    pub(super) requests: BTreeMap<u64, u64>,
    /// Those of a predecessor that have not been repeated yet.
    pub(super) inherited: BTreeMap<u64, u64>,
    /// The file after the call's change of its data.
    pub(super) written: Option<FsInode>,
    /// The file from which it is about to remove data. That happens in another task.
    removing: Option<u64>,
}

#[derive(Default)]
pub(super) struct Calls {
    /// The call that is being polled.
    current: Cell<Option<u64>>,
    pub(super) unanswered: RefCell<BTreeMap<u64, Call>>,
}

/// Tells apart the changes of one call. `None` for an operation that may run twice.
fn checksum(op: &FsOp) -> Option<u64> {
    let op = match op {
        FsOp::Look(_)
        | FsOp::Lookup(_)
        | FsOp::List(_)
        | FsOp::GetXattrs(_)
        | FsOp::Usage(_)
        | FsOp::Hold(_)
        | FsOp::Extend(_)
        | FsOp::Give(_)
        | FsOp::Written(_)
        | FsOp::Growing(_)
        | FsOp::Lock(_)
        | FsOp::TestLock(_)
        | FsOp::Cancel(_)
        | FsOp::Sync(_)
        // The first file is purged, because the successor does not claim it.
        | FsOp::MakeUnnamed(_) => return None,
        // `closed` depends on what is cached.
        FsOp::Remove(remove) => &FsOp::Remove(FsRemove { closed: 0, ..remove.clone() }),
        FsOp::Rename(rename) => &FsOp::Rename(FsRename { closed: 0, ..rename.clone() }),
        other => other,
    };
    let mut bytes = Vec::new();
    op.encode(&mut bytes);
    Some(crc32fast::hash(&bytes).into())
}

impl FileSystem {
    /// Runs a call that a successor repeats under the same `id` if its result was not delivered.
    /// It may change data once, and only that of `ino`. Truncations and holes of one file must not
    /// run concurrently. Commit the store before delivering the result, and call
    /// [`call_answered`](Self::call_answered) afterwards.
    pub async fn repeatable<T>(&self, id: u64, ino: u64, call: impl Future<Output = T>) -> T {
        let mut call = pin!(call);
        let Some(handoff) = self.mount.handoff() else { return call.await };
        let result = poll_fn(|cx| {
            handoff.calls.current.set(Some(id));
            let polled = call.as_mut().poll(cx);
            handoff.calls.current.set(None);
            polled
        })
        .await;
        self.mount.save_file(ino);
        result
    }

    /// Forgets a [`repeatable`](Self::repeatable) call that will not be repeated.
    pub fn call_answered(&self, id: u64) {
        self.mount.check_reply_time();
        let Some(handoff) = self.mount.handoff() else { return };
        let Some(call) = handoff.calls.unanswered.borrow_mut().remove(&id) else { return };
        call.requests.into_keys().for_each(|sum| handoff.store.remove((REQUESTS, id, sum)));
        if call.written.is_some() {
            handoff.store.remove((WRITES, id, 0));
        }
    }
}

impl Handoff {
    /// The result of the current call's write, if a predecessor has buffered it.
    pub(super) fn former_write(&self) -> Option<FsInode> {
        let id = self.calls.current.get().filter(|_| !mutant!(TakeoverRepeats))?;
        self.calls.unanswered.borrow().get(&id)?.written.clone()
    }

    pub(super) fn note_write(&self, inode: &FsInode) {
        self.note_change(self.calls.current.get(), inode);
    }

    pub(super) fn note_removal(&self, inode: &FsInode) {
        let is_caller = |(&id, call): (&u64, &mut Call)| {
            call.removing.take_if(|ino| *ino == inode.ino).map(|_| id)
        };
        let id = self.calls.unanswered.borrow_mut().iter_mut().find_map(is_caller);
        self.note_change(id, inode);
    }

    fn note_change(&self, id: Option<u64>, inode: &FsInode) {
        let Some(id) = id else { return };
        self.store.put((WRITES, id, 0), &inode.encode_to_vec());
        self.calls.unanswered.borrow_mut().entry(id).or_default().written = Some(inode.clone());
    }
}

impl Mount {
    /// The number under which to send a request.
    pub(in crate::fs) fn request_number(&self, op: &FsOp) -> u64 {
        let new = self.next_seq.replace(self.next_seq.get() + 1);
        let Some(handoff) = self.handoff() else { return new };
        let Some((id, sum)) = handoff.calls.current.get().zip(checksum(op)) else { return new };
        let mut calls = handoff.calls.unanswered.borrow_mut();
        let call = calls.entry(id).or_default();
        let seq = call.inherited.remove(&sum).filter(|_| !mutant!(TakeoverRepeats)).unwrap_or(new);
        call.requests.insert(sum, seq);
        handoff.store.put((REQUESTS, id, sum), &seq.encode_to_vec());
        seq
    }

    /// Announces a truncation or a hole. Returns its result if a predecessor has begun it.
    pub(in crate::fs) fn begin_saved_removal(&self, ino: u64) -> Option<FsInode> {
        let handoff = self.handoff()?;
        let id = handoff.calls.current.get()?;
        handoff.calls.unanswered.borrow_mut().entry(id).or_default().removing = Some(ino);
        handoff.former_write()
    }

    /// Whether a predecessor has sent a change for the current call that was not repeated yet.
    pub(in crate::fs) fn is_repeating(&self) -> bool {
        let Some(Handoff { calls, .. }) = self.handoff() else { return false };
        let unanswered = calls.unanswered.borrow();
        let call = calls.current.get().and_then(|id| unanswered.get(&id));
        call.is_some_and(|call| !call.inherited.is_empty())
    }

    /// The lowest request number that a successor could repeat.
    pub(in crate::fs) fn oldest_repeatable(&self) -> Option<u64> {
        let calls = self.handoff()?.calls.unanswered.borrow();
        calls.values().flat_map(|call| call.requests.values()).copied().min()
    }
}
