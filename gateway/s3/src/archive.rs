//! Reads and recreates accounts, buckets and versions directly in the pool, for backup, import and
//! replication. No policy applies here. Records are protobuf, and every later release reads them.

mod accounts;
mod buckets;
mod foreign;
mod read;
mod write;

pub use foreign::{Foreign, SETTINGS, imported_from, with_acl};
pub use read::{Reader, Saved};

use crate::{KeyError, MasterKeys, SealError};
use nacre_bucket::Store;

#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum Error {
    #[error(transparent)]
    Store(#[from] nacre_bucket::Error),
    #[error(transparent)]
    Cluster(#[from] nacre_client::OpError),
    #[error(transparent)]
    Key(#[from] KeyError),
    #[error(transparent)]
    Seal(#[from] SealError),
    #[error(transparent)]
    Content(#[from] std::io::Error),
    #[error("the record is damaged: {0}")]
    Damaged(#[from] prost::DecodeError),
    #[error("{0}")]
    Refused(String),
}

impl From<s3s::S3Error> for Error {
    fn from(error: s3s::S3Error) -> Error {
        Error::Refused(error.message().unwrap_or(error.code().as_str()).into())
    }
}

pub type Result<T> = std::result::Result<T, Error>;

fn refuse<T>(why: impl Into<String>) -> Result<T> {
    Err(Error::Refused(why.into()))
}

/// An administrator's access to the buckets of a pool.
#[non_exhaustive]
pub struct Archive {
    store: Store,
    keys: MasterKeys,
}

impl Archive {
    /// It also uses disabled master keys, because a backup must be complete.
    pub fn new(store: Store) -> Archive {
        Archive { keys: MasterKeys::new(store.clone()).with_disabled(), store }
    }

    /// Like a gateway, it refuses objects whose master key is disabled.
    pub fn for_tenants(store: Store) -> Archive {
        Archive { keys: MasterKeys::new(store.clone()), store }
    }

    /// Fails unless the OSDs can store versions with their IDs and times.
    pub fn check_level(&self) -> Result<()> {
        match crate::level::has_replication(self.store.pool()) {
            true => Ok(()),
            false => refuse("the cluster's upgrade is not finished: run `nacre upgrade finish`"),
        }
    }

    async fn require_controls(&self) -> Result<()> {
        Ok(crate::require_level(self.store.pool()).await?)
    }

    /// Creates a master key unless it exists, and returns whether it is new.
    async fn ensure_key(&self, name: &str) -> Result<bool> {
        self.require_controls().await?;
        match self.keys.create(name).await {
            Err(KeyError::Exists(_)) => Ok(false),
            created => Ok(created.map(|()| true)?),
        }
    }
}
