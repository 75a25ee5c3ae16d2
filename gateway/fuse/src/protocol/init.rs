//! What the two sides agree on at the start.

use super::body::Body;
use super::{DATA_BYTES_MAX, MAJOR, MINOR};
use bytes::BufMut as _;

/// Several reads of one file, read-ahead among them, may be under way at once.
pub const ASYNC_READ: u64 = 1 << 0;
/// Locks of fcntl(2) are the file system's.
pub const POSIX_LOCKS: u64 = 1 << 1;
/// `.` and `..` are looked up, for file handles (NFS, open_by_handle_at(2)).
pub const EXPORT_SUPPORT: u64 = 1 << 4;
/// A write may be longer than one page.
pub const BIG_WRITES: u64 = 1 << 5;
/// The umask comes along instead of being applied: where there is a default ACL, it does not count.
pub const DONT_MASK: u64 = 1 << 6;
/// Locks of flock(2) are the file system's.
pub const FLOCK_LOCKS: u64 = 1 << 10;
/// Pages are dropped when size or mtime have changed.
pub const AUTO_INVAL_DATA: u64 = 1 << 12;
/// Listings may bring each name's entry along, which spares a lookup for each.
pub const READDIRPLUS: u64 = 1 << 13;
/// Only where names are looked up after they were listed.
pub const READDIRPLUS_AUTO: u64 = 1 << 14;
/// Direct I/O in parallel, as a loop device wants it.
pub const ASYNC_DIO: u64 = 1 << 15;
/// Lookups and listings of one directory go side by side.
pub const PARALLEL_DIROPS: u64 = 1 << 18;
/// The kernel judges by POSIX ACLs, which the file system keeps as xattrs.
pub const POSIX_ACL: u64 = 1 << 20;
/// Pages are dropped only when the kernel is told to.
pub const EXPLICIT_INVAL_DATA: u64 = 1 << 25;
/// The reply says how many pages a request may have; without it they are 32.
pub const MAX_PAGES: u64 = 1 << 22;
/// The file system takes setuid, setgid and capabilities away where POSIX wants it.
pub const HANDLE_KILLPRIV_V2: u64 = 1 << 28;
/// Requests to set an xattr have the longer form, which says whether setgid is to go.
pub const SETXATTR_EXT: u64 = 1 << 29;
/// There are more than 32 flags.
pub const INIT_EXT: u64 = 1 << 30;
/// Files that bypass the page cache may still be mapped shared (Linux 6.6).
pub const DIRECT_IO_ALLOW_MMAP: u64 = 1 << 36;
/// The mount may be mounted again with other owners (an idmapped mount).
pub const ALLOW_IDMAP: u64 = 1 << 40;

/// How the kernel introduces itself.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Init {
    pub major: u32,
    pub minor: u32,
    pub readahead_bytes_max: u32,
    /// What it offers.
    pub flags: u64,
}

impl Init {
    pub(super) fn decode(body: &mut Body) -> Option<Init> {
        let (major, minor) = (body.u32()?, body.u32()?);
        let (readahead_bytes_max, low) = (body.u32()?, u64::from(body.u32()?));
        let high = if low & INIT_EXT != 0 { u64::from(body.u32()?) } else { 0 };
        Some(Init { major, minor, readahead_bytes_max, flags: low | high << 32 })
    }
}

/// What is agreed on.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct InitReply {
    pub readahead_bytes_max: u32,
    /// Of those that the kernel offers.
    pub flags: u64,
    /// Requests that the kernel may have under way that nobody waits for: asynchronous I/O. Its
    /// default of 12 would bound a device's queue.
    pub background_max: u16,
}

impl InitReply {
    /// As `fuse_init_out`, with this crate's version and `DATA_BYTES_MAX` as the longest request.
    pub fn encode(&self) -> [u8; 64] {
        let mut reply = [0; 64];
        let mut out = &mut reply[..];
        out.put_u32_ne(MAJOR);
        out.put_u32_ne(MINOR);
        out.put_u32_ne(self.readahead_bytes_max);
        out.put_u32_ne(self.flags as u32);
        out.put_u16_ne(self.background_max);
        // Above this the kernel counts the connection as congested.
        out.put_u16_ne(self.background_max / 4 * 3);
        out.put_u32_ne(DATA_BYTES_MAX);
        // Timestamps have nanoseconds.
        out.put_u32_ne(1);
        out.put_u16_ne((DATA_BYTES_MAX / 4096) as u16);
        // The alignment of mappings that are not asked for.
        out.put_u16_ne(0);
        out.put_u32_ne((self.flags >> 32) as u32);
        reply
    }
}
