//! The parts of file system requests that concern quotas and recursive usage.

/// Changes the quota of a directory. An absent limit stays, and 0 removes one.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct FsSetQuota {
    #[prost(uint64, tag = "1")]
    pub ino: u64,
    #[prost(uint64, optional, tag = "2")]
    pub max_bytes: Option<u64>,
    #[prost(uint64, optional, tag = "3")]
    pub max_files: Option<u64>,
}

/// The response to an `FsRecall` to `Exclusive`, which takes back only the unused reservation.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct FsUnreserve {
    #[prost(uint64, tag = "1")]
    pub ino: u64,
    /// The writer's new limit. Absent if the client is not the writer.
    #[prost(uint64, optional, tag = "2")]
    pub limit: Option<u64>,
    /// The `grant` field of the recall.
    #[prost(uint64, tag = "3")]
    pub recall: u64,
}

/// The size of a file that is being synced, for totals only. Its report follows later.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct FsGrowing {
    #[prost(uint64, tag = "1")]
    pub ino: u64,
    #[prost(uint64, tag = "2")]
    pub size: u64,
    #[prost(sint64, tag = "3")]
    pub ctime: i64,
}

/// What lies below a directory, and the quotas that apply. For a file, those of its directory.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct FsUsage {
    /// The sizes of all files and symlinks, as their writers last reported them.
    #[prost(uint64, tag = "1")]
    pub bytes: u64,
    /// Inodes other than directories.
    #[prost(uint64, tag = "2")]
    pub files: u64,
    #[prost(uint64, tag = "3")]
    pub subdirs: u64,
    /// The latest change, in nanoseconds since 1970.
    #[prost(sint64, tag = "4")]
    pub ctime: i64,
    /// The directory's own quota, or 0.
    #[prost(uint64, tag = "5")]
    pub max_bytes: u64,
    /// The directory's own quota of `files` and `subdirs` together, or 0.
    #[prost(uint64, tag = "6")]
    pub max_files: u64,
    /// The server is still counting the tree, so the figures are too low.
    #[prost(bool, tag = "7")]
    pub is_counting: bool,
    /// The nearest quota of bytes.
    #[prost(message, optional, tag = "8")]
    pub space: Option<FsRoom>,
    /// The nearest quota of files.
    #[prost(message, optional, tag = "9")]
    pub inodes: Option<FsRoom>,
}

/// One limit of a quota, as `df` shows it.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct FsRoom {
    #[prost(uint64, tag = "1")]
    pub max: u64,
    #[prost(uint64, tag = "2")]
    pub used: u64,
    /// What this quota and all quotas above it still allow.
    #[prost(uint64, tag = "3")]
    pub free: u64,
}
