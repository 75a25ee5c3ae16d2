//! What the kernel is told unasked. In the place of an error stands what it is.

use super::reply::{HEADER_BYTES, header};
use bytes::BufMut as _;

fn notification(code: i32, length: usize) -> Vec<u8> {
    let mut message = Vec::with_capacity(HEADER_BYTES + length);
    message.extend_from_slice(&header(0, 0, length));
    message[4..8].copy_from_slice(&code.to_ne_bytes());
    message
}

/// Has the kernel send again what it gave to a server and got no answer to. For one that has taken
/// over (Linux 6.9; older kernels answer `EINVAL`).
pub fn resend() -> Vec<u8> {
    notification(7, 0)
}

/// The kernel's attributes of a node are old, and its pages of the range: none if `offset` is
/// negative, all from there on if `length` is 0.
pub fn inval_inode(node: u64, offset: i64, length: i64) -> Vec<u8> {
    let mut message = notification(2, 24);
    message.put_u64_ne(node);
    message.put_i64_ne(offset);
    message.put_i64_ne(length);
    message
}

/// Data for the kernel's pages of a node. Its size grows to the end of the data.
pub fn store(node: u64, offset: u64, data: &[u8]) -> Vec<u8> {
    let mut message = notification(4, 24 + data.len());
    message.put_u64_ne(node);
    message.put_u64_ne(offset);
    message.put_u32_ne(data.len() as u32);
    message.put_u32_ne(0);
    message.put_slice(data);
    message
}

/// What a name leads to has to be asked again.
pub fn inval_entry(parent: u64, name: &[u8]) -> Vec<u8> {
    /// Linux 6.2: what is mounted below the name stays. Older kernels know no such flag.
    const EXPIRE_ONLY: u32 = 1;
    entry(parent, name, EXPIRE_ONLY)
}

/// Removes a name from the kernel's cache, and detaches what is mounted below it.
pub fn drop_entry(parent: u64, name: &[u8]) -> Vec<u8> {
    entry(parent, name, 0)
}

fn entry(parent: u64, name: &[u8], flags: u32) -> Vec<u8> {
    let mut message = notification(3, 16 + name.len() + 1);
    message.put_u64_ne(parent);
    message.put_u32_ne(name.len() as u32);
    message.put_u32_ne(flags);
    message.put_slice(name);
    message.put_u8(0);
    message
}
