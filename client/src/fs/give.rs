//! Giving back: what others want, and what nobody uses here.

use super::layout::is_file;
use super::nodes::Node;
use super::work::Work;
use super::{Errno, Mount};
use nacre_types::mutant;
use nacre_wire::messages::{FsGive, FsHold, FsOp, FsWritten};
use std::rc::Rc;
use std::task::Waker;
use std::time::Duration;

/// Inodes kept; beyond, the longest unused are given back.
const NODES_MAX: usize = 50_000;
/// A file that was written stays for so long without the server knowing its size.
const UNTOLD_MAX: Duration = Duration::from_secs(1);

impl Mount {
    /// Somebody else needs an inode: it goes back, after all that is under way with it.
    pub(super) async fn give_back(self: &Rc<Mount>, ino: u64, to: FsHold, grant: u64) {
        if to == FsHold::Exclusive {
            return self.unreserve(ino, grant).await;
        }
        // A second recall of the same inode waits for the first.
        let is_ready = |node: &Node| !node.giving && !node.recalled && !node.must_wait_for_space();
        while self.until(ino, is_ready).await.is_ok() {
            if to < FsHold::Shared {
                self.back_off(ino);
                // First, because a call that waits for this recall may have the directory locked.
                if !mutant!(CachedNamesKept) && self.revoke_names(ino).await {
                    continue;
                }
            }
            if self.with_node(ino, |node| node.recalled = true).is_none() {
                let give = FsGive { ino, hold: FsHold::Nothing as i32, written: None, grant };
                return drop(self.ask(FsOp::Give(give)).await);
            }
            if self.give(ino, to, grant).await {
                return;
            }
        }
    }

    /// Writes a file back before it is released. False if it must be kept until there is space.
    async fn flush_for_release(&self, ino: u64) -> bool {
        // Of what is lost hears whoever asks for it: `fsync`, or the next to write.
        if mutant!(GivenUnflushed) || self.until_flushed(ino).await.is_ok() {
            return true;
        }
        if self.until(ino, |node| !node.flushing).await.is_err() {
            return false;
        }
        let may_go = self.with_node(ino, |node| {
            if node.must_wait_for_space() {
                (node.giving, node.recalled) = (false, false);
                return false;
            }
            if node.is_refused()
                && let Some(lost) = self.drop_refused(node)
            {
                self.start(Work::ReportLoss(lost));
            }
            true
        });
        self.wake(ino);
        may_go.unwrap_or(true)
    }

    /// False if the inode is kept after all.
    async fn give(self: &Rc<Mount>, ino: u64, mut to: FsHold, grant: u64) -> bool {
        // A grant, the last close or the removal can cross a release. Nothing recalls a removed
        // file, so it would keep its space.
        let begins_again = |node: &mut Node| {
            let is_useless = node.inode.nlink == 0 || node.hold == FsHold::Open;
            let is_unused = node.opens == 0 && !node.closing;
            node.recalled = is_useless && is_unused && node.hold > FsHold::Nothing;
            node.recalled
        };
        while self.give_once(ino, to, grant).await {
            if self.with_node(ino, begins_again) != Some(true) {
                return true;
            }
            to = FsHold::Nothing;
        }
        false
    }

    async fn give_once(self: &Rc<Mount>, ino: u64, to: FsHold, grant: u64) -> bool {
        self.release_attributes(ino);
        self.release_pages(ino, to).await;
        if let Some(node) = self.nodes.borrow_mut().get_mut(ino) {
            node.giving = true;
        }
        if self.until(ino, |node| node.uses == 0).await.is_err()
            || !self.flush_for_release(ino).await
        {
            return false;
        }
        let give = {
            let mut nodes = self.nodes.borrow_mut();
            let Some(node) = nodes.get_mut(ino) else { return true };
            let least = if node.opens > 0 { FsHold::Open } else { FsHold::Nothing };
            let hold = match to {
                FsHold::Shared => node.hold.min(FsHold::Shared),
                _ => node.hold.min(least),
            };
            let written = (node.hold == FsHold::Exclusive && is_file(&node.inode)).then(|| {
                node.untold = None;
                let (size, mtime) = (node.inode.size, Some(node.inode.mtime));
                FsWritten { ino, size, mtime, ctime: node.inode.ctime, clean: true, emptied: false }
            });
            FsGive { ino, hold: hold as i32, written, grant: node.grant.max(grant) }
        };
        // What comes of it is learned with the answer.
        let _ = self.ask(FsOp::Give(give)).await;
        let mut nodes = self.nodes.borrow_mut();
        let Some(node) = nodes.get_mut(ino) else { return true };
        (node.giving, node.recalled) = (false, false);
        if to.min(node.hold) < FsHold::Shared {
            node.names.clear();
        }
        let woken: Vec<Waker> = node.changed().collect();
        if node.hold == FsHold::Nothing && node.is_idle() && node.error == 0 {
            nodes.remove(ino);
        }
        drop(nodes);
        woken.into_iter().for_each(Waker::wake);
        true
    }

    /// Gives back what nobody uses here any more.
    pub(super) async fn forget(self: &Rc<Mount>, ino: u64) {
        self.revoke_names(ino).await;
        let is_idle =
            |node: &super::nodes::Node| node.opens == 0 && !node.is_leaving() && !node.recalled;
        let begins = match self.nodes.borrow_mut().get_mut(ino) {
            Some(node) if is_idle(node) => {
                node.recalled = true;
                true
            }
            _ => false,
        };
        if begins {
            self.give(ino, FsHold::Nothing, 0).await;
        }
    }

    /// Writes a file's data back and tells the server its size.
    pub(super) async fn settle(self: &Rc<Mount>, ino: u64) {
        if self.until_flushed(ino).await.is_ok() {
            let _ = self.tell(ino).await;
        }
    }

    /// Tells the server what it does not know of a file that is written here. What is being told,
    /// with the file that goes back or by somebody else, is durable then, too.
    pub(super) async fn tell(self: &Rc<Mount>, ino: u64) -> Result<(), Errno> {
        self.tell_closing(ino, 0).await
    }

    /// No `close` reports the size of a file that was extended by its path. Its removal would drop
    /// that size, although another client may have the file open.
    pub(super) async fn tell_unopened_growth(self: &Rc<Mount>, ino: u64) -> Result<(), Errno> {
        let is_due = |node: &mut Node| {
            let is_quiet = node.opens == 0 && node.queued == 0 && !node.is_leaving();
            is_quiet && node.dirty.is_empty() && node.inode.size > node.told_size
        };
        if self.with_node(ino, is_due) == Some(true) { self.tell(ino).await } else { Ok(()) }
    }

    /// Like [`tell`](Self::tell), where `closing` of the file's opens are about to end.
    pub(super) async fn tell_closing(
        self: &Rc<Mount>,
        ino: u64,
        closing: u32,
    ) -> Result<(), Errno> {
        self.until(ino, |node| node.telling == 0 && !node.cutting).await?;
        let written = {
            let mut nodes = self.nodes.borrow_mut();
            match nodes.get_mut(ino) {
                Some(node) if node.untold.is_some() && node.hold == FsHold::Exclusive => {
                    let is_flushed = node.dirty.is_empty() && !node.flushing;
                    node.untold = (!is_flushed).then(|| self.cluster.now());
                    // Who has it open may write on before the next word.
                    let is_idle =
                        node.opens <= closing && node.uses == 0 && !self.is_asked_for(ino);
                    let clean = is_idle && is_flushed;
                    if clean {
                        node.inode.limit = node.inode.size;
                    }
                    // A size comes after its data: a crash leaves no zeroes at the end.
                    if is_flushed {
                        node.safe_size = node.inode.size;
                    }
                    let size = node.safe_size;
                    let (mtime, ctime) = (Some(node.inode.mtime), node.inode.ctime);
                    Some(FsWritten { ino, size, mtime, ctime, clean, emptied: false })
                }
                _ => None,
            }
        };
        match written {
            Some(written) => self.ask(FsOp::Written(written)).await.map(drop),
            None => Ok(()),
        }
    }

    /// Starts what is due: old buffers, and inodes that are too many.
    pub(super) fn look_around(&self) {
        let now = self.cluster.now();
        let due = |(ino, node): (u64, &mut super::nodes::Node)| {
            let since = node.untold.filter(|_| !node.flushing && !node.is_leaving())?;
            let patience = if node.opens == 0 { UNTOLD_MAX / 4 } else { UNTOLD_MAX };
            (now.since(since) >= patience).then_some(ino)
        };
        let due: Vec<u64> = self.nodes.borrow_mut().iter_mut().filter_map(due).collect();
        due.into_iter().for_each(|ino| self.start(Work::Settle(ino)));
        self.nodes.borrow_mut().trim_names();
        let surplus = self.nodes.borrow().surplus(NODES_MAX);
        surplus.into_iter().for_each(|ino| self.start(Work::Forget(ino)));
        nacre_types::dev_assert!(
            self.nodes
                .borrow_mut()
                .iter_mut()
                .all(|(_, node)| { node.dirty.is_empty() || is_file(&node.inode) })
        );
    }
}
