//! What a device's requests do to its volume, whichever driver brings them.

use bytes::Bytes;
use nacre_gateway::{Errno, Export, ExportFuture, Failure, Segment};
use std::rc::Rc;
use std::time::Duration;

/// Data of one device that may be on its way: four sequential streams of the longest requests at
/// the usual queue depths, and thousands of small ones.
pub const DATA_BYTES_MAX: u32 = 32 << 20;
/// What a request takes besides its data.
pub const REQUEST_BYTES: u32 = 4 << 10;
/// Pause before a write is tried again for which there was no space.
const FULL_RETRY_PERIOD: Duration = Duration::from_secs(1);
/// The longest that a single one may ask for.
pub const LENGTH_MAX: u32 = nacre_fuse::protocol::DATA_BYTES_MAX;
/// What holes are answered from.
static ZEROES: [u8; 64 << 10] = [0; 64 << 10];

/// A request of the block layer, with its offset in bytes.
pub enum Request {
    Read(u64, u32),
    Write(u64, Bytes),
    /// Discards, too.
    Zero(u64, u64),
    Flush,
    Unknown,
}

impl Request {
    /// Answers all that was to be read, or a Linux errno.
    pub async fn carry_out(self, export: Rc<dyn Export>) -> Result<Vec<Segment>, u32> {
        let done = match self {
            Request::Read(offset, length) => {
                let all = read(export, offset, length).await.map_err(|failure| errno(&failure))?;
                let is_whole = all.iter().map(Segment::length).sum::<u64>() == u64::from(length);
                return if is_whole { Ok(all) } else { Err(Errno::Io.code()) };
            }
            Request::Write(offset, data) => write(export, offset, data).await,
            Request::Zero(offset, length) => zero(export, offset, length).await,
            Request::Flush => export.flush().await,
            Request::Unknown => return Err(Errno::NotSupported.code()),
        };
        done.map(|()| Vec::new()).map_err(|failure| errno(&failure))
    }
}

/// Logs a failed request, and gives the positive errno that the kernel is told.
pub fn errno(failure: &Failure) -> u32 {
    tracing::debug!(%failure, "a request of a device failed");
    match failure.errno {
        // Programs know what to make of EIO; ESHUTDOWN is a socket's.
        Errno::Shutdown => Errno::Io.code(),
        errno => errno.code(),
    }
}

/// What lies beyond the end is not there, as in any file.
pub async fn read(
    export: Rc<dyn Export>,
    offset: u64,
    length: u32,
) -> Result<Vec<Segment>, Failure> {
    let left = export.size().saturating_sub(offset);
    let length = u64::from(length).min(left) as u32;
    if length == 0 { Ok(Vec::new()) } else { export.read(offset, length).await }
}

/// What was read, as slices to write out in a row. Holes point into shared zeroes: nothing is
/// copied.
pub fn slices(segments: &[Segment]) -> Vec<&[u8]> {
    let mut slices = Vec::with_capacity(segments.len());
    for segment in segments {
        match segment {
            Segment::Data(data) => slices.push(&data[..]),
            Segment::Zero(length) => {
                let mut left = *length as usize;
                while left > 0 {
                    let piece = left.min(ZEROES.len());
                    slices.push(&ZEROES[..piece]);
                    left -= piece;
                }
            }
        }
    }
    slices
}

fn check_write(export: &dyn Export, offset: u64, length: u64) -> Result<(), Failure> {
    if export.read_only() {
        return Err(Failure::new(Errno::Perm, "the volume is attached read-only"));
    }
    match offset.checked_add(length) {
        Some(end) if end <= export.size() => Ok(()),
        _ => Err(Failure::new(Errno::NoSpace, "beyond the end of the volume")),
    }
}

/// Writes to a volume, and waits for as long as the cluster is full. `NoSpace` means only that the
/// range reaches beyond the volume's end.
pub async fn write(export: Rc<dyn Export>, offset: u64, data: Bytes) -> Result<(), Failure> {
    check_write(&*export, offset, data.len() as u64)?;
    if data.is_empty() {
        return Ok(());
    }
    when_there_is_space(|| export.clone().write(offset, data.clone(), false)).await
}

/// Makes a range read as zeroes, and lets its space go. Like `write`, it waits while the cluster is
/// full.
pub async fn zero(export: Rc<dyn Export>, offset: u64, length: u64) -> Result<(), Failure> {
    check_write(&*export, offset, length)?;
    if length == 0 {
        return Ok(());
    }
    when_there_is_space(|| export.clone().write_zeroes(offset, length, false, false)).await
}

/// Waits while the cluster is full: a file system that is told so of a disk loses what it had to
/// write, and goes on read-only.
async fn when_there_is_space(
    write: impl Fn() -> ExportFuture<'static, Result<(), Failure>>,
) -> Result<(), Failure> {
    let mut told = false;
    loop {
        match write().await {
            Err(failure) if failure.errno == Errno::NoSpace => {
                if !std::mem::replace(&mut told, true) {
                    tracing::warn!("a device waits until the cluster has space: {failure}");
                }
                tokio::time::sleep(FULL_RETRY_PERIOD).await;
            }
            result => return result,
        }
    }
}
