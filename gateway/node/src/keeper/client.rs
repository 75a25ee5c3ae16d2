//! The node daemon's side: leaves descriptors with the keeper, and leaves them again with the next
//! one if that dies.

use super::{OK, receive, send};
use data_encoding::HEXLOWER;
use rustix::net::sockopt::{Timeout, set_socket_timeout};
use rustix::net::{AddressFamily, SocketAddrUnix, SocketFlags, SocketType, connect, socket_with};
use std::collections::BTreeMap;
use std::io;
use std::os::fd::{AsFd as _, BorrowedFd, OwnedFd};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

/// The keeper is on this machine and does next to nothing.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(5);
/// Pause between attempts to reach a new keeper.
const RETRY_PERIOD: Duration = Duration::from_millis(200);

/// What should be kept. Cheap to clone.
#[derive(Clone)]
pub struct Keeper {
    shared: Arc<Shared>,
}

struct Shared {
    path: PathBuf,
    /// Copies of all that was left with the keeper.
    kept: Mutex<BTreeMap<String, OwnedFd>>,
}

impl Keeper {
    /// Connects, and answers what the keeper has of a former daemon.
    pub fn connect(path: &Path) -> io::Result<(Keeper, BTreeMap<String, OwnedFd>)> {
        let shared = Arc::new(Shared { path: path.into(), kept: Mutex::default() });
        let connection = shared.connect()?;
        let mut found = BTreeMap::new();
        send(&connection, "list", None)?;
        loop {
            match receive(&connection)? {
                Some((name, Some(descriptor))) => found.insert(name, descriptor),
                Some((answer, None)) if answer == OK => break,
                other => return Err(unexpected(other.map(|(answer, _)| answer))),
            };
        }
        let weak = Arc::downgrade(&shared);
        let watch = move || {
            let mut connection = connection;
            loop {
                // Nobody says anything on this connection: whatever comes of it is its end.
                let _ = receive(&connection);
                let Some(shared) = weak.upgrade() else { return };
                tracing::warn!("the keeper is gone: a restart of this daemon would lose devices");
                connection = shared.leave_all_again();
            }
        };
        std::thread::Builder::new().name("keeper".into()).spawn(watch)?;
        Ok((Keeper { shared }, found))
    }

    /// Leaves a descriptor. Where the keeper does not answer now, it gets it when it does.
    pub fn keep(&self, name: &str, descriptor: BorrowedFd<'_>) -> io::Result<()> {
        let copy = descriptor.try_clone_to_owned()?;
        self.shared.kept().insert(name.into(), copy);
        self.shared.tell(&format!("keep {name}"), Some(descriptor))
    }

    /// Has the keeper write up to 250 bytes to a descriptor, however long that takes. The outer
    /// error means that no keeper has replied, or one that cannot do this.
    pub fn write(&self, descriptor: BorrowedFd<'_>, bytes: &[u8]) -> io::Result<io::Result<()>> {
        let connection = self.shared.connect()?;
        send(&connection, &format!("write {}", HEXLOWER.encode(bytes)), Some(descriptor))?;
        let answer = receive(&connection)?.map(|(answer, _)| answer);
        match answer.as_ref().and_then(|answer| answer.strip_prefix("errno ")?.parse().ok()) {
            Some(errno) => Ok(Err(io::Error::from_raw_os_error(errno))),
            None if answer.as_deref() == Some(OK) => Ok(Ok(())),
            None => Err(unexpected(answer)),
        }
    }

    /// Takes a descriptor back.
    pub fn forget(&self, name: &str) -> io::Result<()> {
        self.shared.kept().remove(name);
        self.shared.tell(&format!("drop {name}"), None)
    }
}

impl Shared {
    fn kept(&self) -> std::sync::MutexGuard<'_, BTreeMap<String, OwnedFd>> {
        self.kept.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn connect(&self) -> io::Result<OwnedFd> {
        let flags = SocketFlags::CLOEXEC;
        let socket = socket_with(AddressFamily::UNIX, SocketType::SEQPACKET, flags, None)?;
        connect(&socket, &SocketAddrUnix::new(&self.path)?)?;
        set_socket_timeout(&socket, Timeout::Send, Some(ANSWER_TIMEOUT))?;
        Ok(socket)
    }

    fn tell(&self, message: &str, descriptor: Option<BorrowedFd<'_>>) -> io::Result<()> {
        let connection = self.connect()?;
        set_socket_timeout(&connection, Timeout::Recv, Some(ANSWER_TIMEOUT))?;
        send(&connection, message, descriptor)?;
        match receive(&connection)? {
            Some((answer, None)) if answer == OK => Ok(()),
            other => Err(unexpected(other.map(|(answer, _)| answer))),
        }
    }

    /// Returns with the connection that shows the new keeper's end.
    fn leave_all_again(&self) -> OwnedFd {
        loop {
            if let Ok(connection) = self.connect() {
                let left = self.kept().iter().try_for_each(|(name, descriptor)| {
                    self.tell(&format!("keep {name}"), Some(descriptor.as_fd()))
                });
                if left.is_ok() {
                    tracing::info!("the keeper is back");
                    return connection;
                }
            }
            std::thread::sleep(RETRY_PERIOD);
        }
    }
}

fn unexpected(answer: Option<String>) -> io::Error {
    io::Error::other(match answer {
        Some(answer) => format!("the keeper says: {answer}"),
        None => "the keeper exited before it replied".into(),
    })
}
