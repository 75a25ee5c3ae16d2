//! A second handle of an open disk, through which the index's threads reach the blocks that the
//! store has lent them.

use super::{AlignedBuffer, BufferPool, FileDisk};
use std::fs::{File, OpenOptions};
use std::io;
use std::os::fd::AsRawFd as _;
use std::os::unix::fs::{FileExt as _, OpenOptionsExt as _};

/// It uses direct I/O exactly if the store does, so neither can read what is stale in a cache.
/// Offsets and lengths are whole blocks, in memory from [`SharedDisk::buffer`].
pub(crate) struct SharedDisk {
    file: File,
    pool: BufferPool,
    pub(crate) capacity_bytes: u64,
}

impl SharedDisk {
    pub(crate) fn of(disk: &FileDisk) -> io::Result<SharedDisk> {
        // The kernel reports a failed write-back once to each opening. With a duplicate of the
        // descriptor, a flush here could take that report away from the store.
        let own = format!("/proc/self/fd/{}", disk.file.as_raw_fd());
        let flags = if disk.geometry.direct { libc::O_DIRECT } else { 0 };
        let file = OpenOptions::new().read(true).write(true).custom_flags(flags).open(own)?;

        let capacity_bytes = disk.geometry.capacity_bytes;
        Ok(SharedDisk { file, pool: BufferPool::new(), capacity_bytes })
    }

    pub(crate) fn buffer(&self, length: usize) -> AlignedBuffer {
        self.pool.take(length)
    }

    pub(crate) fn read_at(&self, offset: u64, into: &mut [u8]) -> io::Result<()> {
        self.file.read_exact_at(into, offset)
    }

    pub(crate) fn write_at(&self, offset: u64, data: &[u8]) -> io::Result<()> {
        assert!(offset + data.len() as u64 <= self.capacity_bytes, "lent blocks are on the disk");
        self.file.write_all_at(data, offset)
    }

    pub(crate) fn flush(&self) -> io::Result<()> {
        self.file.sync_data()
    }
}
