//! Watches a bulk connection for stalls, and closes it without losing a frame.
//!
//! Each end reports on the handshake's QUIC stream how many bytes it has sent: 8 bytes,
//! little-endian, at most once per keep-alive interval. So no request needs a timer. The top bit
//! marks the last report, and asks the peer to stop sending too. An end finishes the stream when it
//! has read all that the peer's last report counts, and closes the socket when the peer has done so.

use super::{Link, Owner, Slot};
use quinn::{RecvStream, SendStream};
use std::cell::Cell;
use std::io::{self, Error};
use std::rc::Rc;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::time::{Instant, MissedTickBehavior, interval};

const LAST: u64 = 1 << 63;
/// A stall is this many keep-alive intervals in which reported data does not arrive. Only the
/// receiver can detect one: the sender cannot distinguish it from backpressure.
const STALL_INTERVALS: u32 = 2;
/// Less than this in an interval is no progress. TCP crawls so over a link that loses many packets,
/// which only QUIC measures.
const PROGRESS_BYTES: u64 = 64 << 10;

/// The QUIC stream of a connection's handshake. It stays open as long as the connection.
pub(super) type Control = (SendStream, RecvStream);

impl Owner {
    /// Puts `link` into `slot`, until it is closed or the session ends.
    pub(super) async fn keep(&self, slot: &Slot, link: Rc<Link>, (send, receive): Control) {
        slot.link.replace(Some(link.clone()));
        let reported: Cell<u64> = Cell::new(0);
        let (report, listen) =
            (self.report(slot, &link, send, &reported), listen(&link, receive, &reported));
        let result = self.while_open(async { tokio::try_join!(report, listen) }).await;
        // No frame has used a connection that the peer gave up before its first report.
        if let Some(result) = result.filter(|_| link.is_confirmed.get()) {
            self.checked(result).await;
        }
        slot.link.borrow_mut().take_if(|current| Rc::ptr_eq(current, &link));
        link.socket.shut_down();
        link.ended.notify_one();
    }

    async fn report(
        &self,
        slot: &Slot,
        link: &Link,
        mut send: SendStream,
        reported: &Cell<u64>,
    ) -> io::Result<()> {
        let mut ticks = interval(self.inner.config.keep_alive);
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let (mut told, mut last_busy, mut stall) = (None, Instant::now(), Stall::default());
        let opened: Instant = last_busy;
        loop {
            tokio::select! {
                () = link.changed.notified() => {}
                now = ticks.tick() => {
                    let datagrams: u64 = self.connection.stats().udp_rx.datagrams;
                    stall.look(link, reported.get() & !LAST, datagrams)?;
                    if now - opened > self.inner.bulk.period.get() && self.is_dialer() {
                        self.inner.bulk.paused.borrow_mut().succeeded(self.session.address());
                    }
                    if slot.was_busy.take() {
                        last_busy = now;
                    } else if now - last_busy > self.inner.bulk.period.get() && self.is_dialer() {
                        link.close();
                    }
                }
            }
            let is_last: bool = link.is_closing.get() && link.writer.borrow().is_none();
            let report: u64 = link.sent.get() | if is_last { LAST } else { 0 };
            if told.replace(report) != Some(report) {
                send.write_u64_le(report).await?;
            }
            if is_last && reported.get() == link.received.get() | LAST {
                return Ok(send.finish()?);
            }
        }
    }
}

async fn listen(link: &Link, mut receive: RecvStream, reported: &Cell<u64>) -> io::Result<()> {
    while reported.get() & LAST == 0 {
        reported.set(receive.read_u64_le().await?);
        link.is_confirmed.set(true);
    }
    link.close();
    receive.read_to_end(0).await.map(drop).map_err(Error::other)
}

/// The counts at the last look, and for how many intervals the connection has been stuck.
#[derive(Default)]
struct Stall {
    reported: u64,
    received: u64,
    datagrams: u64,
    was_awaited: bool,
    intervals: u32,
}

impl Stall {
    /// Time in which QUIC is silent too does not count, because the idle timeout covers that.
    fn look(&mut self, link: &Link, reported: u64, datagrams: u64) -> io::Result<()> {
        let (received, is_awaited) = (link.received.get(), link.is_awaited.get());
        let is_late: bool = received < self.reported && received - self.received < PROGRESS_BYTES;
        let intervals: u32 = match is_late && is_awaited && self.was_awaited {
            true => self.intervals + u32::from(self.datagrams < datagrams),
            false => 0,
        };
        *self = Stall { reported, received, datagrams, was_awaited: is_awaited, intervals };
        match self.intervals < STALL_INTERVALS {
            true => Ok(()),
            false => Err(Error::other("announced data does not arrive")),
        }
    }
}
