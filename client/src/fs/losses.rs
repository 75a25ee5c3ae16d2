//! Buffered data that cannot be written.
//!
//! Each loss goes to three places: the program (its next `write`, `fsync` or `close` fails), this
//! client's log, and the metadata server, which shows it in the cluster's health.

use super::layout::ROOT;
use super::nodes::{Node, Nodes};
use super::work::Work;
use super::write_back::Refusal;
use super::{Answer, Errno, FileSystem, Mount};
use nacre_wire::errno::{EIO, ENOSPC};
use nacre_wire::messages::{FsLost, FsOp, LogLevel};
use std::rc::Rc;

/// Components of a path in the log. The names that are known here may form a cycle.
const PATH_DEPTH_MAX: usize = 64;

impl FileSystem {
    /// How often data of an open file was lost. An open file remembers the count, and later passes
    /// it to [`check_losses`](Self::check_losses).
    pub fn losses(&self, ino: u64) -> u64 {
        self.mount.losses(ino)
    }

    /// The error of the last loss, if there was one since [`losses`](Self::losses) returned `seen`.
    pub fn check_losses(&self, ino: u64, seen: u64) -> Answer<()> {
        match self.mount.nodes.borrow().get(ino) {
            Some(node) if node.losses != seen => Err(Errno(node.lost)),
            _ => Ok(()),
        }
    }

    /// Reports that pages changed through a mapping could not be accepted. The kernel does not
    /// write them again.
    pub fn mapped_write_failed(&self, ino: u64, Errno(errno): Errno, bytes: usize) {
        let mount = &self.mount;
        let known = mount.with_node(ino, |node| {
            mount.record_loss(node, errno, bytes);
            node.pages.mark_stale(mount.cluster.now());
        });
        if known.is_none() {
            mount.start(Work::ReportLoss(FsLost { ino, errno, bytes: bytes as u64 }));
        }
    }
}

impl Mount {
    pub(super) fn losses(&self, ino: u64) -> u64 {
        self.nodes.borrow().get(ino).map_or(0, |node| node.losses)
    }

    /// Fails if data was lost since the count was `seen`, or earlier without any program knowing.
    pub(super) fn lost_since(&self, ino: u64, seen: u64) -> Answer<()> {
        let lost = self.with_node(ino, |node| {
            let is_unreported = std::mem::take(&mut node.error) != 0;
            (is_unreported || node.losses != seen).then_some(Errno(node.lost))
        });
        lost.flatten().map_or(Ok(()), Err)
    }

    pub(super) fn record_loss(&self, node: &mut Node, errno: u32, bytes: usize) {
        (node.error, node.lost) = (errno, errno);
        node.losses += 1;
        self.start(Work::ReportLoss(FsLost { ino: node.inode.ino, errno, bytes: bytes as u64 }));
    }

    /// Drops the buffer of a file that another client has had since it was written.
    pub(super) fn lose(&self, node: &mut Node) {
        self.record_loss(node, EIO, node.dirty.bytes());
        self.change_buffer(node, Node::discard);
    }

    /// Drops data that was refused for lack of space. Returns the loss, unless the file is removed.
    pub(super) fn drop_refused(&self, node: &mut Node) -> Option<FsLost> {
        let (ino, bytes) = (node.inode.ino, node.dirty.bytes() as u64);
        let is_lost = node.inode.nlink > 0;
        if is_lost && node.refusal != Refusal::Reported {
            (node.error, node.lost) = (ENOSPC, ENOSPC);
            node.losses += 1;
        }
        self.change_buffer(node, Node::discard);
        self.shrink_to_stored(node);
        is_lost.then_some(FsLost { ino, errno: ENOSPC, bytes })
    }

    pub(super) async fn report_loss(self: &Rc<Mount>, lost: FsLost) {
        let reason = match lost.errno {
            ENOSPC => "there was no space for it",
            _ => "the cluster did not accept it from this client",
        };
        self.log_loss(&self.nodes.borrow(), lost.ino, lost.bytes, reason);
        // A server of an earlier release refuses the report; the log still has it.
        let _ = self.ask(FsOp::Lost(lost)).await;
    }

    /// Logs each file whose changes a session that has ended takes along.
    pub(super) fn log_unsynced(&self) {
        let unsynced = |(ino, node): (u64, &mut Node)| {
            (!node.is_durable()).then_some((ino, node.dirty.bytes() as u64))
        };
        let files: Vec<_> = self.nodes.borrow_mut().iter_mut().filter_map(unsynced).collect();
        for (ino, bytes) in files {
            self.log_loss(&self.nodes.borrow(), ino, bytes, "this client's session has ended");
        }
    }

    fn log_loss(&self, nodes: &Nodes, ino: u64, bytes: u64, reason: &str) {
        let (place, path) = (&self.place, path_of(nodes, ino));
        let text = format!(
            "data lost in {place}: changes to {path:?} (inode {ino}, {bytes} buffered bytes) were \
             not written, because {reason}"
        );
        self.cluster.log(LogLevel::Error, text);
    }
}

/// The path under which this client last saw an inode. `...` stands for an unknown beginning.
fn path_of(nodes: &Nodes, ino: u64) -> String {
    let (mut names, mut at) = (Vec::new(), ino);
    while let Some((parent, name)) = nodes.get(at).and_then(|node| node.last_name.as_ref())
        && names.len() < PATH_DEPTH_MAX
    {
        names.push(String::from_utf8_lossy(name));
        at = *parent;
    }
    names.push(if at == ROOT { "" } else { "..." }.into());
    names.reverse();
    names.join("/")
}
