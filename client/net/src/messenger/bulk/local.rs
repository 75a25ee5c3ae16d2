//! Bulk connections within one network namespace: an abstract Unix socket, without a cipher.
//!
//! The session's TLS authenticates them. Over it, the daemon names its namespace and a socket that
//! it has bound there. A dialer in that namespace can therefore reach nobody else under this name,
//! and the token shows the daemon which connection is the dialer's.

use super::handshake::{Secret, random};
use data_encoding::HEXLOWER;
use ring::digest::{SHA256, digest};
use std::io;
use std::os::unix::fs::MetadataExt as _;
use tokio::net::{UnixListener, UnixStream};

/// Holds a large request, which then needs no wake-up of its sender. `net.core.wmem_max` limits it.
const SEND_BUFFER_BYTES: usize = 1 << 20;

/// Where a daemon listens. It is all zeroes if it does not.
#[derive(Clone, Copy, Default)]
pub(super) struct LocalAddress {
    pub namespace: Secret,
    pub name: Secret,
}

/// Identifies this thread's network namespace among those of all hosts.
fn namespace() -> io::Result<Secret> {
    let boot: String = std::fs::read_to_string("/proc/sys/kernel/random/boot_id")?;
    let inode: u64 = std::fs::metadata("/proc/thread-self/ns/net")?.ino();
    let hash = digest(&SHA256, format!("{boot}{inode}").as_bytes());
    hash.as_ref().try_into().map_err(io::Error::other)
}

impl LocalAddress {
    pub fn listen() -> io::Result<(LocalAddress, UnixListener)> {
        let address = LocalAddress { namespace: namespace()?, name: random()? };
        Ok((address, UnixListener::bind(address.path())?))
    }

    /// `None` if the address is in another namespace, or a security module denies the connection.
    pub async fn connect(&self) -> Option<UnixStream> {
        namespace().ok().filter(|own| *own == self.namespace)?;
        UnixStream::connect(self.path()).await.ok()
    }

    fn path(&self) -> String {
        format!("\0nacre-{}", HEXLOWER.encode(&self.name))
    }
}

pub(super) fn prepare(stream: &UnixStream) {
    let _ = rustix::net::sockopt::set_socket_send_buffer_size(stream, SEND_BUFFER_BYTES);
}
