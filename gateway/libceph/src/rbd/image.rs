//! `rbd_image_t`: opening, closing, resizing and watching an image.

use super::cache::CachedDisk;
use super::progress::{Progress, Report, Reporter};
use crate::completion::{Announce, Completion, Stage};
use crate::connection::{Connection, Key, Session, lock};
use crate::pointers::{Argument, Handle, Ptr, Text};
use crate::rados::{Io, Rados};
use nacre_ceph::{Result, images};
use nacre_client::image::{Disk, ImageInfo};
use nacre_client::{ErrorCode, OpError, OpenOptions};
use std::collections::{BTreeMap, VecDeque};
use std::future::poll_fn;
use std::rc::Rc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::sync::{Arc, Mutex, OnceLock};
use std::task::Poll;
use tokio::task::{AbortHandle, spawn_local};

pub type Rbd = Handle<Image>;
type Watchers = Arc<Mutex<BTreeMap<u64, (extern "C" fn(Argument), Argument)>>>;

pub struct Image {
    pub rados: Arc<Rados>,
    pub connection: Arc<Connection>,
    pub key: Key<CachedDisk>,
    /// Queues a completion in `events`, and writes to the program's descriptor.
    pub announce: OnceLock<Announce>,
    pub events: Arc<Mutex<VecDeque<Arc<Completion>>>>,
    watchers: Watchers,
    last_watcher: AtomicU64,
    runner: AbortHandle,
}

impl Image {
    /// Runs `work` on the connection's thread, once the earlier writes are durable.
    pub fn call<T: Send + 'static>(
        &self,
        work: impl AsyncFnOnce(&Disk) -> Result<T> + Send + 'static,
    ) -> Result<T> {
        let key = self.key;
        self.connection.call(async move |session| work(&flushed(&session, key).await?.disk).await)
    }

    /// Like [`Image::call`], with progress.
    pub fn long_call(
        &self,
        progress: Progress,
        work: impl AsyncFnOnce(&Session, &Disk, Report) -> Result<()> + Send + 'static,
    ) -> Result<i32> {
        let key = self.key;
        progress.run(&self.connection, async move |session, report| {
            work(&session, &flushed(&session, key).await?.disk, report).await
        })
    }

    /// Like [`Image::call`], on the image itself even if a snapshot is shown.
    pub fn manage(
        &self,
        work: impl AsyncFnOnce(&nacre_client::Image) -> Result<()> + Send + 'static,
    ) -> Result<i32> {
        self.call(async |disk| {
            disk.managing(async |image| Ok(work(image).await)).await?.map(|()| 0)
        })
    }

    /// Like [`Image::manage`], with progress.
    pub fn long_manage(
        &self,
        progress: Progress,
        work: impl AsyncFnOnce(&nacre_client::Image, &Report) -> Result<()> + Send + 'static,
    ) -> Result<i32> {
        self.long_call(progress, async |_, disk, report| {
            disk.managing(async |image| Ok(work(image, &report).await)).await??;
            report(1.0);
            Ok(())
        })
    }

    /// Looks at what the image shows, without waiting for writes.
    pub fn view<T: Send + 'static>(
        &self,
        work: impl AsyncFnOnce(nacre_client::Image) -> Result<T> + Send + 'static,
    ) -> Result<T> {
        let key = self.key;
        self.connection.call(async move |session| work(session.get(key)?.disk.view()).await)
    }

    /// This sends no request, because QEMU asks from its main loop.
    pub fn info(&self) -> Result<ImageInfo> {
        self.view(async |image| Ok(image.info()))
    }
}

async fn flushed(session: &Session, key: Key<CachedDisk>) -> Result<Rc<CachedDisk>> {
    let open = session.get(key)?;
    open.flush().await.map(|()| open)
}

/// Runs an asynchronous call to its end.
pub fn wait_for(start: impl FnOnce(Arc<Completion>) -> Result<i32>) -> Result<i64> {
    let completion = Arc::new(Completion::new(Ptr::NULL, [None; 2]));
    start(completion.clone())?;
    Ok(completion.wait(Stage::Complete))
}

/// Calls the watchers whenever the image's description changes.
async fn tell_watchers(disk: &Disk, session: &Session, watchers: &Watchers) {
    let mut seen = disk.view().info();
    poll_fn(|cx| {
        disk.view().wake_on_change(cx);
        if std::mem::replace(&mut seen, disk.view().info()) != seen {
            for &id in lock(watchers).keys() {
                let watchers = watchers.clone();
                session.callbacks.run(move || {
                    let watcher = lock(&watchers).get(&id).copied();
                    watcher.inspect(|(callback, argument)| callback(*argument));
                });
            }
        }
        Poll::Pending
    })
    .await
}

#[derive(Clone, Copy)]
struct How {
    by_id: bool,
    read_only: bool,
}

fn open(
    how: How,
    io: Io,
    name: Text,
    out: Ptr<Rbd>,
    snapshot: Text,
    done: Arc<Completion>,
) -> Result<i32> {
    let (io, name, out) = (io.get()?, name.text()?, out.required()?);
    let options = OpenOptions {
        read_only: how.read_only,
        snapshot: snapshot.optional()?,
        ..images::open_options()
    };
    let (rados, connection, place) = (io.rados.clone(), io.connection.clone(), io.place()?);
    let work = async move |session: Rc<Session>| {
        let pool = place.pool(&session).await?;
        let id = if how.by_id { name } else { pool.image_id(&name).await? };
        // libvirt stops a pool that lists an image which fails to open with any other number,
        // and Cinder could never delete its volume.
        let disk = Disk::open(&pool, &id, options).await.map_err(|error| match error.code {
            ErrorCode::Busy => OpError::new(ErrorCode::NotFound, error.message),
            _ => error,
        })?;
        let config = images::settings::of_image(&rados.config(), &disk.view()).await?;
        let (open, watchers) = (Rc::new(CachedDisk::new(disk, &config)), Watchers::default());
        let (key, told) = (session.insert(open.clone()), watchers.clone());
        let run = async move {
            tokio::join!(open.disk.run(), tell_watchers(&open.disk, &session, &told))
        };
        let (runner, (announce, events, last_watcher)) =
            (spawn_local(run).abort_handle(), Default::default());
        out.set(Handle::new(Image {
            rados,
            connection,
            key,
            announce,
            events,
            watchers,
            last_watcher,
            runner,
        }))
    };
    let promise = done.promise(&io.connection)?;
    io.connection.spawn(async move |session| promise.finish(work(session).await.map(i64::from)))?;
    Ok(0)
}

fn close(image: Arc<Image>, done: Arc<Completion>) -> Result<i32> {
    let (promise, connection) = (done.promise(&image.connection)?, image.connection.clone());
    lock(&image.watchers).clear();
    connection.spawn(async move |session| {
        let closed = async { session.remove(image.key)?.close().await }.await;
        image.runner.abort();
        drop(image);
        promise.finish(closed.map(|()| 0));
    })?;
    Ok(0)
}

macro_rules! openers {
    ($($name:ident $asynchronous:ident $how:expr;)*) => {
        export!($(
            fn $name(io: Io, name: Text, image: Ptr<Rbd>, snapshot: Text) -> i32 {
                Ok(wait_for(|done| open($how, io, name, image, snapshot, done))? as i32)
            }

            fn $asynchronous(io: Io, name: Text, image: Ptr<Rbd>, snapshot: Text, done: Handle<Completion>) -> i32 {
                open($how, io, name, image, snapshot, done.get()?)
            }
        )*);
    };
}

openers! {
    rbd_open rbd_aio_open How { by_id: false, read_only: false };
    rbd_open_by_id rbd_aio_open_by_id How { by_id: true, read_only: false };
    rbd_open_read_only rbd_aio_open_read_only How { by_id: false, read_only: true };
    rbd_open_by_id_read_only rbd_aio_open_by_id_read_only How { by_id: true, read_only: true };
}

export!(
    fn rbd_close(image: Rbd) -> i32 {
        let image = image.take()?;
        let result = wait_for(|done| close(image.clone(), done))?;
        image.connection.callbacks()?.flush();
        Ok(result as i32)
    }

    fn rbd_aio_close(image: Rbd, done: Handle<Completion>) -> i32 {
        let done = done.get()?;
        close(image.take()?, done)
    }

    fn rbd_update_watch(
        image: Rbd,
        id: Ptr<u64>,
        callback: Option<extern "C" fn(Argument)>,
        argument: Argument,
    ) -> i32 {
        let (image, id, callback) = (image.get()?, id.required()?, callback.ok_or(libc::EINVAL)?);
        let number = image.last_watcher.fetch_add(1, Relaxed) + 1;
        lock(&image.watchers).insert(number, (callback, argument));
        id.set(number)
    }

    fn rbd_update_unwatch(image: Rbd, id: u64) -> i32 {
        let image = image.get()?;
        lock(&image.watchers).remove(&id).ok_or(libc::ENOENT)?;
        image.connection.callbacks()?.flush();
        Ok(0)
    }

    fn rbd_resize(image: Rbd, size: u64) -> i32 {
        Ok(rbd_resize2(image, size, true, None, Ptr::NULL))
    }

    fn rbd_resize_with_progress(
        image: Rbd,
        size: u64,
        callback: Reporter,
        argument: Argument,
    ) -> i32 {
        Ok(rbd_resize2(image, size, true, callback, argument))
    }

    fn rbd_resize2(
        image: Rbd,
        size: u64,
        may_shrink: bool,
        callback: Reporter,
        argument: Argument,
    ) -> i32 {
        let progress = Progress::new(callback, argument).uninterruptible();
        let is_canceled = progress.cancellation();
        image.get()?.long_call(progress, async move |_, disk, report| {
            images::resize(disk, size, may_shrink, &report, &is_canceled).await
        })
    }

    fn rbd_flatten(image: Rbd) -> i32 {
        Ok(rbd_flatten_with_progress(image, None, Ptr::NULL))
    }

    fn rbd_flatten_with_progress(image: Rbd, callback: Reporter, argument: Argument) -> i32 {
        let progress = Progress::new(callback, argument);
        image.get()?.long_call(progress, async |_, disk, report| {
            images::flatten(&disk.view(), &report).await
        })
    }

    fn rbd_sparsify(image: Rbd, unit: usize) -> i32 {
        Ok(rbd_sparsify_with_progress(image, unit, None, Ptr::NULL))
    }

    fn rbd_sparsify_with_progress(
        image: Rbd,
        unit: usize,
        callback: Reporter,
        argument: Argument,
    ) -> i32 {
        let progress = Progress::new(callback, argument);
        image.get()?.long_call(progress, async move |_, disk, report| {
            Ok(disk.view().sparsify(unit as u64, &report).await?)
        })
    }

    fn rbd_update_features(image: Rbd, features: u64, enables: u8) -> i32 {
        image.get()?.manage(async move |image| {
            images::features::update(image, features, enables != 0).await
        })
    }

    // The OSDs' index takes the place of the object map, and is always exact.
    fn rbd_rebuild_object_map(image: Rbd, callback: Reporter, argument: Argument) -> i32 {
        let progress = Progress::new(callback, argument);
        image.get()?.long_manage(progress, async |image, _| images::check_writable(image))
    }

    fn rbd_invalidate_cache(image: Rbd) -> i32 {
        image.get()?.call(async |disk| {
            Ok(disk.reading(async |image| image.reload().await).await.map(|_| 0)?)
        })
    }
);
