//! The mapped part of the memory file, into which requests are read.

#![expect(unsafe_code, reason = "only a mapping lets read(2) fill a file that outlives the reader")]

use crate::protocol::REQUEST_BYTES_MAX;
use bytes::Bytes;
use rustix::mm::{MapFlags, ProtFlags, mlock, mmap, munmap};
use std::ffi::c_void;
use std::fs::File;
use std::os::fd::BorrowedFd;
use std::{io, ptr, slice};

/// A multiple of every page size.
const OFFSET: u64 = 64 << 10;
const _: () = assert!(OFFSET + REQUEST_BYTES_MAX as u64 <= super::log::FIRST_OFFSET);

pub(super) struct Inbox(*mut c_void);

impl Inbox {
    /// Maps it from a file that has a log, and is therefore long enough.
    pub(super) fn map(file: &File) -> io::Result<Inbox> {
        let access = ProtFlags::READ | ProtFlags::WRITE;
        let flags = MapFlags::SHARED | MapFlags::POPULATE;
        // SAFETY: a new mapping at an address of the kernel's choice affects no other memory.
        let start =
            unsafe { mmap(ptr::null_mut(), REQUEST_BYTES_MAX, access, flags, file, OFFSET)? };
        // The kernel fails a request if its reader is killed while a page is swapped in for it.
        // SAFETY: this is the range that was just mapped.
        if let Err(error) = unsafe { mlock(start, REQUEST_BYTES_MAX) } {
            tracing::debug!(%error, "cannot lock the request buffer in memory");
        }
        Ok(Inbox(start))
    }

    pub(super) fn receive(&mut self, device: BorrowedFd<'_>) -> rustix::io::Result<Bytes> {
        // SAFETY: the range is mapped while `self` exists, and only this process uses the file.
        let buffer = unsafe { slice::from_raw_parts_mut(self.0.cast::<u8>(), REQUEST_BYTES_MAX) };
        let length = rustix::io::read(device, &mut *buffer)?;
        Ok(Bytes::copy_from_slice(&buffer[..length]))
    }

    /// The request that was received last; empty if there is none.
    pub(super) fn last(&self) -> Bytes {
        // SAFETY: as in `receive`.
        let buffer = unsafe { slice::from_raw_parts(self.0.cast::<u8>(), REQUEST_BYTES_MAX) };
        let length = buffer.first_chunk().map_or(0, |length| u32::from_ne_bytes(*length));
        Bytes::copy_from_slice(buffer.get(..length as usize).unwrap_or_default())
    }
}

impl Drop for Inbox {
    fn drop(&mut self) {
        // SAFETY: this is the mapped range, and no reference into it outlives a method.
        let _ = unsafe { munmap(self.0, REQUEST_BYTES_MAX) };
    }
}
