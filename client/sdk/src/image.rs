//! Open block images.

mod copies;
mod group;
mod manage;

pub use copies::ImagePath;
pub use group::ImageGroup;
pub use manage::ImageOptions;
pub(crate) use manage::check_namespace;

use crate::client::Session;
use crate::error::check_size;
use crate::handle::Handle;
use crate::opening::Device;
use crate::reactor::BUDGET_BYTES;
use crate::stream::{Stream, impl_async_io};
use crate::{Error, ErrorKind, ImageInfo, Result, Snapshot};
use bytes::Bytes;
use nacre_client::order::Access;
use std::cell::Cell;
use std::fmt;
use std::sync::Arc;
use std::time::Duration;
use tokio::task::{JoinHandle, spawn_local};

/// How long a change waits for other clients to close the image.
const OTHERS_WAIT: Duration = Duration::from_secs(5);

/// An open block image, from [`Pool::open_image`](crate::Pool::open_image).
///
/// The positional calls take `&self`, so any number can be in flight. Calls on overlapping ranges
/// do not interleave, but only awaiting one orders it before another.
///
/// ```no_run
/// # async fn example(pool: nacre_sdk::Pool) -> nacre_sdk::Result<()> {
/// let image = pool.open_image("disk").await?;
/// tokio::try_join!(image.write_at(0, vec![1; 4096]), image.write_at(4096, vec![2; 4096]))?;
/// assert_eq!(image.read_at(4095, 2).await?, [1, 2][..]);
/// image.close().await
/// # }
/// ```
///
/// An image also implements `AsyncRead`, `AsyncWrite` and `AsyncSeek`, and each clone has its own
/// position. Those writes return before they are durable: [`flush`](Image::flush) waits for them.
/// If one fails after it has returned, so does every later `AsyncWrite` call, flush and close.
///
/// Each read or write is one request, so put a `BufReader` or `BufWriter` around small ones. Flush
/// a `BufWriter` before you drop it: it discards its buffer.
///
/// ```no_run
/// # async fn example(mut image: nacre_sdk::Image) -> std::io::Result<()> {
/// let mut source = tokio::fs::File::open("disk.raw").await?;
/// tokio::io::copy(&mut source, &mut image).await?;
/// image.close().await?;
/// # Ok(()) }
/// ```
#[derive(Clone)]
pub struct Image {
    stream: Stream<Session>,
    name: Arc<str>,
}

impl_async_io!(Image);

impl fmt::Debug for Image {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Image").field(&self.name).finish()
    }
}

impl Image {
    fn new(handle: Handle<Session>, name: &str) -> Image {
        Image { stream: Stream::new(handle), name: name.into() }
    }

    async fn call<T: Send + 'static>(
        &self,
        access: Access,
        work: impl AsyncFnOnce(nacre_client::Image) -> nacre_client::Result<T> + Send + 'static,
    ) -> Result<T> {
        let handle = self.stream.changing();
        handle.call(0, access, async move |open| open.manage(work(open.image.clone())).await).await
    }

    /// The name that the image was opened by.
    pub fn name(&self) -> &str {
        &self.name
    }

    /// The size in bytes. It follows a resize by another client.
    pub async fn size(&self) -> Result<u64> {
        Ok(self.info().await?.size)
    }

    /// The size, snapshots and parent of the image.
    pub async fn info(&self) -> Result<ImageInfo> {
        self.call(Access::AfterWrites, async |image| Ok(image.info())).await
    }

    /// Reads exactly `length` bytes, up to 128 MiB. A range past the end fails with
    /// [`ErrorKind::OutOfRange`].
    pub async fn read_at(&self, offset: u64, length: usize) -> Result<Bytes> {
        check_size("a read", length, BUDGET_BYTES)?;
        let read =
            self.stream.handle.call(length, Access::read(offset, length), async move |open| {
                Ok(open.image.read(offset, length as u64).await?)
            });
        read.await
    }

    /// Writes up to 128 MiB. The data is durable when this returns.
    pub async fn write_at(&self, offset: u64, data: impl Into<Bytes>) -> Result<()> {
        let data = data.into();
        self.stream.changing().write_at(offset, data).await
    }

    /// Makes a range read as zeroes, and frees its space.
    pub async fn discard(&self, offset: u64, length: u64) -> Result<()> {
        let access = Access::write(offset, length);
        self.call(access, async move |image| image.discard(offset, length).await).await
    }

    /// Waits until all writes that any clone has started are durable.
    pub async fn flush(&self) -> Result<()> {
        self.stream.handle.flush().await
    }

    /// Grows or shrinks the image. Shrinking discards the data past the new end, and fails with
    /// [`ErrorKind::Busy`] while another client reads the image.
    pub async fn resize(&self, size: u64) -> Result<()> {
        check_not_empty(size)?;
        let resize = self.call(Access::WRITE_ALL, async move |image| {
            if size < image.size() && !image.read_only() {
                image.check_no_readers(OTHERS_WAIT).await?;
            }
            image.resize(size).await
        });
        resize.await
    }

    /// Takes a snapshot that contains all writes which have returned.
    pub async fn create_snapshot(&self, name: &str) -> Result<Snapshot> {
        let (name, status) = (name.to_owned(), self.stream.handle.ticket.status.clone());
        let create = self.stream.handle.call(0, Access::AfterWrites, async move |open| {
            status.check_writes()?;
            open.manage(open.image.create_snapshot(&name)).await
        });
        create.await
    }

    /// Removes a snapshot. Its clones keep their content.
    pub async fn remove_snapshot(&self, name: &str) -> Result<()> {
        let name = name.to_owned();
        self.call(Access::AfterWrites, async move |image| image.remove_snapshot(&name).await).await
    }

    /// Restores the content and size of a snapshot. Fails with [`ErrorKind::Busy`] while another
    /// client reads the image.
    pub async fn rollback(&self, snapshot: &str) -> Result<()> {
        let snapshot = snapshot.to_owned();
        let rollback = self.call(Access::WRITE_ALL, async move |image| {
            if !image.read_only() {
                image.check_no_readers(OTHERS_WAIT).await?;
            }
            image.rollback(&snapshot).await
        });
        rollback.await
    }

    /// Makes a clone independent of its parent. The image stays usable meanwhile.
    pub async fn flatten(&self) -> Result<()> {
        self.call(Access::AfterWrites, async |image| image.settle(&|_| ()).await).await
    }

    /// Waits for running calls, and releases the image for other writers. Later calls on any clone
    /// fail with [`ErrorKind::Closed`].
    pub async fn close(&self) -> Result<()> {
        self.stream.handle.close().await
    }
}

fn check_not_empty(size: u64) -> Result<()> {
    match size {
        0 => Err(Error::new(ErrorKind::InvalidInput, "the size of an image must not be zero")),
        _ => Ok(()),
    }
}

/// An image on the connection's thread.
pub(crate) struct OpenImage {
    image: nacre_client::Image,
    /// Acknowledges the snapshots and resizes of other clients while no I/O runs.
    follower: Cell<Option<JoinHandle<()>>>,
}

impl OpenImage {
    fn new(image: nacre_client::Image) -> OpenImage {
        let followed = image.clone();
        let follower = spawn_local(async move {
            followed.follow().await;
        });
        OpenImage { image, follower: Cell::new(Some(follower)) }
    }

    /// Runs a call that may notify the image's watchers, and so polls the watch itself.
    async fn manage<T>(&self, call: impl Future<Output = nacre_client::Result<T>>) -> Result<T> {
        let result = call.await;
        // Acknowledges what the call has taken from the watch. An error recurs at the next call.
        let _ = self.image.read(0, 0).await;
        Ok(result?)
    }
}

impl Device for OpenImage {
    const NOUN: &'static str = "image";
    const GROWS: bool = false;

    async fn read(&self, offset: u64, length: usize) -> Result<Bytes> {
        let size = self.image.size();
        let offset = offset.min(size);
        Ok(self.image.read(offset, (size - offset).min(length as u64)).await?)
    }

    async fn write(&self, offset: u64, data: Bytes) -> Result<()> {
        Ok(self.image.write(offset, data).await?)
    }

    async fn size(&self) -> Result<u64> {
        Ok(self.image.size())
    }

    fn write_limit(&self) -> Result<u64> {
        if self.image.read_only() {
            let text = format!("image {} was opened read-only", self.image.name());
            return Err(Error::new(ErrorKind::ReadOnly, text));
        }
        Ok(self.image.size())
    }

    async fn flush(&self) -> Result<()> {
        Ok(self.image.flush().await?)
    }

    async fn close(&self) -> Result<()> {
        // The image unregisters its watch only if the follower no longer holds it.
        if let Some(follower) = self.follower.take() {
            follower.abort();
            let _ = follower.await;
        }
        Ok(self.image.close().await?)
    }
}
