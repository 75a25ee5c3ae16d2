//! With write-behind, `close` returns before the file is stored.
//!
//! Closed files gather briefly, and are then written back and reported together. The mount keeps
//! their capabilities, so another client's access waits for them as for any buffered write. An
//! `fsync` of any directory waits for all of them, and reports their errors.

use crate::fs::nodes::Node;
use crate::fs::work::Work;
use crate::fs::{Answer, Errno, Mount};
use futures_util::future::join_all;
use nacre_types::mutant;
use nacre_wire::messages::FsHold;
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::time::Duration;

/// Closed files that are not durable. Beyond it, `close` waits.
const FILES_MAX: usize = 256;
/// How long closed files gather, so that they share commits.
const GATHER_TIME: Duration = Duration::from_millis(20);

/// An inode, and the number of its last `close`.
type Close = (u64, u64);

#[derive(Default)]
pub(super) struct Closes {
    /// Until the file is durable, or an `fsync` of a directory has reported its loss.
    pending: BTreeMap<u64, u64>,
    count: u64,
    has_timer: bool,
}

impl Mount {
    /// Leaves a file's write-back to the background. False if `close` has to wait for it.
    pub(in crate::fs) fn defer_close(self: &Rc<Mount>, ino: u64) -> bool {
        let is_healthy = |node: &mut Node| {
            node.hold == FsHold::Exclusive && node.error == 0 && !node.is_refused()
        };
        if !self.writes_behind()
            || self.data.is_full()
            || self.with_node(ino, is_healthy) != Some(true)
        {
            return false;
        }
        let closes = &mut self.write_behind.borrow_mut().closes;
        if closes.pending.len() >= FILES_MAX {
            let (nodes, matters) = (self.nodes.borrow(), |n: &Node| !n.is_synced() || n.error != 0);
            closes.pending.retain(|&ino, _| nodes.get(ino).is_some_and(matters));
            return false;
        }
        closes.count += 1;
        closes.pending.insert(ino, closes.count);
        if !std::mem::replace(&mut closes.has_timer, true) {
            let (mount, first) = (self.clone(), closes.count);
            self.start(Work::Run(Box::pin(async move {
                mount.cluster.sleep(GATHER_TIME).await;
                mount.write_behind.borrow_mut().closes.has_timer = false;
                // A file that fails stays pending, for the next sync to report.
                let _ = mount.store_closes(&mount.closes(|(_, number)| number >= first)).await;
            })));
        }
        true
    }

    pub(in crate::fs) fn is_close_pending(&self, ino: u64) -> bool {
        self.write_behind.borrow().closes.pending.contains_key(&ino)
    }

    /// Makes all closed files durable. It fails once for each that has lost data.
    pub(in crate::fs) async fn sync_closes(self: &Rc<Mount>) -> Answer<()> {
        let closes = self.closes(|_| !mutant!(CloseOutlastsSync));
        let result = self.store_closes(&closes).await;
        for close in closes {
            if self.with_node(close.0, |node| node.is_synced()) != Some(false) {
                self.end_close(close);
            }
        }
        result
    }

    pub(in crate::fs) fn has_pending_closes(&self) -> bool {
        !self.write_behind.borrow().closes.pending.is_empty()
    }

    /// Makes a file durable if its `close` has not waited for that.
    pub(in crate::fs) async fn finish_close(self: &Rc<Mount>, ino: u64) -> Answer<()> {
        self.store_closes(&self.closes(|close| close.0 == ino)).await
    }

    /// All known directories above the closed files that are not durable.
    pub(in crate::fs) fn directories_of_closes(&self) -> Vec<u64> {
        let nodes = self.nodes.borrow();
        let parent = |ino: u64| Some(nodes.get(ino)?.last_name.as_ref()?.0);
        let mut dirs = BTreeSet::new();
        for (mut ino, _) in self.closes(|_| true) {
            while let Some(dir) = parent(ino).filter(|&dir| dirs.insert(dir)) {
                ino = dir;
            }
        }
        dirs.into_iter().collect()
    }

    fn closes(&self, selects: impl Fn(Close) -> bool) -> Vec<Close> {
        let pending = &self.write_behind.borrow().closes.pending;
        pending.iter().map(|(&ino, &number)| (ino, number)).filter(|&one| selects(one)).collect()
    }

    async fn store_closes(self: &Rc<Mount>, closes: &[Close]) -> Answer<()> {
        let flush = async |ino| {
            // Data that is stored after a removal would be leaked.
            self.until(ino, |node| !node.closing).await?;
            self.until_flushed(ino).await
        };
        let flushed = join_all(closes.iter().map(|close| flush(close.0))).await;
        let reports = closes.iter().zip(flushed).map(|(&close, flushed)| async move {
            flushed?;
            self.report_close(close.0).await.map(|()| self.end_close(close))
        });
        join_all(reports).await.into_iter().collect()
    }

    async fn report_close(self: &Rc<Mount>, ino: u64) -> Answer<()> {
        let reported = self.tell(ino).await;
        let result = self.with_node(ino, |node| match node.error {
            0 if node.hold == FsHold::Exclusive && node.inode.nlink > 0 => reported,
            // It was removed or released meanwhile.
            0 => Ok(()),
            errno => Err(Errno(errno)),
        });
        result.unwrap_or(Ok(()))
    }

    fn end_close(&self, (ino, number): Close) {
        let pending = &mut self.write_behind.borrow_mut().closes.pending;
        if pending.get(&ino) == Some(&number) {
            pending.remove(&ino);
        }
    }
}
