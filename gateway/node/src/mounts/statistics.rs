//! How full a mounted file system is.

use crate::Refusal;
use std::path::Path;

/// Space and inodes of a mounted file system, as statvfs(3) tells them.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Statistics {
    pub bytes_total: u64,
    pub bytes_used: u64,
    /// To those who are not root.
    pub bytes_available: u64,
    pub files_total: u64,
    pub files_used: u64,
    /// Also after the kernel met an error and stopped writing.
    pub read_only: bool,
}

/// May never return.
pub(super) fn of(path: &Path) -> Result<Statistics, Refusal> {
    let found = rustix::fs::statvfs(path)
        .map_err(|error| Refusal::internal(&path.to_string_lossy(), error))?;
    let bytes = |blocks: u64| blocks.saturating_mul(found.f_frsize);
    Ok(Statistics {
        bytes_total: bytes(found.f_blocks),
        bytes_used: bytes(found.f_blocks.saturating_sub(found.f_bfree)),
        bytes_available: bytes(found.f_bavail),
        files_total: found.f_files,
        files_used: found.f_files.saturating_sub(found.f_ffree),
        read_only: found.f_flag.contains(rustix::fs::StatVfsMountFlags::RDONLY),
    })
}
