//! Changes that a client has acknowledged to a program before it sends them.

use super::{FsChange, FsMake, FsOp, FsRemove};

/// A session's inode numbers are consecutive up to the next multiple of this.
pub const FS_CONSECUTIVE_INODES: u64 = 512;
/// Queued changes of one client that have no reply. Beyond it, a change waits for the server.
pub const FS_QUEUED_MAX: usize = 256;
/// The limit of a file whose creation is queued in a subvolume, where each such file takes room.
pub const FS_QUEUED_SUBVOLUME_LIMIT: u64 = 256 << 10;

/// A change of inodes that the client holds `Exclusive`. The server runs it before any later
/// request of the session, and evicts the client if it fails.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct FsQueued {
    /// The time of the change, in nanoseconds since 1970.
    #[prost(sint64, tag = "1")]
    pub wall_ns: i64,
    /// The inode that is created, removed or changed.
    #[prost(uint64, tag = "2")]
    pub ino: u64,
    /// The new file was closed while it was empty, so its limit is 0.
    #[prost(bool, tag = "3")]
    pub stays_empty: bool,
    #[prost(oneof = "FsQueuedOp", tags = "4, 5, 6")]
    pub op: Option<FsQueuedOp>,
}

/// The operations that a client can queue.
#[derive(Clone, PartialEq, Eq, prost::Oneof)]
pub enum FsQueuedOp {
    /// A new directory is delegated to the client.
    #[prost(message, tag = "4")]
    Make(FsMake),
    #[prost(message, tag = "5")]
    Remove(FsRemove),
    #[prost(message, tag = "6")]
    Change(FsChange),
}

impl FsQueued {
    /// The directory whose names change.
    pub fn parent(&self) -> Option<u64> {
        match self.op.as_ref()? {
            FsQueuedOp::Make(make) => Some(make.at.parent),
            FsQueuedOp::Remove(remove) => Some(remove.at.parent),
            FsQueuedOp::Change(_) => None,
        }
    }

    /// All inodes that change.
    pub fn inodes(&self) -> impl Iterator<Item = u64> + use<> {
        self.parent().into_iter().chain([self.ino])
    }
}

impl From<FsQueuedOp> for FsOp {
    fn from(op: FsQueuedOp) -> FsOp {
        match op {
            FsQueuedOp::Make(make) => FsOp::Make(make),
            FsQueuedOp::Remove(remove) => FsOp::Remove(remove),
            FsQueuedOp::Change(change) => FsOp::Change(change),
        }
    }
}
