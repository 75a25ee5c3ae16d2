//! A mount's part in snapshots: which ones its writes preserve, and quiescing for a new one.
//!
//! Every change of file data passes [`Mount::content_to_change`]. While the server has the mount
//! paused, changes wait there, and programs go on writing to the buffers.

use super::layout::Scope;
use super::names::GONE;
use super::nodes::Node;
use super::work::{WORK_AT_ONCE, Work};
use super::{Answer, Content, Link, Mount};
use crate::{Pool, SnapContext};
use futures_util::{StreamExt as _, TryStreamExt as _, stream};
use nacre_types::{SnapId, mutant};
use nacre_wire::messages::{FsHold, FsQuiesce, FsQuiesced, FsSnapshots};
use std::collections::BTreeMap;
use std::future::poll_fn;
use std::ops::Deref;
use std::rc::Rc;
use std::task::Poll;

#[derive(Default)]
pub(super) struct Snapshots {
    /// The data pool with the snapshot context, once a server has sent one.
    pool: Option<Pool>,
    /// Snapshot IDs in the data pool, by snapshot number.
    ids: BTreeMap<u32, u64>,
    is_paused: bool,
    changes_in_flight: usize,
}

/// A file's objects, for one change. No snapshot is cut while it exists.
pub(super) struct Changing<'a> {
    mount: &'a Mount,
    content: Content<'static>,
}

impl Deref for Changing<'_> {
    type Target = Content<'static>;

    fn deref(&self) -> &Content<'static> {
        &self.content
    }
}

impl Drop for Changing<'_> {
    fn drop(&mut self) {
        self.mount.snapshots.borrow_mut().changes_in_flight -= 1;
        if self.mount.snapshots.borrow().is_paused {
            self.mount.wake_all();
        }
    }
}

impl Mount {
    /// A file's objects, for reading. `ESTALE` in a snapshot that was removed.
    pub(super) fn content(&self, ino: u64, generation: u64) -> Answer<Content<'static>> {
        let (pool, ino) = match Scope::split(ino) {
            (Scope::Snapshot(number), ino) => {
                let id = *self.snapshots.borrow().ids.get(&number).ok_or(GONE)?;
                (self.data.at_snap(SnapId(id)), ino)
            }
            _ => (self.data.clone(), ino),
        };
        Ok(Content::named(pool, &self.naming, ino, generation))
    }

    /// A file's objects, for a change. The caller must not wait for the server while it has them.
    pub(super) async fn content_to_change(
        &self,
        ino: u64,
        generation: u64,
    ) -> Answer<Changing<'_>> {
        self.until_snapshots(|state| !state.is_paused).await?;
        let mut state = self.snapshots.borrow_mut();
        state.changes_in_flight += 1;
        let pool = state.pool.as_ref().unwrap_or(&self.data).clone();
        Ok(Changing { mount: self, content: Content::named(pool, &self.naming, ino, generation) })
    }

    async fn until_snapshots(&self, holds: impl Fn(&Snapshots) -> bool) -> Answer<()> {
        poll_fn(|cx| match self.dead.get() {
            Some(errno) => Poll::Ready(Err(errno)),
            None if holds(&self.snapshots.borrow()) => Poll::Ready(Ok(())),
            None => {
                self.waiters.borrow_mut().push(cx.waker().clone());
                Poll::Pending
            }
        })
        .await
    }

    /// Adopts the server's snapshots, and does what it requests. A pause outlasts the connection.
    pub(super) fn receive_snapshots(self: &Rc<Mount>, link: &Rc<Link>, message: &FsSnapshots) {
        self.adopt_snapshots(message);
        let (mount, link) = (self.clone(), Rc::downgrade(link));
        let (quiesce, round) = (message.quiesce(), message.round);
        self.start(Work::Run(Box::pin(async move {
            let is_drained = |state: &Snapshots| {
                state.changes_in_flight == 0 || !state.is_paused || mutant!(SnapshotUnpaused)
            };
            let result = match quiesce {
                FsQuiesce::Nothing => return,
                FsQuiesce::Flush if mutant!(SnapshotUnflushed) => Ok(()),
                FsQuiesce::Flush => mount.flush_for_snapshot().await,
                FsQuiesce::Pause => mount.until_snapshots(is_drained).await,
            };
            if let Some(link) = link.upgrade() {
                link.send(0, FsQuiesced { round, errno: result.err().map_or(0, |errno| errno.0) });
            }
        })));
    }

    fn adopt_snapshots(&self, message: &FsSnapshots) {
        let mut state = self.snapshots.borrow_mut();
        let context = SnapContext::of(message.snapshots.iter().map(|one| one.id));
        state.pool = Some(self.data.with_snap_context(context));
        state.is_paused = message.quiesce() == FsQuiesce::Pause;
        let is_quiescing = message.quiesce() != FsQuiesce::Nothing && !mutant!(StampInSnapshot);
        self.stamps.borrow_mut().are_accepted = message.recovers_stamps && !is_quiescing;
        self.write_behind.borrow_mut().is_full = message.is_full;
        let readable = message.snapshots.iter().filter(|one| one.number != 0);
        let ids = readable.map(|one| (one.number, one.id)).collect();
        let mut removed = std::mem::replace(&mut state.ids, ids);
        removed.retain(|number, id| state.ids.get(number) != Some(id));
        drop(state);
        if !removed.is_empty() {
            // The server keeps no record of capabilities in snapshots, and recalls none.
            for (ino, node) in self.nodes.borrow_mut().iter_mut() {
                if matches!(Scope::split(ino).0, Scope::Snapshot(of) if removed.contains_key(&of)) {
                    node.hold = FsHold::Nothing;
                    node.expire_pages(self.cluster.now());
                }
            }
        }
        self.wake_all();
    }

    /// Stores all that was written so far, mapped pages included, and reports the sizes.
    async fn flush_for_snapshot(self: &Rc<Mount>) -> Answer<()> {
        self.drain_queue().await?;
        let in_use = |(ino, node): (u64, &mut Node)| {
            (node.pages.has_writers() || node.cutting || !node.is_synced()).then_some(ino)
        };
        let files: Vec<u64> = self.nodes.borrow_mut().iter_mut().filter_map(in_use).collect();
        let flush = async |ino| {
            self.finish_recall(ino).await;
            self.collect_mapped_writes(ino).await;
            self.until_flushed(ino).await?;
            let told = self.tell(ino).await;
            // A file that was removed or released meanwhile has nothing left to report.
            let is_held = |node: &mut Node| node.hold == FsHold::Exclusive && node.inode.nlink > 0;
            if self.with_node(ino, is_held) == Some(true) { told } else { Ok(()) }
        };
        stream::iter(files).map(&flush).buffer_unordered(WORK_AT_ONCE).try_collect().await
    }
}
