//! An image as a hypervisor uses it: owned from the first write, and released when another asks.
//!
//! A live migration opens one image in two processes, and the source does not close it before the
//! destination writes. A disk also follows its image to another pool. One that has been fenced
//! never owns the image again, because its user may hold stale data.

use super::address::Address;
use super::gate::Gate;
use super::handover::Stance;
use super::layout::header_name;
use super::{Image, ImageInfo, OpenOptions, Ownership, relocate};
use crate::{ErrorCode, OpError, Pool, Result};
use futures_util::future::{join_all, select};
use nacre_types::mutant;
use std::cell::{Cell, RefCell};
use std::future::poll_fn;
use std::pin::pin;
use std::task::{Poll, Waker};
use std::time::Duration;

const RETRY_PERIOD: Duration = Duration::from_secs(1);

/// An open image that shares its ownership with other disks. [`Disk::run`] must run beside it.
pub struct Disk {
    options: OpenOptions,
    /// The opening that is never an owner.
    view: RefCell<Image>,
    owner: RefCell<Option<Image>>,
    /// I/O passes it, and a change of the openings closes it.
    gate: Gate,
    /// Set for good by [`Disk::lock`].
    is_manual: Cell<bool>,
    /// Whether the image was shared when this disk last became its owner.
    was_shared: Cell<bool>,
    fenced: RefCell<Option<OpError>>,
    changes: Cell<u64>,
    runner: Cell<Option<Waker>>,
}

impl Disk {
    /// If an image's metadata has this key, disks write to it at the same time.
    pub const SHARED: &str = "disk.shared";

    /// Opens an image by its ID. `options.owner` is not used.
    pub async fn open(pool: &Pool, id: &str, options: OpenOptions) -> Result<Disk> {
        let options = OpenOptions { owner: None, ..options };
        Ok(Disk {
            view: RefCell::new(open_view(pool, id, options.clone()).await?),
            options: OpenOptions { snapshot: None, ..options },
            owner: RefCell::default(),
            gate: Gate::default(),
            is_manual: Cell::new(false),
            was_shared: Cell::new(false),
            fenced: RefCell::default(),
            changes: Cell::new(0),
            runner: Cell::new(None),
        })
    }

    /// The image or snapshot that the disk shows. Do not write through it.
    pub fn view(&self) -> Image {
        self.view.borrow().clone()
    }

    fn owner(&self) -> Option<Image> {
        self.owner.borrow().clone()
    }

    /// Whether others may write at the same time as this disk.
    pub fn is_shared(&self) -> bool {
        self.is_marked_shared() || self.was_shared.get() && self.owner.borrow().is_some()
    }

    fn is_marked_shared(&self) -> bool {
        self.view.borrow().inner.state.borrow().header.fields.metadata.contains_key(Disk::SHARED)
    }

    /// Asks the cluster whether this disk owns the image.
    pub async fn is_owner(&self) -> Result<bool> {
        self.reading(async |image| image.refresh().await).await?;
        Ok(self.owner().is_some())
    }

    /// Replies to other clients, releases the image to them, and follows it. It never ends.
    pub async fn run(&self) {
        let follow = async {
            loop {
                let seen = self.changes.get();
                let images: Vec<Image> = self.owner().into_iter().chain([self.view()]).collect();
                let follow = async |image: &Image| {
                    let _ = image.ready().await;
                    image.follow().await;
                };
                let changed = self.until(|| self.changes.get() != seen);
                select(join_all(images.iter().map(follow)), pin!(changed)).await;
            }
        };
        let react = async {
            loop {
                self.until(|| self.is_wanted() || self.destination().is_some()).await;
                if self.react().await.is_err() {
                    self.view().pool().cluster().sleep(RETRY_PERIOD).await;
                }
            }
        };
        select(pin!(follow), pin!(react)).await;
    }

    /// Waits for a condition on the openings and their headers.
    async fn until(&self, condition: impl Fn() -> bool) {
        poll_fn(|cx| {
            self.runner.set(Some(cx.waker().clone()));
            self.owner().into_iter().chain([self.view()]).for_each(|one| one.wake_on_change(cx));
            if condition() { Poll::Ready(()) } else { Poll::Pending }
        })
        .await;
    }

    fn changed(&self) {
        self.changes.update(|count| count + 1);
        self.runner.take().into_iter().for_each(Waker::wake);
    }

    fn is_wanted(&self) -> bool {
        let is_outdated = self.was_shared.get() != self.is_marked_shared();
        !self.is_manual.get()
            && self.owner().is_some_and(|owner| is_outdated || owner.inner.is_wanted.get())
    }

    fn destination(&self) -> Option<Address> {
        let view = self.view.borrow();
        let fields = &view.inner.state.borrow().header.fields;
        let has_moved = fields.removing && view.snapshot().is_none();
        Address::parse(has_moved.then(|| fields.metadata.get(relocate::MOVED))??)
    }

    async fn react(&self) -> Result<()> {
        let _alone = self.gate.close().await;
        let view = self.view();
        let cluster = view.pool().cluster();
        if let Some(target) = self.destination() {
            let pool = target.pool(cluster).await?.with_timeout(view.pool().timeout());
            relocate::complete_target(&pool, &target.id, Address::new(view.pool(), view.id()))
                .await?;
            self.show(open_view(&pool, &target.id, self.options.clone()).await?).await?;
        } else if self.is_wanted() {
            self.release().await?;
        }
        Ok(())
    }

    async fn show(&self, view: Image) -> Result<()> {
        self.release().await?;
        let old = self.view.replace(view);
        self.changed();
        crate::if_found(old.close().await).map(drop)
    }

    async fn release(&self) -> Result<()> {
        let Some(owner) = self.owner.take() else { return Ok(()) };
        self.changed();
        let lost = owner.owner_lost().map(|why| OpError::new(ErrorCode::Fenced, why.message));
        self.noting(lost.map_or(Ok(()), Err).and(owner.close().await))
    }

    fn noting<T>(&self, result: Result<T>) -> Result<T> {
        if let Err(error) = &result
            && error.code == ErrorCode::Fenced
        {
            self.fenced.replace(Some(error.clone()));
        }
        result
    }

    async fn acquire(&self) -> Result<()> {
        let alone = self.gate.close().await;
        let view = self.view();
        view.check_writable()?;
        self.fenced.borrow().clone().map_or(Ok(()), Err)?;
        if self.owner().is_some() {
            return Ok(());
        }
        self.was_shared.set(self.is_marked_shared());
        let is_shared = self.was_shared.get() || mutant!(DisksShareImage);
        let owner = Some(if is_shared { Ownership::Shared } else { Ownership::Alone });
        let request = async {
            view.pool().check_unlocked(&view.info()).await?;
            view.request_ownership(&OpenOptions { owner, ..self.options.clone() }).await
        };
        match request.await {
            Ok(owner) => {
                self.owner.replace(Some(owner));
                self.changed();
                Ok(())
            }
            Err(_) if self.destination().is_some() => {
                drop(alone);
                self.react().await
            }
            Err(error) if error.code == ErrorCode::Busy => {
                Err(OpError::new(ErrorCode::ReadOnly, error.message))
            }
            Err(error) => Err(error),
        }
    }

    /// Runs `work` as the image's owner. `ReadOnly` if another owner keeps the image.
    pub async fn writing<T>(&self, work: impl AsyncFnOnce(&Image) -> Result<T>) -> Result<T> {
        loop {
            let pass = self.gate.enter().await;
            if let Some(owner) = self.owner() {
                return self.noting(work(&owner).await);
            }
            drop(pass);
            if self.is_manual.get() {
                return Err(OpError::new(ErrorCode::ReadOnly, "the image's lock was released"));
            }
            Box::pin(self.acquire()).await?;
        }
    }

    /// Runs `work`, which only reads. It runs again if the image has moved meanwhile.
    pub async fn reading<T>(&self, work: impl AsyncFn(&Image) -> Result<T>) -> Result<T> {
        loop {
            let pass = self.gate.enter().await;
            let image = self.owner().unwrap_or_else(|| self.view());
            let result = work(&image).await;
            if self.destination().is_none() {
                return image.must_be_current().and(self.noting(result));
            }
            drop(pass);
            Box::pin(self.react()).await?;
        }
    }

    /// Runs `work` on the image itself, without owning it: for snapshots, metadata and growing.
    pub async fn managing<T>(&self, work: impl AsyncFnOnce(&Image) -> Result<T>) -> Result<T> {
        let view = self.view();
        if view.snapshot().is_none() {
            return work(&view).await;
        }
        let head = open_view(view.pool(), view.id(), self.options.clone()).await?;
        let result = work(&head).await;
        head.close().await.and(result)
    }

    /// Shows a snapshot from now on, or the image itself again.
    pub async fn set_snapshot(&self, snapshot: Option<String>) -> Result<()> {
        if snapshot.is_none() && self.view().snapshot().is_none() {
            return Ok(());
        }
        let _alone = self.gate.close().await;
        let (view, options) = (self.view(), OpenOptions { snapshot, ..self.options.clone() });
        self.show(open_view(view.pool(), view.id(), options).await?).await
    }

    /// Owns the image until [`Disk::unlock`], whoever asks. From now on, no write takes the lock.
    pub async fn lock(&self) -> Result<()> {
        loop {
            self.acquire().await?;
            if let Some(owner) = self.owner() {
                owner.inner.stance.set(Stance::Refuses);
                self.is_manual.set(true);
                return Ok(());
            }
        }
    }

    pub async fn unlock(&self) -> Result<()> {
        let _alone = self.gate.close().await;
        self.release().await
    }

    /// Waits for running calls, and closes the image.
    pub async fn close(&self) -> Result<()> {
        let _alone = self.gate.close().await;
        self.release().await.and(self.view().close().await)
    }
}

impl Pool {
    /// `Busy` if another client has the [advisory lock](Image::ADVISORY_LOCK) of an image that is
    /// not shared. In RBD, that lock keeps others from owning the image.
    pub async fn check_unlocked(&self, image: &ImageInfo) -> Result<()> {
        let holders =
            self.object(header_name(&image.id)).lock_holders(Image::ADVISORY_LOCK).await?;
        let own = self.cluster().run_name().run;
        if image.metadata.contains_key(Disk::SHARED)
            || holders.iter().all(|it| own == Some(it.client))
        {
            return Ok(());
        }
        let text = format!("image '{}' is locked: see `rbd lock ls`", image.name);
        Err(OpError::new(ErrorCode::Busy, text))
    }
}

async fn open_view(pool: &Pool, id: &str, options: OpenOptions) -> Result<Image> {
    let view = Box::pin(pool.open_image_by_id(id, options)).await?;
    view.inner.stance.set(Stance::Agrees);
    Ok(view)
}

impl Image {
    /// `NotFound` once the image or snapshot that this shows is being removed.
    fn must_be_current(&self) -> Result<()> {
        let header = &self.inner.state.borrow().header;
        let is_there = |id: u64| header.snaps.get(&id).is_some_and(|record| record.usable());
        if !header.fields.removing && self.snapshot().is_none_or(|one| is_there(one.id)) {
            return Ok(());
        }
        let text = format!("image '{}', or its open snapshot, was removed", header.fields.name);
        Err(OpError::new(ErrorCode::NotFound, text))
    }
}
