//! Messages with which a file system session passes from one client instance to the next.

use super::FsAttach;
use crate::Message;

/// The most instances that an [`FsTakeOver`] may name.
pub const FS_PREDECESSORS_MAX: usize = 64;

/// Attaches to the session of a dead instance of the same entity. The reply is `FsAttached`, with
/// `EAGAIN` until that instance is fenced and `ESTALE` if the session has ended.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct FsTakeOver {
    /// Its locks replace those of the session. An `Exclusive` claim that does not stand counts as
    /// `Open`.
    #[prost(message, required, tag = "1")]
    pub attach: FsAttach,
    /// The instances that may own the session: one can die without knowing whether it does.
    #[prost(fixed64, repeated, tag = "2")]
    pub predecessors: Vec<u64>,
    /// The owner may have left writes on their way to OSDs.
    #[prost(bool, tag = "3")]
    pub fence: bool,
}

/// The client is about to exit, and a successor will take its session over. It has no reply.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct FsSuspend {}

impl Message {
    /// The attachment in a message that begins a connection to a metadata server.
    pub fn fs_attachment(&self) -> Option<&FsAttach> {
        match self {
            Message::FsAttach(attach) => Some(attach),
            Message::FsTakeOver(takeover) => Some(&takeover.attach),
            _ => None,
        }
    }
}
