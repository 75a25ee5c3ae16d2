//! Carried requests: a new file and its name become durable with one commit.
//!
//! The first write of a small file stores the early-answered requests of this mount in an xattr of
//! its object. `close` then need not wait for the journal, whose commits many files share. If the
//! server and this client both fail before that commit, the next server replays those requests.

use super::nodes::Node;
use super::write_back::UNAWAITED_BYTES_MAX;
use super::{Content, Mount};
use crate::{ErrorCode, ObjectRequest, Result};
use bytes::Bytes;
use nacre_types::Feature;
use nacre_wire::messages::{FsInode, FsOp, FsRedo};
use prost::Message as _;
use std::ops::Range;

const XATTR: &str = "requests";
/// The xattr stays for the life of the object, so a longer list waits for the journal instead.
const BYTES_MAX: usize = 4096;
/// How far a carrier's number may be from the session's next one. It bounds what the server reads.
const WINDOW_INODES: u64 = 32;

/// Consecutive early-answered requests of one session, as a data object stores them.
#[derive(Clone, PartialEq, prost::Message)]
#[non_exhaustive]
pub struct CarriedRequests {
    /// The session.
    #[prost(uint64, tag = "1")]
    pub writer: u64,
    /// The request before the first one, which another object carries. It is 0 if that was durable.
    #[prost(uint64, tag = "2")]
    pub after: u64,
    #[prost(message, repeated, tag = "3")]
    pub requests: Vec<FsRedo>,
}

impl CarriedRequests {
    /// The files that can carry requests which the journal lacks, if it says that `next` is the
    /// session's next inode number.
    pub fn carriers(next: u64) -> Range<u64> {
        next.saturating_sub(WINDOW_INODES)..next.saturating_add(WINDOW_INODES)
    }
}

/// What one write-back carries.
pub(super) struct Load {
    value: Bytes,
    /// Once it is stored, this many early answers outlast the server and this client.
    pub(super) count: u64,
}

impl Load {
    pub(super) fn add_to(&self, request: ObjectRequest) -> ObjectRequest {
        request.set_xattr(XATTR, self.value.clone())
    }
}

impl Content<'_> {
    /// The encoded [`CarriedRequests`] of this file, if it has any.
    pub async fn carried_requests(&self) -> Result<Option<Bytes>> {
        match self.object(0).run(ObjectRequest::new().get_xattr(XATTR)).await {
            Err(error) if error.code == ErrorCode::NotFound => Ok(None),
            response => Ok(Some(response?.data(0))),
        }
    }
}

impl Mount {
    /// Whether a file's next write-back can carry the requests that are not durable. Only the first
    /// one does, because a later one would replace what other files rely on. A file without a
    /// name does not, because its data can be removed before the journal has them.
    pub(super) fn may_carry(&self, node: &Node) -> bool {
        let FsInode { ino, generation, size, nlink, .. } = node.inode;
        let is_first: bool = generation == 0 && node.stored_end == 0 && node.told_size == 0;
        let is_recent = |next: u64| ino < next && next - ino <= WINDOW_INODES;
        let takes_number = |redo: &&FsRedo| {
            let op: Option<&FsOp> = redo.request.as_ref().and_then(|request| request.op.as_ref());
            matches!(op, Some(FsOp::Make(_) | FsOp::Rename(_)))
        };
        let early = self.early.borrow();
        is_first
            && nlink > 0
            && size <= UNAWAITED_BYTES_MAX
            && early.kept().len() > 0
            && self.next_synchronous_inode().is_some_and(is_recent)
            && early.kept().filter(takes_number).count() as u64 <= WINDOW_INODES
            && self.uses_stamps()
            && self.cluster.current_osdmap().is_some_and(|map| map.has(Feature::CarriedRequests))
    }

    /// What a write-back that has a stamp carries besides.
    pub(super) fn load_for(&self, node: &Node) -> Option<Load> {
        let early = self.may_carry(node).then(|| self.early.borrow())?;
        let (after, requests) = early.uncarried();
        let carried = CarriedRequests { writer: node.inode.writer, after, requests };
        let fits: bool = !carried.requests.is_empty() && carried.encoded_len() <= BYTES_MAX;
        fits.then(|| Load { value: carried.encode_to_vec().into(), count: early.count() })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn golden_bytes() {
        let requests = vec![FsRedo { seq: 3, request: None, wall_ns: -4, ino: 5 }];
        let carried = CarriedRequests { writer: 1, after: 2, requests };
        assert_eq!(carried.encode_to_vec(), [0x08, 1, 0x10, 2, 0x1a, 6, 0x08, 3, 0x18, 7, 0x20, 5]);
    }
}
