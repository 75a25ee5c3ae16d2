//! The endpoint's socket as quinn uses it.
//!
//! quinn's own would be watched for room to write all the time, and the kernel reports room
//! whenever a peer has read anything: many wake-ups for nothing. This one is taken to have room
//! until a send says otherwise, and is watched for writing only then. And a receive call that did
//! not fill its batch has emptied the socket; no second call has to find that out.
#![allow(unsafe_code)]

mod coalesce;

use super::config::MTU_BYTES;
use coalesce::{CALL_BYTES_MAX, Coalescer, TRANSMIT_SEGMENTS};
use quinn::udp::{BATCH_SIZE, RecvMeta, Transmit, UdpSocketState};
use quinn::{AsyncTimer, AsyncUdpSocket, Runtime, TokioRuntime, UdpPoller};
use std::future::Future;
use std::io::{self, IoSliceMut};
use std::net::{SocketAddr, UdpSocket};
use std::pin::Pin;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError, Weak};
use std::task::{Context, Poll, ready};
use std::time::Instant;
use tokio::io::Interest;
use tokio::io::unix::AsyncFd;

/// About so much is taken from the socket at once. It is then still in the processor's cache when
/// it is decrypted and put together.
const BATCH_BYTES: usize = 128 << 10;

const _: () = assert!(MTU_BYTES as usize * TRANSMIT_SEGMENTS <= CALL_BYTES_MAX);

/// quinn's tokio runtime with a socket of ours, for one endpoint.
#[derive(Debug, Default)]
pub(super) struct Reactor {
    socket: OnceLock<Weak<EndpointSocket>>,
}

impl Runtime for Reactor {
    fn new_timer(&self, at: Instant) -> Pin<Box<dyn AsyncTimer>> {
        TokioRuntime.new_timer(at)
    }

    /// Flushes the socket whenever one of quinn's tasks yields, so no datagram waits for a timer.
    fn spawn(&self, mut task: Pin<Box<dyn Future<Output = ()> + Send>>) {
        let socket = self.socket.get().and_then(Weak::upgrade);
        let socket = socket.expect("an endpoint has a socket before it has tasks");
        let mut room = Room { socket, watched: None };
        tokio::spawn(std::future::poll_fn(move |cx| {
            let mut poll = task.as_mut().poll(cx);
            // A connection yields after three transmits, which is half a call on Ethernet.
            if poll.is_pending() && !room.socket.coalescer().is_empty() {
                poll = task.as_mut().poll(cx);
            }
            room.flush(cx);
            poll
        }));
    }

    fn wrap_udp_socket(&self, socket: UdpSocket) -> io::Result<Arc<dyn AsyncUdpSocket>> {
        socket.set_nonblocking(true)?;
        let state = UdpSocketState::new((&socket).into())?;
        let socket = watch(socket, Interest::READABLE)?;
        let (full, batch) = (AtomicBool::new(false), AtomicUsize::new(BATCH_SIZE));
        let coalescer = Mutex::default();
        let socket = Arc::new(EndpointSocket { socket, state, full, batch, coalescer });
        self.socket.set(Arc::downgrade(&socket)).expect("an endpoint is never bound again");
        Ok(socket)
    }

    fn now(&self) -> Instant {
        TokioRuntime.now()
    }
}

fn watch(socket: UdpSocket, interest: Interest) -> io::Result<AsyncFd<UdpSocket>> {
    // SAFETY: the socket is owned by the `AsyncFd` alone, always has the same descriptor, and stays
    // open for as long as that is registered.
    unsafe { AsyncFd::register_with_interest(socket, interest) }.map_err(io::Error::from)
}

#[derive(Debug)]
struct EndpointSocket {
    /// Watched for reading.
    socket: AsyncFd<UdpSocket>,
    state: UdpSocketState,
    /// The last send found no room.
    full: AtomicBool,
    /// Datagrams to ask for next, by the size of the last ones.
    batch: AtomicUsize,
    coalescer: Mutex<Coalescer>,
}

impl EndpointSocket {
    fn coalescer(&self) -> MutexGuard<'_, Coalescer> {
        self.coalescer.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn send(&self, transmit: &Transmit<'_>) -> io::Result<()> {
        let sent = self.state.send(self.socket.get_ref().into(), transmit);
        if matches!(&sent, Err(error) if error.kind() == io::ErrorKind::WouldBlock) {
            self.full.store(true, Ordering::Relaxed);
        }
        sent
    }

    fn flush(&self) -> io::Result<()> {
        self.coalescer().flush(|transmit| self.send(transmit))
    }
}

impl AsyncUdpSocket for EndpointSocket {
    fn create_io_poller(self: Arc<Self>) -> Pin<Box<dyn UdpPoller>> {
        Box::pin(Room { socket: self, watched: None })
    }

    fn try_send(&self, transmit: &Transmit<'_>) -> io::Result<()> {
        self.coalescer().push(transmit, |transmit| self.send(transmit))
    }

    fn poll_recv(
        &self,
        cx: &mut Context<'_>,
        buffers: &mut [IoSliceMut<'_>],
        meta: &mut [RecvMeta],
    ) -> Poll<io::Result<usize>> {
        let batch = buffers.len().min(meta.len()).min(self.batch.load(Ordering::Relaxed));
        loop {
            let mut guard = ready!(self.socket.poll_read_ready(cx))?;
            match self.state.recv(self.socket.get_ref().into(), buffers, meta) {
                Ok(count) => {
                    let bytes: usize = meta[..count].iter().map(|meta| meta.len).sum();
                    let next = (BATCH_BYTES * count / bytes.max(1)).clamp(1, BATCH_SIZE);
                    self.batch.store(next, Ordering::Relaxed);
                    if count < batch {
                        // What arrives from now on is reported anew.
                        guard.clear_ready();
                    }
                    return Poll::Ready(Ok(count));
                }
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => guard.clear_ready(),
                Err(error) => return Poll::Ready(Err(error)),
            }
        }
    }

    fn local_addr(&self) -> io::Result<SocketAddr> {
        self.socket.get_ref().local_addr()
    }

    fn may_fragment(&self) -> bool {
        self.state.may_fragment()
    }

    fn max_transmit_segments(&self) -> usize {
        self.state.max_gso_segments().min(TRANSMIT_SEGMENTS)
    }

    fn max_receive_segments(&self) -> usize {
        // quinn only sizes its buffers with this, in units of the largest datagram. The kernel merges
        // more datagrams if they are smaller, but never more bytes than one UDP header can describe.
        self.state.gro_segments().min(u16::MAX.div_ceil(MTU_BYTES).into())
    }
}

/// One connection's wait for room to write.
#[derive(Debug)]
struct Room {
    socket: Arc<EndpointSocket>,
    /// The same socket under another descriptor, while it is full. A new watch starts with the
    /// state as it is.
    watched: Option<AsyncFd<UdpSocket>>,
}

impl Room {
    /// Sends the buffered datagrams, or has the task woken when the socket is writable.
    fn flush(&mut self, cx: &mut Context<'_>) {
        while self.socket.flush().is_err_and(|error| error.kind() == io::ErrorKind::WouldBlock) {
            if !matches!(Pin::new(&mut *self).poll_writable(cx), Poll::Ready(Ok(()))) {
                return;
            }
        }
        self.watched = None;
    }
}

impl UdpPoller for Room {
    fn poll_writable(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        let room = self.get_mut();
        if room.watched.is_none() && !room.socket.full.load(Ordering::Relaxed) {
            return Poll::Ready(Ok(()));
        }
        let watched = match room.watched.take() {
            Some(watched) => watched,
            None => {
                let copy = room.socket.socket.get_ref().try_clone()?;
                watch(copy, Interest::WRITABLE)?
            }
        };
        if let Poll::Ready(ready) = watched.poll_write_ready(cx) {
            room.socket.full.store(false, Ordering::Relaxed);
            return Poll::Ready(ready.map(|_| ()));
        }
        room.watched = Some(watched);
        Poll::Pending
    }
}
