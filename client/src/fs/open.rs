//! Open files, and the end of a mount.

use super::layout::{DATA_OBJECT_BYTES, FILE_BYTES_MAX};
use super::names::GONE;
use super::nodes::Node;
use super::session::Use;
use super::work::{WORK_AT_ONCE, Work};
use super::{Answer, Errno, FileSystem, Mount};
use crate::ErrorCode;
use futures_util::future::select;
use futures_util::{StreamExt as _, stream};
use nacre_types::mutant;
use nacre_wire::errno::{EBADF, EDQUOT, EINVAL, EIO, ENOENT};
use nacre_wire::messages::{FsExtend, FsHold, FsLeave, FsOp, FsWant};
use std::future::poll_fn;
use std::rc::Rc;
use std::task::{Poll, Waker};
use std::time::Duration;

/// How long a server may take to say goodbye.
const GOODBYE_MAX: Duration = Duration::from_secs(5);

impl FileSystem {
    /// Keeps the session and writes buffers back, until [`unmount`](Self::unmount) has ended or
    /// nothing can be done any more.
    pub async fn run(&self) {
        let (session, work) = (self.mount.clone().keep_session(), self.mount.clone().work());
        select(std::pin::pin!(session), std::pin::pin!(work)).await;
    }

    /// Opens an inode: it exists until [`release`](Self::release), whatever happens to its names.
    /// Answers whether pages that the kernel has of it are still good.
    pub async fn open_node(&self, ino: u64) -> Answer<bool> {
        let used = self.mount.using(ino, FsHold::Shared, 0).await?;
        let is_good = {
            let nodes = self.mount.nodes.borrow();
            let node = nodes.get(ino).ok_or(GONE)?;
            if node.inode.nlink == 0 && node.opens == 0 {
                self.mount.pins.borrow_mut().note_stale(self.mount.cluster.now());
                return Err(Errno(ENOENT));
            }
            // Pages that did not come through this node are from a time when it was not held.
            node.pages.are_current()
        };
        self.mount.opened(ino);
        drop(used);
        Ok(is_good)
    }

    /// Ends one opening of a file. It waits for nothing, and does not make what was written
    /// durable.
    pub fn release(&self, ino: u64) {
        let mut nodes = self.mount.nodes.borrow_mut();
        let Some(node) = nodes.get_mut(ino) else { return };
        node.opens = node.opens.saturating_sub(1);
        if node.opens == 0 {
            self.mount.drop_unsent_limit(node);
            if node.inode.nlink == 0 || node.hold == FsHold::Open {
                self.mount.start(Work::Forget(ino));
            } else if node.hold == FsHold::Exclusive && node.inode.limit > node.inode.size {
                // So that it costs nothing to remove it.
                node.untold.get_or_insert(self.mount.cluster.now());
            }
            // A recall may be waiting with data that was refused.
            node.changed().for_each(Waker::wake);
        }
    }

    /// Writes everything back: what was written before this is durable then. Of what was lost,
    /// whoever asks for the file itself still hears.
    pub async fn sync_all(&self) -> Answer<()> {
        let mount = &self.mount;
        let mapped = |(ino, node): (u64, &mut Node)| node.pages.has_writers().then_some(ino);
        let mapped: Vec<u64> = mount.nodes.borrow_mut().iter_mut().filter_map(mapped).collect();
        for ino in mapped {
            mount.finish_recall(ino).await;
            mount.collect_mapped_writes(ino).await;
        }
        let unsynced =
            |(ino, node): (u64, &mut Node)| (!node.is_synced() || node.error != 0).then_some(ino);
        let all: Vec<u64> = mount.nodes.borrow_mut().iter_mut().filter_map(unsynced).collect();
        let one = async |ino| {
            // What is all told needs no server, which may be gone.
            let flushed = mount.until_flushed(ino).await;
            // A file whose `close` has failed is known to be incomplete.
            let is_known = |node: &mut Node| node.is_refused() && !node.must_wait_for_space();
            let flushed = flushed.or_else(|errno| match mount.with_node(ino, is_known) {
                Some(true) if !self.is_lost() => Ok(()),
                _ => Err(errno),
            });
            let told = mount.tell(ino).await;
            let lost = mount.nodes.borrow().get(ino).map_or(0, |node| node.error);
            let kept = if lost == 0 { Ok(()) } else { Err(Errno(lost)) };
            flushed.and(told).and(kept)
        };
        let each = stream::iter(all).map(&one).buffer_unordered(WORK_AT_ONCE);
        let result = each.fold(Ok(()), |all, one| async move { all.and(one) }).await;
        result.and(self.sync_names().await).and(mount.dead.get().map_or(Ok(()), Err))
    }

    /// Writes everything back, lets the server forget this client, and ends [`run`](Self::run).
    pub async fn unmount(&self) -> Answer<()> {
        let mount = &self.mount;
        mount.stamps.borrow_mut().is_unmounting = true;
        let result = self.sync_all().await;
        let refused = |(ino, node): (u64, &mut Node)| node.is_refused().then_some(ino);
        let refused: Vec<u64> = mount.nodes.borrow_mut().iter_mut().filter_map(refused).collect();
        for ino in refused {
            // Another attempt may be under way.
            let _ = mount.until(ino, |node| !node.flushing).await;
            let lose = |node: &mut Node| node.is_refused().then(|| mount.drop_refused(node))?;
            if let Some(lost) = mount.with_node(ino, lose).flatten() {
                mount.report_loss(lost).await;
                let _ = mount.tell(ino).await;
            }
        }
        // Nothing is lost without it: the server forgets a client that is silent. One that heard
        // it, and whose answer was lost, does not know this client any more.
        let leave = std::pin::pin!(mount.ask(FsOp::Leave(FsLeave {})));
        let patience = std::pin::pin!(mount.cluster.sleep(GOODBYE_MAX));
        select(leave, patience).await;
        mount.unmounted.set(true);
        mount.start(Work::Forget(0));
        result
    }
}

/// How far to ask to write, where that much is needed: a growing file asks less and less often.
fn wish(limit: u64) -> u64 {
    match limit {
        0 => 0,
        _ => (limit + limit.clamp(DATA_OBJECT_BYTES, 1 << 30)).min(FILE_BYTES_MAX),
    }
}

impl Mount {
    /// Whether an answer is on its way with which somebody here begins to use an inode.
    pub(super) fn is_asked_for(&self, ino: u64) -> bool {
        let extends = |op: &FsOp| matches!(op, FsOp::Extend(extend) if extend.ino == ino);
        (self.awaits_grant(ino) || self.pending.borrow().values().any(|open| extends(&open.op)))
            && !mutant!(ClosedInUse)
    }

    /// Whether a request for a capability on the inode has no reply yet.
    pub(super) fn awaits_grant(&self, ino: u64) -> bool {
        let pending = self.pending.borrow();
        pending.values().any(|open| matches!(&open.op, FsOp::Hold(want) if want.ino == ino))
    }

    pub(super) fn opened(&self, ino: u64) {
        if let Some(node) = self.nodes.borrow_mut().get_mut(ino) {
            node.opens += 1;
        }
    }

    /// Holds an inode at least at a level, and to be written up to `limit`, as long as the answer
    /// lives.
    pub(super) async fn using(
        self: &Rc<Mount>,
        ino: u64,
        level: FsHold,
        limit: u64,
    ) -> Answer<Use> {
        let used = self.hold(ino, level, limit).await?;
        // Requests to OSDs carry the osdmap's epoch. With this one, no write of a holder that was
        // shut out lands after them.
        let epoch = self.epoch.get();
        let is_behind = || self.cluster.current_osdmap().is_none_or(|map| map.epoch() < epoch);
        while is_behind() && !mutant!(HoldWithoutEpoch) {
            if self.cluster.wait_for_map(epoch).await.is_err_and(|e| e.code != ErrorCode::TimedOut)
            {
                return Err(Errno(EIO));
            }
        }
        Ok(used)
    }

    async fn hold(self: &Rc<Mount>, ino: u64, level: FsHold, limit: u64) -> Answer<Use> {
        let suffices = |node: &Node| {
            node.hold >= level && (level < FsHold::Exclusive || node.inode.limit >= limit)
        };
        let mut may_extend = true;
        loop {
            // One request at a time. A second one could be queued behind a recall of the first
            // one's grant, with pages locked that this recall has to drop.
            let may_go_on = |node: &Node| suffices(node) || !self.awaits_grant(ino);
            self.until(ino, |node| !node.is_leaving() && may_go_on(node)).await?;
            let known = self.with_node(ino, |node| {
                node.needed = if limit > 0 || node.uses == 0 { limit } else { node.needed };
                (suffices(node), node.hold, node.inode.size)
            });
            let (is_enough, held, size) = known.unwrap_or((false, FsHold::Nothing, 0));
            let extends = held == FsHold::Exclusive && self.can_extend.get() && may_extend;
            let used = if !is_enough && !extends {
                // A limit never is below the size, and a full cluster refuses to raise one.
                let ahead = if limit <= size && held < FsHold::Exclusive { 0 } else { wish(limit) };
                let ask =
                    |limit| self.ask_for(FsOp::Hold(FsWant { ino, hold: level as i32, limit }));
                match ask(ahead).await {
                    Err(Errno(EDQUOT)) => {
                        let used = ask(0).await?.1.ok_or(GONE)?;
                        if !self.nodes.borrow().get(ino).is_some_and(suffices) {
                            self.extend(ino, limit).await?;
                        }
                        used
                    }
                    reply => reply?.1.ok_or(GONE)?,
                }
            } else if self.has_lease() {
                let used = self.with_node(ino, |node| Use::begin(self, node)).ok_or(GONE)?;
                if !is_enough {
                    may_extend = self.extend(ino, limit).await?;
                }
                used
            } else {
                self.until_lease().await?;
                continue;
            };
            if self.nodes.borrow().get(ino).is_some_and(suffices) {
                return Ok(used);
            }
        }
    }

    /// Raises the limit of a file that is in use here. The server does that during a recall, too.
    /// False if the capability has to be requested instead, which raises the limit as well.
    async fn extend(self: &Rc<Mount>, ino: u64, needed: u64) -> Answer<bool> {
        let extend = FsExtend { ino, limit: wish(needed), needed: Some(needed) };
        match self.ask(FsOp::Extend(extend)).await {
            Ok(_) => return Ok(true),
            // A server of an earlier release.
            Err(Errno(EINVAL)) => self.can_extend.set(false),
            // The server knows of no such capability.
            Err(Errno(EBADF)) => {}
            Err(errno) => return Err(errno),
        }
        Ok(false)
    }

    async fn until_lease(&self) -> Answer<()> {
        poll_fn(|cx| match self.dead.get() {
            Some(errno) => Poll::Ready(Err(errno)),
            None if self.has_lease() => Poll::Ready(Ok(())),
            None => {
                self.waiters.borrow_mut().push(cx.waker().clone());
                Poll::Pending
            }
        })
        .await
    }
}
