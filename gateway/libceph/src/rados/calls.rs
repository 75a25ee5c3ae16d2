//! Starts calls, with a completion or without, and keeps them in order.
//!
//! As in Ceph, the writes to one object take effect and complete in the order of their submission.
//! The client library orders only requests that overlap, and a call may take several requests, so a
//! write waits here for all earlier calls on its object, and a read for all earlier writes.

use super::Io;
use super::aio::Aio;
use super::watch::Watch;
use crate::connection::{Connection, Key, Session, lock};
use crate::pointers::Text;
use futures_util::future::{AbortHandle, LocalBoxFuture, abortable};
use nacre_ceph::Result;
use nacre_client::Object;
use nacre_client::order::{Access, Order};
use nacre_types::PoolId;
use std::cell::{Cell, OnceCell, RefCell};
use std::collections::BTreeMap;
use std::rc::Rc;
use std::sync::Arc;
use tokio::sync::Notify;

type Running = LocalBoxFuture<'static, Result<i32>>;

/// What librados keeps on a connection's thread.
#[derive(Default)]
pub struct State {
    /// By pool, namespace and name, for the objects that have calls.
    orders: RefCell<BTreeMap<(PoolId, String, String), Rc<Order>>>,
    /// The asynchronous calls, in the order of their submission.
    pending: RefCell<BTreeMap<u64, Pending>>,
    next_call: Cell<u64>,
    call_ended: Notify,
    /// By cookie.
    pub watches: RefCell<BTreeMap<u64, Rc<Watch>>>,
}

/// Completions and I/O contexts are identified by their addresses.
struct Pending {
    completion: usize,
    flushed_by: Option<usize>,
    abort: AbortHandle,
}

/// Runs a closure when it is dropped, and so also when a call is canceled.
struct Finally<F: FnMut()>(F);

impl<F: FnMut()> Drop for Finally<F> {
    fn drop(&mut self) {
        self.0();
    }
}

impl State {
    pub fn of(session: &Session) -> Result<Rc<State>> {
        // Each session has a thread of its own.
        thread_local!(static KEY: OnceCell<Key<State>> = const { OnceCell::new() });
        session.get(KEY.with(|key| *key.get_or_init(|| session.insert(Rc::default()))))
    }

    /// Waits for some of the calls that were submitted until now.
    async fn wait_for(&self, is_meant: &dyn Fn(&Pending) -> bool) {
        let end = self.next_call.get();
        while self.pending.borrow().range(..end).any(|(_, call)| is_meant(call)) {
            self.call_ended.notified().await;
        }
    }

    async fn cancel(&self, is_meant: &dyn Fn(&Pending) -> bool) -> usize {
        let count = self
            .pending
            .borrow()
            .values()
            .filter(|call| is_meant(call))
            .inspect(|call| call.abort.abort())
            .count();
        self.wait_for(is_meant).await;
        count
    }

    /// Ends everything that could still use the program's memory.
    pub async fn close(&self) -> Result<()> {
        self.cancel(&|_| true).await;
        self.watches.take().values().for_each(|watch| watch.stop());
        Ok(())
    }
}

/// Runs `work`. With a completion, this returns at once and the completion gets the result.
pub fn submit(
    connection: &Connection,
    aio: Option<Aio>,
    work: impl AsyncFnOnce(Rc<Session>) -> Result<i32> + Send + 'static,
) -> Result<i32> {
    start(connection, aio, None, Box::new(|session| Box::pin(work(session))))
}

fn start(
    connection: &Connection,
    aio: Option<Aio>,
    flushed_by: Option<usize>,
    work: Box<dyn FnOnce(Rc<Session>) -> Running + Send>,
) -> Result<i32> {
    let Some(aio) = aio.map(Aio::get).transpose()? else {
        return connection.call(async |session| work(session).await);
    };
    let promise = aio.clone().promise(connection)?;
    connection.spawn(async move |session| {
        let Ok(state) = State::of(&session) else { return };
        let (work, abort) = abortable(work(session));
        let number = state.next_call.replace(state.next_call.get() + 1);
        let completion = Arc::as_ptr(&aio).addr();
        state.pending.borrow_mut().insert(number, Pending { completion, flushed_by, abort });
        let _forget = Finally(|| {
            state.pending.borrow_mut().remove(&number);
            state.call_ended.notify_waiters();
        });
        promise.finish(work.await.unwrap_or_else(|_| Err(libc::ECANCELED.into())).map(i64::from));
    })?;
    Ok(0)
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Kind {
    Read,
    Write,
    /// It follows earlier writes, but delays nothing, because it may wait for the program.
    Signal,
}

/// Like [`submit`], for a call on one object.
pub fn on_object(
    io: Io,
    name: Text,
    aio: Option<Aio>,
    kind: Kind,
    work: impl AsyncFnOnce(Rc<Session>, Object) -> Result<i32> + Send + 'static,
) -> Result<i32> {
    start_in_order(io, name, aio, kind, Box::new(|session, object| Box::pin(work(session, object))))
}

fn start_in_order(
    io: Io,
    name: Text,
    aio: Option<Aio>,
    kind: Kind,
    work: Box<dyn FnOnce(Rc<Session>, Object) -> Running + Send>,
) -> Result<i32> {
    let (io, name) = (io.get()?, name.text()?);
    let (place, snapshots) = (io.place()?, lock(&io.snapshots).clone());
    if kind == Kind::Write && snapshots.read.is_some() {
        return Err(libc::EROFS.into());
    }
    let key = (io.pool, place.namespace.clone(), name.clone());
    let in_order = move |session: Rc<Session>| async move {
        let state = State::of(&session)?;
        let order = state.orders.borrow_mut().entry(key.clone()).or_default().clone();
        let _forget = Finally(|| {
            if Rc::strong_count(&order) == 2 {
                state.orders.borrow_mut().remove(&key);
            }
        });
        let access = match kind {
            Kind::Read => Access::Read(0..u64::MAX),
            Kind::Write => Access::WRITE_ALL,
            Kind::Signal => Access::AfterWrites,
        };
        let _turn = order.enter(access).await;
        let pool = place.pool(&session).await?;
        let pool = if kind == Kind::Signal { pool } else { snapshots.apply(pool) };
        work(session, pool.object(name)).await
    };
    let flushed_by = (kind == Kind::Write).then(|| Arc::as_ptr(&io).addr());
    start(&io.connection, aio, flushed_by, Box::new(|session| Box::pin(in_order(session))))
}

fn flush(io: Io, aio: Option<Aio>) -> Result<i32> {
    let io = io.get()?;
    let address = Arc::as_ptr(&io).addr();
    submit(&io.connection, aio, async move |session| {
        State::of(&session)?.wait_for(&|call| call.flushed_by == Some(address)).await;
        Ok(0)
    })
}

export!(
    fn rados_aio_flush(io: Io) -> i32 {
        flush(io, None)?;
        io.get()?.connection.callbacks()?.flush();
        Ok(0)
    }

    fn rados_aio_flush_async(io: Io, aio: Aio) -> i32 {
        flush(io, Some(aio))
    }

    // A write that was already sent may still take effect.
    fn rados_aio_cancel(io: Io, aio: Aio) -> i32 {
        let address = Arc::as_ptr(&aio.get()?).addr();
        submit(&io.get()?.connection, None, async move |session| {
            match State::of(&session)?.cancel(&|call| call.completion == address).await {
                0 => Err(libc::ENOENT.into()),
                _ => Ok(0),
            }
        })
    }
);
