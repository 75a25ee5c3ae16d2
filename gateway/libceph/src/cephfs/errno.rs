//! One error type for all the layers that a file call passes through.

use crate::boundary::explain;
use nacre_ceph::Error;

/// It is positive.
#[derive(Clone, Copy, PartialEq, Eq)]
pub struct Errno(pub i32);

pub type Outcome<T> = Result<T, Errno>;

pub fn require(condition: bool, errno: i32) -> Outcome<()> {
    if condition { Ok(()) } else { Err(Errno(errno)) }
}

/// Refuses a negative size or offset.
pub fn unsigned(number: i64) -> Outcome<u64> {
    number.try_into().map_err(|_| Errno(libc::EINVAL))
}

impl From<nacre_client::fs::Errno> for Errno {
    fn from(errno: nacre_client::fs::Errno) -> Errno {
        Errno(errno.0 as i32)
    }
}

impl From<nacre_fuse::protocol::Errno> for Errno {
    fn from(errno: nacre_fuse::protocol::Errno) -> Errno {
        Errno(errno.code() as i32)
    }
}

impl From<nacre_client::OpError> for Errno {
    fn from(error: nacre_client::OpError) -> Errno {
        Error::from(error).into()
    }
}

impl From<Error> for Errno {
    fn from(error: Error) -> Errno {
        explain("libcephfs", &error);
        Errno(error.errno)
    }
}

impl From<Errno> for Error {
    fn from(errno: Errno) -> Error {
        errno.0.into()
    }
}
