//! Creating, opening, cloning and removing images.

use super::{Image, OTHERS_WAIT, OpenImage, check_not_empty};
use crate::client::{Session, program_and_host};
use crate::handle::Handle;
use crate::{ErrorKind, ImageInfo, Pool, Result, Snapshot};
use nacre_client::OpenOptions;
use nacre_client::image::{CreateOptions, Ownership};
use nacre_client::order::Access;
use nacre_net::client::process;
use std::rc::Rc;
use std::sync::Arc;
use std::time::{Duration, Instant};

/// How [`Pool::open_image_with`] opens an image. The default is for writing, as its only owner.
///
/// ```no_run
/// # async fn example(pool: nacre_sdk::Pool) -> nacre_sdk::Result<()> {
/// let options = nacre_sdk::ImageOptions::new().snapshot("monday");
/// let backup = pool.open_image_with("disk", options).await?;
/// # Ok(()) }
/// ```
#[derive(Clone, Debug, Default)]
#[must_use]
pub struct ImageOptions {
    read_only: bool,
    snapshot: Option<String>,
    wait: Option<Duration>,
    take_over: bool,
}

impl ImageOptions {
    /// The options of [`Pool::open_image`].
    pub fn new() -> ImageOptions {
        ImageOptions::default()
    }

    /// Opens for reading only, beside any owner.
    pub fn read_only(self) -> ImageOptions {
        ImageOptions { read_only: true, ..self }
    }

    /// Opens a snapshot, which is read-only.
    pub fn snapshot(self, name: &str) -> ImageOptions {
        ImageOptions { snapshot: Some(name.into()), ..self }
    }

    /// How long to wait for another owner to close the image. The default is 5 s.
    pub fn wait(self, wait: Duration) -> ImageOptions {
        ImageOptions { wait: Some(wait), ..self }
    }

    /// Fences another owner instead of waiting. Its writes fail from then on.
    pub fn take_over(self) -> ImageOptions {
        ImageOptions { take_over: true, ..self }
    }

    pub(super) fn into_client_options(self) -> OpenOptions {
        let (program, host) = program_and_host();
        OpenOptions {
            read_only: self.read_only,
            snapshot: self.snapshot,
            owner: Some(Ownership::Alone),
            wait: self.wait.unwrap_or(OTHERS_WAIT),
            take_over: self.take_over,
            place: nacre_types::wording::place(&program, &host, std::process::id()),
            process: process::current(),
            is_over: Some(process::is_over),
            as_successor: false,
        }
    }
}

/// An image by its name, on the connection's thread.
pub(super) struct Named {
    pub(super) session: Rc<Session>,
    pub(super) pool: nacre_client::Pool,
    pub(super) name: String,
    /// Unique among all pools and namespaces.
    pub(super) key: String,
}

impl Named {
    /// Runs `work` on the image without owning it.
    pub(super) async fn beside_owner<T>(
        &self,
        work: impl AsyncFnOnce(nacre_client::Image) -> nacre_client::Result<T>,
    ) -> Result<T> {
        self.session.images.wait_for_writes(&self.key).await;
        let options = OpenOptions { owner: None, ..ImageOptions::new().into_client_options() };
        let image = self.pool.open_image(&self.name, options).await?;
        let result = work(image.clone()).await;
        let closed = image.close().await;
        Ok(result.and_then(|value| closed.map(|()| value))?)
    }
}

/// Images. A namespace of images must first be created with `nacre image namespace create`.
impl Pool {
    /// Runs `work` once the cancelled calls and dropped handles of that image have ended.
    pub(super) async fn call_on_image<T: Send + 'static>(
        &self,
        name: &str,
        work: impl AsyncFnOnce(Named) -> Result<T> + Send + 'static,
    ) -> Result<T> {
        let waiting = Arc::new(());
        let (name, caller) = (name.to_owned(), Arc::downgrade(&waiting));
        let call = self.call(0, async move |session, pool| {
            let key = format!("{}/{}/{name}", pool.id().0, pool.namespace());
            let _turn = session.image_calls.enter(Access::Name { name: key.clone(), caller }).await;
            session.images.wait_for_closing(&key).await;
            check_namespace(&pool).await?;
            work(Named { session: session.clone(), pool, name, key }).await
        });
        call.await
    }

    /// Creates an image of `size` bytes. It takes no space until it is written.
    pub async fn create_image(&self, name: &str, size: u64) -> Result<ImageInfo> {
        check_not_empty(size)?;
        let create = self.call_on_image(name, async move |image| {
            Ok(image.pool.create_image(&image.name, CreateOptions::new(size)).await?)
        });
        create.await
    }

    /// Opens an image for writing, as its only owner. Fails with
    /// [`ErrorKind::Busy`](crate::ErrorKind::Busy) if it still has another owner after 5 s.
    pub async fn open_image(&self, name: &str) -> Result<Image> {
        self.open_image_with(name, ImageOptions::new()).await
    }

    /// Opens an image or one of its snapshots.
    pub async fn open_image_with(&self, name: &str, options: ImageOptions) -> Result<Image> {
        // In steps, because a request goes on after its call is cancelled.
        let mut left = options.wait.unwrap_or(OTHERS_WAIT);
        loop {
            let (step, started) = (left.min(OTHERS_WAIT), Instant::now());
            left -= step;
            let opened = self.open_once(name, options.clone().wait(step)).await;
            let is_busy = opened.as_ref().is_err_and(|error| error.kind() == ErrorKind::Busy);
            if !is_busy || left.is_zero() || started.elapsed() < step {
                return opened;
            }
        }
    }

    async fn open_once(&self, name: &str, options: ImageOptions) -> Result<Image> {
        let sender = self.reactor.sender.clone();
        let ticket = self.call_on_image(name, async move |image| {
            let open = image.pool.open_image(&image.name, options.into_client_options()).await?;
            if !open.read_only() {
                image.session.images.start_afresh(&image.key);
            }
            Ok(image.session.images.insert(image.key, OpenImage::new(open), sender))
        });
        Ok(Image::new(Handle::new(ticket.await?, self.reactor.clone(), false), name))
    }

    /// The names of all images, sorted.
    pub async fn images(&self) -> Result<Vec<String>> {
        let list = self.call(0, async |_, pool| {
            check_namespace(&pool).await?;
            Ok(pool.images().await?)
        });
        list.await
    }

    /// The size, snapshots and parent of an image, without opening it.
    pub async fn image_info(&self, name: &str) -> Result<ImageInfo> {
        self.call_on_image(name, async |image| Ok(image.pool.image_info(&image.name).await?)).await
    }

    /// Takes a snapshot of an image that another client may be writing.
    pub async fn create_snapshot(&self, image: &str, snapshot: &str) -> Result<Snapshot> {
        let snapshot = snapshot.to_owned();
        let create = self.call_on_image(image, async move |image| {
            image.session.images.check_writes(&image.key).await?;
            image.beside_owner(async move |open| open.create_snapshot(&snapshot).await).await
        });
        create.await
    }

    /// Removes a snapshot of an image that another client may be writing.
    pub async fn remove_snapshot(&self, image: &str, snapshot: &str) -> Result<()> {
        let snapshot = snapshot.to_owned();
        let remove = self.call_on_image(image, async move |image| {
            image.beside_owner(async move |open| open.remove_snapshot(&snapshot).await).await
        });
        remove.await
    }

    /// Creates the image `name` as a copy-on-write clone of a snapshot of `parent`.
    pub async fn clone_image(&self, parent: &str, snapshot: &str, name: &str) -> Result<ImageInfo> {
        let (parent, snapshot) = (parent.to_owned(), snapshot.to_owned());
        let clone = self.call_on_image(name, async move |image| {
            Ok(image.pool.clone_image(&parent, &snapshot, &image.name).await?)
        });
        clone.await
    }

    /// Deletes an image and its data at once, without the trash. It must be closed everywhere, and
    /// have no snapshots.
    pub async fn remove_image(&self, name: &str) -> Result<()> {
        let remove = self.call_on_image(name, async |image| {
            let options = ImageOptions::new().into_client_options();
            Ok(image.pool.remove_image(&image.name, &options, &|_| ()).await?)
        });
        remove.await
    }
}

/// The command line would not find images in a namespace that was never created.
pub(crate) async fn check_namespace(pool: &nacre_client::Pool) -> Result<()> {
    if !pool.namespace().is_empty() {
        pool.cluster().image_pool(&pool.path()).await?;
    }
    Ok(())
}
