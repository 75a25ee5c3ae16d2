//! Watches and notifications.
//!
//! A watch that may have missed a notification reports `ENOTCONN`, once. Unlike Ceph's, it still
//! delivers notifications. OSDs do not send the notifier's id, so callbacks receive 0 for it.

use super::aio::Aio;
use super::calls::{Kind, State, on_object, submit};
use super::{Io, Rados};
use crate::connection::{Callbacks, Session};
use crate::pointers::{Argument, Buffer, Handle, Ptr, Text};
use bytes::{Buf as _, BufMut as _};
use futures_util::future::{AbortHandle, Abortable};
use nacre_ceph::Result;
use nacre_client::{Notice, ObjectRequest, WatchStream};
use nacre_wire::op::{NotifyAck, NotifyReply, ObjectOpKind};
use std::cell::{Cell, RefCell};
use std::collections::VecDeque;
use std::rc::Rc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::Duration;

/// Ceph's defaults.
const WATCH_TIMEOUT_SECONDS: u32 = 30;
const NOTIFY_TIMEOUT_MS: u64 = 10_000;
/// An OSD keeps no watch for longer without a renewal.
const WATCH_TIMEOUT_SECONDS_MAX: u32 = 3600;
/// A watch forgets older notifications that the program has not acknowledged.
const UNACKED_MAX: usize = 256;

/// Cookies are unique in the process, because go-ceph keeps those of all connections in one map.
static NEXT_COOKIE: AtomicU64 = AtomicU64::new(1 << 48);

type OnNotify = Option<extern "C" fn(Argument, u64, u64, u64, Buffer, usize)>;
type OnError = Option<extern "C" fn(Argument, u64, i32)>;
type Receiver = (OnNotify, OnError, Argument);

pub struct Watch {
    stream: WatchStream,
    timeout: Duration,
    has_failed: Cell<bool>,
    unacked: RefCell<VecDeque<u64>>,
    task: AbortHandle,
}

/// `struct notify_ack_t`.
#[derive(Clone, Copy)]
#[repr(C)]
pub struct Ack {
    watcher: Watcher,
    payload: Buffer,
    length: u64,
}

/// A client and its cookie, and also `struct notify_timeout_t`.
type Watcher = [u64; 2];

impl Watch {
    /// No callback begins after this. Notifiers that still wait get an empty reply, not a timeout.
    pub fn stop(&self) {
        self.task.abort();
        self.unacked.take().into_iter().for_each(|id| self.stream.ack(id, ""));
        while let Some(notice) = self.stream.try_next() {
            if let Notice::Notified { notify_id, .. } = notice {
                self.stream.ack(notify_id, "");
            }
        }
    }

    async fn forward(
        self: Rc<Watch>,
        callbacks: Callbacks,
        (on_notify, on_error, argument): Receiver,
    ) {
        loop {
            let (notice, cookie, task) =
                (self.stream.next().await, self.stream.cookie(), self.task.clone());
            if let Notice::Notified { notify_id, .. } = notice {
                let mut unacked = self.unacked.borrow_mut();
                unacked.push_front(notify_id);
                unacked.truncate(UNACKED_MAX);
            } else if self.has_failed.replace(true) {
                continue;
            }
            // One notice is queued at a time, so that the stream's bound applies to a slow program.
            let (done, called) = tokio::sync::oneshot::channel::<()>();
            callbacks.run(move || {
                match (notice, on_notify, on_error) {
                    _ if task.is_aborted() => {}
                    (Notice::Notified { notify_id, payload }, Some(callback), _) => {
                        let data = if payload.is_empty() { Ptr::NULL } else { Ptr::lend(&payload) };
                        callback(argument, notify_id, cookie, 0, data, payload.len());
                    }
                    (_, _, Some(callback)) => callback(argument, cookie, -libc::ENOTCONN),
                    _ => {}
                }
                drop(done);
            });
            let _ = called.await;
        }
    }
}

fn find(session: &Session, cookie: u64) -> Result<Rc<Watch>> {
    Ok(State::of(session)?.watches.borrow().get(&cookie).cloned().ok_or(libc::ENOTCONN)?)
}

fn watch(
    io: Io,
    name: Text,
    aio: Option<Aio>,
    cookie: Ptr<u64>,
    seconds: u32,
    receiver: Receiver,
) -> Result<i32> {
    let number = NEXT_COOKIE.fetch_add(1, Relaxed);
    cookie.set(number)?;
    receiver.0.ok_or(libc::EINVAL)?;
    let seconds = if seconds == 0 { WATCH_TIMEOUT_SECONDS } else { seconds };
    let timeout = Duration::from_secs(seconds.min(WATCH_TIMEOUT_SECONDS_MAX).into());
    on_object(io, name, aio, Kind::Signal, async move |session, object| {
        let stream = object.watch_with_cookie(timeout, number).await?;
        let ((task, abort), (has_failed, unacked)) = (AbortHandle::new_pair(), Default::default());
        let watch = Rc::new(Watch { stream, timeout, has_failed, unacked, task });
        State::of(&session)?.watches.borrow_mut().insert(watch.stream.cookie(), watch.clone());
        let forward = watch.forward(session.callbacks.clone(), receiver);
        tokio::task::spawn_local(Abortable::new(forward, abort));
        Ok(0)
    })
}

fn unwatch(io: Io, cookie: u64, aio: Option<Aio>) -> Result<i32> {
    submit(&io.get()?.connection, aio, async move |session| {
        let watch = find(&session, cookie)?;
        State::of(&session)?.watches.borrow_mut().remove(&cookie);
        watch.stop();
        watch.stream.end().await?;
        Ok(0)
    })
}

/// Ceph's format, which programs parse. OSDs do not report the cookies of watches that timed out.
fn encode(reply: &NotifyReply) -> Vec<u8> {
    let mut bytes = Vec::new();
    bytes.put_u32_le(reply.acks.len() as u32);
    for ack in &reply.acks {
        bytes.put_u64_le(ack.client);
        bytes.put_u64_le(ack.cookie);
        bytes.put_u32_le(ack.reply.len() as u32);
        bytes.put_slice(&ack.reply);
    }
    bytes.put_u32_le(reply.missed.len() as u32);
    for &client in &reply.missed {
        bytes.put_u64_le(client);
        bytes.put_u64_le(0);
    }
    bytes
}

/// Reads one of the two lists that [`encode`] writes.
fn decode<'a>(bytes: &mut &'a [u8], has_payloads: bool) -> Option<Vec<(Watcher, &'a [u8])>> {
    let mut entries = Vec::new();
    for _ in 0..bytes.try_get_u32_le().ok()? {
        let watcher = [bytes.try_get_u64_le().ok()?, bytes.try_get_u64_le().ok()?];
        let length = if has_payloads { bytes.try_get_u32_le().ok()? } else { 0 };
        entries.push((watcher, bytes.split_off(..length as usize)?));
    }
    Some(entries)
}

/// A copy that the program frees, or null if there are no items.
fn allocated<T: Copy>(items: &[T]) -> Ptr<T> {
    if items.is_empty() { Ptr::NULL } else { Ptr::allocate(items) }
}

/// Stores a copy and its length, where the program wants them.
pub fn hand_over<T: Copy>((pointer, length): (Ptr<Ptr<T>>, Ptr<usize>), items: &[T]) {
    if !pointer.is_null() {
        pointer.offer(allocated(items));
    }
    length.offer(items.len());
}

fn notify(
    io: Io,
    name: Text,
    aio: Option<Aio>,
    (data, length): (Buffer, i32),
    timeout_ms: u64,
    output: (Ptr<Buffer>, Ptr<usize>),
) -> Result<i32> {
    hand_over(output, &[]);
    let payload = data.bytes(length.try_into().map_err(|_| libc::EINVAL)?)?;
    let timeout =
        Duration::from_millis(if timeout_ms == 0 { NOTIFY_TIMEOUT_MS } else { timeout_ms });
    on_object(io, name, aio, Kind::Signal, async move |_, object| {
        let reply = object.notify(payload, timeout).await?;
        hand_over(output, &encode(&reply));
        if reply.missed.is_empty() { Ok(0) } else { Err(libc::ETIMEDOUT.into()) }
    })
}

export!(
    fn rados_watch2(
        io: Io,
        name: Text,
        cookie: Ptr<u64>,
        on_notify: OnNotify,
        on_error: OnError,
        argument: Argument,
    ) -> i32 {
        watch(io, name, None, cookie, 0, (on_notify, on_error, argument))
    }

    fn rados_watch3(
        io: Io,
        name: Text,
        cookie: Ptr<u64>,
        on_notify: OnNotify,
        on_error: OnError,
        seconds: u32,
        argument: Argument,
    ) -> i32 {
        watch(io, name, None, cookie, seconds, (on_notify, on_error, argument))
    }

    fn rados_aio_watch(
        io: Io,
        name: Text,
        aio: Aio,
        cookie: Ptr<u64>,
        on_notify: OnNotify,
        on_error: OnError,
        argument: Argument,
    ) -> i32 {
        watch(io, name, Some(aio), cookie, 0, (on_notify, on_error, argument))
    }

    fn rados_aio_watch2(
        io: Io,
        name: Text,
        aio: Aio,
        cookie: Ptr<u64>,
        on_notify: OnNotify,
        on_error: OnError,
        seconds: u32,
        argument: Argument,
    ) -> i32 {
        watch(io, name, Some(aio), cookie, seconds, (on_notify, on_error, argument))
    }

    // It returns one more than the milliseconds since the watch was last confirmed.
    fn rados_watch_check(io: Io, cookie: u64) -> i32 {
        submit(&io.get()?.connection, None, async move |session| {
            let watch = find(&session, cookie)?;
            if watch.has_failed.get() {
                return Err(libc::ENOTCONN.into());
            }
            let age = (session.cluster.now() + watch.timeout).since(watch.stream.valid_until());
            Ok((age.as_millis() + 1).try_into().unwrap_or(i32::MAX))
        })
    }

    fn rados_unwatch2(io: Io, cookie: u64) -> i32 {
        unwatch(io, cookie, None)
    }

    fn rados_aio_unwatch(io: Io, cookie: u64, aio: Aio) -> i32 {
        unwatch(io, cookie, Some(aio))
    }

    fn rados_watch_flush(cluster: Handle<Rados>) -> i32 {
        cluster.get()?.connection()?.callbacks()?.flush();
        Ok(0)
    }

    fn rados_aio_watch_flush(cluster: Handle<Rados>, aio: Aio) -> i32 {
        let connection = cluster.get()?.connection()?;
        let promise = aio.get()?.promise(&connection)?;
        connection.callbacks()?.run(move || promise.finish(Ok(0)));
        Ok(0)
    }

    fn rados_notify2(
        io: Io,
        name: Text,
        data: Buffer,
        length: i32,
        timeout_ms: u64,
        reply: Ptr<Buffer>,
        reply_length: Ptr<usize>,
    ) -> i32 {
        notify(io, name, None, (data, length), timeout_ms, (reply, reply_length))
    }

    fn rados_aio_notify(
        io: Io,
        name: Text,
        aio: Aio,
        data: Buffer,
        length: i32,
        timeout_ms: u64,
        reply: Ptr<Buffer>,
        reply_length: Ptr<usize>,
    ) -> i32 {
        notify(io, name, Some(aio), (data, length), timeout_ms, (reply, reply_length))
    }

    fn rados_notify_ack(
        io: Io,
        name: Text,
        notify_id: u64,
        cookie: u64,
        data: Buffer,
        length: i32,
    ) -> i32 {
        // Python's binding passes null with a length that it has not set.
        let length = if data.is_null() { 0 } else { length };
        let reply = data.bytes(length.try_into().map_err(|_| libc::EINVAL)?)?;
        let ack = ObjectOpKind::NotifyAck(NotifyAck { notify_id, cookie, reply });
        on_object(io, name, None, Kind::Signal, async move |session, object| {
            object.run(ObjectRequest::new().op(ack)).await?;
            if let Ok(watch) = find(&session, cookie) {
                watch.unacked.borrow_mut().retain(|&id| id != notify_id);
            }
            Ok(0)
        })
    }

    fn rados_decode_notify_response(
        reply: Buffer,
        length: usize,
        acks: Ptr<Ptr<Ack>>,
        ack_count: Ptr<usize>,
        timeouts: Ptr<Ptr<Watcher>>,
        timeout_count: Ptr<usize>,
    ) -> i32 {
        let (mut bytes, acks) = (reply.slice(length)?, acks.required()?);
        let (acked, missed) =
            decode(&mut bytes, true).zip(decode(&mut bytes, false)).ok_or(libc::EINVAL)?;
        let ack = |(watcher, data): (Watcher, &[u8])| Ack {
            watcher,
            payload: allocated(data),
            length: data.len() as u64,
        };
        hand_over((acks, ack_count), &acked.into_iter().map(ack).collect::<Vec<_>>());
        hand_over((timeouts, timeout_count), &missed.iter().map(|it| it.0).collect::<Vec<_>>());
        Ok(0)
    }

    fn rados_free_notify_response(acks: Ptr<Ack>, count: usize, timeouts: Ptr<Watcher>) {
        acks.slice(count)?.iter().for_each(|ack| ack.payload.free());
        acks.free();
        timeouts.free();
        Ok(())
    }
);
