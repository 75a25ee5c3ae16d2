//! One request and its answer over generic netlink (`linux/netlink.h`, `linux/genetlink.h`).

use rustix::net::{AddressFamily, RecvFlags, SendFlags, SocketFlags, SocketType, netlink};
use std::io;

const REQUEST_WITH_ACK: u16 = 1 | 4;
/// The type of an acknowledgment, and of an error.
const ACK: u16 = 2;
/// The family that knows the others.
const CONTROL: u16 = 16;
const GET_FAMILY: u8 = 3;
const FAMILY_ID: u16 = 1;
const FAMILY_NAME: u16 = 2;
/// Netlink's header and the generic one.
const HEADER_BYTES: usize = 20;
/// Marks an attribute that holds others.
pub const NESTED: u16 = 1 << 15;

/// Encodes one attribute, padded to four bytes. With its header it must be shorter than 64 KiB.
pub fn attribute(kind: u16, value: &[u8]) -> Vec<u8> {
    let length = 4 + value.len() as u16;
    let mut bytes = [&length.to_ne_bytes(), &kind.to_ne_bytes(), value].concat();
    bytes.resize(bytes.len().next_multiple_of(4), 0);
    bytes
}

/// The value of an attribute in an answer.
pub fn find<const N: usize>(mut attributes: &[u8], kind: u16) -> io::Result<[u8; N]> {
    while let Some((&[a, b, c, d], value)) = attributes.split_first_chunk() {
        if let Some(value) = value.first_chunk().filter(|_| u16::from_ne_bytes([c, d]) == kind) {
            return Ok(*value);
        }
        let length = usize::from(u16::from_ne_bytes([a, b])).max(4).next_multiple_of(4);
        attributes = attributes.get(length..).unwrap_or_default();
    }
    Err(io::Error::other(format!("the kernel's answer lacks attribute {kind}")))
}

/// Gives a family a command. Answers the attributes of its reply, if it has one. Blocks.
pub fn call(family: &std::ffi::CStr, command: u8, attributes: &[Vec<u8>]) -> io::Result<Vec<u8>> {
    let known = exchange(CONTROL, GET_FAMILY, &attribute(FAMILY_NAME, family.to_bytes_with_nul()))?;
    exchange(u16::from_ne_bytes(find(&known, FAMILY_ID)?), command, &attributes.concat())
}

fn exchange(family: u16, command: u8, attributes: &[u8]) -> io::Result<Vec<u8>> {
    let socket = rustix::net::socket_with(
        AddressFamily::NETLINK,
        SocketType::RAW,
        SocketFlags::CLOEXEC,
        Some(netlink::GENERIC),
    )?;
    let mut message = ((HEADER_BYTES + attributes.len()) as u32).to_ne_bytes().to_vec();
    message.extend([family, REQUEST_WITH_ACK].map(u16::to_ne_bytes).concat());
    // No sequence number and no port; version 1.
    message.extend([&[0; 8][..], &[command, 1, 0, 0], attributes].concat());
    rustix::net::send(&socket, &message, SendFlags::empty())?;
    let (mut buffer, mut reply) = ([0; 8192], Vec::new());
    loop {
        let (length, _) = rustix::net::recv(&socket, &mut buffer, RecvFlags::empty())?;
        if buffer[4..6] == ACK.to_ne_bytes() {
            return match i32::from_ne_bytes([buffer[16], buffer[17], buffer[18], buffer[19]]) {
                0 => Ok(reply),
                error => Err(io::Error::from_raw_os_error(-error)),
            };
        }
        reply = buffer.get(HEADER_BYTES..length).unwrap_or_default().to_vec();
    }
}
