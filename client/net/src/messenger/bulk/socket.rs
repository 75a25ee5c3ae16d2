//! The socket of a bulk connection, and the limit on their number.
#![allow(unsafe_code)]

use super::CONNECTIONS_MAX;
use crate::messenger::budget::{Budget, Held};
use rustix::net::{RecvFlags, SendAncillaryBuffer, SendFlags};
use rustix::process::{Resource, getrlimit};
use socket2::{SockRef, TcpKeepalive};
use std::io::{self, IoSlice};
use std::net::SocketAddr;
use std::os::fd::{AsRawFd as _, OwnedFd};
use std::rc::Rc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::task::{Context, Poll};
use std::time::Duration;
use tokio::io::Interest;
use tokio::io::unix::AsyncFd;
use tokio::net::{TcpSocket, TcpStream};

/// An option of Linux 6.15.
const TCP_RTO_MIN_US: libc::c_int = 45;
/// A lost request is sent again after this long instead of 200 ms. Peers may delay an ACK by 40 ms.
const RETRANSMIT_MICROS: libc::c_int = 50_000;

const PROBE_PERIOD: Duration = Duration::from_secs(1);
const PROBES: u32 = 3;

/// The number of [`Place`]s in this process, which may have several messengers.
static PLACES: AtomicUsize = AtomicUsize::new(0);

/// A socket of the family of `address`. It does not keep a later listener from using its port.
pub(super) fn tcp_socket(address: SocketAddr) -> io::Result<TcpSocket> {
    let socket = if address.is_ipv4() { TcpSocket::new_v4()? } else { TcpSocket::new_v6()? };
    socket.set_reuseaddr(true)?;
    Ok(socket)
}

/// A daemon's TCP traffic has the source address of its UDP traffic, which is `own`.
pub async fn connect_tcp(mut own: SocketAddr, target: SocketAddr) -> io::Result<TcpStream> {
    let socket = tcp_socket(target)?;
    if own.is_ipv4() == target.is_ipv4() && !own.ip().is_unspecified() {
        own.set_port(0);
        socket.bind(own)?;
    }
    socket.connect(target).await
}

pub fn prepare(stream: TcpStream) -> io::Result<TcpStream> {
    stream.set_nodelay(true)?;
    // The kernel keeps no unsent data after the session has ended.
    SockRef::from(&stream).set_linger(Some(Duration::ZERO))?;
    // An idle connection notices a firewall too. A request that crosses several connections would
    // otherwise wait for their stalls one after the other.
    let probes = TcpKeepalive::new().with_time(PROBE_PERIOD).with_interval(PROBE_PERIOD);
    SockRef::from(&stream).set_tcp_keepalive(&probes.with_retries(PROBES))?;
    let value: *const libc::c_int = &RETRANSMIT_MICROS;
    // SAFETY: the value is a constant of 4 bytes. An older kernel refuses the option.
    unsafe {
        libc::setsockopt(stream.as_raw_fd(), libc::IPPROTO_TCP, TCP_RTO_MIN_US, value.cast(), 4)
    };
    Ok(stream)
}

pub(super) fn descriptors_max() -> usize {
    getrlimit(Resource::Nofile).current.map_or(usize::MAX, |limit| limit as usize)
}

/// The right to one connection. All of them use at most a quarter of the file descriptors.
pub struct Place {
    _share: Held,
}

impl Place {
    pub fn take(places: &Rc<Budget>, entity_tag: u64) -> Option<Place> {
        let place = Place { _share: places.take(entity_tag, 1)? };
        let others = PLACES.fetch_add(1, Ordering::Relaxed);
        (others < CONNECTIONS_MAX.min(descriptors_max() / 4)).then_some(place)
    }
}

impl Drop for Place {
    fn drop(&mut self) {
        PLACES.fetch_sub(1, Ordering::Relaxed);
    }
}

/// A non-blocking TCP or Unix stream socket.
pub(super) struct Socket(AsyncFd<OwnedFd>);

impl Socket {
    fn register(socket: OwnedFd, interest: Interest) -> io::Result<Socket> {
        // SAFETY: the `AsyncFd` owns the descriptor, which thus stays open while it is registered.
        Ok(Socket(unsafe { AsyncFd::register_with_interest(socket, interest) }?))
    }

    /// The reactor watches only for input. It would otherwise wake whenever the peer of a Unix
    /// socket has read something.
    pub fn new(socket: OwnedFd) -> io::Result<Socket> {
        Socket::register(socket, Interest::READABLE)
    }

    /// Whether a call of [`Socket::receive`] may find something.
    pub fn poll_readable(&self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.0.poll_read_ready(cx).map_ok(drop)
    }

    /// Appends what has arrived to `out`, up to a length of `end` within its capacity. Returns the
    /// number of bytes, which is 0 if there were none.
    pub fn receive(&self, out: &mut Vec<u8>, end: usize) -> io::Result<usize> {
        let (start, mut length) = (out.len(), 0);
        let room = &mut out.spare_capacity_mut()[..end - start];
        let result: io::Result<()> = self.0.try_io(Interest::READABLE, |socket| {
            (_, length) = rustix::net::recv(socket, room, RecvFlags::empty())?;
            match length {
                0 => Err(io::ErrorKind::UnexpectedEof.into()),
                // A short read has emptied the socket, which saves the call that would say so.
                _ if start + length < end => Err(io::ErrorKind::WouldBlock.into()),
                _ => Ok(()),
            }
        });
        // SAFETY: the kernel has written `length` bytes of the spare capacity.
        unsafe { out.set_len(start + length) };
        match result {
            Err(error) if error.kind() != io::ErrorKind::WouldBlock => Err(error),
            _ => Ok(length),
        }
    }

    /// Sends at least one byte. `watcher` keeps what is needed to wait for room, between calls.
    pub async fn send(
        &self,
        slices: &[IoSlice<'_>],
        watcher: &mut Option<Socket>,
    ) -> io::Result<usize> {
        loop {
            let sent = match slices {
                [slice] => rustix::net::send(&self.0, slice, SendFlags::NOSIGNAL),
                _ => {
                    let none = &mut SendAncillaryBuffer::default();
                    rustix::net::sendmsg(&self.0, slices, none, SendFlags::NOSIGNAL)
                }
            };
            if sent != Err(rustix::io::Errno::AGAIN) {
                return Ok(sent?);
            }
            let watcher: &Socket = match watcher {
                Some(watcher) => watcher,
                None => {
                    let copy: OwnedFd = self.0.get_ref().try_clone()?;
                    watcher.insert(Socket::register(copy, Interest::WRITABLE)?)
                }
            };
            watcher.0.writable().await?.clear_ready();
        }
    }

    /// Makes a waiting reader or writer fail.
    pub fn shut_down(&self) {
        let _ = rustix::net::shutdown(&self.0, rustix::net::Shutdown::Both);
    }
}
