//! An image as the block device behind a gateway: NBD's clients and this machine's own devices.
//!
//! An image that is only read is open beside others. To write to it, this process becomes its
//! owner, and for that a client of its own for each image: owners that are pushed out are shut out
//! as clients, so what happens to one image happens to no other.

use crate::fencing::{self, Client};
use crate::image_metrics::{METRICS, Row, lock};
use crate::image_spec::ImageSpec;
use crate::membership::Membership;
use crate::opening::to_write_on;
use bytes::Bytes;
use nacre_client::image::{OWNER_LEASE, Ownership, Segment as ImageSegment};
use nacre_client::{ErrorCode, Image, OpError, OpenOptions};
use nacre_gateway::{Errno, Export, ExportFuture, Extent, ExtentState, Failure, Segment};
use nacre_net::client::{Connection, connect};
use nacre_net::host::host_name;
use nacre_net::tls::Credentials;
use std::cell::{Cell, RefCell};
use std::rc::Rc;
use std::time::{Duration, Instant};
use tokio::sync::watch;
use tokio::task::{JoinHandle, JoinSet};

/// How long the first write to an image waits for its owner to go: a dead one's lease runs out in
/// this time.
const OWNER_WAIT: Duration = OWNER_LEASE.saturating_add(Duration::from_secs(10));
/// How long giving an image back may take when the cluster does not answer.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(10);

/// Opens images for writing, and gives them back.
pub struct Writers {
    credentials: Credentials,
    /// How long connecting may take.
    timeout: Duration,
    /// What the process says of itself to whoever finds an image in use: what it does, and where.
    command: &'static str,
    pub(crate) machine: String,
    /// Hears of each client that writes, where machines are watched.
    membership: Option<Rc<Membership>>,
    closing: RefCell<JoinSet<()>>,
}

impl Writers {
    pub fn new(
        credentials: Credentials,
        timeout: Duration,
        command: &'static str,
        membership: Option<Rc<Membership>>,
    ) -> Rc<Writers> {
        let machine = membership.as_ref().map_or_else(host_name, |one| one.name.clone());
        let closing = RefCell::default();
        Rc::new(Writers { credentials, timeout, command, machine, membership, closing })
    }

    async fn open(
        &self,
        spec: &ImageSpec,
        ownership: Ownership,
        wait: Duration,
        as_successor: bool,
    ) -> nacre_client::Result<(Connection, Image)> {
        let connection = connect(self.credentials.clone(), self.timeout).await;
        let connection = connection
            .map_err(|error| OpError::new(ErrorCode::Io, error.to_string()))?
            .with_workers()?;
        let cluster = connection.cluster();
        // As a disk behind a bad cable would, a write waits for the cluster to heal.
        cluster.set_timeout(None);
        let owner = Some(ownership);
        let options =
            OpenOptions { owner, wait, as_successor, ..to_write_on(self.command, &self.machine) };
        if let Some(membership) = &self.membership {
            membership.opens(&cluster.run_name(), &spec.to_string()).await;
        }
        let opened =
            async { cluster.image_pool(&spec.pool).await?.open_image(&spec.image, options).await };
        match opened.await {
            Ok(image) => Ok((connection, image)),
            Err(error) => {
                self.forget(&connection).await;
                connection.shutdown().await;
                Err(error)
            }
        }
    }

    async fn forget(&self, connection: &Connection) {
        if let Some(membership) = &self.membership {
            membership.closed(&connection.cluster().run_name()).await;
        }
    }

    fn close(self: &Rc<Self>, open: Open, may_return: Option<bool>) {
        let mut closing = self.closing.borrow_mut();
        while closing.try_join_next().is_some() {}
        closing.spawn_local(open.close(self.clone(), may_return));
    }

    /// Returns when everything that was opened has been given back.
    pub async fn closed(&self) {
        let mut closing = self.closing.take();
        while closing.join_next().await.is_some() {}
    }
}

/// An open image, with what follows its changes.
struct Open {
    image: Image,
    follow: JoinHandle<()>,
    /// Its own, if it is open for writing.
    connection: Option<Connection>,
}

impl Open {
    fn new(image: Image, connection: Option<Connection>, size: &Rc<watch::Sender<u64>>) -> Open {
        let (following, size) = (image.clone(), size.clone());
        let follow = tokio::task::spawn_local(async move {
            let follow = async {
                loop {
                    size.send_if_modified(|size| {
                        std::mem::replace(size, following.size()) != following.size()
                    });
                    following.follow_next().await;
                }
            };
            futures_util::future::join(follow, crate::image_metrics::count_space(&following)).await;
        });
        Open { image, follow, connection }
    }

    /// `may_return` is for the record of the client that writes through it, if there is one.
    async fn close(self, writers: Rc<Writers>, may_return: Option<bool>) {
        self.follow.abort();
        let _ = self.follow.await;
        let close = async {
            if let (Some(may_return), Some(_)) = (may_return, &self.connection) {
                fencing::leave(&self.image, may_return).await;
            }
            self.image.close().await
        };
        let closed = tokio::time::timeout(CLOSE_TIMEOUT, close).await;
        let timed_out = closed.is_err();
        match closed {
            Ok(Ok(())) => {}
            // Somebody else has it already.
            Ok(Err(error)) if error.code == ErrorCode::Fenced => {}
            _ => tracing::warn!(
                "cannot release image {} now: it is released when its lease expires",
                self.image.name()
            ),
        }
        if let Some(connection) = self.connection {
            // After a timeout a write may still be in flight: failover must fence this client.
            if !timed_out {
                let _ = tokio::time::timeout(CLOSE_TIMEOUT, writers.forget(&connection)).await;
            }
            connection.shutdown().await;
        }
    }
}

/// An image that is being served.
pub struct ServedImage {
    spec: ImageSpec,
    /// Of the snapshot that `spec` named when it was opened.
    snapshot_id: Option<u64>,
    /// Who else may write to it; `None` if it is only read here.
    ownership: Option<Ownership>,
    /// The client whose fence must outlast this process, if nothing else makes it last.
    client: Option<Client>,
    /// Whether that client may connect again after this is closed, with what it has cached.
    may_return: Cell<bool>,
    /// For reading, until the first write opens it anew. Absent once it has been given back, and
    /// while `reader` stands in.
    open: RefCell<Option<Open>>,
    /// What a [writer](ServedImage::writer) reads through until it owns the image.
    reader: RefCell<Option<Rc<ServedImage>>>,
    /// Also when it has been given back.
    image: RefCell<Image>,
    size: Rc<watch::Sender<u64>>,
    /// Held while the image is opened for writing.
    taking: tokio::sync::Mutex<()>,
    /// Somebody else owned it at the last attempt: the next ones do not wait.
    refused: Cell<bool>,
    /// Why it is lost: somebody took it over. Its users' caches are of no worth any more: only new
    /// ones get it again.
    lost: RefCell<Option<String>>,
    io: Row,
    writers: Rc<Writers>,
}

impl ServedImage {
    /// Serves an image that is open for reading.
    pub fn new(
        spec: ImageSpec,
        image: Image,
        ownership: Option<Ownership>,
        writers: Rc<Writers>,
    ) -> Rc<ServedImage> {
        ServedImage::for_client(spec, image, ownership, writers, None)
    }

    /// Like [`new`](ServedImage::new), and writes only while `client` is not fenced.
    pub(crate) fn for_client(
        spec: ImageSpec,
        image: Image,
        ownership: Option<Ownership>,
        writers: Rc<Writers>,
        client: Option<Client>,
    ) -> Rc<ServedImage> {
        let served = ServedImage::unopened(spec, image.clone(), ownership, writers, client);
        served.open.replace(Some(Open::new(image, None, &served.size)));
        served
    }

    /// The same image for one client that writes. It owns the image from its first write until it
    /// is dropped, however long this reader stays open.
    pub(crate) fn writer(self: &Rc<Self>, ownership: Ownership, client: Client) -> Rc<ServedImage> {
        let (spec, writers) = (self.spec.clone(), self.writers.clone());
        let writer =
            ServedImage::unopened(spec, self.image(), Some(ownership), writers, Some(client));
        writer.reader.replace(Some(self.clone()));
        writer
    }

    /// What to read through. A read keeps it open, also if a writer becomes the owner meanwhile.
    pub(crate) fn for_reading(self: &Rc<Self>) -> Rc<ServedImage> {
        self.reader.borrow().as_ref().unwrap_or(self).clone()
    }

    fn unopened(
        spec: ImageSpec,
        image: Image,
        ownership: Option<Ownership>,
        writers: Rc<Writers>,
        client: Option<Client>,
    ) -> Rc<ServedImage> {
        let size = Rc::new(watch::Sender::new(image.size()));
        let mut snapshots = image.info().snapshots.into_iter();
        let snapshot = snapshots.find(|snapshot| Some(&snapshot.name) == spec.snapshot.as_ref());
        Rc::new(ServedImage {
            io: METRICS.row(&spec),
            spec,
            snapshot_id: snapshot.map(|snapshot| snapshot.id),
            ownership,
            client,
            may_return: Cell::new(true),
            open: RefCell::default(),
            reader: RefCell::default(),
            image: RefCell::new(image),
            size,
            taking: tokio::sync::Mutex::default(),
            refused: Cell::new(false),
            lost: RefCell::default(),
            writers,
        })
    }

    pub fn spec(&self) -> &ImageSpec {
        &self.spec
    }

    pub fn snapshot_id(&self) -> Option<u64> {
        self.snapshot_id
    }

    fn is_removed(&self) -> bool {
        let exists = |id: u64| self.image().info().snapshots.iter().any(|one| one.id == id);
        self.image().is_gone() || self.snapshot_id.is_some_and(|id| !exists(id))
    }

    /// Why no request can succeed any more, if that is so: the image was removed, or taken away.
    pub fn is_over(&self) -> Option<String> {
        let removed = || self.is_removed().then(|| format!("{} was removed", self.spec));
        // Also while nobody writes.
        let taken = || self.image().owner_lost().map(|error| error.message);
        self.lost.borrow().clone().or_else(removed).or_else(taken)
    }

    pub(crate) fn image(&self) -> Image {
        self.image.borrow().clone()
    }

    /// Whether this is the image with that ID.
    #[doc(hidden)]
    pub fn has_id(&self, id: &str) -> bool {
        self.image().id() == id
    }

    fn is_owned(&self) -> bool {
        self.open.borrow().as_ref().is_some_and(|open| open.connection.is_some())
    }

    /// Becomes the owner, if it is not yet, and waits that long for another one to go. See
    /// [`OpenOptions::as_successor`].
    pub async fn own(&self, wait: Duration, as_successor: bool) -> nacre_client::Result<()> {
        let _alone = self.taking.lock().await;
        self.acquire(wait, as_successor).await
    }

    /// The caller holds `taking`.
    async fn acquire(&self, wait: Duration, as_successor: bool) -> nacre_client::Result<()> {
        if self.is_owned() {
            return Ok(());
        }
        let Some(ownership) = self.ownership else {
            let text = format!("{} is open here for reading only", self.spec);
            return Err(OpError::new(ErrorCode::ReadOnly, text));
        };
        if let Some(client) = &self.client {
            fencing::check(self.image().pool(), &self.spec, client).await?;
        }
        let (connection, image) =
            self.writers.open(&self.spec, ownership, wait, as_successor).await?;
        if image.id() != self.image().id() {
            let _ = image.close().await;
            connection.shutdown().await;
            let text = format!("{} was replaced by another image", self.spec);
            return Err(OpError::new(ErrorCode::Fenced, text));
        }
        if let Some(client) = &self.client
            && let Err(error) = fencing::admit(&image, &self.spec, client, ownership).await
        {
            self.writers.close(Open::new(image, Some(connection), &self.size), None);
            return Err(error);
        }
        self.image.replace(image.clone());
        self.reader.take();
        // What still reads by the former opening may do so to its end.
        if let Some(reader) =
            self.open.replace(Some(Open::new(image, Some(connection), &self.size)))
        {
            reader.follow.abort();
        }
        Ok(())
    }

    /// Says whether the client may come back after this is closed. Until then it is assumed.
    pub(crate) fn set_may_return(&self, may_return: bool) {
        self.may_return.set(may_return);
    }

    /// From now on every request fails.
    pub fn lose(&self, reason: String) {
        tracing::error!("{} is lost to the client that wrote to it: {reason}", self.spec);
        self.lost.borrow_mut().get_or_insert(reason);
    }

    fn check_lost(&self) -> Result<(), Failure> {
        match &*self.lost.borrow() {
            // Whoever goes on with what it knows must not mix it with what others wrote since.
            Some(reason) => Err(Failure::new(Errno::Shutdown, reason.clone())),
            None => Ok(()),
        }
    }

    /// The image with the right to write, which is acquired where it is not there yet.
    async fn to_write(&self) -> Result<Image, Failure> {
        self.check_lost()?;
        if !self.is_owned() {
            // Writes that queue here must not each wait for the other owner again.
            let _alone = self.taking.lock().await;
            let wait = if self.refused.get() { Duration::ZERO } else { OWNER_WAIT };
            let owned = async {
                crate::volumes::clear_formatting(&self.image()).await?;
                self.acquire(wait, false).await
            };
            // Boxed, or the future of every write would be as large.
            if let Err(error) = Box::pin(owned).await {
                if !self.refused.replace(true) {
                    tracing::warn!("{} cannot be written to: {error}", self.spec);
                }
                return Err(failure(error));
            }
        }
        Ok(self.image())
    }

    /// A request may have heard of a new size before whoever waits for that.
    fn notice_size(&self) {
        let now = self.image.borrow().size();
        self.size.send_if_modified(|size| std::mem::replace(size, now) != now);
    }

    fn written(&self, result: nacre_client::Result<()>) -> Result<(), Failure> {
        self.notice_size();
        if let Err(error) = &result
            && error.code == ErrorCode::Fenced
            && self.lost.borrow().is_none()
        {
            self.lose(error.message.clone());
        }
        result.map_err(failure)
    }

    /// Completes when the image has another size than now.
    pub fn resized(&self) -> impl Future<Output = ()> + use<> {
        let mut size = self.size.subscribe();
        async move {
            if size.changed().await.is_err() {
                std::future::pending().await
            }
        }
    }

    /// Gives the image back. What still asks for it fails.
    pub async fn give_back(&self) {
        let open = self.open.take();
        if let Some(open) = open {
            open.close(self.writers.clone(), self.client.as_ref().map(|_| false)).await;
        }
    }
}

impl Drop for ServedImage {
    fn drop(&mut self) {
        if let Some(open) = self.open.take() {
            self.writers.close(open, self.client.as_ref().map(|_| self.may_return.get()));
        }
    }
}

pub(crate) fn failure(error: OpError) -> Failure {
    let errno = match error.code {
        ErrorCode::NotPermitted | ErrorCode::ReadOnly | ErrorCode::Busy => Errno::Perm,
        ErrorCode::NoSpace | ErrorCode::QuotaExceeded => Errno::NoSpace,
        ErrorCode::InvalidArgument | ErrorCode::OutOfRange | ErrorCode::TooLarge => Errno::Invalid,
        ErrorCode::Fenced => Errno::Shutdown,
        _ => Errno::Io,
    };
    Failure::new(errno, error.message)
}

impl Export for ServedImage {
    fn size(&self) -> u64 {
        self.image.borrow().size()
    }

    fn read_only(&self) -> bool {
        self.spec.snapshot.is_some() || self.ownership.is_none()
    }

    fn description(&self) -> String {
        format!("Nacre image {}", self.spec)
    }

    fn read(
        self: Rc<Self>,
        offset: u64,
        length: u32,
    ) -> ExportFuture<'static, Result<Vec<Segment>, Failure>> {
        Box::pin(async move {
            self.check_lost()?;
            let began = Instant::now();
            let read = self.image().read_segments(offset, u64::from(length)).await;
            let bytes = if read.is_ok() { length.into() } else { 0 };
            lock(&self.io).reads.record(began.elapsed(), bytes, read.is_err());
            self.notice_size();
            let segments = read.map_err(failure)?;
            let segment = |segment| match segment {
                ImageSegment::Data(bytes) => Segment::Data(bytes),
                ImageSegment::Zero(length) => Segment::Zero(length),
            };
            Ok(segments.into_iter().map(segment).collect())
        })
    }

    /// Every write is durable on all copies when it completes, so `fua` asks for nothing more.
    fn write(
        self: Rc<Self>,
        offset: u64,
        data: Bytes,
        _fua: bool,
    ) -> ExportFuture<'static, Result<(), Failure>> {
        Box::pin(async move {
            let (began, length) = (Instant::now(), data.len() as u64);
            let result = match self.to_write().await {
                Ok(image) => self.written(image.write(offset, data).await),
                Err(failure) => Err(failure),
            };
            let bytes = if result.is_ok() { length } else { 0 };
            lock(&self.io).writes.record(began.elapsed(), bytes, result.is_err());
            result
        })
    }

    fn flush(self: Rc<Self>) -> ExportFuture<'static, Result<(), Failure>> {
        Box::pin(async move { self.image().flush().await.map_err(failure) })
    }

    fn trim(
        self: Rc<Self>,
        offset: u64,
        length: u64,
        _fua: bool,
    ) -> ExportFuture<'static, Result<(), Failure>> {
        Box::pin(async move { self.written(self.to_write().await?.discard(offset, length).await) })
    }

    fn write_zeroes(
        self: Rc<Self>,
        offset: u64,
        length: u64,
        _no_hole: bool,
        _fua: bool,
    ) -> ExportFuture<'static, Result<(), Failure>> {
        Box::pin(
            async move { self.written(self.to_write().await?.write_zeroes(offset, length).await) },
        )
    }

    fn block_status(
        self: Rc<Self>,
        offset: u64,
        length: u64,
    ) -> ExportFuture<'static, Result<Vec<Extent>, Failure>> {
        Box::pin(async move {
            let extents = self.image().extents(offset, length).await.map_err(failure)?;
            let extent = |extent: &nacre_client::image::ImageExtent| Extent {
                length: extent.length,
                state: if extent.allocated { ExtentState::Data } else { ExtentState::Hole },
            };
            Ok(extents.iter().map(extent).collect())
        })
    }
}
