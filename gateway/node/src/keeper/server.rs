//! The keeper's process: holds descriptors by name, and writes to one on request.

use super::{OK, receive, send};
use data_encoding::HEXLOWER_PERMISSIVE;
use rustix::net::sockopt::{Timeout, set_socket_timeout, socket_peercred};
use rustix::net::{
    AddressFamily, SocketAddrUnix, SocketFlags, SocketType, accept_with, bind, connect, listen,
    socket_with,
};
use rustix::process::geteuid;
use std::collections::BTreeMap;
use std::io;
use std::os::fd::{AsFd as _, OwnedFd};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

/// Most descriptors that are kept: far more than a machine has volumes.
const KEPT_MAX: usize = 10_000;
/// Connections that wait to be accepted.
const BACKLOG: i32 = 64;
/// How long an answer may wait for a reader that stands still.
const SEND_TIMEOUT: Duration = Duration::from_secs(5);

type Kept = Arc<Mutex<BTreeMap<String, OwnedFd>>>;

/// Why a keeper cannot begin.
#[derive(Debug, thiserror::Error)]
pub enum KeepError {
    #[error("{path}: a keeper is listening on this socket already")]
    InUse { path: PathBuf },
    #[error("{path}: cannot listen: {source}")]
    Listen { path: PathBuf, source: io::Error },
}

/// Keeps descriptors for whoever connects to `path`, until the process ends. `ready` is called when
/// it listens.
pub fn keep(path: &Path, ready: impl FnOnce()) -> Result<std::convert::Infallible, KeepError> {
    let failed = |source: io::Error| KeepError::Listen { path: path.into(), source };
    let address = SocketAddrUnix::new(path).map_err(|error| failed(error.into()))?;
    let make = || {
        socket_with(AddressFamily::UNIX, SocketType::SEQPACKET, SocketFlags::CLOEXEC, None)
            .map_err(|error| failed(error.into()))
    };
    if connect(make()?, &address).is_ok() {
        return Err(KeepError::InUse { path: path.into() });
    }
    // Whoever made it is dead: nobody answers.
    let _ = std::fs::remove_file(path);
    let socket = make()?;
    bind(&socket, &address).map_err(|error| failed(error.into()))?;
    listen(&socket, BACKLOG).map_err(|error| failed(error.into()))?;
    ready();
    let kept = Kept::default();
    loop {
        let connection = match accept_with(&socket, SocketFlags::CLOEXEC) {
            Ok(connection) => connection,
            Err(error) => {
                tracing::warn!(%error, "cannot accept a connection");
                std::thread::sleep(nacre_gateway::listener::ACCEPT_RETRY);
                continue;
            }
        };
        match socket_peercred(&connection) {
            Ok(peer) if peer.uid == geteuid() => {}
            _ => continue,
        }
        let kept = kept.clone();
        let serve = move || {
            if let Err(error) = serve(&connection, &kept) {
                tracing::warn!(%error, "a connection failed");
            }
        };
        // Without a thread the connection closes, and the other side tries again.
        let _ = std::thread::Builder::new().name("keep".into()).spawn(serve);
    }
}

fn serve(connection: &OwnedFd, kept: &Kept) -> io::Result<()> {
    set_socket_timeout(connection, Timeout::Send, Some(SEND_TIMEOUT))?;
    while let Some((message, descriptor)) = receive(connection)? {
        // Without the lock: it may block until the next daemon has listed the descriptors.
        if let (Some(digits), Some(descriptor)) = (message.strip_prefix("write "), &descriptor) {
            send(connection, &write(descriptor, digits), None)?;
            continue;
        }
        // A thread that panicked did not do so between two changes.
        let mut kept = kept.lock().unwrap_or_else(PoisonError::into_inner);
        let answer = match (message.split_once(' '), descriptor) {
            (Some(("keep", name)), Some(descriptor)) => {
                if kept.len() < KEPT_MAX || kept.contains_key(name) {
                    kept.insert(name.into(), descriptor);
                    OK.into()
                } else {
                    format!("{KEPT_MAX} descriptors are kept: there is room for no more")
                }
            }
            (Some(("drop", name)), None) => {
                kept.remove(name);
                OK.into()
            }
            (None, None) if message == "list" => {
                for (name, descriptor) in &*kept {
                    send(connection, name, Some(descriptor.as_fd()))?;
                }
                OK.into()
            }
            _ => format!("'{message}' is not understood"),
        };
        drop(kept);
        send(connection, &answer, None)?;
    }
    Ok(())
}

fn write(descriptor: &OwnedFd, digits: &str) -> String {
    let bytes = HEXLOWER_PERMISSIVE.decode(digits.as_bytes()).ok();
    match bytes.map(|bytes| rustix::io::write(descriptor, &bytes)) {
        Some(Ok(_)) => OK.into(),
        Some(Err(errno)) => format!("errno {}", errno.raw_os_error()),
        None => "the bytes to write are not hexadecimal".into(),
    }
}
