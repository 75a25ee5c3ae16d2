//! The caller's side of an open image or file: positional I/O, flushing and closing.

use crate::error::check_size;
use crate::opening::{Backend, Device, Ticket};
use crate::reactor::{BUDGET_BYTES, Reactor};
use crate::reply::Reply;
use crate::{Error, Result};
use bytes::Bytes;
use nacre_client::order::Access;
use std::rc::Rc;
use std::sync::Arc;
use std::sync::atomic::Ordering::SeqCst;
use std::task::{Context, Poll, ready};

pub(crate) struct Handle<S: Backend> {
    pub ticket: Arc<Ticket<S>>,
    reactor: Arc<Reactor<S>>,
    /// Every write goes to the end.
    pub appends: bool,
}

impl<S: Backend> Clone for Handle<S> {
    fn clone(&self) -> Handle<S> {
        Handle { ticket: self.ticket.clone(), reactor: self.reactor.clone(), appends: self.appends }
    }
}

impl<S: Backend> Handle<S> {
    pub fn new(ticket: Ticket<S>, reactor: Arc<Reactor<S>>, appends: bool) -> Handle<S> {
        Handle { ticket: Arc::new(ticket), reactor, appends }
    }

    /// Runs `work` on the device, after the earlier calls that conflict with `access`.
    pub async fn call<T: Send + 'static>(
        &self,
        bytes: usize,
        access: Access,
        work: impl AsyncFnOnce(Rc<S::Device>) -> Result<T> + Send + 'static,
    ) -> Result<T> {
        let status = self.ticket.status.clone();
        let call = self.reactor.call(bytes, async move |state| {
            let opening = state.openings().get(&status)?;
            let _turn = opening.order.enter(access).await;
            work(opening.device.clone()).await
        });
        call.await
    }

    /// Like [`Handle::call`], for streams. `prepare` runs once there is room.
    pub fn poll_submit<T, W>(
        &self,
        cx: &Context<'_>,
        bytes: usize,
        access: Access,
        prepare: impl FnOnce() -> W,
    ) -> Poll<Result<Reply<T>>>
    where
        T: Send + 'static,
        W: AsyncFnOnce(Rc<S::Device>) -> Result<T> + Send + 'static,
    {
        let status = self.ticket.status.clone();
        if status.is_closing() || self.reactor.is_closed() {
            return Poll::Ready(Err(Error::closed(<S::Device as Device>::NOUN)));
        }
        let share = ready!(self.reactor.window.poll_take(cx, bytes));
        let work = prepare();
        let is_refused = self.ticket.status.refuses_streams();
        if *is_refused {
            return Poll::Ready(Err(Error::closed(<S::Device as Device>::NOUN)));
        }
        Poll::Ready(self.reactor.sender.submit(async move |state| {
            let _share = share;
            let opening = state.openings().get(&status)?;
            let _turn = opening.order.enter(access).await;
            work(opening.device.clone()).await
        }))
    }

    pub fn read_access(offset: u64, length: usize) -> Access {
        match Access::read(offset, length) {
            Access::Read(range) if <S::Device as Device>::GROWS => Access::ReadGrowing(range),
            access => access,
        }
    }

    pub fn write_access(&self, offset: u64, length: usize) -> Access {
        if self.appends { Access::WRITE_ALL } else { Access::write(offset, length as u64) }
    }

    pub async fn read_at(&self, offset: u64, length: usize) -> Result<Bytes> {
        check_size("a read", length, BUDGET_BYTES)?;
        let access = Self::read_access(offset, length);
        self.call(length, access, async move |device| device.read(offset, length).await).await
    }

    pub async fn write_at(&self, offset: u64, data: Bytes) -> Result<()> {
        check_size("a write", data.len(), BUDGET_BYTES)?;
        let access = self.write_access(offset, data.len());
        self.call(data.len(), access, async move |device| device.write(offset, data).await).await
    }

    pub async fn flush(&self) -> Result<()> {
        let flushed = self.call(0, Access::AfterWrites, async |device| device.flush().await).await;
        self.ticket.status.check_writes().and(flushed)
    }

    pub async fn close(&self) -> Result<()> {
        *self.ticket.status.refuses_streams() = true;
        let status = self.ticket.status.clone();
        let close =
            self.reactor.sender.submit(async move |state| state.openings().close(&status).await);
        let status = &self.ticket.status;
        let result = match close {
            Ok(reply) => reply.await,
            // The connection closes what is still open when it ends.
            Err(_) => {
                let ended = self.reactor.close().await;
                status.closed.get().cloned().unwrap_or(ended)
            }
        };
        status.is_reported.store(true, SeqCst);
        result
    }
}
