//! The error type of every call.

use nacre_net::client::ConnectError;
use nacre_net::tls::CredentialsError;
use nacre_wire::{ErrorCode, OpError, errno};
use std::io;

/// The result of a call.
pub type Result<T> = std::result::Result<T, Error>;

/// A failed call: a [kind](Error::kind) to match on, and a message that names the cause.
///
/// ```no_run
/// # async fn example(object: nacre_sdk::Object) -> nacre_sdk::Result<()> {
/// use nacre_sdk::{Bytes, ErrorKind};
///
/// let settings = match object.read().await {
///     Err(error) if error.kind() == ErrorKind::NotFound => Bytes::new(),
///     other => other?,
/// };
/// # Ok(()) }
/// ```
#[derive(Clone, Debug, thiserror::Error)]
#[error("{message}")]
pub struct Error {
    kind: ErrorKind,
    message: String,
    errno: Option<i32>,
}

/// Why a call failed.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[non_exhaustive]
pub enum ErrorKind {
    /// The credential file is missing, invalid, or readable by other users.
    Credentials,
    /// The pool, object, image, snapshot or path does not exist.
    NotFound,
    /// The name is taken.
    AlreadyExists,
    /// The credential lacks a capability or was revoked, or the file is not open for this access.
    PermissionDenied,
    /// An argument is invalid.
    InvalidInput,
    /// A size exceeds a limit.
    TooLarge,
    /// A range reaches past the end of the image.
    OutOfRange,
    /// A comparison failed, or another client changed the object during the call.
    Conflict,
    /// Another client has the image open.
    Busy,
    /// Another client took the image over, or this client was evicted or blocklisted.
    Fenced,
    /// The cluster is full, or the pool has reached its quota.
    NoSpace,
    /// The directory has entries, or the image has snapshots.
    NotEmpty,
    /// The image or file system is read-only.
    ReadOnly,
    /// A component of the path is not a directory.
    NotADirectory,
    /// The path names a directory.
    IsADirectory,
    /// The cluster did not reply in time. A change may still take effect.
    TimedOut,
    /// The cluster cannot serve the request now. Retry later.
    Unavailable,
    /// The cluster or this library does not support the request.
    Unsupported,
    /// The handle or its connection was closed.
    Closed,
    /// Data could not be read or stored, or the operating system refused a resource.
    Io,
    /// A bug in Nacre.
    Internal,
}

impl Error {
    pub(crate) fn new(kind: ErrorKind, message: impl Into<String>) -> Error {
        Error { kind, message: message.into(), errno: None }
    }

    /// The failure of a file system call. `action` reads like "open /a/b".
    pub(crate) fn from_errno(action: &str, number: u32) -> Error {
        let kind = match number {
            errno::ENOENT | errno::ESTALE => ErrorKind::NotFound,
            errno::EEXIST => ErrorKind::AlreadyExists,
            errno::EPERM | errno::EACCES | errno::EBADF => ErrorKind::PermissionDenied,
            errno::EINVAL | errno::ENAMETOOLONG | crate::fs::ELOOP => ErrorKind::InvalidInput,
            errno::EFBIG | errno::EMLINK => ErrorKind::TooLarge,
            errno::EBUSY => ErrorKind::Busy,
            errno::ENOSPC | errno::EDQUOT => ErrorKind::NoSpace,
            errno::ENOTEMPTY => ErrorKind::NotEmpty,
            errno::EROFS => ErrorKind::ReadOnly,
            errno::ENOTDIR => ErrorKind::NotADirectory,
            errno::EISDIR => ErrorKind::IsADirectory,
            errno::EAGAIN => ErrorKind::Unavailable,
            errno::EOPNOTSUPP => ErrorKind::Unsupported,
            _ => ErrorKind::Io,
        };
        let cause = io::Error::from_raw_os_error(number as i32);
        Error { kind, message: format!("cannot {action}: {cause}"), errno: Some(number as i32) }
    }

    pub(crate) fn closed(what: &str) -> Error {
        Error::new(ErrorKind::Closed, format!("the {what} is closed"))
    }

    /// The class of the failure.
    pub fn kind(&self) -> ErrorKind {
        self.kind
    }

    /// The Linux error number, if a file system call failed with one.
    pub fn raw_os_error(&self) -> Option<i32> {
        self.errno
    }
}

/// Refuses a request that is larger than `bytes_max`.
pub(crate) fn check_size(what: &str, bytes: usize, bytes_max: usize) -> Result<()> {
    if bytes <= bytes_max {
        return Ok(());
    }
    let text = format!("{what} of {bytes} bytes exceeds the limit of {bytes_max} bytes per call");
    Err(Error::new(ErrorKind::TooLarge, text))
}

impl From<OpError> for Error {
    fn from(error: OpError) -> Error {
        let kind = match error.code {
            ErrorCode::NotFound => ErrorKind::NotFound,
            ErrorCode::AlreadyExists => ErrorKind::AlreadyExists,
            ErrorCode::NotPermitted => ErrorKind::PermissionDenied,
            ErrorCode::InvalidArgument => ErrorKind::InvalidInput,
            ErrorCode::TooLarge => ErrorKind::TooLarge,
            ErrorCode::OutOfRange => ErrorKind::OutOfRange,
            ErrorCode::Canceled => ErrorKind::Conflict,
            ErrorCode::Busy => ErrorKind::Busy,
            ErrorCode::Fenced => ErrorKind::Fenced,
            ErrorCode::NoSpace | ErrorCode::QuotaExceeded => ErrorKind::NoSpace,
            ErrorCode::NotEmpty => ErrorKind::NotEmpty,
            ErrorCode::ReadOnly => ErrorKind::ReadOnly,
            ErrorCode::TimedOut => ErrorKind::TimedOut,
            ErrorCode::TryAgain | ErrorCode::NoQuorum => ErrorKind::Unavailable,
            ErrorCode::NotSupported => ErrorKind::Unsupported,
            ErrorCode::Io => ErrorKind::Io,
            ErrorCode::Ok | ErrorCode::Internal | ErrorCode::SnapsWanted => ErrorKind::Internal,
        };
        let advice = match kind {
            ErrorKind::Fenced => ". This connection was fenced: connect again to regain access",
            _ => "",
        };
        Error::new(kind, error.message + advice)
    }
}

impl From<CredentialsError> for Error {
    fn from(error: CredentialsError) -> Error {
        Error::new(ErrorKind::Credentials, error.to_string())
    }
}

impl From<ConnectError> for Error {
    fn from(error: ConnectError) -> Error {
        let kind = match error {
            ConnectError::Bind(nacre_net::messenger::BindError::Credentials { .. }) => {
                ErrorKind::Credentials
            }
            _ => ErrorKind::Io,
        };
        Error::new(kind, error.to_string())
    }
}

/// The original is available through [`io::Error::downcast`].
impl From<Error> for io::Error {
    fn from(error: Error) -> io::Error {
        let kind = match error.kind {
            ErrorKind::NotFound => io::ErrorKind::NotFound,
            ErrorKind::AlreadyExists => io::ErrorKind::AlreadyExists,
            ErrorKind::PermissionDenied => io::ErrorKind::PermissionDenied,
            ErrorKind::InvalidInput | ErrorKind::OutOfRange => io::ErrorKind::InvalidInput,
            ErrorKind::TooLarge => io::ErrorKind::FileTooLarge,
            ErrorKind::Busy => io::ErrorKind::ResourceBusy,
            ErrorKind::NoSpace => io::ErrorKind::StorageFull,
            ErrorKind::NotEmpty => io::ErrorKind::DirectoryNotEmpty,
            ErrorKind::ReadOnly => io::ErrorKind::ReadOnlyFilesystem,
            ErrorKind::NotADirectory => io::ErrorKind::NotADirectory,
            ErrorKind::IsADirectory => io::ErrorKind::IsADirectory,
            ErrorKind::TimedOut => io::ErrorKind::TimedOut,
            ErrorKind::Unsupported => io::ErrorKind::Unsupported,
            ErrorKind::Closed => io::ErrorKind::NotConnected,
            _ => io::ErrorKind::Other,
        };
        io::Error::new(kind, error)
    }
}
