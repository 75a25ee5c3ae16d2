//! Opening an image, and following what others do to its header.

use super::data::Data;
use super::handover::Stance;
use super::header::Header;
use super::mirror::{self, Purpose};
use super::{Gate, Image, Inner, Ownership, Snapshot, State, announce, check_name, directory};
use crate::{ErrorCode, Lease, Notice, OpError, Pool, Result, WatchStream};
use bytes::Bytes;
use std::cell::{Cell, RefCell};
use std::rc::Rc;
use std::task::Waker;
use std::time::Duration;

/// How to open an image.
#[derive(Clone, Debug, Default)]
pub struct OpenOptions {
    pub read_only: bool,
    /// The state at this snapshot; implies read-only.
    pub snapshot: Option<String>,
    /// Own it while it is open for writing. `None` asks nobody and is nobody's obstacle: for
    /// changes that every opening follows, which are snapshots and growing. Only an owner's
    /// writes are certain to leave alone a snapshot that somebody else takes.
    pub owner: Option<Ownership>,
    /// Wait that long for another owner to go; then fail with `Busy`.
    pub wait: Duration,
    /// Shut another owner out instead of waiting.
    pub take_over: bool,
    /// Which program this is and where it runs, for whoever finds the image in use.
    pub place: String,
    /// Names this process for [`is_over`](OpenOptions::is_over) of others; no blanks.
    pub process: String,
    /// Whether an owner's `process` is certainly dead: its lease is not waited for.
    pub is_over: Option<fn(&str) -> bool>,
    /// Go on where a former process of this machine was that said the same of itself: `Fenced` if
    /// anybody else has owned the image since, as what is cached here is worth nothing then.
    pub as_successor: bool,
}

impl OpenOptions {
    pub fn read_only() -> OpenOptions {
        OpenOptions { read_only: true, ..OpenOptions::default() }
    }

    /// For writing, as its only owner.
    pub fn exclusive() -> OpenOptions {
        OpenOptions { owner: Some(Ownership::Alone), ..OpenOptions::default() }
    }

    pub fn at(snapshot: &str) -> OpenOptions {
        OpenOptions { snapshot: Some(snapshot.into()), ..OpenOptions::default() }
    }
}

impl Pool {
    pub async fn open_image(&self, name: &str, options: OpenOptions) -> Result<Image> {
        check_name("image", name)?;
        let (id, header) = directory::find(self, name).await?;
        self.open_whole(name, id, &header, options).await
    }

    /// Like [`Pool::open_image`], also for an image in the trash.
    pub async fn open_image_by_id(&self, id: &str, options: OpenOptions) -> Result<Image> {
        let header = Header::read(self, id).await?;
        self.open_whole(&header.fields.name, id.into(), &header, options).await
    }

    async fn open_whole(
        &self,
        name: &str,
        id: String,
        header: &Header,
        options: OpenOptions,
    ) -> Result<Image> {
        header.must_stay()?;
        if header.fields.incomplete {
            let text = format!(
                "image '{name}' is not complete: it is being imported, or its import was interrupted; in that case, import it again or remove it"
            );
            return Err(OpError::new(ErrorCode::Busy, text));
        }
        mirror::shown(header, &options)?;
        let owner = options.owner.filter(|_| !options.read_only);
        if header.fields.undo.is_some()
            && options.snapshot.is_none()
            && owner != Some(Ownership::Alone)
        {
            let recovered = Box::pin(self.recover(name, &id, options.clone())).await;
            // Without it, the image can still be inspected.
            owner.map_or(Ok(()), |_| recovered)?;
        }
        let image = self.open_found(name, id, options).await?;
        // Whoever owned it may have removed it while this waited.
        let stays = image.inner.state.borrow().header.must_stay();
        if let Err(error) = stays {
            image.close().await?;
            return Err(error);
        }
        Ok(image)
    }

    /// Opens an image whatever state it is in.
    pub(super) async fn open_found(
        &self,
        name: &str,
        id: String,
        options: OpenOptions,
    ) -> Result<Image> {
        let object = self.object(super::layout::header_name(&id));
        let writes = !options.read_only && options.snapshot.is_none();
        let lease = match options.owner.filter(|_| writes) {
            Some(ownership) => {
                Some(super::owner::acquire(&object, name, ownership, &options).await?)
            }
            None => None,
        };
        let pool = match &lease {
            Some(lease) => self.under_lease(lease),
            None => self.clone(),
        };
        // Watch first, then read: no change falls in between.
        let watch = object.watch().await?;
        let mut header = Header::read(self, &id).await?;
        if let Some(ownership) = options.owner.filter(|_| writes) {
            header = super::succession::count_owner(&pool, &id, header, ownership).await?;
        }
        let view = mirror::shown(&header, &options)?;
        let is_sole_owner = writes && options.owner == Some(Ownership::Alone);
        let image = Image::new((pool, id), header, view, options, lease)?;
        image.inner.watch.replace(Some(Rc::new(watch)));
        image.recovered(is_sole_owner).await
    }
}

impl Image {
    /// An opening that does not watch its header yet.
    pub(super) fn new(
        (pool, id): (Pool, String),
        header: Header,
        (snapshot, purpose): (Option<Snapshot>, Purpose),
        options: OpenOptions,
        lease: Option<Lease>,
    ) -> Result<Image> {
        let layout = header.layout()?;
        let read_only = options.read_only || snapshot.is_some();
        lease.iter().for_each(Lease::check_snapshots);
        let state = RefCell::new(State::new(&pool, &id, header, snapshot.as_ref())?);
        let inner = Inner {
            pool,
            id,
            layout,
            state,
            read_only,
            purpose,
            place: options.place,
            is_over: options.is_over,
            snapshot,
            writes: Gate::default(),
            refreshes: Gate::default(),
            watch: RefCell::default(),
            lease: RefCell::new(lease),
            news: RefCell::default(),
            held: RefCell::default(),
            stance: Cell::default(),
            is_wanted: Cell::new(false),
            is_changing: Cell::new(false),
            stored: RefCell::default(),
            gone: Cell::new(false),
            closed: Cell::new(false),
        };
        Ok(Image { inner: Rc::new(inner) })
    }
}

impl State {
    fn new(pool: &Pool, id: &str, header: Header, snapshot: Option<&Snapshot>) -> Result<State> {
        let data = Data::of(pool, id, &header)?;
        let (data, size) = match snapshot {
            Some(snapshot) => (data.at(&header, snapshot), snapshot.size),
            None => (data, header.fields.size),
        };
        Ok(State { header, data, size })
    }
}

impl Image {
    /// Follows changes made by others while nothing is read or written. Without it they are seen at
    /// the next operation, and whoever makes one waits a few seconds for this opening to answer.
    /// Others get no snapshot of an image whose owner does not answer. Never ends.
    pub async fn follow(&self) {
        loop {
            self.follow_next().await;
        }
    }

    /// Waits for the next change by others and follows it.
    pub async fn follow_next(&self) {
        let Some(watch) = self.watch() else { return std::future::pending().await };
        let notice = watch.next().await;
        self.inner.news.borrow_mut().push(notice);
        // An error shows at the next operation, which tries again.
        let _ = self.handle().await;
    }

    /// Before every operation: the header is as new as anybody has said.
    pub(super) async fn ready(&self) -> Result<()> {
        let watched = self.inner.watch.borrow().as_ref().is_some_and(|watch| watch.has_notices());
        if watched || !self.inner.news.borrow().is_empty() {
            // Boxed, as the future of every read and write would be as large.
            Box::pin(self.handle()).await?;
        }
        let problem = match (self.inner.gone.get(), self.inner.closed.get()) {
            (false, false) => return self.check_view(&self.inner.state.borrow().header),
            (true, _) if self.inner.read_only => "was removed, or rolled back unnoticed",
            (true, _) => "was removed",
            (false, true) => "was closed here",
        };
        Err(OpError::new(ErrorCode::NotFound, format!("image '{}' {problem}", self.name())))
    }

    /// After a read. Only its watch keeps an image from being removed under a reader, which would then
    /// take the missing objects for zeroes.
    pub(super) async fn confirm_read(&self) -> Result<()> {
        let is_reader = self.inner.read_only
            || self.inner.stance.get() != Stance::Plain && self.inner.lease.borrow().is_none();
        if let Some(watch) = self.watch().filter(|_| is_reader) {
            if watch.may_have_lapsed() {
                self.inner.news.borrow_mut().push(Notice::Reconnected);
            }
            self.ready().await?;
        } else if is_reader && self.inner.closed.get() {
            self.ready().await?;
        }
        self.check_whole(&self.inner.state.borrow().header)
    }

    fn watch(&self) -> Option<Rc<WatchStream>> {
        self.inner.watch.borrow().clone()
    }

    /// Reads the header again for the news there are, then answers them. May be dropped at any
    /// point: news stay until they are dealt with.
    async fn handle(&self) -> Result<()> {
        let Some(watch) = self.watch() else { return Ok(()) };
        let _alone = self.inner.refreshes.close().await;
        while let Some(notice) = watch.try_next() {
            self.inner.news.borrow_mut().push(notice);
        }
        let news = self.inner.news.borrow().clone();
        if news.is_empty() {
            return Ok(());
        }
        if news.iter().any(|n| matches!(n, Notice::Ended(e) if e.code == ErrorCode::NotFound)) {
            self.inner.gone.set(true);
        } else {
            // Writes under the old snapshot context end before anybody is told that the new one is
            // in use.
            let _no_writes = self.inner.writes.close().await;
            let upheavals = || {
                let fields = &self.inner.state.borrow().header.fields;
                let rollback = fields.rollbacks.last().filter(|_| self.inner.snapshot.is_none());
                (fields.removing, rollback.map(|rollback| rollback.number))
            };
            let before = upheavals();
            if let Err(error) = self.refresh().await {
                // A deposed owner can answer no notification any more, and must delay none.
                if error.code == ErrorCode::Fenced && self.inner.lease.borrow().is_some() {
                    self.inner.watch.take();
                }
                return Err(error);
            }
            if self.inner.read_only && news.contains(&Notice::Reconnected) && upheavals() > before {
                self.inner.gone.set(true);
            }
        }
        let me = self.inner.pool.cluster().run_name();
        for notice in news {
            if let Notice::Notified { notify_id, payload } = notice {
                let special = self.handover_reply(&payload).await.map(Bytes::from);
                let special = special.or_else(|| self.point_reply(&payload));
                let is_owner = self.inner.lease.borrow().is_some();
                let answer = match payload == announce::TO_OWNERS && is_owner {
                    true => Bytes::from(announce::OWNER),
                    false if payload == announce::TO_READERS && self.inner.snapshot.is_some() => {
                        Bytes::from(announce::SNAPSHOT)
                    }
                    // Whoever wants to remove the image says with this who has it open.
                    false => Bytes::from(format!("{me} ({})", self.inner.place)),
                };
                watch.ack(notify_id, special.unwrap_or(answer));
            }
            self.inner.news.borrow_mut().remove(0);
        }
        Ok(())
    }

    pub(super) async fn refresh(&self) -> Result<()> {
        match Header::read(&self.inner.pool, &self.inner.id).await {
            Ok(header) => self.set_header(header),
            Err(error) if error.code == ErrorCode::NotFound => {
                self.inner.gone.set(true);
                Ok(())
            }
            Err(error) => Err(error),
        }
    }

    /// Checks something of the header, and reads that again before it says no: whoever changed it
    /// may have died before telling anybody.
    pub(super) async fn require<T>(&self, check: impl Fn(&Header) -> Result<T>) -> Result<()> {
        if check(&self.inner.state.borrow().header).is_ok() {
            return Ok(());
        }
        self.refresh().await?;
        check(&self.inner.state.borrow().header).map(drop)
    }

    pub(super) fn set_header(&self, header: Header) -> Result<()> {
        // Two that were read side by side may arrive in any order.
        if header.version < self.inner.state.borrow().header.version {
            return Ok(());
        }
        let new =
            State::new(&self.inner.pool, &self.inner.id, header, self.inner.snapshot.as_ref())?;
        *self.inner.state.borrow_mut() = new;
        self.inner.held.take().into_iter().for_each(Waker::wake);
        Ok(())
    }

    /// Ends this opening: waits for writes, gives the lease back, and is not waited for by others
    /// any more.
    pub async fn close(&self) -> Result<()> {
        self.inner.closed.set(true);
        self.inner.writes.drain().await;
        let watch = self.inner.watch.take();
        if let Some(watch) = watch {
            watch.end().await?;
        }
        let lease = self.inner.lease.borrow_mut().take();
        match lease {
            Some(lease) => match lease.unlock().await {
                // Gone with the image, or taken by somebody else: given back either way.
                Err(error) if error.code == ErrorCode::NotFound => Ok(()),
                result => result,
            },
            None => Ok(()),
        }
    }
}
