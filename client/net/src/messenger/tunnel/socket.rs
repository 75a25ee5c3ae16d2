//! A TCP connection as the socket of a QUIC endpoint. Each datagram follows its length, which has
//! two bytes and is little-endian.

use bytes::{Buf as _, BufMut as _, BytesMut};
use quinn::udp::{RecvMeta, Transmit};
use quinn::{AsyncUdpSocket, UdpPoller};
use std::io::{self, ErrorKind, IoSliceMut};
use std::net::SocketAddr;
use std::pin::{Pin, pin};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::{Context, Poll, ready};
use tokio::io::AsyncReadExt as _;
use tokio::net::TcpStream;
use tokio::net::tcp::{OwnedReadHalf, OwnedWriteHalf};
use tokio::sync::Notify;

const LENGTH_BYTES: usize = 2;
const READ_BYTES: usize = 32 << 10;
/// The datagrams of one write.
const SEGMENTS: usize = 10;

#[derive(Debug)]
pub(super) struct Socket {
    state: Mutex<State>,
    peer: SocketAddr,
    writer: OwnedWriteHalf,
    /// Notified when a transmit was written only in part.
    stalled: Notify,
    /// Notified when the connection has ended, or has carried something else than datagrams.
    pub ended: Notify,
}

#[derive(Debug)]
struct State {
    stream: OwnedReadHalf,
    received: BytesMut,
    /// The rest of one transmit at most.
    unsent: BytesMut,
}

impl State {
    /// Returns whether all is sent. After an error the data is dropped, and reading reports the end.
    fn flush(&mut self) -> bool {
        while !self.unsent.is_empty() {
            match self.stream.as_ref().try_write(&self.unsent) {
                Ok(count) => self.unsent.advance(count),
                Err(error) if error.kind() == ErrorKind::WouldBlock => return false,
                Err(_) => self.unsent.clear(),
            }
        }
        true
    }

    /// Moves a complete datagram to the buffer, and returns its length.
    fn take(&mut self, buffer: &mut [u8]) -> io::Result<Option<usize>> {
        let Some((length, rest)) = self.received.split_first_chunk::<LENGTH_BYTES>() else {
            return Ok(None);
        };
        let length = usize::from(u16::from_le_bytes(*length));
        let buffer =
            buffer.get_mut(..length).filter(|_| length > 0).ok_or(ErrorKind::InvalidData)?;
        let Some(datagram) = rest.get(..length) else { return Ok(None) };
        buffer.copy_from_slice(datagram);
        self.received.advance(LENGTH_BYTES + length);
        Ok(Some(length))
    }
}

impl Socket {
    pub fn new(stream: TcpStream, peer: SocketAddr) -> io::Result<Arc<Socket>> {
        stream.set_nodelay(true)?;
        let (stream, writer) = stream.into_split();
        let state = State { stream, received: BytesMut::new(), unsent: BytesMut::new() };
        Ok(Arc::new(Socket {
            state: state.into(),
            peer,
            writer,
            stalled: Notify::new(),
            ended: Notify::new(),
        }))
    }

    /// Sends the rest of a burst's last transmit, for which quinn does not return. It never ends.
    pub async fn drain(&self) {
        loop {
            self.stalled.notified().await;
            while self.writer.writable().await.is_ok() && !self.state().flush() {}
        }
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn receive(
        &self,
        cx: &mut Context<'_>,
        buffers: &mut [IoSliceMut<'_>],
        meta: &mut [RecvMeta],
    ) -> Poll<io::Result<usize>> {
        let (state, mut count) = (&mut *self.state(), 0);
        loop {
            for (buffer, meta) in buffers.iter_mut().zip(&mut *meta) {
                let Some(len) = state.take(buffer)? else { break };
                *meta = RecvMeta::default();
                (meta.addr, meta.len, meta.stride) = (self.peer, len, len);
                count += 1;
            }
            if count > 0 {
                return Poll::Ready(Ok(count));
            }
            state.received.reserve(READ_BYTES);
            if ready!(pin!(state.stream.read_buf(&mut state.received)).poll(cx))? == 0 {
                return Poll::Ready(Err(ErrorKind::UnexpectedEof.into()));
            }
        }
    }
}

impl AsyncUdpSocket for Socket {
    fn create_io_poller(self: Arc<Self>) -> Pin<Box<dyn UdpPoller>> {
        Box::pin(Room(self))
    }

    fn try_send(&self, transmit: &Transmit<'_>) -> io::Result<()> {
        let mut state = self.state();
        if !state.flush() {
            return Err(ErrorKind::WouldBlock.into());
        }
        for datagram in transmit.contents.chunks(transmit.segment_size.unwrap_or(usize::MAX)) {
            state.unsent.put_u16_le(datagram.len() as u16);
            state.unsent.put_slice(datagram);
        }
        if !state.flush() {
            self.stalled.notify_one();
        }
        Ok(())
    }

    fn poll_recv(
        &self,
        cx: &mut Context<'_>,
        buffers: &mut [IoSliceMut<'_>],
        meta: &mut [RecvMeta],
    ) -> Poll<io::Result<usize>> {
        let received = ready!(self.receive(cx, buffers, meta));
        if received.is_err() {
            self.ended.notify_one();
            return Poll::Pending;
        }
        Poll::Ready(received)
    }

    fn local_addr(&self) -> io::Result<SocketAddr> {
        self.state().stream.local_addr()
    }

    fn may_fragment(&self) -> bool {
        false
    }

    fn max_transmit_segments(&self) -> usize {
        SEGMENTS
    }
}

#[derive(Debug)]
struct Room(Arc<Socket>);

impl UdpPoller for Room {
    fn poll_writable(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        let mut state = self.0.state();
        while !state.flush() {
            ready!(state.stream.as_ref().poll_write_ready(cx))?;
        }
        Poll::Ready(Ok(()))
    }
}
