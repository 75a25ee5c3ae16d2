//! Why something was not done.

use nacre_client::{ErrorCode, OpError};
use nacre_index::{Reason, Refused};

/// Why a call on accounts, buckets or objects failed; the S3 gateway makes its answers of these.
#[derive(Clone, PartialEq, Debug, thiserror::Error)]
pub enum Error {
    #[error("there is no bucket '{0}'")]
    NoBucket(String),
    #[error("bucket '{name}' already exists, and is owned by {owner}")]
    BucketExists { name: String, owner: String },
    #[error("bucket '{0}' is not empty")]
    BucketNotEmpty(String),
    #[error("there is no user '{0}'")]
    NoUser(String),
    #[error("user '{0}' already exists")]
    UserExists(String),
    #[error("user '{user}' still owns bucket '{bucket}'")]
    UserHasBucket { user: String, bucket: String },
    #[error("there is no access key '{0}'")]
    NoKey(String),
    #[error("access key '{0}' already exists")]
    KeyExists(String),
    /// A range said no, for a reason that belongs to the protocol.
    #[error("refused: {:?}{}", reason(.0), if .0.part > 0 { format!(", part {}", .0.part) } else { String::new() })]
    Refused(Refused),
    /// What was written is not as long as was announced.
    #[error("received {found} bytes, but {announced} were announced")]
    Length { announced: u64, found: u64 },
    /// Content that should be there is not: it was removed long ago, or is damaged.
    #[error("the content is gone: {0}")]
    Gone(String),
    #[error(
        "an account named '{0}' was removed, and a new one would inherit its objects and grants in \
         other accounts' buckets"
    )]
    UserWasRemoved(String),
    /// Names the account or bucket.
    #[error("the quota of {0} is exceeded: delete objects, or ask for a larger quota")]
    QuotaExceeded(String),
    #[error(transparent)]
    Cluster(#[from] OpError),
}

fn reason(refused: &Refused) -> Reason {
    Reason::try_from(refused.reason).unwrap_or(Reason::Unknown)
}

impl Error {
    /// Of a refusal.
    pub fn reason(&self) -> Option<Reason> {
        match self {
            Error::Refused(refused) => Some(reason(refused)),
            _ => None,
        }
    }

    #[doc(hidden)]
    pub fn is(&self, wanted: Reason) -> bool {
        self.reason() == Some(wanted)
    }

    pub(crate) fn busy(what: &str) -> Error {
        OpError::new(ErrorCode::Busy, format!("{what} is being changed concurrently: try again"))
            .into()
    }
}

impl From<Refused> for Error {
    fn from(refused: Refused) -> Error {
        Error::Refused(refused)
    }
}

/// `None` where there is no such object.
pub(crate) fn found<T>(result: nacre_client::Result<T>) -> nacre_client::Result<Option<T>> {
    match result {
        Err(error) if error.code == ErrorCode::NotFound => Ok(None),
        result => result.map(Some),
    }
}

/// `None` where somebody else has changed the object since it was looked at.
pub(crate) fn in_time<T>(result: nacre_client::Result<T>) -> nacre_client::Result<Option<T>> {
    match result {
        Err(error) if error.code == ErrorCode::Canceled => Ok(None),
        result => result.map(Some),
    }
}

/// What a full cluster refuses counts as not done: the walk has to go on to what frees space.
pub(crate) fn unless_full<T: Default>(result: crate::Result<T>) -> crate::Result<T> {
    match result {
        Err(Error::Cluster(error))
            if matches!(error.code, ErrorCode::NoSpace | ErrorCode::QuotaExceeded) =>
        {
            Ok(T::default())
        }
        result => result,
    }
}
