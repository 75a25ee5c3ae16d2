//! The master keys of SSE-S3 and SSE-KMS. They are stored in the pool, encrypted under a root key
//! that only the monitors can derive.

use super::cipher::Secret;
use crate::level::pool_name;
use nacre_admin::s3::GetRootKey;
use nacre_bucket::{MasterKey, Store};
use std::cell::RefCell;
use std::collections::HashMap;
use std::time::{Duration, Instant};

/// The key of SSE-S3, and of SSE-KMS requests that name none. Its first use creates it.
pub const DEFAULT_KEY: &str = "default";
/// A key's record holds all its versions.
const VERSIONS_MAX: usize = 250;
const NAME_BYTES_MAX: usize = 64;
/// Gateways notice a rotation, or that a key was disabled, within this time.
const CACHED_FOR: Duration = Duration::from_secs(2);
/// The cache is emptied when it has more.
const CACHED_KEYS_MAX: usize = 1024;
const ATTEMPTS_MAX: usize = 100;

/// Why a master key cannot be used or changed.
#[derive(Debug, thiserror::Error)]
pub enum KeyError {
    #[error("there is no master key '{0}': an administrator creates it with `nacre s3 kms create`")]
    Unknown(String),
    #[error("master key '{0}' already exists")]
    Exists(String),
    #[error("master key '{0}' is disabled")]
    Disabled(String),
    #[error("a master key's name has 1 to {NAME_BYTES_MAX} letters, digits, '-', '_' or '.'")]
    Name,
    #[error("master key '{0}' has {VERSIONS_MAX} versions, which is the limit: create a new key")]
    TooManyVersions(String),
    #[error(
        "master key '{0}' cannot be decrypted: it is damaged, or was copied from another pool or cluster"
    )]
    Damaged(String),
    #[error("the system's random number generator failed")]
    Random,
    #[error(transparent)]
    Store(#[from] nacre_bucket::Error),
}

type Result<T> = std::result::Result<T, KeyError>;

/// The master keys of one pool.
pub struct MasterKeys {
    store: Store,
    uses_disabled: bool,
    root: RefCell<Option<Secret>>,
    cache: RefCell<HashMap<String, (Instant, MasterKey)>>,
}

fn check_name(name: &str) -> Result<()> {
    let is_legal = |byte: u8| byte.is_ascii_alphanumeric() || b"-_.".contains(&byte);
    if (1..=NAME_BYTES_MAX).contains(&name.len()) && name.bytes().all(is_legal) {
        Ok(())
    } else {
        Err(KeyError::Name)
    }
}

fn binding(name: &str, version: usize) -> Vec<u8> {
    format!("{name}/{version}").into_bytes()
}

impl MasterKeys {
    /// Reads nothing yet.
    pub fn new(store: Store) -> MasterKeys {
        MasterKeys {
            store,
            root: RefCell::default(),
            cache: RefCell::default(),
            uses_disabled: false,
        }
    }

    pub(crate) fn with_disabled(self) -> MasterKeys {
        MasterKeys { uses_disabled: true, ..self }
    }

    /// The root key, from the monitors the first time.
    pub(crate) async fn root(&self) -> Result<Secret> {
        if let Some(root) = &*self.root.borrow() {
            return Ok(root.clone());
        }
        let pool = self.store.pool();
        let reply = pool.cluster().ask(&GetRootKey { pool: pool_name(pool) }).await;
        let root = Secret::new(reply.map_err(nacre_bucket::Error::from)?.key);
        Ok(self.root.borrow_mut().insert(root).clone())
    }

    async fn with_new_version(&self, name: &str, mut key: MasterKey) -> Result<MasterKey> {
        if key.versions.len() >= VERSIONS_MAX {
            return Err(KeyError::TooManyVersions(name.into()));
        }
        let (root, secret) = (self.root().await?, Secret::generate().ok_or(KeyError::Random)?);
        key.versions
            .push(root.wrap(&secret, &binding(name, key.versions.len())).ok_or(KeyError::Random)?);
        Ok(MasterKey { rotated_ms: self.store.pool().cluster().wall_ms(), ..key })
    }

    /// Creates a key.
    pub async fn create(&self, name: &str) -> Result<()> {
        check_name(name)?;
        let key = self.with_new_version(name, MasterKey::default()).await?;
        if self.store.put_master_key(name, &key, None).await? {
            Ok(())
        } else {
            Err(KeyError::Exists(name.into()))
        }
    }

    /// Changes a key, and returns when all gateways use the change.
    async fn change(
        &self,
        name: &str,
        edit: impl AsyncFn(MasterKey) -> Result<MasterKey>,
    ) -> Result<MasterKey> {
        check_name(name)?;
        for _ in 0..ATTEMPTS_MAX {
            let (key, seen) =
                self.store.master_key(name).await?.ok_or_else(|| KeyError::Unknown(name.into()))?;
            let key = edit(key).await?;
            if self.store.put_master_key(name, &key, Some(seen)).await? {
                self.store.pool().cluster().sleep(CACHED_FOR).await;
                return Ok(key);
            }
        }
        let busy = nacre_client::OpError::new(
            nacre_client::ErrorCode::Busy,
            format!("master key '{name}' is being changed concurrently: try again"),
        );
        Err(KeyError::Store(busy.into()))
    }

    /// Adds a version, which new objects use, and returns its number. Older objects keep theirs.
    pub async fn rotate(&self, name: &str) -> Result<usize> {
        Ok(self
            .change(name, async |key| self.with_new_version(name, key).await)
            .await?
            .versions
            .len())
    }

    /// While a key is disabled, its objects cannot be read, and no new ones can use it.
    pub async fn set_disabled(&self, name: &str, disabled: bool) -> Result<()> {
        self.change(name, async |key| Ok(MasterKey { disabled, ..key })).await.map(drop)
    }

    /// An enabled key that has at least that many versions.
    async fn load(&self, name: &str, versions: usize) -> Result<MasterKey> {
        check_name(name)?;
        let cached = self
            .cache
            .borrow()
            .get(name)
            .filter(|(at, key)| at.elapsed() < CACHED_FOR && key.versions.len() >= versions)
            .cloned();
        let key = match cached {
            Some((_, key)) => key,
            None => {
                let asked = Instant::now();
                let (key, _) = self
                    .store
                    .master_key(name)
                    .await?
                    .ok_or_else(|| KeyError::Unknown(name.into()))?;
                let mut cache = self.cache.borrow_mut();
                if cache.len() >= CACHED_KEYS_MAX {
                    cache.clear();
                }
                cache.insert(name.into(), (asked, key.clone()));
                key
            }
        };
        if key.disabled && !self.uses_disabled {
            Err(KeyError::Disabled(name.into()))
        } else {
            Ok(key)
        }
    }

    async fn open(&self, name: &str, key: &MasterKey, version: usize) -> Result<Secret> {
        let root = self.root().await?;
        let secret = key
            .versions
            .get(version)
            .and_then(|wrapped| root.unwrap(wrapped, &binding(name, version)));
        secret.ok_or_else(|| KeyError::Damaged(name.into()))
    }

    pub(crate) async fn version(&self, name: &str, version: u32) -> Result<Secret> {
        self.open(name, &self.load(name, version as usize + 1).await?, version as usize).await
    }

    /// The version for new objects, with its index.
    pub(crate) async fn newest(&self, name: &str) -> Result<(u32, Secret)> {
        let key = match self.load(name, 1).await {
            Err(KeyError::Unknown(_)) if name == DEFAULT_KEY => match self.create(name).await {
                Ok(()) | Err(KeyError::Exists(_)) => self.load(name, 1).await?,
                Err(error) => return Err(error),
            },
            result => result?,
        };
        let version = key.versions.len().saturating_sub(1);
        Ok((version as u32, self.open(name, &key, version).await?))
    }
}
