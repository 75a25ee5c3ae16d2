//! An established bulk connection. The lane's writer, its reader and the [`keeper`](super::keeper)
//! share it.

use super::records::{self, Keys, RECORD_BYTES_MAX};
use super::socket::{Place, Socket};
use bytes::Bytes;
use nacre_wire::frame::FrameDecoder;
use std::cell::{Cell, RefCell};
use std::io::{self, IoSlice};
use std::task::Waker;
use tokio::sync::Notify;

/// The most that one system call moves, which fits the CPU's second-level cache. These 15 records
/// fit into four of the kernel's 64 KiB segments, and 16 would need a fifth.
const PIECE_BYTES: usize = 15 * RECORD_BYTES_MAX;
/// The most that is received before the frames in it are known. It is copied once more.
const AHEAD_BYTES: usize = 64 << 10;
/// After this much, the reactor's other tasks get a turn.
const TURN_BYTES: u64 = 1 << 20;
/// Unencrypted chunks that one system call sends.
const CHUNKS: usize = 64;

thread_local! {
    /// All connections of a thread use this memory in turn, so it stays in the cache. Only a sender
    /// that waits for its peer keeps it, and the others then allocate anew.
    static SCRATCH: Cell<Vec<u8>> = const { Cell::new(Vec::new()) };
}

pub(super) struct Cipher {
    pub sending: Keys,
    pub receiving: Keys,
    /// The start of a record whose end has not arrived.
    pub incomplete: Vec<u8>,
}

pub struct Link {
    pub(super) socket: Socket,
    /// A Unix socket has none.
    pub(super) cipher: Option<RefCell<Cipher>>,
    /// Bytes on the socket. Those sent include what is sealed and waits for room in the kernel.
    pub(super) sent: Cell<u64>,
    pub(super) received: Cell<u64>,
    /// A reader has begun to use it. The socket could wake only one.
    pub is_followed: Cell<bool>,
    /// The reader waits for the socket, and not for room in the inbox.
    pub(super) is_awaited: Cell<bool>,
    /// The peer has sent its first report, so it is ready to read.
    pub(super) is_confirmed: Cell<bool>,
    pub(super) is_closing: Cell<bool>,
    /// The lane's writer, while it uses this connection.
    pub(super) writer: RefCell<Option<Waker>>,
    /// Wakes the keeper.
    pub(super) changed: Notify,
    /// Notified once, when the peer has read everything.
    pub(super) ended: Notify,
    _place: Place,
}

impl Link {
    pub(super) fn new(socket: Socket, cipher: Option<Cipher>, place: Place) -> Link {
        Link {
            socket,
            cipher: cipher.map(RefCell::new),
            sent: Cell::new(0),
            received: Cell::new(0),
            is_followed: Cell::new(false),
            is_awaited: Cell::new(false),
            is_confirmed: Cell::new(false),
            is_closing: Cell::new(false),
            writer: RefCell::new(None),
            changed: Notify::new(),
            ended: Notify::new(),
            _place: place,
        }
    }

    /// Begins an orderly close: both directions return to QUIC.
    pub fn close(&self) {
        self.is_closing.set(true);
        self.changed.notify_one();
        if let Some(writer) = &*self.writer.borrow() {
            writer.wake_by_ref();
        }
    }

    /// Waits until there may be something to [`read`](Link::read).
    pub async fn readable(&self, turn_start: &mut u64) -> io::Result<()> {
        if self.received.get() - *turn_start > TURN_BYTES {
            tokio::task::yield_now().await;
            *turn_start = self.received.get();
        }
        self.is_awaited.set(true);
        let ready = std::future::poll_fn(|cx| {
            let ready = self.socket.poll_readable(cx);
            if ready.is_pending() {
                *turn_start = self.received.get();
            }
            ready
        });
        let ready: io::Result<()> = ready.await;
        self.is_awaited.set(false);
        ready
    }

    /// Receives once. The middle of a large payload goes straight to its place in `decoder`, and
    /// everything else to `decode`.
    pub fn read<T>(
        &self,
        decoder: &mut FrameDecoder,
        decode: impl FnOnce(&mut FrameDecoder, &[u8]) -> T,
    ) -> io::Result<T> {
        if let Some((payload, room)) = decoder.payload_room()
            && room > RECORD_BYTES_MAX
        {
            self.receive(payload, room.min(PIECE_BYTES))?;
            return Ok(decode(decoder, &[]));
        }
        let mut scratch: Vec<u8> = SCRATCH.take();
        scratch.reserve(AHEAD_BYTES);
        let decoded = self.receive(&mut scratch, AHEAD_BYTES).map(|()| decode(decoder, &scratch));
        scratch.clear();
        SCRATCH.set(scratch);
        decoded
    }

    /// Appends to `out`, which has capacity for `room` more bytes. That is more than a record.
    fn receive(&self, out: &mut Vec<u8>, room: usize) -> io::Result<()> {
        let (start, mut cipher) = (out.len(), self.cipher.as_ref().map(RefCell::borrow_mut));
        if let Some(cipher) = &mut cipher {
            out.append(&mut cipher.incomplete);
        }
        let length: usize = self.socket.receive(out, start + room)?;
        self.received.update(|received| received + length as u64);
        if let Some(cipher) = &mut cipher {
            let (content, next) = cipher.receiving.open(&mut out[start..])?;
            cipher.incomplete.extend_from_slice(&out[start + next..]);
            out.truncate(start + content);
        }
        Ok(())
    }

    /// Writes `chunks`, none of which may be empty, and leaves them empty.
    pub async fn write(&self, mut chunks: &mut [Bytes]) -> io::Result<()> {
        let (mut watcher, mut turn_start) = (None, self.sent.get());
        while !chunks.is_empty() {
            if self.sent.get() - turn_start > TURN_BYTES {
                tokio::task::yield_now().await;
                turn_start = self.sent.get();
            }
            let Some(cipher) = &self.cipher else {
                let (mut slices, used) = ([IoSlice::new(&[]); CHUNKS], chunks.len().min(CHUNKS));
                slices.iter_mut().zip(&*chunks).for_each(|(to, chunk)| *to = IoSlice::new(chunk));
                let length: usize = self.socket.send(&slices[..used], &mut watcher).await?;
                records::advance(&mut chunks, length);
                self.sent.update(|sent| sent + length as u64);
                continue;
            };
            let (mut sealed, mut done) = (SCRATCH.take(), 0);
            sealed.reserve_exact(PIECE_BYTES);
            while !chunks.is_empty() && sealed.len() < PIECE_BYTES {
                cipher.borrow_mut().sending.seal(&mut chunks, &mut sealed);
            }
            self.sent.update(|sent| sent + sealed.len() as u64);
            while done < sealed.len() {
                done += self.socket.send(&[IoSlice::new(&sealed[done..])], &mut watcher).await?;
            }
            sealed.clear();
            SCRATCH.set(sealed);
        }
        if self.cipher.as_ref().is_some_and(|cipher| cipher.borrow().sending.is_worn()) {
            self.close();
        }
        Ok(())
    }
}

#[cfg(test)]
impl Link {
    pub fn bytes_sent(&self) -> u64 {
        self.sent.get()
    }

    pub fn is_closing(&self) -> bool {
        self.is_closing.get()
    }

    /// Skips ahead to the last records that this end may send to `peer`.
    pub fn wear_keys(&self, peer: &Link, records_left: u64) {
        self.cipher.as_ref().unwrap().borrow_mut().sending.wear(records_left);
        peer.cipher.as_ref().unwrap().borrow_mut().receiving.wear(records_left);
    }
}
