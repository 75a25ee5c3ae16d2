//! A head's snapshot set: its clones, oldest first.

use bytes::Bytes;
use nacre_wire::op::{CloneInfo, Rollback};
use nacre_wire::snapshots::{Resolved, resolve};
use prost::Message;

/// The clones of one head and the snapshots they serve, kept in the head's `ss` xattr.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct SnapSet {
    /// Newest snapshot that any write to the head has known of.
    #[prost(uint64, tag = "1")]
    pub seq: u64,
    /// Ascending by id. What they have in common is noted elsewhere: [`Common`](super::Common).
    #[prost(message, repeated, tag = "2")]
    pub clones: Vec<CloneInfo>,
}

impl SnapSet {
    /// Reads an `ss` xattr; `None` if it does not decode.
    pub fn from_attr(value: &[u8]) -> Option<SnapSet> {
        SnapSet::decode(value).ok()
    }

    /// The value of the `ss` xattr.
    pub fn to_attr(&self) -> Bytes {
        self.encode_to_vec().into()
    }

    /// What the object was at a snapshot; the head is the last of all.
    pub fn resolve(&self, snap: u64, head_exists: bool, rollbacks: &[Rollback]) -> Resolved {
        resolve(self.seq, &self.clones, snap, head_exists, rollbacks)
    }

    /// Adds a clone of a head of `size` bytes that serves `snaps` (oldest first), all newer than
    /// those before.
    pub(crate) fn add(&mut self, snaps: Vec<u64>, size: u64) {
        let id = *snaps.last().expect("a clone serves a snapshot");
        assert!(self.clones.last().is_none_or(|newest| newest.id < id), "clones are made in order");
        self.clones.push(CloneInfo { id, snaps, size, overlap: Vec::new() });
    }
}

/// The beginning of a [`SnapSet`]: what a write has to know that makes no clone.
#[derive(Clone, PartialEq, Eq, Message)]
struct Newest {
    #[prost(uint64, tag = "1")]
    seq: u64,
}

/// [`SnapSet::seq`] of an encoded set.
pub(crate) fn seq_of(value: &[u8]) -> Option<u64> {
    Newest::decode(value).ok().map(|newest| newest.seq)
}
