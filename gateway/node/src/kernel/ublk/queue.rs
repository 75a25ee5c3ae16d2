//! The requests of one ublk device.
//!
//! Each tag has a descriptor and a buffer. Both are the kernel's while the tag's command is under
//! way, and this process's from its completion until the next command.

#![expect(unsafe_code, reason = "descriptors and buffers are shared with the kernel")]

use super::code;
use crate::kernel::SECTOR_BYTES;
use crate::kernel::request::{Request, slices};
use bytes::{Buf as _, BufMut as _, Bytes};
use io_uring::{IoUring, opcode, types};
use nacre_gateway::{Export, Segment};
use rustix::mm::{MapFlags, ProtFlags, mmap, munmap};
use std::fs::File;
use std::io;
use std::os::fd::AsRawFd as _;
use std::rc::Rc;
use tokio::io::Interest;
use tokio::io::unix::AsyncFd;
use tokio::sync::watch;
use tokio::task::JoinSet;

/// Requests at once, and the longest: 32 MiB, of which only what was used is in memory.
pub const DEPTH: u16 = 64;
/// Size of each tag's buffer, and so the longest read or write.
pub const BUFFER_BYTES: usize = 512 << 10;
const FETCH: u32 = code(0x20, 16);
const COMMIT_AND_FETCH: u32 = code(0x21, 16);

/// `ublksrv_io_desc` of each tag.
type Descriptors = [[u8; 24]; DEPTH as usize];

/// The one queue of a ublk device: an io_uring whose completions are the kernel's requests.
pub struct Queue {
    ring: AsyncFd<IoUring>,
    device: File,
    descriptors: *mut Descriptors,
    buffers: Vec<Vec<u8>>,
    /// Commands under way.
    fetching: usize,
}

impl Queue {
    /// Opens a device's queue and asks for a request under each tag.
    pub fn open(index: u32) -> io::Result<Queue> {
        let device = File::options().read(true).write(true).open(format!("/dev/ublkc{index}"))?;
        let ring = IoUring::new(DEPTH.into())?;
        // SAFETY: the ring owns its descriptor, and is never replaced inside the `AsyncFd`.
        let ring = unsafe { AsyncFd::register_with_interest(ring, Interest::READABLE) }?;
        let (anywhere, bytes) = (std::ptr::null_mut(), size_of::<Descriptors>());
        // SAFETY: a new mapping, which nothing else points into.
        let mapped =
            unsafe { mmap(anywhere, bytes, ProtFlags::READ, MapFlags::SHARED, &device, 0) }?;
        let buffers = (0..DEPTH).map(|_| vec![0; BUFFER_BYTES]).collect();
        let mut queue = Queue { ring, device, descriptors: mapped.cast(), buffers, fetching: 0 };
        (0..DEPTH).try_for_each(|tag| queue.push(FETCH, tag, 0))?;
        queue.ring.get_ref().submit()?;
        Ok(queue)
    }

    fn push(&mut self, code: u32, tag: u16, result: i32) -> io::Result<()> {
        let mut bytes = [0; 16];
        // After the queue's number.
        let mut fields = &mut bytes[2..];
        fields.put_u16_ne(tag);
        fields.put_i32_ne(result);
        fields.put_u64_ne(self.buffers[usize::from(tag)].as_mut_ptr() as u64);
        let entry = opcode::UringCmd16::new(types::Fd(self.device.as_raw_fd()), code).cmd(bytes);
        let entry = entry.build().user_data(tag.into());
        self.fetching += 1;
        // SAFETY: the buffer is not used before the completion, and `drop` leaks it without one.
        unsafe { self.ring.get_mut().submission().push(&entry) }.map_err(io::Error::other)
    }

    /// What the kernel asks under a tag whose command has completed, and for how many bytes.
    fn request(&self, tag: u16) -> (Request, u64) {
        // SAFETY: the mapping lives as long as `self`, and the kernel has finished this descriptor.
        let descriptor =
            unsafe { (&raw const (*self.descriptors)[usize::from(tag)]).read_volatile() };
        let mut fields = &descriptor[..];
        let kind = fields.get_u32_ne() & 0xff;
        let length = u64::from(fields.get_u32_ne()) * SECTOR_BYTES;
        // A flush has no place.
        let offset = fields.get_u64_ne().wrapping_mul(SECTOR_BYTES);
        let request = match (kind, self.buffers[usize::from(tag)].get(..length as usize)) {
            (0, Some(_)) => Request::Read(offset, length as u32),
            (1, Some(data)) => Request::Write(offset, Bytes::copy_from_slice(data)),
            (2, _) => Request::Flush,
            (3 | 5, _) => Request::Zero(offset, length),
            _ => Request::Unknown,
        };
        (request, length)
    }

    fn answer(
        &mut self,
        (tag, length, done): (u16, u64, Result<Vec<Segment>, u32>),
    ) -> io::Result<()> {
        let result = done.as_ref().map_or_else(|&errno| -(errno as i32), |_| length as i32);
        let mut buffer = &mut self.buffers[usize::from(tag)][..];
        slices(&done.unwrap_or_default()).iter().for_each(|slice| buffer.put_slice(slice));
        self.push(COMMIT_AND_FETCH, tag, result)
    }

    /// Answers requests until the device is stopped or `stop` turns true.
    pub async fn serve(mut self, export: Rc<dyn Export>, stop: watch::Receiver<bool>) {
        if let Err(error) = self.run(export, stop).await {
            tracing::error!(%error, "a ublk device is no longer served");
        }
    }

    async fn run(
        &mut self,
        export: Rc<dyn Export>,
        mut stop: watch::Receiver<bool>,
    ) -> io::Result<()> {
        let (mut running, mut stops) = (JoinSet::new(), false);
        while !running.is_empty() || self.fetching > 0 && !stops {
            tokio::select! {
                _ = stop.wait_for(|stop| *stop), if !stops => stops = true,
                ready = self.ring.readable() => ready?.clear_ready(),
                Some(done) = running.join_next() => {
                    self.answer(done?)?;
                    while let Some(done) = running.try_join_next() {
                        self.answer(done?)?;
                    }
                    self.ring.get_ref().submit()?;
                }
            }
            let completed: Vec<_> = self.ring.get_mut().completion().collect();
            self.fetching -= completed.len();
            // A tag ends with an error when the device is stopped.
            for one in completed.iter().filter(|one| one.result() == 0 && !stops) {
                let (tag, export) = (one.user_data() as u16, export.clone());
                let (request, length) = self.request(tag);
                running.spawn_local(async move { (tag, length, request.carry_out(export).await) });
            }
        }
        Ok(())
    }
}

impl Drop for Queue {
    fn drop(&mut self) {
        if self.fetching > 0 {
            // The kernel may still write to them.
            std::mem::take(&mut self.buffers).leak();
        }
        // SAFETY: the mapping of `open`, to which no reference exists.
        let _ = unsafe { munmap(self.descriptors.cast(), size_of::<Descriptors>()) };
    }
}
