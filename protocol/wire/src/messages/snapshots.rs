//! Messages by which a metadata server quiesces its clients for a snapshot. Level 2.

/// The snapshots that a client's writes must preserve, and its part in taking a new one. It
/// precedes `FsAttached`, and is sent again whenever it changes.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct FsSnapshots {
    /// Oldest first.
    #[prost(message, repeated, tag = "1")]
    pub snapshots: Vec<FsSnapshot>,
    #[prost(enumeration = "FsQuiesce", tag = "2")]
    pub quiesce: i32,
    /// What `FsQuiesced` has to name.
    #[prost(uint64, tag = "3")]
    pub round: u64,
    /// An eviction recovers file sizes from stamps. A snapshot does not, so the client may rely on
    /// them only while it is not being quiesced.
    #[prost(bool, tag = "4")]
    pub recovers_stamps: bool,
    /// The server refuses new names for lack of space, so the client must not queue any.
    #[prost(bool, tag = "5")]
    pub is_full: bool,
}

/// One snapshot of a tree.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct FsSnapshot {
    /// Its snapshot ID in the data pool.
    #[prost(uint64, tag = "1")]
    pub id: u64,
    /// The high bits of its inode numbers; 0 if it is kept only for clones.
    #[prost(uint32, tag = "2")]
    pub number: u32,
}

/// What a client has to do for a snapshot.
#[derive(Clone, Copy, PartialEq, Eq, Debug, prost::Enumeration)]
#[repr(i32)]
pub enum FsQuiesce {
    Nothing = 0,
    /// Write back all that was written so far, report the sizes, and confirm.
    Flush = 1,
    /// Send the OSDs no change until the next `FsSnapshots`. Confirm when none is in flight.
    Pause = 2,
}

/// A client confirms an [`FsQuiesce`].
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct FsQuiesced {
    #[prost(uint64, tag = "1")]
    pub round: u64,
    /// Why write-back failed, or 0.
    #[prost(uint32, tag = "2")]
    pub errno: u32,
}
