//! A successor rebuilds a mount from its store.
//!
//! ```text
//!  take_over: read the rows --> attach: claim files and locks --> recover: confirm each written
//!                               (the predecessor is fenced)       file, finish its truncation
//! ```

use super::rows::{self, ChangeRow, FileRow, LocksRow, SessionRow};
use super::{Handoff, HandoffKey, HandoffStore};
use crate::fs::kernel_cache::HANDOFF_TIME_MAX;
use crate::fs::layout::{DIRECTORY, FILE_BYTES_MAX, REGULAR, is_live};
use crate::fs::names::GONE;
use crate::fs::nodes::{Node, Nodes};
use crate::fs::work::{WORK_AT_ONCE, Work};
use crate::fs::{Answer, Errno, FileSystem, Mount};
use futures_util::{StreamExt as _, stream};
use nacre_types::mutant;
use nacre_wire::errno::{EBADF, EIO};
use nacre_wire::messages::{
    FS_PREDECESSORS_MAX, FsExtend, FsGive, FsHold, FsInode, FsLook, FsLost, FsOp, FsRecall, FsRedo,
    FsSeen, FsSync,
};
use prost::Message;
use std::collections::BTreeSet;
use std::rc::Rc;

/// Request numbers that each instance may use.
const SEQS_PER_INSTANCE: u64 = 1 << 42;

/// Why a store cannot be taken over.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
#[non_exhaustive]
pub enum HandoffError {
    #[error("the saved state belongs to another file system")]
    OtherFileSystem,
    #[error("table {0} of the saved state is damaged")]
    Damaged(u8),
}

/// One opening of an inode by the predecessor. The successor releases it as usual.
#[derive(Clone, Copy, Debug)]
pub struct Reopen {
    pub ino: u64,
    pub is_directory: bool,
    /// It was declared with [`FileSystem::add_writer`].
    pub is_writer: bool,
}

/// What is left to do after [`FileSystem::take_over`].
#[derive(Clone)]
pub(super) struct Recovery {
    pub(super) predecessors: Vec<u64>,
    pub(super) needs_fence: bool,
    /// The session's row once the server has accepted this instance.
    session: SessionRow,
    /// The files that are claimed for writing.
    claimed: BTreeSet<u64>,
    /// Openings below `.snap`, which need no claim.
    in_snapshots: Vec<u64>,
    /// They wait until sizes and limits are known.
    recalls: Vec<FsRecall>,
}

impl Handoff {
    fn read<T: Message + Default>(&self, table: u8) -> Result<Vec<(HandoffKey, T)>, HandoffError> {
        let decode = |(key, value)| T::decode(value).map(|row| (key, row));
        let rows: Result<_, _> = self.store.rows(table).into_iter().map(decode).collect();
        rows.map_err(|_| HandoffError::Damaged(table))
    }

    fn restore_calls(&self) -> Result<(), HandoffError> {
        let mut calls = self.calls.unanswered.borrow_mut();
        for ((_, id, sum), seq) in self.read::<u64>(rows::REQUESTS)? {
            let call = calls.entry(id).or_default();
            call.requests.insert(sum, seq);
            call.inherited.insert(sum, seq);
        }
        for ((_, id, _), inode) in self.read::<FsInode>(rows::WRITES)? {
            calls.entry(id).or_default().written = Some(inode);
        }
        Ok(())
    }
}

/// The node of an inode whose attributes are not known yet. Any reply replaces them.
fn placeholder(nodes: &mut Nodes, ino: u64, mode: u32) -> &mut Node {
    if nodes.get(ino).is_none() {
        let inode = FsInode { ino, mode, nlink: 1, ..FsInode::default() };
        nodes.see(&FsSeen { inode, hold: FsHold::Open as i32, grant: 1 });
    }
    nodes.get_mut(ino).expect("a grant creates its node")
}

impl FileSystem {
    /// Continues the session that a dead process has saved. `unanswered` are the
    /// [`repeatable`](Self::repeatable) calls that will be repeated. Call this before
    /// [`run`](Self::run), and await [`recover`](Self::recover) before any other call.
    pub fn take_over(
        &self,
        store: Rc<dyn HandoffStore>,
        open: &[Reopen],
        unanswered: &BTreeSet<u64>,
    ) -> Result<(), HandoffError> {
        let (mount, handoff) = (&self.mount, Handoff::new(store));
        let former = handoff.read::<SessionRow>(rows::SESSION)?.pop();
        let (key, former) = former.ok_or(HandoffError::Damaged(rows::SESSION))?;
        if former.fs != mount.fs {
            return Err(HandoffError::OtherFileSystem);
        }
        let first_seq = former.first_seq.checked_add(SEQS_PER_INSTANCE);
        let first_seq = first_seq.ok_or(HandoffError::Damaged(rows::SESSION))?;
        mount.next_seq.set(first_seq);
        if !handoff.store.rows(rows::KERNEL_CACHE).is_empty() && !mutant!(TakeoverIgnoresCache) {
            handoff.has_kernel_cache.set(true);
            mount.kernel.borrow_mut().inherited_until =
                Some(mount.cluster.now() + HANDOFF_TIME_MAX);
        }
        for ((_, thread, _), row) in handoff.read(rows::UNAPPLIED)? {
            mount.kernel.borrow_mut().restore_unapplied(thread as u32, &row);
        }
        handoff.restore_calls()?;
        mount.restore_claims(&handoff)?;
        let mut claimed = mount.restore_files(&handoff)?;
        let needs_fence = !claimed.is_empty();
        claimed.extend(open.iter().filter(|one| one.is_writer).map(|one| one.ino));
        mount.restore_openings(open, &claimed);

        let (own, predecessors) = (mount.cluster.client_id().number, former.instances);
        let mut instances = [&predecessors[..], &[own]].concat();
        if instances.len() > FS_PREDECESSORS_MAX {
            // If that one did own the session, the next successor is refused as if evicted.
            instances.remove(1);
        }
        let session = SessionRow { fs: mount.fs, instances, first_seq };
        handoff.store.put(key, &session.encode_to_vec());
        handoff.store.commit();
        let session = SessionRow { instances: vec![own], ..session };
        let in_snapshots = open.iter().map(|one| one.ino).filter(|&ino| !is_live(ino)).collect();
        let recovery = Recovery {
            predecessors,
            needs_fence,
            session,
            claimed,
            in_snapshots,
            recalls: Vec::new(),
        };
        handoff.recovery.replace(Some(recovery));
        let calls: BTreeSet<u64> = handoff.calls.unanswered.borrow().keys().copied().collect();
        assert!(mount.handoff.set(handoff).is_ok(), "a mount has one store");
        calls.difference(unanswered).for_each(|&id| self.call_answered(id));
        Ok(())
    }

    /// Resolves when the mount is as its predecessor left it. It fails if the session has ended
    /// meanwhile, and the mount [is lost](Self::is_lost) then.
    pub async fn recover(&self) -> Answer<()> {
        let mount = &self.mount;
        let Some(handoff) = mount.handoff.get() else { return Ok(()) };
        let Some(recovery) = handoff.recovery.borrow().clone() else { return Ok(()) };
        if mount.ask(FsOp::Sync(FsSync {})).await.is_ok() {
            handoff.store.put((rows::SESSION, 0, 0), &recovery.session.encode_to_vec());
        }
        let claimed = stream::iter(recovery.claimed.iter().copied());
        claimed.for_each_concurrent(WORK_AT_ONCE, |ino| self.recover_file(handoff, ino)).await;
        for ino in recovery.in_snapshots {
            // If the snapshot was removed, each call on the file says so.
            let _ = self.open_node(ino).await;
        }
        mount.dead.get().map_or(Ok(()), Err)?;
        for recall in handoff.recovery.take().into_iter().flat_map(|done| done.recalls) {
            mount.receive_recall(recall);
        }
        for ino in recovery.claimed {
            if mount.with_node(ino, |node| node.opens) == Some(0) {
                mount.start(Work::Forget(ino));
            }
            mount.save_file(ino);
            mount.wake(ino);
        }
        handoff.store.commit();
        Ok(())
    }

    async fn recover_file(&self, handoff: &Handoff, ino: u64) {
        let mount = &self.mount;
        let saved = handoff.files.borrow().get(&ino).and_then(|file| file.row.unsynced.clone());
        match mount.confirm_claim(ino, saved.is_some()).await {
            Ok(()) => {}
            Err(Errno(EBADF)) => return mount.drop_claim(ino),
            Err(_) => {
                return mount.abandon_claim(ino, saved.is_none_or(|one| one.is_stamped)).await;
            }
        }
        let finished = match saved.and_then(|saved| saved.removal) {
            Some(ChangeRow { start, end: u64::MAX, .. }) => {
                self.truncate(ino, start).await.map(drop)
            }
            Some(ChangeRow { start, end, .. }) => {
                self.zero(ino, start, end.saturating_sub(start)).await
            }
            None => Ok(()),
        };
        if let Err(Errno(errno)) = finished {
            mount.with_node(ino, |node| mount.record_loss(node, errno, 0));
        }
    }

    /// The user and group that last owned an open inode, as far as this client has seen.
    pub fn cached_owner(&self, ino: u64) -> Option<(u32, u32)> {
        self.mount.nodes.borrow().get(ino).map(|node| (node.inode.uid, node.inode.gid))
    }
}

impl Mount {
    /// Starts to release what the server recalls, after any recovery.
    pub(in crate::fs) fn receive_recall(&self, recall: FsRecall) {
        if let Some(handoff) = self.handoff()
            && let Some(recovery) = &mut *handoff.recovery.borrow_mut()
        {
            return recovery.recalls.push(recall);
        }
        let to = FsHold::try_from(recall.hold).unwrap_or(FsHold::Nothing);
        self.start(Work::GiveBack { ino: recall.ino, to, grant: recall.grant });
    }

    /// Restores the locks and the early replies.
    fn restore_claims(&self, handoff: &Handoff) -> Result<(), HandoffError> {
        for (_, row) in handoff.read::<LocksRow>(rows::LOCKS)? {
            row.locks.iter().for_each(|lock| self.locks.borrow_mut().put(0, lock));
        }
        let redos = handoff.read::<FsRedo>(rows::REDOS)?;
        let first = redos.first().map_or(0, |((_, number, _), _)| *number);
        handoff.redos.replace(first..first + redos.len() as u64);
        self.early.borrow_mut().restore(first, redos.into_iter().map(|(_, redo)| redo));
        Ok(())
    }

    /// Restores sizes and buffers. Returns the files that were being written.
    fn restore_files(&self, handoff: &Handoff) -> Result<BTreeSet<u64>, HandoffError> {
        let (mut nodes, mut written) = (self.nodes.borrow_mut(), BTreeSet::new());
        for ((_, ino, _), row) in handoff.read::<FileRow>(rows::FILES)? {
            let node = placeholder(&mut nodes, ino, REGULAR);
            (node.error, node.lost) = (row.error, row.error);
            if let Some(saved) = &row.unsynced {
                (node.inode.mtime, node.inode.ctime) = (saved.mtime, saved.ctime);
                // Any part of the buffer may have reached the OSDs.
                (node.inode.size, node.stored_end) = (saved.size, saved.size);
                (node.safe_size, node.untold) = (saved.safe_size, Some(self.cluster.now()));
                self.local_times.borrow_mut().insert(ino);
                self.stamps.borrow_mut().unreported.insert(ino);
                written.insert(ino);
            }
            handoff.files.borrow_mut().entry(ino).or_default().row = row;
        }
        for ((_, ino, number), change) in handoff.read::<ChangeRow>(rows::CHANGES)? {
            let is_valid = written.contains(&ino)
                && change.start <= change.end
                && (change.data.is_empty() || change.end <= FILE_BYTES_MAX);
            let node = nodes.get_mut(ino).filter(|_| is_valid);
            let node = node.ok_or(HandoffError::Damaged(rows::CHANGES))?;
            node.wrote += 1;
            self.change_buffer(node, |node| match &change.data[..] {
                [] => node.dirty.remove(change.start, change.end),
                _ if mutant!(TakeoverDropsWrites) => {}
                data => node.dirty.write(change.start, data),
            });
            handoff.index_change(node, number, &change);
        }
        Ok(written)
    }

    fn restore_openings(&self, open: &[Reopen], claimed: &BTreeSet<u64>) {
        let mut nodes = self.nodes.borrow_mut();
        for one in open.iter().filter(|one| is_live(one.ino)) {
            let mode = if one.is_directory { DIRECTORY } else { REGULAR };
            let node = placeholder(&mut nodes, one.ino, mode);
            node.opens += 1;
            if !one.is_directory {
                node.pages.inherit(one.is_writer, self.cluster.now());
            }
        }
        for &ino in claimed {
            let node = placeholder(&mut nodes, ino, REGULAR);
            node.hold = FsHold::Exclusive;
            // Until the claim is confirmed, nothing may release, use, write back or report it.
            (node.closing, node.flushing, node.cutting) = (true, true, true);
        }
    }

    /// Learns the inode of a claimed file. It fails unless this session is still its writer.
    async fn confirm_claim(self: &Rc<Mount>, ino: u64, is_unsynced: bool) -> Answer<()> {
        // Unlike a request for a capability, this one is served during a recall.
        let reply = self.ask(FsOp::Extend(FsExtend { ino, limit: 0, needed: None })).await?;
        let inode = reply.seen.into_iter().next().ok_or(GONE)?.inode;
        self.with_node(ino, |node| {
            if !is_unsynced {
                (node.safe_size, node.inode) = (inode.size, inode);
            }
            node.closing = false;
        });
        // This waits for the osdmap that fences the predecessor.
        let _used = self.using(ino, FsHold::Exclusive, 0).await?;
        self.with_node(ino, |node| (node.flushing, node.cutting) = (false, false));
        self.wake(ino);
        Ok(())
    }

    /// Releases a file that this instance cannot write, as with a read-only key. It reports no size,
    /// so the server recovers the synced one. Later writes are lost, also those that were stored.
    async fn abandon_claim(self: &Rc<Mount>, ino: u64, is_durable: bool) {
        let Some(grant) = self.with_node(ino, |node| node.grant) else { return };
        // The server takes the capability also if it replies with an error.
        let give = FsGive { ino, hold: FsHold::Open as i32, written: None, grant };
        let _ = self.ask(FsOp::Give(give)).await;
        if !is_durable && self.dead.get().is_none() {
            self.with_node(ino, |node| self.lose(node));
        }
        self.drop_claim(ino);
    }

    /// Gives up a file that the predecessor had released, or removed with its buffer.
    fn drop_claim(self: &Rc<Mount>, ino: u64) {
        self.with_node(ino, |node| {
            (node.closing, node.flushing, node.cutting) = (false, false, false);
            if self.dead.get().is_some() {
                return;
            }
            node.hold = node.hold.min(FsHold::Open);
            let bytes = node.dirty.bytes() as u64;
            if bytes > 0 && node.opens > 0 {
                return self.lose(node);
            }
            self.change_buffer(node, Node::discard);
            if bytes > 0 {
                let lost = FsLost { ino, errno: EIO, bytes };
                self.start(Work::Run(Box::pin(self.clone().report_unless_removed(lost))));
            }
        });
    }

    async fn report_unless_removed(self: Rc<Mount>, lost: FsLost) {
        let found = self.ask(FsOp::Look(FsLook { ino: lost.ino })).await;
        match found.and_then(|reply| self.last_of(&reply)) {
            Ok(FsInode { nlink: 0, .. }) | Err(GONE) => {}
            _ => self.report_loss(lost).await,
        }
    }
}
