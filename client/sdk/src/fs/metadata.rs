//! The attributes of a file or directory.

use nacre_client::fs::layout;
use nacre_wire::messages::FsInode;
use std::time::{Duration, SystemTime};

/// The attributes of a file, directory or symbolic link, as `stat` returns them.
#[derive(Clone, Debug)]
pub struct Metadata(pub(super) FsInode);

impl Metadata {
    /// The size in bytes.
    pub fn len(&self) -> u64 {
        self.0.size
    }

    /// Whether the size is zero.
    pub fn is_empty(&self) -> bool {
        self.0.size == 0
    }

    /// Whether this is a regular file.
    pub fn is_file(&self) -> bool {
        layout::is_file(&self.0)
    }

    /// Whether this is a directory.
    pub fn is_dir(&self) -> bool {
        layout::is_directory(&self.0)
    }

    /// Whether this is a symbolic link.
    pub fn is_symlink(&self) -> bool {
        super::path::is_symlink(&self.0)
    }

    /// The type and permission bits, as in `st_mode`.
    pub fn mode(&self) -> u32 {
        self.0.mode
    }

    /// The inode number.
    pub fn ino(&self) -> u64 {
        self.0.ino
    }

    /// The number of hard links.
    pub fn nlink(&self) -> u64 {
        self.0.nlink.into()
    }

    /// The owner's user ID.
    pub fn uid(&self) -> u32 {
        self.0.uid
    }

    /// The group ID.
    pub fn gid(&self) -> u32 {
        self.0.gid
    }

    /// The time of the last change of content.
    pub fn modified(&self) -> SystemTime {
        time(self.0.mtime)
    }

    /// The time of creation.
    pub fn created(&self) -> SystemTime {
        time(self.0.btime)
    }
}

fn time(unix_ns: i64) -> SystemTime {
    let distance = Duration::from_nanos(unix_ns.unsigned_abs());
    if unix_ns < 0 { SystemTime::UNIX_EPOCH - distance } else { SystemTime::UNIX_EPOCH + distance }
}
