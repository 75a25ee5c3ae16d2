//! An error number as Ceph would return it, and the reason in words.

use nacre_client::{ErrorCode, OpError};
use std::hash::{DefaultHasher, Hash as _, Hasher as _};
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::{fmt, io};

pub type Result<T> = std::result::Result<T, Error>;

#[derive(Clone, Debug)]
pub struct Error {
    /// It is positive.
    pub errno: i32,
    /// It is empty if the number says everything.
    pub message: String,
}

impl Error {
    pub fn new(errno: i32, message: impl Into<String>) -> Error {
        Error { errno, message: message.into() }
    }

    pub fn invalid(message: impl Into<String>) -> Error {
        Error::new(libc::EINVAL, message)
    }

    pub fn unsupported(message: impl Into<String>) -> Error {
        Error::new(libc::ENOTSUP, message)
    }
}

impl fmt::Display for Error {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.message.as_str() {
            "" => io::Error::from_raw_os_error(self.errno).fmt(f),
            message => f.write_str(message),
        }
    }
}

impl std::error::Error for Error {}

impl From<i32> for Error {
    fn from(errno: i32) -> Error {
        Error::new(errno, "")
    }
}

impl From<io::Error> for Error {
    fn from(error: io::Error) -> Error {
        Error::new(error.raw_os_error().unwrap_or(libc::EINVAL), error.to_string())
    }
}

impl From<OpError> for Error {
    fn from(error: OpError) -> Error {
        let errno = match error.code {
            ErrorCode::NotFound => libc::ENOENT,
            ErrorCode::AlreadyExists => libc::EEXIST,
            ErrorCode::NotPermitted => libc::EPERM,
            ErrorCode::InvalidArgument | ErrorCode::OutOfRange => libc::EINVAL,
            ErrorCode::TooLarge => libc::EFBIG,
            ErrorCode::Canceled => libc::ECANCELED,
            ErrorCode::Busy => libc::EBUSY,
            ErrorCode::Fenced => libc::ESHUTDOWN,
            ErrorCode::NoSpace => libc::ENOSPC,
            ErrorCode::QuotaExceeded => libc::EDQUOT,
            ErrorCode::NotEmpty => libc::ENOTEMPTY,
            ErrorCode::ReadOnly => libc::EROFS,
            ErrorCode::TimedOut => libc::ETIMEDOUT,
            ErrorCode::TryAgain | ErrorCode::NoQuorum => libc::EAGAIN,
            ErrorCode::NotSupported => libc::ENOTSUP,
            ErrorCode::Io | ErrorCode::Ok | ErrorCode::Internal | ErrorCode::SnapsWanted => {
                libc::EIO
            }
        };
        Error::new(errno, error.message)
    }
}

/// Writes a line to stderr, unless it was written recently. It takes no lock, which the child of a
/// `fork` could inherit.
pub fn warn_once(text: &str) {
    static WRITTEN: [AtomicU64; 256] = [const { AtomicU64::new(0) }; 256];
    let mut hasher = DefaultHasher::new();
    text.hash(&mut hasher);
    let hash = hasher.finish();
    if WRITTEN[hash as usize % WRITTEN.len()].swap(hash, Relaxed) != hash {
        let _ = rustix::io::write(rustix::stdio::stderr(), format!("nacre: {text}\n").as_bytes());
    }
}
