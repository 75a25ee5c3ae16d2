//! What the kernel is answered.

use bytes::BufMut as _;

/// Bytes of the header of every reply.
pub(super) const HEADER_BYTES: usize = 16;

/// What stands before an answer of `length` bytes. `error` is 0 or an errno, not negative.
pub fn header(unique: u64, error: u32, length: usize) -> [u8; HEADER_BYTES] {
    let mut header = [0; HEADER_BYTES];
    let mut out = &mut header[..];
    out.put_u32_ne((HEADER_BYTES + length) as u32);
    out.put_i32_ne(-(error as i32));
    out.put_u64_ne(unique);
    header
}

/// An open file or directory.
#[derive(Clone, Copy, PartialEq, Eq, Default, Debug)]
pub struct Opened {
    /// What later requests call it. The same one may be given any number of times. That of a file
    /// has 32 bits; the rest is the server's.
    pub handle: u64,
    /// Reads and writes pass by the page cache.
    pub direct_io: bool,
    /// Pages that the kernel has of the file are still right. Else it drops them all.
    pub keep_cache: bool,
    /// The kernel may answer listings from its memory, until the directory's mtime changes.
    pub cache_entries: bool,
    /// There is nothing to do on close(2): no `flush`. Locks of fcntl(2) then outlive it.
    pub no_flush: bool,
    /// With `direct_io`: writes to ranges inside the file may go side by side.
    pub parallel_direct_writes: bool,
}

impl Opened {
    /// As `fuse_open_out`: the handle, and the switches as `FOPEN_` flags.
    pub fn encode(&self) -> [u8; 16] {
        let flags = u32::from(self.direct_io)
            | u32::from(self.keep_cache) << 1
            | u32::from(self.cache_entries) << 3
            | u32::from(self.no_flush) << 5
            | u32::from(self.parallel_direct_writes) << 6;
        let mut reply = [0; 16];
        let mut out = &mut reply[..];
        out.put_u64_ne(self.handle);
        out.put_u32_ne(flags);
        reply
    }
}

/// What statfs(2) tells.
#[derive(Clone, Copy, PartialEq, Eq, Default, Debug)]
pub struct Statfs {
    /// The unit of the three counts after it.
    pub block_bytes: u32,
    pub blocks: u64,
    pub blocks_free: u64,
    /// Free for people who are not root.
    pub blocks_available: u64,
    pub files: u64,
    pub files_free: u64,
}

impl Statfs {
    /// As `fuse_statfs_out`, with `NAME_BYTES_MAX` as the longest name.
    pub fn encode(&self) -> [u8; 80] {
        let mut reply = [0; 80];
        let mut out = &mut reply[..];
        for number in
            [self.blocks, self.blocks_free, self.blocks_available, self.files, self.files_free]
        {
            out.put_u64_ne(number);
        }
        out.put_u32_ne(self.block_bytes);
        out.put_u32_ne(super::NAME_BYTES_MAX as u32);
        out.put_u32_ne(self.block_bytes);
        reply
    }
}

/// An answer that is one number of 32 bits: what was written, or the length of an xattr.
pub fn length(length: u32) -> [u8; 8] {
    let mut reply = [0; 8];
    reply[..4].copy_from_slice(&length.to_ne_bytes());
    reply
}
