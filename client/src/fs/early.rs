//! Changes that the server answered before they were durable. They are kept here until they are,
//! and handed to its successor if it dies before.

use super::{Answer, FileSystem, Mount};
use nacre_wire::messages::{FsOp, FsRedo, FsReply, FsRequest, FsSync};
use std::collections::VecDeque;
use std::rc::Rc;

#[derive(Default)]
pub(super) struct Early {
    /// With their batches, in the order of their answers.
    kept: VecDeque<(u64, FsRedo)>,
    /// How many have become durable since the mount began.
    durable: u64,
}

impl Early {
    /// Continues with a predecessor's requests, after `durable` earlier ones.
    pub(super) fn restore(&mut self, durable: u64, kept: impl Iterator<Item = FsRedo>) {
        *self = Early { kept: kept.map(|redo| (u64::MAX, redo)).collect(), durable };
    }

    /// Takes note of any answer.
    pub(super) fn answered(&mut self, seq: u64, op: &FsOp, reply: &FsReply) {
        if let Some(early) = reply.early {
            let request = Some(Box::new(FsRequest { op: Some(op.clone()), ..Default::default() }));
            let ino = reply.seen.last().map_or(0, |seen| seen.inode.ino);
            self.kept
                .push_back((early.batch, FsRedo { seq, request, wall_ns: early.wall_ns, ino }));
        }
        self.durable_through(reply.durable);
    }

    /// Forgets what lies in this batch and in earlier ones.
    pub(super) fn durable_through(&mut self, batch: u64) {
        while self.kept.pop_front_if(|(of, _)| *of <= batch).is_some() {
            self.durable += 1;
        }
    }

    pub(super) fn kept(&self) -> impl ExactSizeIterator<Item = &FsRedo> {
        self.kept.iter().map(|(_, redo)| redo)
    }

    /// The inodes and directories that the kept requests changed.
    pub(super) fn inodes(&self) -> impl Iterator<Item = u64> {
        self.kept().flat_map(|redo| match redo.request.as_ref().and_then(|one| one.op.as_ref()) {
            Some(FsOp::Make(make)) => vec![redo.ino, make.at.parent],
            Some(FsOp::Link(link)) => vec![redo.ino, link.to.parent],
            Some(FsOp::Remove(remove)) => vec![redo.ino, remove.at.parent],
            Some(FsOp::Rename(rename)) => vec![redo.ino, rename.from.parent, rename.to.parent],
            _ => vec![redo.ino],
        })
    }

    /// How many early answers there were since the mount began.
    pub(super) fn count(&self) -> u64 {
        self.durable + self.kept.len() as u64
    }
}

impl FileSystem {
    /// From now on a change of names or attributes is durable when its call returns.
    pub fn refuse_early_answers(&self) {
        self.mount.takes_early.set(false);
    }

    /// Resolves when all earlier changes of names and attributes by this mount are durable.
    pub async fn sync_names(&self) -> Answer<()> {
        let count = self.early_answers();
        self.mount.sync_local_times().await?;
        self.mount.until_durable(count).await
    }

    /// How many changes of this mount were answered before they were durable.
    pub fn early_answers(&self) -> u64 {
        self.mount.early.borrow().count()
    }

    /// How many of the [`early_answers`](Self::early_answers), from the first on, are durable now.
    pub fn early_answers_durable(&self) -> u64 {
        self.mount.early.borrow().durable
    }
}

impl Mount {
    /// Resolves when the first `count` early answers are durable.
    pub(super) async fn until_durable(self: &Rc<Mount>, count: u64) -> Answer<()> {
        while self.early.borrow().durable < count {
            self.ask(FsOp::Sync(FsSync {})).await?;
        }
        Ok(())
    }
}
