//! Open images and files, as the connection's thread keeps them.
//!
//! The caller holds a [`Ticket`]. It is created on the connection's thread together with the
//! opening, so wherever it is dropped, even inside a reply that nobody awaits, the opening closes.

use crate::reactor::{Sender, State};
use crate::{Error, Result};
use bytes::Bytes;
use futures_util::future::join_all;
use nacre_client::order::{Access, Order};
use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::rc::Rc;
use std::sync::atomic::{AtomicBool, Ordering::SeqCst};
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError};
use tokio::sync::SetOnce;

/// An open image or file.
pub(crate) trait Device: 'static {
    /// "image" or "file", for messages.
    const NOUN: &'static str;
    /// A write past the end extends it.
    const GROWS: bool;

    /// Returns fewer bytes only at the end.
    async fn read(&self, offset: u64, length: usize) -> Result<Bytes>;
    async fn write(&self, offset: u64, data: Bytes) -> Result<()>;
    async fn size(&self) -> Result<u64>;
    /// The offset that writes cannot pass. Fails if the device is not writable.
    fn write_limit(&self) -> Result<u64>;
    /// Makes completed writes durable.
    async fn flush(&self) -> Result<()>;
    async fn close(&self) -> Result<()>;
}

/// The state of a connection that opens devices.
pub(crate) trait Backend: State {
    type Device: Device;

    fn openings(&self) -> &Openings<Self::Device>;
}

/// What both threads know of an opening.
#[derive(Default)]
pub(crate) struct Status {
    id: u64,
    /// The first failure of a write that `AsyncWrite` had accepted. It is never cleared.
    pub failure: OnceLock<Error>,
    /// The result of closing.
    pub closed: SetOnce<Result<()>>,
    /// A caller has received that result.
    pub is_reported: AtomicBool,
    is_closing: AtomicBool,
    refuses_streams: Mutex<bool>,
    is_dropped: AtomicBool,
}

impl Status {
    /// Fails if an accepted write was lost.
    pub fn check_writes(&self) -> Result<()> {
        self.failure.get().cloned().map_or(Ok(()), Err)
    }

    /// Set before a close is submitted. Streams submit under this lock, so nothing that they have
    /// accepted comes after the close.
    pub fn refuses_streams(&self) -> MutexGuard<'_, bool> {
        self.refuses_streams.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub fn is_closing(&self) -> bool {
        self.is_closing.load(SeqCst)
    }
}

pub(crate) struct Opening<D> {
    pub device: Rc<D>,
    /// Shared by all openings of one name.
    pub order: Rc<Order>,
    name: String,
    status: Arc<Status>,
}

/// Keeps an opening open.
pub(crate) struct Ticket<S: Backend> {
    pub status: Arc<Status>,
    sender: Sender<S>,
}

impl<S: Backend> Drop for Ticket<S> {
    fn drop(&mut self) {
        let status = self.status.clone();
        if status.is_reported.load(SeqCst) {
            return;
        }
        // If the connection has ended, it has closed everything.
        let queued = self.sender.submit(async move |state| {
            state.openings().close_unattended(&status).await;
            Ok(())
        });
        // Calls wait for the close of a dropped opening, so it must be certain to run before the end.
        self.status.is_dropped.store(queued.is_ok(), SeqCst);
    }
}

pub(crate) struct Openings<D> {
    next_id: Cell<u64>,
    by_id: RefCell<BTreeMap<u64, Rc<Opening<D>>>>,
    by_name: RefCell<BTreeMap<String, Vec<Rc<Opening<D>>>>>,
    /// Openings whose close has failed, each with its name while the loss still affects that.
    failed: RefCell<Vec<(Option<String>, Arc<Status>)>>,
}

impl<D> Default for Openings<D> {
    fn default() -> Openings<D> {
        let (next_id, by_id, by_name, failed) = Default::default();
        Openings { next_id, by_id, by_name, failed }
    }
}

impl<D: Device> Openings<D> {
    /// `name` is the same for all openings of one image or file.
    pub fn insert<S>(&self, name: String, device: D, sender: Sender<S>) -> Ticket<S>
    where
        S: Backend<Device = D>,
    {
        let id = self.next_id.replace(self.next_id.get() + 1);
        let status = Arc::new(Status { id, ..Status::default() });
        let order = self.order_of(&name).unwrap_or_default();
        let device = Rc::new(device);
        let opening = Rc::new(Opening { device, order, name, status: status.clone() });
        self.by_name.borrow_mut().entry(opening.name.clone()).or_default().push(opening.clone());
        self.by_id.borrow_mut().insert(id, opening);
        Ticket { status, sender }
    }

    pub fn get(&self, status: &Status) -> Result<Rc<Opening<D>>> {
        let opening = self.by_id.borrow().get(&status.id).cloned();
        opening.ok_or_else(|| Error::closed(D::NOUN))
    }

    pub fn order_of(&self, name: &str) -> Option<Rc<Order>> {
        Some(self.by_name.borrow().get(name)?.first()?.order.clone())
    }

    /// Waits for the writes that were submitted to any opening of `name`.
    pub async fn wait_for_writes(&self, name: &str) {
        if let Some(order) = self.order_of(name) {
            order.enter(Access::AfterWrites).await;
        }
    }

    /// Waits for all writes that were submitted. Fails if one that `AsyncWrite` accepted was lost,
    /// unless a caller has closed its opening.
    pub async fn wait_for_all_writes(&self) -> Result<()> {
        let all: Vec<_> = self.by_name.borrow().values().flatten().cloned().collect();
        for opening in all {
            self.wait_for_closing(&opening.name).await;
            opening.order.enter(Access::AfterWrites).await;
            if !opening.status.is_reported.load(SeqCst) {
                opening.status.check_writes()?;
            }
        }
        self.check_closed(None)
    }

    /// Waits for the writes to `name`, and fails if one was lost that no caller knows of by a close.
    pub async fn check_writes(&self, name: &str) -> Result<()> {
        self.wait_for_closing(name).await;
        self.wait_for_writes(name).await;
        let openings = self.by_name.borrow().get(name).cloned().unwrap_or_default();
        for opening in openings {
            opening.status.check_writes()?;
            // Only a flush shows whether buffered data can be stored.
            if D::GROWS && !opening.status.is_closing() && opening.device.write_limit().is_ok() {
                let _turn = opening.order.enter(Access::AfterWrites).await;
                opening.device.flush().await?;
            }
        }
        self.wait_for_closing(name).await;
        self.check_closed(Some(name))
    }

    /// `name` has been emptied or opened anew. Its losses are still reported at the end.
    pub fn start_afresh(&self, name: &str) {
        for (named, _) in self.failed.borrow_mut().iter_mut() {
            named.take_if(|named| named == name);
        }
    }

    /// The first error of closing that no caller received, of `name` or of any opening.
    pub fn check_closed(&self, name: Option<&str>) -> Result<()> {
        let mut failed = self.failed.borrow_mut();
        failed.retain(|(_, status)| !status.is_reported.load(SeqCst));
        let found = failed.iter().find(|(of, _)| name.is_none() || name == of.as_deref());
        found.and_then(|(_, status)| status.closed.get().cloned()).unwrap_or(Ok(()))
    }

    /// Waits until the openings of `name` that were dropped, or are closing, have closed.
    pub async fn wait_for_closing(&self, name: &str) {
        let openings = self.by_name.borrow().get(name).cloned().unwrap_or_default();
        for opening in openings {
            if opening.status.is_dropped.load(SeqCst) || opening.status.is_closing() {
                opening.status.closed.wait().await;
            }
        }
    }

    /// Closes an opening after its running calls. Every call returns the same result.
    pub async fn close(&self, status: &Status) -> Result<()> {
        let opening = self.by_id.borrow_mut().remove(&status.id);
        if let Some(opening) = opening {
            status.is_closing.store(true, SeqCst);
            opening.order.enter(Access::AfterAll).await;
            let closed = opening.device.close().await;
            self.forget_name(&opening);
            let result = status.check_writes().and(closed);
            if result.is_err() {
                self.failed.borrow_mut().push((Some(opening.name.clone()), opening.status.clone()));
            }
            let _ = status.closed.set(result);
        }
        status.closed.wait().await.clone()
    }

    fn forget_name(&self, opening: &Rc<Opening<D>>) {
        let mut by_name = self.by_name.borrow_mut();
        let Some(named) = by_name.get_mut(&opening.name) else { return };
        named.retain(|other| !Rc::ptr_eq(other, opening));
        if named.is_empty() {
            by_name.remove(&opening.name);
        }
    }

    async fn close_unattended(&self, status: &Status) {
        if let Err(error) = self.close(status).await {
            tracing::error!("closing the {} failed: {error}", D::NOUN);
        }
    }

    /// Closes what is still open. Returns the first error of closing that no caller received.
    pub async fn close_all(&self) -> Result<()> {
        let open: Vec<_> = self.by_id.borrow().values().cloned().collect();
        join_all(open.iter().map(|opening| self.close_unattended(&opening.status))).await;
        self.check_closed(None)
    }
}
