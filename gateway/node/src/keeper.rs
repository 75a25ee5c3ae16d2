//! Who keeps devices alive while the node daemon is gone: a process that holds descriptors.
//!
//! The kernel ends a FUSE mount, and with it the device on it, when nobody has its descriptor any
//! more. So the node daemon leaves a copy of each with the keeper, and a successor takes them from
//! there. Either may die; both at once is a lost device.
//!
//! Messages on a UNIX socket, one packet each: `keep NAME` with a descriptor, `drop NAME`, `list`.
//! Each is answered by a packet `ok`, or a sentence; `list` first by a packet for each descriptor,
//! its name. Only the user that runs the keeper is heard.
//!
//! `write HEX` with a descriptor writes those bytes to it, and is answered by `ok` or `errno NUMBER`.
//! The keeper of release 0.1.0 refuses it.

mod client;
mod server;

pub use client::Keeper;
pub use server::{KeepError, keep};

use rustix::io::Errno;
use rustix::net::{
    RecvAncillaryBuffer, RecvAncillaryMessage, RecvFlags, SendAncillaryBuffer,
    SendAncillaryMessage, SendFlags, recvmsg, sendmsg,
};
use std::io::{self, IoSlice, IoSliceMut};
use std::mem::MaybeUninit;
use std::os::fd::{AsFd, BorrowedFd, OwnedFd};

/// Longest message; longer ones are refused.
const MESSAGE_BYTES_MAX: usize = 512;
/// What a message answers that was obeyed.
const OK: &str = "ok";

fn send(socket: impl AsFd, text: &str, descriptor: Option<BorrowedFd<'_>>) -> io::Result<()> {
    let mut space = [MaybeUninit::uninit(); rustix::cmsg_space!(ScmRights(1))];
    let mut control = SendAncillaryBuffer::new(&mut space);
    let descriptors: &[BorrowedFd<'_>] = &descriptor.into_iter().collect::<Vec<_>>();
    if !descriptors.is_empty() && !control.push(SendAncillaryMessage::ScmRights(descriptors)) {
        return Err(io::Error::other("no room for a descriptor"));
    }
    loop {
        let text = [IoSlice::new(text.as_bytes())];
        match sendmsg(&socket, &text, &mut control, SendFlags::NOSIGNAL) {
            Err(Errno::INTR) => {}
            result => return result.map(drop).map_err(io::Error::from),
        }
    }
}

/// The next message; `None` when the other side is gone.
fn receive(socket: impl AsFd) -> io::Result<Option<(String, Option<OwnedFd>)>> {
    let mut space = [MaybeUninit::uninit(); rustix::cmsg_space!(ScmRights(1))];
    let mut control = RecvAncillaryBuffer::new(&mut space);
    let mut buffer = [0; MESSAGE_BYTES_MAX + 1];
    let received = loop {
        let flags = RecvFlags::CMSG_CLOEXEC;
        match recvmsg(&socket, &mut [IoSliceMut::new(&mut buffer)], &mut control, flags) {
            Err(Errno::INTR) => {}
            result => break result?,
        }
    };
    let descriptor = control.drain().find_map(|message| match message {
        RecvAncillaryMessage::ScmRights(mut descriptors) => descriptors.next(),
        _ => None,
    });
    match received.bytes {
        0 => Ok(None),
        bytes if bytes > MESSAGE_BYTES_MAX => Err(io::Error::other("a message is too long")),
        bytes => Ok(Some((String::from_utf8_lossy(&buffer[..bytes]).into_owned(), descriptor))),
    }
}

#[cfg(test)]
mod tests;
